"""Loads and saves sessions, whatever the framework.

The Redis protocol has no request ids, so an id that a browser may know is only ever written by compare-and-set. That cannot recreate
a session that has ended, and the write ids in the value make it apply at most once.
"""

import functools
import secrets
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from .backend import Backend, EndReason, Owner, Swap, SwapResult
from .cluster import Cluster, logger
from .codec import Codec, Contents, Fields
from .errors import ConflictError, EndedError, RefusedError, SojournError, UnavailableError
from .memory import MemoryBackend
from .merge import merge
from .server import ServerBackend

Labels = Mapping[str, str]

WRITE_IDS_KEPT = 8
KEY_BYTES_MAX = 512
#: At four bytes each, as many as the server accepts in a label.
LABEL_CHARACTERS_MAX = 128
#: Names the cookie that holds a visitor's session while the session cookie must be left alone: see `Store.may_be_replaced`.
INTERIM_SUFFIX = "-interim"


def connect(nodes: str | Sequence[str], timeout: float) -> Backend:
    """Raises `ValueError` for invalid settings. Connections are opened on demand."""
    return MemoryBackend() if nodes in ("memory://", ["memory://"], ("memory://",)) else ServerBackend(Cluster(nodes, timeout))


def browser_labels(user_agent: str) -> Labels:
    return {"browser": user_agent[:LABEL_CHARACTERS_MAX]} if user_agent else {}


@dataclass(frozen=True)
class Baseline:
    """A session as a request has last loaded or saved it. Its next save writes the difference."""

    id: str
    value: bytes


@dataclass(frozen=True)
class Loaded:
    baseline: Baseline
    fields: Fields


@dataclass(frozen=True)
class Store:
    backend: Backend
    codec: Codec
    key_of: Callable[[str], str]
    new_id: Callable[[], str]
    #: A session's idle timeout, in seconds.
    lifetime: Callable[[Fields], int]
    user_field: str
    #: Whether the application promises that no other backend makes sessions.
    is_only_backend: bool = False

    def load(self, session_id: str) -> Loaded | None:
        key = self.key_of(session_id)
        value = self.backend.get(key) if len(key.encode()) <= KEY_BYTES_MAX else None
        if not value:
            return None
        try:
            return Loaded(Baseline(session_id, value), self.codec.decode(value).fields)
        except Exception as error:
            # Raising would fail every request of this browser. The error's text may quote the session.
            logger.error("ignoring a session that cannot be decoded (%s); check the serializer", type(error).__name__)
            return None

    def end_reason(self, session_id: str) -> EndReason:
        """Only explains a missing session, so it fails no page."""
        try:
            return self.backend.end_reason(self.key_of(session_id))
        except SojournError:
            return "unknown"

    def may_be_replaced(self, missing_id: str) -> bool:
        """Whether another response may have given the browser a newer id. Then only a login or a logout may change its cookie."""
        key = self.key_of(missing_id)
        if len(key.encode()) > KEY_BYTES_MAX:
            return False
        try:
            reason = self.backend.end_reason(key)
            # This node may lack the tombstone, and 0.6.0 tells no reasons.
            return self.backend.has_trace(key) if reason == "unknown" else reason != "expired"
        except SojournError:
            return True

    def fields_of(self, baseline: Baseline) -> Fields:
        return self.codec.decode(baseline.value).fields

    def user_of(self, fields: Fields) -> str:
        """Empty for a visitor."""
        user = fields.get(self.user_field)
        return "" if user is None or user is False else str(user)

    def create(self, fields: Fields, labels: Labels, unused_id: str | None = None) -> Baseline:
        """Stores a new session, under `unused_id` unless the first attempt is interrupted."""
        ids = functools.cache(lambda attempt: unused_id if unused_id and attempt == 0 else self.new_id())
        seconds = self.lifetime(fields)
        if self.user_of(fields) or seconds <= 0:
            # An abandoned key must not count as one of the user's devices.
            attempt = self.backend.create(lambda attempt: self.key_of(ids(attempt)), b"", self._reservation_seconds())
            return self._write(Baseline(ids(attempt), b""), fields, labels)
        value = self.codec.encode(Contents(fields, (_new_write_id(),)))
        return Baseline(ids(self.backend.create(lambda attempt: self.key_of(ids(attempt)), value, seconds)), value)

    def create_at(self, session_id: str, fields: Fields, labels: Labels) -> Baseline | None:
        """The same under an id that may be in use. Returns None if it is."""
        self.backend.reserve(self.key_of(session_id), self._reservation_seconds())
        try:
            return self._write(Baseline(session_id, b""), fields, labels)
        except EndedError:
            return None

    def save(self, baseline: Baseline, fields: Fields, labels: Labels) -> Baseline:
        """Writes the fields that have changed and renews the session. Raises `EndedError` if it is gone."""
        seconds = self.lifetime(fields)
        if seconds <= 0 or self.codec.dumps(fields) != self.codec.dumps(self.fields_of(baseline)):
            try:
                return self._write(baseline, fields, labels)
            except EndedError:
                # Removing or replacing the user is a logout.
                if self.user_of(self.fields_of(baseline)) not in ("", self.user_of(fields)):
                    self.delete(baseline.id)
                raise
        if not self.backend.touch(self.key_of(baseline.id), seconds):
            raise _ended()
        return baseline

    def change_id(self, baseline: Baseline, fields: Fields, labels: Labels, unused_id: str | None = None) -> Baseline:
        """Saves a session under a new id, and ends the old id. Raises `EndedError` rather than carry over a login that has ended."""
        old_user = self.user_of(self.fields_of(baseline))
        if not old_user:
            created = self.create(fields, labels, unused_id)
            self._retire(baseline, created.id)
            return created
        if old_user != self.user_of(fields):
            self.delete(baseline.id)
            return self.create(fields, labels, unused_id)
        new_id = unused_id or self.new_id()
        # Before the rename, so that a failure leaves the browser with a valid id.
        is_stated = self.codec.decode(baseline.value).stated_user == old_user
        baseline = (self.save if is_stated else self._write)(baseline, fields, labels)
        # A logout needs the successor for as long as the old id would have lived.
        if not self.backend.rename(self.key_of(baseline.id), self.key_of(new_id), max(self.lifetime(fields), 1)):
            raise _ended()
        return replace(baseline, id=new_id)

    def delete(self, session_id: str) -> None:
        key = self.key_of(session_id)
        if len(key.encode()) <= KEY_BYTES_MAX:
            self.end(key)

    def end(self, key: str) -> None:
        """Ends a session under whichever key it has by now. Of a delete and a rename of one key, only one succeeds."""
        keys = [key]
        while keys:
            if not self.backend.delete(key := keys.pop()):
                keys += self.backend.successors(key)

    def _retire(self, old: Baseline, new_id: str) -> None:
        """Ends a visitor's old id by emptying it, which needs no other region. Concurrent saves of it move to the new id."""
        key, deadline = self.key_of(old.id), time.monotonic() + self.backend.timeout
        while found := self.backend.swap(Swap(key, old.value, b"", None)).found:
            _check_deadline(deadline)
            theirs = self.codec.decode(found).fields
            if not self.user_of(theirs):
                self._write(Baseline(new_id, old.value), theirs, {})
            old = replace(old, value=found)
        self.backend.discard(key)

    def _write(self, baseline: Baseline, fields: Fields, labels: Labels) -> Baseline:
        key, deadline = self.key_of(baseline.id), time.monotonic() + self.backend.timeout
        seen = current = self.codec.decode(baseline.value)
        expected, wanted = baseline.value, fields
        conflicts: list[str] = []
        is_delayed = has_landed = False
        while True:
            if self.lifetime(wanted) <= 0:
                self.end(key)
                return baseline
            written = Contents(wanted, (_new_write_id(), *current.write_ids)[:WRITE_IDS_KEPT], self.user_of(wanted))
            swap, result = self._swap(key, expected, current, written, labels)
            if result.is_applied:
                break
            if not result.found:
                raise _ended()
            _check_deadline(deadline)
            found = self.codec.decode(result.found)
            is_delayed |= result.was_interrupted
            has_landed = has_landed or (result.was_interrupted and _has_landed(written, current, found))
            if has_landed:
                # It may still lack the copies that `ack` requires. Rewriting the current value waits for them.
                wanted = found.fields
            elif not baseline.value:
                raise _ended()
            else:
                # A serializer may change types, as JSON does with tuples, so all three sides pass through it.
                ours = self.codec.decode(self.codec.dumps(fields)).fields
                merged = merge(seen.fields, ours, found.fields, is_delayed=is_delayed)
                wanted, conflicts = merged.fields, merged.conflicts
            expected, current = result.found, found
        if conflicts:
            raise ConflictError(f"a delayed save left out {conflicts}, which another request has changed too; reload the session")
        return replace(baseline, value=swap.value if wanted is fields else self.codec.encode(replace(written, fields=fields)))

    def _swap(self, key: str, expected: bytes, current: Contents, new: Contents, labels: Labels) -> tuple[Swap, SwapResult]:
        owner = Owner(new.stated_user, labels) if new.stated_user != current.stated_user else None
        is_login = not current.stated_user and not self.user_of(current.fields)
        swap = Swap(key, expected, self.codec.encode(new), self.lifetime(new.fields), owner, is_login)
        try:
            return swap, self.backend.swap(swap)
        except RefusedError as error:
            if not (owner and error.is_unsupported):
                raise
        # During a store migration, users cannot be stated. A later save tries again.
        return self._swap(key, expected, current, replace(new, stated_user=current.stated_user), labels)

    def _reservation_seconds(self) -> int:
        return int(2 * self.backend.timeout) + 1


def _has_landed(written: Contents, replaced: Contents, found: Contents) -> bool:
    """Whether an unanswered write was applied before the session became `found`."""
    if written.write_ids[0] in found.write_ids:
        return True
    if len(found.write_ids) < WRITE_IDS_KEPT or set(replaced.write_ids) & set(found.write_ids):
        return False
    raise ConflictError("a save was interrupted, and too many others have followed to tell whether it applied; reload the session")


def _new_write_id() -> str:
    return secrets.token_urlsafe(6)


def _check_deadline(deadline: float) -> None:
    if time.monotonic() >= deadline:
        raise UnavailableError("other requests kept changing the session until the timeout; save it less often")


def _ended() -> EndedError:
    return EndedError("the session has ended or got another id since it was loaded")
