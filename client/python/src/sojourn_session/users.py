"""Ends a user's sessions, also those that the server cannot attribute.

Another backend does not state its users. If the namespace cannot read them from values either, only the application can.
"""

import secrets
import time
from collections.abc import Callable
from uuid import UUID

from .errors import RefusedError, UnavailableError
from .store import Store

_ANY_ID = "anysessionid"


def user_name(user_id: object) -> str:
    """Refuses objects whose text would name no user, since revoking that would succeed."""
    if isinstance(user_id, bool) or not isinstance(user_id, str | int | UUID) or user_id == "":
        raise TypeError(f"this {type(user_id).__name__} names no user: pass a stored user, or the id as the session holds it")
    return str(user_id)


def revoke(store: Store, user: str) -> int:
    return _end(store, user, lambda: store.backend.revoke(user))


def log_out_others(store: Store, user: str, current_key: str) -> int:
    return _end(store, user, lambda: store.backend.log_out_others(user, current_key), current_key)


def _end(store: Store, user: str, end_known: Callable[[], int], spared_key: str | None = None) -> int:
    # First, so that it takes effect even if the search fails.
    count = end_known()
    if store.is_only_backend or _reads_users(store):
        return count
    count += _end_unstated(store, user, spared_key)
    try:
        # A session may have stated its user while the search ran.
        return count + end_known()
    except RefusedError as error:
        if not error.is_without_users:
            raise
        return count


def _reads_users(store: Store) -> bool:
    name = f"sojourn-check-{secrets.token_hex(8)}"
    return store.backend.finds_user(name, store.codec.dumps({store.user_field: name}))


def _end_unstated(store: Store, user: str, spared_key: str | None) -> int:
    prefix, is_found, suffix = store.key_of(_ANY_ID).partition(_ANY_ID)
    count, deadline = 0, time.monotonic() + store.backend.timeout
    for page in store.backend.scan(prefix if is_found else "", suffix):
        for key, value in page.items():
            if key != spared_key and _is_unstated_login(store, value, user):
                store.end(key)
                count += 1
        if time.monotonic() >= deadline:
            raise UnavailableError(
                "the namespace cannot read users, and is too large to search for sessions that another backend has made: run "
                "`sojourn namespace set NAME --framework django` or `flask`, or set SOJOURN_ONLY_BACKEND if there are none"
            )
    return count


def _is_unstated_login(store: Store, value: bytes, user: str) -> bool:
    try:
        contents = store.codec.decode(value)
    except Exception:
        # No request can load it either.
        return False
    return store.user_of(contents.fields) == user != contents.stated_user
