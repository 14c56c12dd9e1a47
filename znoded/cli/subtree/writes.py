"""The plan that a command hands to the `Writer`: its writes in order, and their conditions. No I/O."""

from __future__ import annotations

import math
from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import IntEnum, auto
from typing import NamedTuple

from kazoo.exceptions import NoAuthError, NoNodeError, NotEmptyError

from znoded.cli.connection.repeats import MAX_REPEATS
from znoded.cli.subtree.tree_reader import Znode
from znoded.jute.stat import Stat

#: The default limit on how far a sequence counter is advanced. Each step has to create a child.
MAX_SEQUENCE_STEPS = 100_000
#: The errors after which a recursive command goes on with the other znodes.
REFUSALS = (NoNodeError, NoAuthError, NotEmptyError)


class Action(IntEnum):
    """The kind of a write. STEP advances a sequence counter by atomically creating and deleting a child."""

    CREATE = auto()
    DELETE = auto()
    SET_VALUE = auto()
    SET_ACL = auto()
    STEP = auto()


#: For the code that runs for each write: looking up a member of an enum is slow.
CREATE, DELETE, SET_VALUE, SET_ACL, STEP = Action


class Write(NamedTuple):
    """One planned write of `znode`. An error in `skips` leaves it out; any other error stops the plan."""

    action: Action
    znode: Znode
    skips: tuple[type[Exception], ...] = ()
    #: For STEP, the sequence numbers to use up.
    numbers: range = range(1)
    #: The version that the znode must have, unless the plan expects a Stat. -1 is any.
    version: int = -1

    def split(self) -> Iterable[Write]:
        """Return one write for each step of a sequence counter."""
        return (self._replace(numbers=range(number, number + 1)) for number in self.numbers)


@dataclass(frozen=True)
class Plan:
    """The writes of one command, in order. Its length counts each step of a sequence counter."""

    writes: tuple[Write, ...]
    #: The Stats that znodes must still have when they are written.
    expected: Mapping[str, Stat] = field(default_factory=dict)
    #: Whether the writes depend on each other, so that nothing may be written after another client's change.
    is_guarded: bool = False
    #: The paths that have a temporary ACL while the plan runs.
    temporary: tuple[str, ...] = ()
    #: How often a request is repeated after a lost connection.
    repeats: int = MAX_REPEATS
    #: Once a write has been refused and skipped, no batch begins after this many more writes.
    writes_after_refusal: float = math.inf

    def __len__(self) -> int:
        return sum([len(write.numbers) for write in self.writes])

    def creating_empty(self, paths: Container[str]) -> Plan:
        """Return a plan that creates `paths` empty and then sets their values, since their ACLs leave no room."""
        writes = []
        for write in self.writes:
            if write.znode.path in paths and write.action is CREATE:
                writes.append(Write(Action.CREATE, write.znode._replace(value=b"")))
                write = Write(Action.SET_VALUE, write.znode)
            writes.append(write)
        return replace(self, writes=tuple(writes))
