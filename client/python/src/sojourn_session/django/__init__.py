"""Django's `SESSION_ENGINE`. In `INSTALLED_APPS`, it adds system checks and the template of "Your devices"."""

from . import cookies
from .devices import list_devices, log_out_by_label, log_out_device, log_out_others, revoke
from .engine import SessionStore

__all__ = ["SessionStore", "list_devices", "log_out_by_label", "log_out_device", "log_out_others", "revoke"]

cookies.install()
