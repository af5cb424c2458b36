"""What sessions need from a store. `server` implements it with Sojourn's commands, and `memory` for applications' tests."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Literal, Protocol

#: "deleted" covers a logout, a logout from another device and the session limit, which the server does not tell apart.
EndReason = Literal["expired", "deleted", "logout", "limit", "revoked", "renamed", "unknown"]


@dataclass(frozen=True)
class Device:
    """One of a user's sessions, without its id or contents."""

    #: Names it in `log_out_device`. It grants no access, so it is safe in a page.
    handle: str
    #: Whether it is the session of this request.
    current: bool
    created_at: datetime
    #: The last use that the application's region knows of.
    last_used_at: datetime
    #: Its home region.
    region: str
    #: `browser`, and the values at the namespace's `label_paths`.
    labels: Mapping[str, str]


@dataclass(frozen=True)
class Owner:
    """The user of a session. An empty one removes the user."""

    user: str
    labels: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Swap:
    """A compare-and-set. It never creates its key."""

    key: str
    expected: bytes
    value: bytes
    #: None keeps the key's deadline.
    seconds: int | None
    #: Stated in the same write as the value. None leaves the owner as it is.
    owner: Owner | None = None
    #: Whether the session has had no user so far.
    is_login: bool = False


@dataclass(frozen=True)
class SwapResult:
    is_applied: bool
    #: Otherwise what the key holds, if it exists.
    found: bytes | None = None
    #: Whether an earlier attempt may have been applied.
    was_interrupted: bool = False


class Backend(Protocol):
    #: The time limit of a command, in seconds.
    timeout: float

    def get(self, key: str) -> bytes | None: ...

    def create(self, keys: Callable[[int], str], value: bytes, seconds: int) -> int:
        """Stores a value under the unused key `keys(n)`, and returns `n`. The keys before it may be left behind."""

    def reserve(self, key: str, seconds: int) -> None:
        """Stores an empty value, unless the key exists."""

    def swap(self, swap: Swap) -> SwapResult: ...

    def touch(self, key: str, seconds: int) -> bool: ...

    def rename(self, key: str, new_key: str, seconds: int) -> bool:
        """First records `new_key` as a successor of `key`, for `seconds`."""

    def successors(self, key: str) -> list[str]:
        """The keys that renames of this one have aimed at. They are credentials."""

    def has_trace(self, key: str) -> bool:
        """Whether the key exists or has successors."""

    def delete(self, key: str) -> bool:
        """True only if this call has ended a session."""

    def discard(self, key: str) -> None:
        """Deletes an emptied key, which nobody has to wait for."""

    def end_reason(self, key: str) -> EndReason: ...

    def devices(self, user: str, current_key: str) -> list[Device]: ...

    def log_out_device(self, user: str, handle: str) -> bool: ...

    def log_out_others(self, user: str, current_key: str) -> int: ...

    def log_out_by_label(self, user: str, name: str, value: str) -> int: ...

    def revoke(self, user: str) -> int: ...

    def finds_user(self, user: str, value: bytes) -> bool:
        """Whether the store reads this made-up user from a value."""

    def scan(self, prefix: str, suffix: str) -> Iterator[dict[str, bytes]]:
        """Pages of the values whose keys begin and end like this."""
