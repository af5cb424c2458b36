"""Tells whether two values would be stored alike.

`==` cannot: a plain object or a NaN differs from its copy, and two models are equal if their primary keys are. Nor can serialized bytes,
which may hold a timestamp, or depend on the order of a set. So this compares what pickle would store.
"""

import copyreg
from collections.abc import Iterator
from types import BuiltinFunctionType, FunctionType
from typing import Any

#: The pairs that are being compared further up, by their ids. It ends cycles.
_Path = frozenset[tuple[int, int]]


def is_same(left: Any, right: Any, path: _Path = frozenset()) -> bool:
    kind, pair = type(left), (id(left), id(right))
    if left is right or pair in path:
        return True
    if kind is not type(right):
        return False
    if kind in (str, bytes, int, bool) or isinstance(left, type | FunctionType | BuiltinFunctionType):
        return bool(left == right)
    if kind in (float, complex):
        return repr(left) == repr(right)
    path |= {pair}
    if kind in (list, tuple):
        return len(left) == len(right) and all(is_same(one, other, path) for one, other in zip(left, right, strict=True))
    if kind is dict:
        return is_same(list(left.items()), list(right.items()), path)
    if isinstance(left, set | frozenset):
        return _has_same_members(left, right, path) and is_same(getattr(left, "__dict__", None), getattr(right, "__dict__", None), path)
    try:
        parts = _parts(left), _parts(right)
    except TypeError:
        # Only a custom serializer can store it.
        return (left == right) is True
    return is_same(*parts, path)


def _has_same_members(left: set[Any] | frozenset[Any], right: set[Any] | frozenset[Any], path: _Path) -> bool:
    equals = {member: member for member in right}

    def has_match(member: Any) -> bool:
        return (member in equals and is_same(member, equals[member], path)) or any(is_same(member, other, path) for other in right)

    return len(left) == len(right) and all(map(has_match, left))


def _parts(value: Any) -> object:
    reducer = copyreg.dispatch_table.get(type(value))
    parts = reducer(value) if reducer else value.__reduce_ex__(4)
    return parts if isinstance(parts, str) else [list(part) if isinstance(part, Iterator) else part for part in parts]
