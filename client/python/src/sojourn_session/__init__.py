"""Sojourn session storage for Django (`sojourn_session.django`) and Flask (`sojourn_session.flask`)."""

from .backend import Device, EndReason
from .errors import ConflictError, RefusedError, SojournError, UnavailableError

__all__ = ["ConflictError", "Device", "EndReason", "RefusedError", "SojournError", "UnavailableError"]
