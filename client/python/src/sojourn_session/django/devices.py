"""Lists and ends a user's sessions."""

from uuid import UUID

from django.db.models import Model
from django.http import HttpRequest

from .. import users
from ..backend import Device
from .conf import configured_store


def list_devices(request: HttpRequest) -> list[Device]:
    """The sessions of the request's user, newest first."""
    return configured_store().backend.devices(_user(request), _key(request))


def log_out_device(request: HttpRequest, handle: str) -> bool:
    """Ends the session with this handle, if it belongs to the request's user."""
    return configured_store().backend.log_out_device(_user(request), handle)


def log_out_others(request: HttpRequest) -> int:
    """Ends the sessions of the request's user in all regions, except this one."""
    return users.log_out_others(configured_store(), _user(request), _key(request))


def revoke(user: Model | str | int | UUID) -> int:
    """Ends all sessions of a user, or of the user with this primary key, in all regions."""
    return users.revoke(configured_store(), _name(user))


def log_out_by_label(user: Model | str | int | UUID, name: str, value: str) -> int:
    """Ends a user's sessions that have this label, such as the `sid` of an OpenID Connect back-channel logout."""
    return configured_store().backend.log_out_by_label(_name(user), name, value)


def _name(user: Model | str | int | UUID) -> str:
    return users.user_name(user._meta.pk.value_to_string(user) if isinstance(user, Model) and user.pk is not None else user)


def _user(request: HttpRequest) -> str:
    store = configured_store()
    if user := store.user_of(dict(request.session.items())):
        return user
    raise ValueError(f"the session has no {store.user_field!r}: require a login for this view, or set SOJOURN_USER_FIELD")


def _key(request: HttpRequest) -> str:
    return configured_store().key_of(request.session.session_key or "")
