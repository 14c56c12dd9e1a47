"""Transfers snapshots between simulated members over links with limited bandwidth.

The sender, the handshake and the receiver are the product's own. Bytes arrive in order and in small pieces, at a rate
drawn for the run. A partition or a blocked link holds them back until TCP times out.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from copy import copy
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.error import ConnectionRefusedError

from tests.methods.simulation.admission import End
from tests.methods.simulation.disk import Disk, WorldPool
from tests.methods.simulation.world import Process
from znoded.zab_raft.core.messages import InstallSnapshot
from znoded.zab_raft.peers import snapshot_receive, snapshot_send
from znoded.zab_raft.peers.acceptor import Incoming
from znoded.zab_raft.peers.connection import UNACKNOWLEDGED_MS
from znoded.zab_raft.peers.handshake import Hello, Purpose
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.peers.snapshot_receive import SnapshotReceiver
from znoded.zab_raft.peers.snapshot_send import SnapshotSource, SnapshotStream
from znoded.zab_raft.storage import checkpoint

if TYPE_CHECKING:
    from tests.methods.simulation.network import WorldPeers

PIECE_S = 0.05
#: States are small and runs are short here, so these are smaller than the product's.
STREAM_LAWS: list[tuple[Any, str, Any]] = [
    (snapshot_send, "GIVE_UP_S", 2.0),
    (snapshot_receive, "REPORT_S", 0.2),
    (snapshot_send, "CHUNK_BYTES", 2_000),
    (checkpoint, "READER_GROWTH_BYTES", 32_000),
]


class Pace:
    """How fast a run's snapshots are sent, and how long each end takes to verify one. This outlasts the faults."""

    def __init__(self, seed: int) -> None:
        chance = random.Random(f"{seed} snapshots")
        self.bytes_per_s = chance.choice((10_000_000, 200_000, 30_000))
        self.receiver_verifies_s = chance.choice((0.0, 0.0, 0.3, 2.5))
        self.sender_verifies_s = chance.choice((0.0, 0.0, 0.3, 2.5))


class VerifyingPool(WorldPool):
    """A simulated worker thread on which verifying a snapshot takes time, and reports progress meanwhile."""

    def __init__(self, process: Process, disk: Disk, pace: Pace) -> None:
        super().__init__(process, disk)
        self._pace = pace

    def callInThread(self, call: Callable[[], None]) -> None:
        self.callInThreadWithCallback(lambda _is_good, _result: None, call)

    def callInThreadWithCallback(self, on_result: Callable[..., None], call: Callable[..., Any], *rest: Any) -> None:
        name, owner = getattr(call, "__name__", ""), getattr(call, "__self__", None)
        if name == "finish":
            self._verify(self._pace.receiver_verifies_s, owner._on_step)
        elif name == "_open_source":
            self._verify(self._pace.sender_verifies_s, owner._store._step)
        super().callInThreadWithCallback(on_result, call, *rest)

    def _verify(self, lasts_s: float, step: Callable[[], None]) -> None:
        """Queue progress steps ahead of the verification, so that the thread does nothing else for `lasts_s`."""
        ended: list[object] = []

        def take_step() -> None:
            if not ended:
                step()
                self._busy_until_s = self._process.world.now_s + PIECE_S

        for _ in range(round(lasts_s / PIECE_S)):
            super().callInThreadWithCallback(lambda is_good, error: is_good or ended.append(error), take_step)

    _busy_until_s = 0.0
    _due = 0

    def _work(self) -> None:
        self._due += 1
        if self._due == 1:
            self._work_off()

    def _work_off(self) -> None:
        while self._due:
            if self._disk.hangs or self._process.world.now_s < self._busy_until_s:
                self._process.at(PIECE_S, self._work_off, f"{self._process.name} pool is busy")
                return
            super()._work()
            self._due -= 1


class Way:
    """One direction of a snapshot connection: queues the bytes, and delivers them at the run's bandwidth."""

    def __init__(self, sender: WorldPeers, receiver: WorldPeers, pace: Pace) -> None:
        self.ends: tuple[StreamEnd, StreamEnd]
        self._network = sender.network
        self._hosts = sender.host, receiver.host
        self._receiver = receiver
        self._pace = pace
        self._queue: deque[bytes | None] = deque()  # None closes it
        self._held_s = 0.0

    def write(self, data: bytes | None) -> None:
        piece_bytes = int(self._pace.bytes_per_s * PIECE_S)
        is_idle = not self._queue
        self._queue += [None] if data is None else [data[at:][:piece_bytes] for at in range(0, len(data), piece_bytes)]
        if is_idle:
            self._go_on(self._network.delay_s())

    def _go_on(self, delay_s: float) -> None:
        if self._queue:
            self._network.world.at(delay_s + len(self._queue[0] or b"") / self._pace.bytes_per_s, "stream", self._pass)

    def _pass(self) -> None:
        network, (near, far), piece = self._network, self.ends, self._queue[0]
        size_bytes = len(piece or b"-")
        is_held = self._hosts in network.cuts or size_bytes > network.blocks.get(self._hosts, size_bytes)
        if is_held or (not far._process.is_alive and self._receiver.host not in network.ends):
            self._held_s += PIECE_S
            if self._held_s < UNACKNOWLEDGED_MS / 1000:
                self._go_on(PIECE_S)
                return
        elif far._process.is_alive:
            self._held_s = 0.0
            self._queue.popleft()
            self._go_on(0.0)
            far._process.run(far._lose if piece is None else partial(far._take, piece))
            return
        self._queue.clear()  # TCP gives up, or another process answers that it knows no such connection
        near._process.run(near._lose)


class StreamEnd(End):
    """The Twisted transport at one end of a snapshot connection. It writes to a `Way`."""

    def __init__(self, process: Process, protocol: Any, way: Way) -> None:
        super().__init__(process, protocol, lambda owner, call: owner.at(0, call, "stream ends"))
        self.way = way

    def write(self, data: bytes) -> None:
        if not self._is_closed:
            self.way.write(data)

    def loseConnection(self) -> None:
        self.way.write(None)
        self._post(self._process, self._lose)

    def abortConnection(self) -> None:
        while len(self.way._queue) > 1:
            self.way._queue.pop()
        self.loseConnection()


class SnapshotStreams:
    """Opens and accepts the snapshot connections of one simulated process, in place of real sockets."""

    def __init__(self, peers: WorldPeers, disk: Disk, pace: Pace) -> None:
        self._peers = peers
        self._pace = pace
        self._admission = admission = peers.admission
        self._pool = WorldPool(peers.process, disk)
        admission._receiving_pool = VerifyingPool(peers.process, disk, pace)
        self._acceptor = copy(admission.acceptor)
        self._acceptor.handler = self
        self._ends: list[StreamEnd] = []
        self._receivers: list[SnapshotReceiver] = []
        self._sources: list[SnapshotSource] = []

    def send(self, message: InstallSnapshot, source: SnapshotSource) -> None:
        """As `Peers.send_snapshot`."""
        assert (message.snapshot.index, message.snapshot.term) == (source.index, source.term)
        admission, link = self._admission, self._peers.links[message.to]
        if earlier := admission._streams.pop(message.to, None):
            earlier.stop()
        dialler = copy(admission._dialler)
        dialler._connect = self._connect
        dial = partial(dialler.dial, Purpose.SNAPSHOT, message.to, link.number, link.dialled)
        stream = SnapshotStream(
            admission._reactor,
            self._pool,
            dial,
            message=message,
            source=source,
            bytes_per_second=0,
            events=admission,
            random=admission._random,
        )
        admission._streams[message.to] = stream
        self._sources.append(source)
        stream.start()

    def close(self, is_heard: bool) -> None:
        """The process ends, and its files are closed."""
        for source in self._sources:
            source.close()
        for receiver in self._receivers:
            with suppress(AttributeError):  # it was not opened
                receiver._close()
        while self._ends and is_heard:
            self._ends.pop().way.write(None)

    def accepted(self, connection: Incoming, hello: Hello) -> None:
        Peers.accepted(self._admission, connection, hello)
        self._receivers.append(self._admission._receivers[connection])

    def gone(self, connection: Incoming, by_other: bool) -> None:
        self._admission.gone(connection, by_other)

    def _connect(self, address: str, factory: Any) -> Deferred[Any]:
        peers = self._peers
        other = peers.network.ends.get(peers.network.host_at(address))
        if other is None or not peers.network.can_dial(peers.host, other.host):
            return fail(ConnectionRefusedError())
        if other.is_too_new_for(peers) or peers.is_too_new_for(other):
            return fail(ConnectionRefusedError())
        dialled, incoming = factory.buildProtocol(None), other.streams._acceptor.buildProtocol(None)
        near = StreamEnd(peers.process, dialled, Way(peers, other, self._pace))
        far = StreamEnd(other.process, incoming, Way(other, peers, self._pace))
        near.way.ends, far.way.ends = (near, far), (far, near)
        self._ends.append(near)
        other.streams._ends.append(far)
        near.open()
        return succeed(dialled)
