"""Shares the parent's newest log index with its workers through shared memory, so that they can catch up with it.

A client may learn of a write from one process and then query another. Linearizable reads see the write anyway. Before a
ping or a serializable read, a worker applies everything that its parent has begun to send. So the write's watch events
precede the reply, as with a single process, without a round trip to the parent.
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
#: The longest time that a worker blocks to catch up with its parent.
CATCH_UP_S = 0.1


def new_memory(cell_count: int) -> int:
    """Create the file that tells workers each cluster's newest log index. Return its descriptor. Raises OSError."""
    if hasattr(os, "memfd_create"):  # needs no writable directory
        descriptor: int = os.memfd_create("znoded")
    else:
        descriptor, path = tempfile.mkstemp()
        os.unlink(path)
    os.write(descriptor, bytes(cell_count * INDEX_BYTES))
    return descriptor


def indexes_in(descriptor: int) -> list[MutableSequence[int]]:
    """Memory-map the file by which a server tells its worker processes the newest log index that it has sent them.

    Return a writable one-integer view for each cluster that the server serves.
    """
    memory = memoryview(mmap.mmap(descriptor, 0)).cast("q")
    return [cast(MutableSequence[int], memory[cell : cell + 1]) for cell in range(len(memory))]


class ParentFeed:
    """A worker's connection to its parent's stream of committed commands, for one cell."""

    def __init__(self, reactor: Reactor, mailbox: Mailbox, cell: int, newest_index: MutableSequence[int]) -> None:
        self._reactor = reactor
        self._mailbox = mailbox
        self._cell = cell
        self._newest_index = newest_index
        self._awaited_index = 0
        self._transports: list[Any] = []

    def connect(self, _address: str, factory: Factory) -> Deferred[Any]:
        """Connect to the parent process's stream of commits, by sending the parent one end of a new socket pair."""
        own, other = socket.socketpair()
        with own, other:
            if not self._mailbox.send(str(self._cell), [other]):
                raise ConnectionError("the parent does not respond")
            transport = self._reactor.adoptStreamConnection(own.fileno(), own.family, factory)
        self._transports = [*(each for each in self._transports if each.connected), transport]
        return succeed(transport.protocol)

    def catch_up(self, applied_index: Callable[[], int]) -> None:
        """Block until this worker has applied all that its parent has sent. Give up on an index after `CATCH_UP_S`."""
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
            # If a connection has closed, leave it to the reactor to handle.
            if not readers or any(readers[descriptor].doRead() for descriptor, _ in poll.poll(left_s * 1000)):
                return
