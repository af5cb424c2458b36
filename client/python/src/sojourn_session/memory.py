"""The backend for `SOJOURN_NODES = "memory://"`, which lets an application's tests run without a server."""

import hashlib
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from datetime import datetime, timezone

from .backend import Device, EndReason, Owner, Swap, SwapResult
from .cluster import DEFAULT_TIMEOUT_S


def _now() -> datetime:
    return datetime.now(timezone.utc)


@dataclass
class _Session:
    value: bytes
    #: By `time.time`, which test tools can shift.
    deadline: float
    owner: Owner = field(default_factory=lambda: Owner(""))
    created_at: datetime = field(default_factory=_now)
    last_used_at: datetime = field(default_factory=_now)


class MemoryBackend:
    """One region with default namespace settings, in this process."""

    timeout = DEFAULT_TIMEOUT_S

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._sessions: dict[str, _Session] = {}
        self._ended: dict[str, EndReason] = {}
        #: By the old key: each new key, and when it is forgotten.
        self._successors: dict[str, dict[str, float]] = {}

    def get(self, key: str) -> bytes | None:
        with self._lock:
            session = self._use(key)
            return session.value if session else None

    def create(self, keys: Callable[[int], str], value: bytes, seconds: int) -> int:
        with self._lock:
            self._sessions[keys(0)] = _Session(value, time.time() + seconds)
            return 0

    def reserve(self, key: str, seconds: int) -> None:
        with self._lock:
            if not self._live(key):
                self._sessions[key] = _Session(b"", time.time() + seconds)

    def swap(self, swap: Swap) -> SwapResult:
        with self._lock:
            session = self._use(swap.key)
            if not session or session.value != swap.expected:
                return SwapResult(is_applied=False, found=session.value if session else None)
            session.value = swap.value
            if swap.seconds:
                session.deadline = time.time() + swap.seconds
            if swap.owner:
                session.owner, session.created_at = swap.owner, _now()
            return SwapResult(is_applied=True)

    def touch(self, key: str, seconds: int) -> bool:
        with self._lock:
            if session := self._use(key):
                session.deadline = time.time() + seconds
            return session is not None

    def rename(self, key: str, new_key: str, seconds: int) -> bool:
        with self._lock:
            self._successors[key] = dict.fromkeys([*self.successors(key), new_key], time.time() + seconds)
            if session := self._live(key):
                self._end([key], "renamed")
                self._sessions[new_key] = session
            return session is not None

    def successors(self, key: str) -> list[str]:
        with self._lock:
            return [new_key for new_key, deadline in self._successors.get(key, {}).items() if deadline > time.time()]

    def has_trace(self, key: str) -> bool:
        with self._lock:
            return bool(self._live(key) or self.successors(key))

    def delete(self, key: str) -> bool:
        with self._lock:
            return self._end([key] if self._live(key) else [], "deleted") > 0

    def discard(self, key: str) -> None:
        self.delete(key)

    def end_reason(self, key: str) -> EndReason:
        with self._lock:
            return "unknown" if self._live(key) else self._ended.get(key, "unknown")

    def devices(self, user: str, current_key: str) -> list[Device]:
        with self._lock:
            devices = [
                Device(_handle(key), key == current_key, session.created_at, session.last_used_at, "memory", dict(session.owner.labels))
                for key, session in self._of_user(user).items()
            ]
            return sorted(devices, key=lambda device: device.created_at)[::-1]

    def log_out_device(self, user: str, handle: str) -> bool:
        with self._lock:
            return self._end([key for key in self._of_user(user) if _handle(key) == handle], "logout") > 0

    def log_out_others(self, user: str, current_key: str) -> int:
        with self._lock:
            return self._end([key for key in self._of_user(user) if key != current_key], "logout")

    def log_out_by_label(self, user: str, name: str, value: str) -> int:
        with self._lock:
            return self._end([key for key, it in self._of_user(user).items() if dict(it.owner.labels).get(name) == value], "logout")

    def revoke(self, user: str) -> int:
        with self._lock:
            return self._end(list(self._of_user(user)), "revoked")

    def finds_user(self, user: str, value: bytes) -> bool:
        return False

    def scan(self, prefix: str, suffix: str) -> Iterator[dict[str, bytes]]:
        with self._lock:
            keys = [key for key in list(self._sessions) if key.startswith(prefix) and key.endswith(suffix) and self._live(key)]
            return iter([{key: self._sessions[key].value for key in keys}])

    def _live(self, key: str) -> _Session | None:
        if key in self._sessions and self._sessions[key].deadline <= time.time():
            self._end([key], "expired")
        return self._sessions.get(key)

    def _use(self, key: str) -> _Session | None:
        if session := self._live(key):
            session.last_used_at = _now()
        return session

    def _of_user(self, user: str) -> dict[str, _Session]:
        return {key: session for key, session in list(self._sessions.items()) if session.owner.user == user and self._live(key)}

    def _end(self, keys: list[str], reason: EndReason) -> int:
        for key in keys:
            del self._sessions[key]
            self._ended[key] = reason
        return len(keys)


def _handle(key: str) -> str:
    return hashlib.sha256(key.encode()).hexdigest()[:32]
