"""Decides when two members are in the same state. Every attribute counts unless `LEFT_OUT` says why it does not."""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable
from enum import Enum
from functools import cache, lru_cache
from types import FunctionType, MethodType

from tests.zab_raft.core.cell import Member
from znoded.zab_raft.core.raft import Raft

_REPORT = "a list for tests to read, which the driver never reads"
#: The attributes that a key omits, each with the reason why it cannot change what a member does next.
LEFT_OUT = {
    (Member, "cell"): "the other members and the network, which have their own places in a state",
    (Member, "applied"): _REPORT,
    (Member, "reads"): _REPORT,
    (Member, "failed_reads"): _REPORT,
    (Raft, "_handlers"): "a constant table of this object's own methods",
}
_PLAIN = frozenset((int, bool, bytes, str, float, type(None)))


def state_key(member: Member) -> tuple[object, ...]:
    """Return a flat tuple of everything that can be reached from a member. Raises TypeError for an unknown type.

    The order of a dict counts, since the core iterates over dicts. That of a set does not: the core's sets hold small
    integers, which iterate in their numerical order. An object that is met twice appears the second time as a number.
    """
    key: list[object] = []
    numbers: dict[int, int] = {}

    def add(values) -> None:
        for value in values:
            kind = type(value)
            if kind in _PLAIN:
                key.append(value)
            elif isinstance(value, tuple | list | deque):
                key.extend((kind, len(value)))
                add(value)
            elif isinstance(value, set | frozenset):
                key.append(_shared(frozenset(value)))
            elif isinstance(value, dict):
                key.extend((kind, len(value)))
                add(value.items())
            elif isinstance(value, Enum | FunctionType | range) or _is_frozen(kind):
                key.append(_shared(value))
            elif kind is MethodType:
                add((value.__func__, value.__self__))
            elif id(value) in numbers:
                key.extend((id, numbers[id(value)]))
            else:
                numbers[id(value)] = len(numbers)
                names = _attributes(kind, tuple(getattr(value, "__dict__", ())))
                key.extend((kind, names))
                add([getattr(value, name) for name in names])

    add([member])
    return tuple(key)


@lru_cache(maxsize=None, typed=True)
def _shared(value: Hashable) -> Hashable:
    """Return one object for all equal values, which saves most of a key's memory."""
    return value


@cache
def _is_frozen(kind: type) -> bool:
    """Return whether this is a frozen dataclass that compares all its fields, and so is its own key."""
    options = getattr(kind, "__dataclass_params__", None)
    return bool(options and options.frozen and options.eq) and all(
        field.compare for field in kind.__dataclass_fields__.values()
    )


@cache
def _attributes(kind: type, in_dict: tuple[str, ...]) -> tuple[str, ...]:
    names = {*in_dict, *(name for base in kind.__mro__ for name in getattr(base, "__slots__", ()))}
    if not names:
        raise TypeError(f"state_key cannot look into a {kind.__qualname__}: give that type a case of its own")
    return tuple(sorted(name for name in names if (kind, name) not in LEFT_OUT))
