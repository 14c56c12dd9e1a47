"""The network of a search: the messages in transit to one member, and the events that can happen to them.

Each link delivers in order, after any delay. A loss drops a link's next message. A reordering takes it out of the
order, and a duplicate delivers it and keeps a copy. The reordered message and the copy are then *stray*: they can
arrive at any later time. A replay delivers a late copy of any message that was sent in the script of the start.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from tests.zab_raft.core.cell import describe
from tests.zab_raft.core.explore.bounds import FREE
from znoded.zab_raft.core.messages import Message


class Packet(NamedTuple):
    """A message with its text, which also tells apart messages of different types that are equal as tuples."""

    text: str
    sender: int
    message: Message

    @classmethod
    def of(cls, message: Message) -> Packet:
        return cls(describe(message), message.sender, message)


class Choice(NamedTuple):
    """An event of the network: its kind, its command without the packet, and the inbox that it leaves.

    A reordering has no command, since a script may deliver messages in any order.
    """

    kind: str
    verb: str
    packet: Packet
    rest: Inbox


class Inbox:
    """The packets in transit to one member: `queued` by sender and then in order, and the stray ones.

    The inboxes of a search share `known`, which has one object for each content, so they compare by identity.
    """

    def __init__(self, queued: tuple[Packet, ...], stray: tuple[Packet, ...], known: dict[tuple, Inbox]) -> None:
        self.queued = queued
        self.stray = stray
        self._known = known

    def plus(self, packets: tuple[Packet, ...]) -> Inbox:
        return self._with(tuple(sorted(self.queued + packets, key=attrgetter("sender"))), self.stray)

    def choices(self, kinds: Collection[str], past: Iterable[Packet]) -> Iterator[Choice]:
        """Yield what can happen next to these packets, as far as it is one of `kinds`. `past` are for replays."""
        for position, packet in enumerate(self.stray):
            yield Choice(FREE, "receive", packet, self._with(self.queued, _without(self.stray, position)))
        if "replays" in kinds:
            yield from (Choice("replays", "duplicate", packet, self) for packet in past)
        position = 0
        for _, link in groupby(self.queued, attrgetter("sender")):
            first, *behind = link
            rest = _without(self.queued, position)
            strayed = tuple(sorted((*self.stray, first), key=attrgetter("text")))
            yield Choice(FREE, "receive", first, self._with(rest, self.stray))
            if "losses" in kinds:
                yield Choice("losses", "lose", first, self._with(rest, self.stray))
            if "duplicates" in kinds:
                yield Choice("duplicates", "duplicate", first, self._with(rest, strayed))
            if "reorderings" in kinds and behind:
                yield Choice("reorderings", "", first, self._with(rest, strayed))
            position += 1 + len(behind)

    def _with(self, queued: tuple[Packet, ...], stray: tuple[Packet, ...]) -> Inbox:
        key = queued, stray
        return self._known.get(key) or self._known.setdefault(key, Inbox(queued, stray, self._known))

    @classmethod
    def empty(cls) -> Inbox:
        return cls((), (), {})._with((), ())


def _without(packets: tuple[Packet, ...], position: int) -> tuple[Packet, ...]:
    return packets[:position] + packets[position + 1 :]
