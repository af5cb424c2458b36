"""Combines the saves of concurrent requests, field by field."""

from dataclasses import dataclass

from .codec import Fields
from .equality import is_same

_ABSENT = object()


@dataclass(frozen=True)
class Merged:
    fields: Fields
    #: The fields whose changes were refused.
    conflicts: list[str]


def merge(base: Fields, ours: Fields, theirs: Fields, *, is_delayed: bool) -> Merged:
    """Applies the top-level changes from `base` to `ours` to `theirs`.

    If both have changed a field, ours wins as the later save. But after a delayed one the user may have moved on, so it only wins
    with a removal, which may be a logout.
    """
    merged, conflicts = dict(theirs), []
    for name in {**base, **ours}:
        old, our, their = (fields.get(name, _ABSENT) for fields in (base, ours, theirs))
        if is_same(old, our) or is_same(our, their):
            continue
        if our is _ABSENT:
            del merged[name]
        elif is_delayed and not is_same(old, their):
            conflicts.append(name)
        else:
            merged[name] = our
    return Merged(merged, conflicts)
