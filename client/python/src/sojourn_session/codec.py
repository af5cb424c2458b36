"""A session's stored form: the framework's own, with one more field that applications do not see."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

Fields = dict[str, Any]

_METADATA = "_sojourn"
#: What GET adds in a namespace with `concurrent_saves = merge`.
_MERGE_NOTE = "sojourn.read"


@dataclass(frozen=True)
class Contents:
    fields: Fields
    #: Random ids of the latest writes, newest first. They keep values from recurring, and show a retry whether it was applied.
    write_ids: tuple[str, ...] = ()
    #: The user that the server has been told of.
    stated_user: str = ""


@dataclass(frozen=True)
class Codec:
    dumps: Callable[[Fields], bytes]
    loads: Callable[[bytes], Any]

    def encode(self, contents: Contents) -> bytes:
        return self.dumps({**contents.fields, _METADATA: f"{','.join(contents.write_ids)} {contents.stated_user}"})

    def decode(self, value: bytes) -> Contents:
        """An empty value reserves or retires an id."""
        fields = dict(self.loads(value)) if value else {}
        fields.pop(_MERGE_NOTE, None)
        write_ids, _, stated_user = str(fields.pop(_METADATA, "")).partition(" ")
        return Contents(fields, tuple(filter(None, write_ids.split(","))), stated_user)
