"""The session backend. Its async methods run in the request's thread for synchronous code, like those of Django's Redis cache."""

import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

from asgiref.sync import sync_to_async
from django.conf import settings
from django.contrib import auth
from django.contrib.auth.signals import user_logged_in
from django.contrib.sessions.backends.base import CreateError, SessionBase, UpdateError
from django.dispatch import receiver
from django.http import HttpRequest
from django.utils.functional import cached_property

from ..backend import EndReason
from ..cluster import logger
from ..codec import Fields
from ..errors import EndedError, SojournError, UnavailableError
from ..store import Baseline, Labels, Store, browser_labels
from .conf import configured_store


class SessionStore(SessionBase):
    #: The id in the request's interim cookie. It counts if the session cookie's id has no session.
    interim_id: str | None = None
    _session_key: str | None
    _baseline: Baseline | None = None
    #: The id in the request's cookie, if it has no session.
    _missing_id: str | None = None
    #: Set if `login` was called in this request.
    _login_labels: Labels | None = None
    #: Whether `cycle_key` has found the session gone.
    _is_superseded = False
    _is_modified = False
    _is_logged_out = False
    _failure: UnavailableError | None = None
    _failure_until = 0.0

    @cached_property
    def _store(self) -> Store:
        return replace(configured_store(), lifetime=lambda fields: int(self.get_expiry_age(expiry=fields.get("_session_expiry"))))

    @property
    def modified(self) -> bool:
        """After a rotation of `SECRET_KEY`, concurrent requests all cycle the key. Those that lose must leave the winner's cookie."""
        if self._is_superseded and self._baseline and self._login_labels is None:
            without_hash = {auth.HASH_SESSION_KEY: None}
            return self._fields() | without_hash != self._store.fields_of(self._baseline) | without_hash
        return self._is_modified

    @modified.setter
    def modified(self, value: bool) -> None:
        self._is_modified = value

    @cached_property
    def end_reason(self) -> EndReason | None:
        """Why the session of this request's cookie is missing. None if there is no cookie, or the session exists."""
        self._fields()
        return self._store.end_reason(self._missing_id) if self._missing_id else None

    async def aend_reason(self) -> EndReason | None:
        return await sync_to_async(lambda: self.end_reason)()

    def is_empty(self) -> bool:
        """The middleware deletes the cookie of an empty session. It stays while the server knows why its session has ended, so that the
        login page can say so, and so that a late response does not delete the cookie of a new id.
        """
        if not super().is_empty():
            return False
        return not self._missing_id or self.modified or settings.SESSION_SAVE_EVERY_REQUEST or self.end_reason == "unknown"

    def must_keep_cookie(self) -> bool:
        """Whether this request has neither logged in nor out, and its browser may have a newer id by now."""
        if not self._missing_id or self._is_logged_out or self._store.user_of(self._fields()):
            return False
        return self._store.may_be_replaced(self._missing_id)

    def load(self) -> Fields:
        with self._waiting_once():
            loaded = self._store.load(self.session_key) if self.session_key else None
            if loaded is None and self.session_key:
                loaded = self._store.load(self.interim_id) if self.interim_id else None
                self._missing_id = self.session_key
        if loaded is None:
            self._session_key, self._baseline = None, None
            return {}
        self._session_key, self._baseline = loaded.baseline.id, loaded.baseline
        return loaded.fields

    @contextmanager
    def _waiting_once(self) -> Iterator[None]:
        """The error page and its report use the session too, and must not wait all over again."""
        if self._failure and time.monotonic() < self._failure_until:
            raise self._failure
        try:
            yield
        except UnavailableError as error:
            self._failure, self._failure_until = error, time.monotonic() + self._store.backend.timeout
            raise

    def exists(self, session_key: str | None) -> bool:
        return bool(session_key and self._store.load(session_key))

    def create(self) -> None:
        self._adopt(self._store.create(self._fields(no_load=True), self._login_labels or {}))
        self.modified = True

    def save(self, must_create: bool = False) -> None:
        if self.session_key is None:
            self.create()
        elif not must_create:
            self._update(self.session_key)
        elif created := self._store.create_at(self.session_key, self._fields(no_load=True), self._login_labels or {}):
            self._adopt(created)
        else:
            raise CreateError
        self._login_labels = None

    def _update(self, session_id: str) -> None:
        baseline = self._baseline_of(session_id)
        if baseline is None:
            raise UpdateError
        fields = self._fields()
        try:
            self._adopt(self._store.save(baseline, fields, self._login_labels or {}))
        except EndedError:
            if self._login_labels is None:
                raise UpdateError from None
            # A login after the end, as after revoking the user, starts a new session.
            self.create()
        if _is_password_change(self._store.fields_of(baseline), fields):
            self._log_out_others(self._store.user_of(fields))

    def _log_out_others(self, user: str) -> None:
        try:
            self._store.backend.log_out_others(user, self._store.key_of(self.session_key or ""))
        except SojournError as error:
            # Raising would cost this device its new cookie. Django rejects the others at their next request.
            logger.warning("cannot end the other sessions after a password change: %s", error)

    def delete(self, session_key: str | None = None) -> None:
        if session_id := self.session_key if session_key is None else session_key:
            self._store.delete(session_id)

    def flush(self) -> None:
        self._flush(is_logout=not _is_called_by_get_user())

    async def aflush(self) -> None:
        await sync_to_async(self._flush)(is_logout=not _is_called_by_get_user())

    def _flush(self, *, is_logout: bool) -> None:
        """`get_user` flushes a session whose hash is outdated. If a password change has renamed it, it is valid under its new id."""
        with self._waiting_once():
            if is_logout:
                for session_id in {self.session_key, self._missing_id, self.interim_id}:
                    if session_id:
                        self.delete(session_id)
                self._is_logged_out = True
            elif self.session_key and not self._store.backend.delete(self._store.key_of(self.session_key)):
                self._missing_id = self.session_key
        self.clear()
        self._session_key, self._baseline, self._is_superseded = None, None, False

    def cycle_key(self) -> None:
        fields = self._fields()
        baseline = self._baseline_of(self.session_key) if self.session_key else None
        if baseline is None:
            return self.create()
        try:
            with self._waiting_once():
                self._adopt(self._store.change_id(baseline, fields, self._login_labels or {}))
        except EndedError:
            self._is_superseded = True
        self.modified = True

    async def acycle_key(self) -> None:
        await sync_to_async(self.cycle_key)()

    @classmethod
    def clear_expired(cls) -> None:
        """The server does that."""

    def _fields(self, no_load: bool = False) -> Fields:
        fields: Fields = self._get_session(no_load)  # type: ignore[attr-defined]
        return fields

    def _baseline_of(self, session_id: str) -> Baseline | None:
        # `clear` does not load the session.
        if self._baseline is None or self._baseline.id != session_id:
            loaded = self._store.load(session_id)
            self._baseline = loaded.baseline if loaded else None
        return self._baseline

    def _adopt(self, baseline: Baseline) -> None:
        self._baseline, self._session_key, self._is_superseded = baseline, baseline.id, False


@receiver(user_logged_in)
def _note_login(request: HttpRequest | None = None, **_: Any) -> None:
    session = getattr(request, "session", None)
    if request is not None and isinstance(session, SessionStore):
        session._login_labels = browser_labels(request.META.get("HTTP_USER_AGENT", ""))


def _is_called_by_get_user() -> bool:
    """Django tells a backend in no other way why it flushes. Any other caller counts as a logout, which is the safe side."""
    caller = sys._getframe(2)
    return caller.f_globals.get("__name__") == auth.__name__ and caller.f_code.co_name in ("get_user", "aget_user")


def _is_password_change(before: Fields, after: Fields) -> bool:
    """Django replaces a login's hash in `update_session_auth_hash`, and when it finds one that a fallback of `SECRET_KEY` has signed."""
    old_hash, new_hash, user_id = before.get(auth.HASH_SESSION_KEY), after.get(auth.HASH_SESSION_KEY), after.get(auth.SESSION_KEY)
    if not (old_hash and new_hash and user_id) or old_hash == new_hash or before.get(auth.SESSION_KEY) != user_id:
        return False
    if not settings.SECRET_KEY_FALLBACKS:
        return True
    user: Any = auth.load_backend(after[auth.BACKEND_SESSION_KEY]).get_user(auth.get_user_model()._meta.pk.to_python(user_id))
    return user is not None and old_hash not in user.get_session_auth_fallback_hash()
