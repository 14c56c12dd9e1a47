"""Runs the product's peer handshakes, admission checks and cluster bootstrap on in-memory connections.

The links that carry frames are simulated in `network.py`, which runs a real handshake here before it opens one.
Snapshot transfers are in `snapshot_streams.py`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.address import IPv4Address
from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.error import ConnectionRefusedError, TimeoutError
from twisted.python.failure import Failure

from tests.methods.simulation.world import Process
from znoded.zab_raft.peers.acceptor import Incoming
from znoded.zab_raft.peers.dialler import CONNECT_TIMEOUT_S
from znoded.zab_raft.peers.handshake import Hello, Purpose, Refused
from znoded.zab_raft.peers.peers import Peers

if TYPE_CHECKING:
    from tests.methods.simulation.network import SimulatedNetwork

#: Has a process do something, after all that was posted before.
Post = Callable[[Process, Callable[[], None]], None]


class End:
    """The Twisted transport at one end of an in-memory connection. `post` schedules each delivery and close."""

    def __init__(self, process: Process, protocol: Any, post: Post) -> None:
        self.other: End
        self._process = process
        self._protocol = protocol
        self._post = post
        self._is_made = self._is_closed = False

    def getPeer(self) -> IPv4Address:
        return IPv4Address("TCP", "127.0.0.1", 50_000)

    def registerProducer(self, producer: object, streaming: bool) -> None: ...

    def unregisterProducer(self) -> None: ...

    def write(self, data: bytes) -> None:
        self._post(self.other._process, partial(self.other._take, data))

    def loseConnection(self) -> None:
        for end in (self, self.other):
            self._post(end._process, end._lose)

    abortConnection = loseConnection

    def open(self) -> None:
        """As in TCP, nothing arrives before the connection is made, even if a partition has delayed that."""
        if not self._is_made:
            self._is_made = True
            self._protocol.makeConnection(self)

    def _take(self, data: bytes) -> None:
        self.open()
        if not self._is_closed and not self._protocol.closing:
            self._protocol.dataReceived(data)

    def _lose(self) -> None:
        self.open()
        if not self._is_closed:
            self._is_closed = True
            self._protocol.connectionLost()


class Admission(Peers):
    """The product's `Peers` for one simulated process, without links: it only does handshakes, bootstrap and joins."""

    def __init__(self, network: SimulatedNetwork, process: Process, host: int, *arguments: Any, **named: Any) -> None:
        chance = network.world.chance
        super().__init__(*arguments, **named, random_bytes=chance.randbytes, connect=self._connect)
        self._random = chance.random
        self.host = host
        self._network = network
        self._process = process
        #: The steps that are left of a handshake that takes no time.
        self._at_once: deque[tuple[Process, Callable[[], None]]] | None = None

    def shakes_hands(self, raft_id: int, number: int, address: str) -> bool:
        """Dial a member that is in reach: whether each accepts the other. It takes no time; neither may be paused."""
        opened = []

        def dial() -> None:
            dialled = self._dialler.dial(Purpose.FRAMES, raft_id, number, address)
            dialled.addCallbacks(lambda connection: opened.append(connection.close()), self._refused)

        self._at_once = steps = deque([(self._process, dial)])
        while steps:
            process, step = steps.popleft()
            process.run(step)
        self._at_once = None
        return bool(opened)

    def accepted(self, connection: Incoming, hello: Hello) -> None:
        if hello.purpose is Purpose.ENTER:
            super().accepted(connection, hello)
        elif hello.purpose is Purpose.FRAMES and not self._gate.members:  # even if the caller closes at once
            self._network.ends[self.host]._add_link(hello.identity.raft_id, hello.identity.number, hello.address)

    def is_in_contact(self, raft_id: int) -> bool:
        end = self._network.ends[self.host]
        dialled_by = {link.owner.identity.raft_id for link in self._network.links() if link.other is end}
        return end.connected(raft_id) or raft_id in dialled_by

    def _add_link(self, *_: object) -> None:
        """`WorldPeers` has the links."""

    def _refused(self, failure: Failure) -> None:
        failure.trap(Refused)
        self._network.world.note(f"{self.host} is refused: {failure.getErrorMessage()[:100]}")

    def _connect(self, address: str, factory: Any) -> Deferred[Any]:
        network, host = self._network, self._network.host_at(address)
        if not network.can_dial(self.host, host):
            never: Deferred[Any] = Deferred()
            self._process.at(CONNECT_TIMEOUT_S, lambda: never.called or never.errback(TimeoutError()), "times out")
            return never
        if host not in network.ends:
            return fail(ConnectionRefusedError())
        other, steps = network.ends[host].admission, self._at_once
        post: Post = partial(self._post_later, host, network.delay_s())
        if steps is not None:
            post = lambda process, call: steps.append((process, call))  # noqa: E731
        dialled, incoming = factory.buildProtocol(None), other.acceptor.buildProtocol(None)
        near, far = End(self._process, dialled, post), End(other._process, incoming, post)
        near.other, far.other = far, near
        post(other._process, far.open)
        near.open()
        return succeed(dialled)

    def _post_later(self, host: int, delay_s: float, process: Process, call: Callable[[], None]) -> None:
        self._network.world.at(delay_s, "asks", partial(self._arrive, host, process, call))

    def _arrive(self, host: int, process: Process, call: Callable[[], None]) -> None:
        if self._network.is_cut(self.host, host):
            self._post_later(host, CONNECT_TIMEOUT_S, process, call)
        else:
            process.run(call)
