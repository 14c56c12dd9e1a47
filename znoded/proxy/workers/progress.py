"""How far a parent has come in the log, in memory that its workers share.

A client may learn of a write from one process and then ask another. Linearizable reads see the write anyway. For pings
and serializable reads, a worker first applies all that its parent has begun to send. So the events of that write come
before the answer, as at a single process, and the parent is not asked.
"""

from __future__ import annotations

import mmap
import os
import select
import socket
import tempfile
import time
from collections.abc import Callable, MutableSequence
from typing import Any, cast

from twisted.internet.defer import Deferred, succeed
from twisted.internet.protocol import Factory

from znoded.net.mailbox import Mailbox
from znoded.net.reactor.interface import Reactor

INDEX_BYTES = 8
#: A worker waits at most so long for what its parent is sending.
CATCH_UP_S = 0.1


def new_memory(cell_count: int) -> int:
    """The descriptor of a file without a name, for `indexes_in`. Raises OSError."""
    if hasattr(os, "memfd_create"):  # which needs no writable directory
        descriptor: int = os.memfd_create("znoded")
    else:
        descriptor, path = tempfile.mkstemp()
        os.unlink(path)
    os.write(descriptor, bytes(cell_count * INDEX_BYTES))
    return descriptor


def indexes_in(descriptor: int) -> list[MutableSequence[int]]:
    """For each cell, one item that all processes see: the log index of the parent's last command."""
    memory = memoryview(mmap.mmap(descriptor, 0)).cast("q")
    return [cast(MutableSequence[int], memory[cell : cell + 1]) for cell in range(len(memory))]


class ParentFeed:
    """A worker's connection to the feed of one cell."""

    def __init__(self, reactor: Reactor, mailbox: Mailbox, cell: int, newest_index: MutableSequence[int]) -> None:
        self._reactor = reactor
        self._mailbox = mailbox
        self._cell = cell
        self._newest_index = newest_index
        self._awaited_index = 0
        self._transports: list[Any] = []

    def connect(self, _address: str, factory: Factory) -> Deferred[Any]:
        """For a `Route`: make a socket pair, and send the parent one end."""
        own, other = socket.socketpair()
        with own, other:
            if not self._mailbox.send(str(self._cell), [other]):
                raise ConnectionError("the parent does not respond")
            transport = self._reactor.adoptStreamConnection(own.fileno(), own.family, factory)
        self._transports = [*(each for each in self._transports if each.connected), transport]
        return succeed(transport.protocol)

    def catch_up(self, applied_index: Callable[[], int]) -> None:
        """Read the feed until all that the parent has by now is applied. It never waits twice for the same."""
        index = self._newest_index[0]
        if index == self._awaited_index:
            return
        self._awaited_index = index
        deadline_s = time.monotonic() + CATCH_UP_S
        while applied_index() < index and (left_s := deadline_s - time.monotonic()) > 0:
            readers = {each.fileno(): each for each in self._transports if each.connected and not each.protocol.closing}
            poll = select.poll()
            for descriptor in readers:
                poll.register(descriptor, select.POLLIN)
            # The end of a connection is left for the reactor to find.
            if not readers or any(readers[descriptor].doRead() for descriptor, _ in poll.poll(left_s * 1000)):
                return
