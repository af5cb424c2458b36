"""The backend for Sojourn nodes. Each command is harmless however late or often an attempt arrives."""

import hashlib
import re
import time
from collections.abc import Callable, Iterator
from concurrent.futures import wait
from contextlib import suppress
from datetime import datetime, timezone
from typing import Any, get_args

from . import background
from .backend import Device, EndReason, Swap, SwapResult
from .cluster import Cluster
from .errors import RefusedError, UnavailableError
from .node import Command

#: Unlike GET, GETRANGE returns the stored bytes in every namespace.
_SWAP = """
local key = KEYS[1] or table.remove(ARGV, 1)
local value = redis.call('GETRANGE', key, 0, -1)
if value == '' and redis.call('EXISTS', key) == 0 then return 0 end
if redis.sha1hex(value) ~= ARGV[1] then return value end
if #ARGV > 3 then
  local named = redis.pcall('SOJOURN.SETUSER', key, unpack(ARGV, 4))
  if type(named) == 'table' then return named end
end
if ARGV[3] == '' then redis.call('SET', key, ARGV[2], 'KEEPTTL') else redis.call('SET', key, ARGV[2], 'EX', ARGV[3]) end
return 1"""

_ADD_SUCCESSOR = "redis.call('SADD', KEYS[1], ARGV[1]) return redis.call('EXPIRE', KEYS[1], ARGV[2])"

_SCAN_COUNT = 1000
_FIRST_POLL_S = 0.01
_POLL_MAX_S = 0.5


class ServerBackend:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.timeout = cluster.timeout

    def get(self, key: str) -> bytes | None:
        value: bytes | None = self.cluster.send("GET", key)
        return value

    def create(self, keys: Callable[[int], str], value: bytes, seconds: int) -> int:
        # Only a plain SET creates a key without asking other regions. An attempt in doubt could still arrive after a logout, so its
        # key is abandoned.
        attempts = _Attempts(lambda doubts: ("SET", keys(doubts), value, "EX", seconds))
        self.cluster.run(attempts)
        return attempts.doubts

    def reserve(self, key: str, seconds: int) -> None:
        self.cluster.send("SET", key, b"", "EX", seconds, "NX")

    def swap(self, swap: Swap) -> SwapResult:
        if not (swap.is_login and swap.owner):
            return self._swap(swap)
        # The reply to SOJOURN.SETUSER waits for another region, lest a failover keep a login and lose its user. Here both are one
        # write, so the login is done as soon as a read shows it. With `ack = geo`, that read waits for the required copies.
        replying = background.start(lambda: self._swap(swap, skips_queue=True))
        pause = _FIRST_POLL_S
        while not wait([replying], pause).done:
            if self.cluster.send("GETRANGE", swap.key, 0, -1) == swap.value:
                return SwapResult(is_applied=True)
            pause = min(2 * pause, _POLL_MAX_S)
        return replying.result()

    def _swap(self, swap: Swap, *, skips_queue: bool = False) -> SwapResult:
        digest = hashlib.sha1(swap.expected, usedforsecurity=False).hexdigest()
        owner = [swap.owner.user, *(text for label in swap.owner.labels.items() for text in label)] if swap.owner else []
        # Until it replies, a script holds up the others in its key's queue, unless it declares no key. Retries declare it, because an
        # overloaded node refuses scripts without keys first.
        key_counts = iter([0] if skips_queue else [])
        arguments: Command = (swap.key, digest, swap.value, swap.seconds or "", *owner)
        attempts = _Attempts(lambda _doubts: ("EVAL", _SWAP, next(key_counts, 1), *arguments))
        try:
            reply = self.cluster.run(attempts)
        except RefusedError as error:
            # The session was deleted while the script waited.
            if "must not be used again" not in str(error):
                raise
            reply = 0
        return SwapResult(reply == 1, reply if isinstance(reply, bytes) else None, attempts.doubts > 0)

    def touch(self, key: str, seconds: int) -> bool:
        return bool(self.cluster.send("EXPIRE", key, seconds))

    def rename(self, key: str, new_key: str, seconds: int) -> bool:
        # A set, because concurrent requests each choose their own id.
        self.cluster.send("EVAL", _ADD_SUCCESSOR, 1, _successors_key(key), new_key, seconds)
        attempts = _Attempts(lambda _doubts: ("RENAME", key, new_key))
        try:
            self.cluster.run(attempts)
        except RefusedError as error:
            if str(error) != "ERR no such key":
                raise
            if attempts.doubts == 0:
                return False
            self._await_arrival(new_key)
            # A delete waits for the confirmation that the rename may lack. Failing now would cost the user the new id.
            with suppress(UnavailableError):
                self.delete(key)
        return True

    def _await_arrival(self, key: str) -> None:
        """Between shards, a renamed session has neither id for a moment."""
        deadline = time.monotonic() + self.timeout
        while not self.cluster.send("EXISTS", key):
            if time.monotonic() >= deadline:
                raise UnavailableError("a change of the session's id was interrupted, and neither id exists; run `sojourn doctor`")
            time.sleep(_POLL_MAX_S)

    def successors(self, key: str) -> list[str]:
        return [member.decode() for member in self.cluster.send("SMEMBERS", _successors_key(key))]

    def has_trace(self, key: str) -> bool:
        return bool(self.cluster.send("EXISTS", key, _successors_key(key)))

    def delete(self, key: str) -> bool:
        return bool(self.cluster.send("DEL", key))

    def discard(self, key: str) -> None:
        # If this fails, the key expires.
        background.start(lambda: self.delete(key))

    def end_reason(self, key: str) -> EndReason:
        try:
            reply = self.cluster.send("SOJOURN.ENDED", key)
        except RefusedError as error:
            if not error.is_unsupported:
                raise
            return "unknown"
        reasons: tuple[EndReason, ...] = get_args(EndReason)
        return next((reason for reason in reasons if reason.encode() == reply), "unknown")

    def devices(self, user: str, current_key: str) -> list[Device]:
        return [_device(_from_pairs(entry)) for entry in self.cluster.send("SOJOURN.SESSIONS", user, "CURRENT", current_key)]

    def log_out_device(self, user: str, handle: str) -> bool:
        return bool(self.cluster.send("SOJOURN.LOGOUT", user, "HANDLE", handle))

    def log_out_others(self, user: str, current_key: str) -> int:
        return int(self.cluster.send("SOJOURN.LOGOUT", user, "EXCEPT", current_key))

    def log_out_by_label(self, user: str, name: str, value: str) -> int:
        if "=" in name:
            raise ValueError("the name of the label must not contain '='")
        return int(self.cluster.send("SOJOURN.LOGOUT", user, "LABEL", f"{name}={value}"))

    def revoke(self, user: str) -> int:
        return int(self.cluster.send("SOJOURN.REVOKE", user))

    def finds_user(self, user: str, value: bytes) -> bool:
        # Redis clients cannot read a namespace's settings.
        try:
            self.cluster.send("SET", user, value, "EX", 60)
            return bool(self.cluster.send("SOJOURN.SESSIONS", user))
        except RefusedError:
            return False
        finally:
            # In an empty namespace, an unreadable value would make the server refuse revocations.
            self.delete(user)

    def scan(self, prefix: str, suffix: str) -> Iterator[dict[str, bytes]]:
        pattern = "*".join(re.sub(r"[][*?\\]", r"\\\g<0>", text) for text in (prefix, suffix))
        cursor = None
        while cursor != b"0":
            cursor, keys = self.cluster.send("SCAN", cursor or 0, "MATCH", pattern, "COUNT", _SCAN_COUNT)
            values = self.cluster.send("MGET", *keys) if keys else []
            yield {key.decode(errors="replace"): value for key, value in zip(keys, values, strict=True) if value}


class _Attempts:
    """A command for `Cluster.run` that remembers how many attempts before the last one are in doubt."""

    def __init__(self, command: Callable[[int], Command]) -> None:
        self._command = command
        self.doubts = 0

    def __call__(self, doubts: int) -> Command:
        self.doubts = doubts
        return self._command(doubts)


def _successors_key(key: str) -> str:
    """Outside the sessions' prefix, so that no cookie names it."""
    return f"sojourn:successors:{hashlib.sha256(key.encode()).hexdigest()}"


def _device(entry: dict[str, Any]) -> Device:
    return Device(
        handle=entry["handle"].decode(),
        current=bool(entry["current"]),
        created_at=datetime.fromtimestamp(entry["created"] / 1000, timezone.utc),
        last_used_at=datetime.fromtimestamp(entry["last_used"] / 1000, timezone.utc),
        region=entry["region"].decode(),
        labels={name: value.decode(errors="replace") for name, value in _from_pairs(entry["labels"]).items()},
    )


def _from_pairs(items: list[Any]) -> dict[str, Any]:
    """RESP2 sends a map as a list of names and values."""
    return {name.decode(errors="replace"): value for name, value in zip(items[::2], items[1::2], strict=True)}
