"""An in-memory network on a fake clock, over which the members of a test cluster run the product's `Peers`.

Handshakes, bootstrap, links and snapshot streams are the real ones. Bytes arrive in order, after `DELAY_S`.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.internet.error import ConnectionRefusedError
from twisted.internet.task import deferLater
from twisted.internet.testing import StringTransport

from tests.zab_raft.pump import PumpReactor
from tests.zab_raft.replica.journal import member
from znoded.zab_raft.peers.handshake import Purpose
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.peers import PeerHandler, Peers
from znoded.zab_raft.peers.wire import FrameKind, FrameRecord

DELAY_S = 0.001


class MemoryNetwork:
    """Connects the members, injects network faults, and records the frames that they send."""

    def __init__(self, reactor: PumpReactor) -> None:
        self.reactor = reactor
        #: (sender, receiver) by member number. The sender cannot dial the receiver, and its frames to it are lost.
        self.cuts: set[tuple[int, int]] = set()
        #: The members that listen, by number.
        self.ends: dict[int, AttachedPeers] = {}
        self.connections: list[Connection] = []
        #: Every frame that was sent: the raft ids of its sender and receiver, its kind and its content.
        self.sent: list[tuple[int, int, FrameKind, FrameRecord]] = []
        #: While this is False, the members decline every snapshot.
        self.snapshots_work = True
        #: How long a snapshot stream takes to connect.
        self.snapshot_delay_s = DELAY_S

    def cut(self, *numbers: int) -> None:
        """Partition these members from all others."""
        for number in numbers:
            for other in self.ends.keys() - set(numbers):
                self.cuts |= {(number, other), (other, number)}
        self.time_out(self.cuts.__contains__)

    def heal(self) -> None:
        """End all cuts. Broken links reconnect without waiting for their backoff."""
        self.cuts.clear()
        for end in self.ends.values():
            for link in end._links.values():
                link.retry_now()

    def time_out(self, is_broken: Callable[[tuple[int, int]], bool]) -> None:
        """Time out the connections for whose (dialler, acceptor) `is_broken` is true."""
        for connection in self.connections:
            if is_broken(connection.way):
                connection.time_out()

    def connect(self, number: int, address: str, factory: Any) -> Deferred[Any]:
        """Connect member `number` to the member whose peer port is in `address`."""
        dialled = factory.buildProtocol(None)

        def arrive() -> Any:
            port = ":" + address.rpartition(":")[2]
            other = next((each for each in self.ends if member(each).peer.endswith(port)), None)
            if other is None or (number, other) in self.cuts:
                raise ConnectionRefusedError
            Connection(self, (number, other), dialled, self.ends[other].acceptor.buildProtocol(None))
            return dialled

        is_snapshot = dialled._purpose is Purpose.SNAPSHOT
        return deferLater(self.reactor, self.snapshot_delay_s if is_snapshot else DELAY_S, arrive)


class Connection:
    """A TCP connection between two protocols. It times out as soon as it has to carry something across a cut."""

    def __init__(self, network: MemoryNetwork, way: tuple[int, int], dialled: Any, incoming: Any) -> None:
        self.way = way
        self.incoming = incoming
        self._network = network
        self._open = [dialled, incoming]
        network.connections.append(self)
        incoming.makeConnection(Transport(self, incoming, dialled))
        dialled.makeConnection(Transport(self, dialled, incoming))

    def carry(self, receiver: Any, event: Callable[[], None]) -> None:
        self._network.reactor.callLater(DELAY_S, self._arrive, receiver, event)

    def close(self, own: Any, other: Any) -> None:
        self._network.reactor.callLater(0, self._lose, own)
        self.carry(other, partial(self._lose, other))

    def time_out(self) -> None:
        """Close both ends. Neither sees a close by its peer, which it would take for the end of the peer's process."""
        for protocol in self._open:
            protocol.close()

    def _arrive(self, receiver: Any, event: Callable[[], None]) -> None:
        if self.way in self._network.cuts:
            self.time_out()
        elif not receiver.closing:
            event()

    def _lose(self, protocol: Any) -> None:
        if protocol in self._open:
            self._open.remove(protocol)
            if not self._open:
                self._network.connections.remove(self)
            protocol.connectionLost()


class Transport(StringTransport):
    """The transport of the protocol `own`, at one end of a `Connection`."""

    def __init__(self, connection: Connection, own: Any, other: Any) -> None:
        super().__init__()
        self._connection, self._own, self._other = connection, own, other

    def write(self, data: bytes) -> None:
        self._connection.carry(self._other, partial(self._other.dataReceived, data))

    def loseConnection(self) -> None:
        self._connection.close(self._own, self._other)

    abortConnection = loseConnection


class AttachedPeers(Peers):
    """The product's `Peers`, listening on a `MemoryNetwork` instead of a socket."""

    def __init__(self, network: MemoryNetwork, identity: Identity, path: str, handler: PeerHandler) -> None:
        super().__init__(
            network.reactor,
            "",
            member(identity.number).peer,
            identity=identity,
            directory=path,
            handler=handler,
            secret=b"",
            random=lambda: 0.0,
            connect=partial(network.connect, identity.number),
        )
        self._network = network
        wants = handler.wants_snapshot
        handler.wants_snapshot = lambda message: network.snapshots_work and wants(message)

    def start(self) -> Deferred[None]:
        self._network.ends[self.identity.number] = self
        return succeed(None)

    def stop(self) -> Deferred[None]:
        self._network.ends.pop(self.identity.number, None)
        for connection in self._network.connections:  # `Peers` would close these in an order that varies between runs
            if connection.way[1] == self.identity.number:
                connection.incoming.close()
        return super().stop()

    def send(self, raft_id: int, kind: FrameKind, record: FrameRecord) -> bool:
        if is_sent := super().send(raft_id, kind, record):
            self._network.sent.append((self.identity.raft_id, raft_id, kind, record))
        return is_sent
