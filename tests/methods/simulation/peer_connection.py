"""One simulated TCP connection of a `Link` between members, for the real `Lanes`, `Receipts` and `SilenceWatch`."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from znoded.zab_raft.peers.connection import BULK_UNACKNOWLEDGED_MS, UNACKNOWLEDGED_MS
from znoded.zab_raft.peers.lanes import Receipts
from znoded.zab_raft.peers.liveness import SilenceWatch
from znoded.zab_raft.peers.wire import FrameKind

if TYPE_CHECKING:
    from tests.methods.simulation.network import Link

LENGTH_BYTES = 4
RECEIPT_DELAY_S = 0.001


def _size_on_the_way(frame: bytes) -> int:
    """Sizes are scaled down here. Where only large frames are lost, a report gets through as a heartbeat does."""
    return 1 if frame[LENGTH_BYTES : LENGTH_BYTES + 1] == bytes([FrameKind.REPORT]) else len(frame)


class FarEnd:
    """The accepting member's end of a connection, for its `Holders`, which track the process behind each raft id.

    It records when data last arrived. It stays half open after the dialler has gone, until a close arrives.
    """

    def __init__(self, seconds: Callable[[], float], on_close: Callable[[], None]) -> None:
        self.closing = False
        self.last_received_s = seconds()
        self._seconds = seconds
        self._on_close = on_close

    def hear(self) -> None:
        self.last_received_s = self._seconds()

    def was_heard_within(self, span_s: float) -> bool:
        return not self.closing and self._seconds() - self.last_received_s < span_s

    def close(self) -> None:
        if not self.closing:
            self.closing = True
            self._on_close()


class _WayBack:
    """The accepting member's end of a connection, on which its `Receipts` tell the dialler how many bytes arrived."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self.send = connection._send_receipt

    @property
    def closing(self) -> bool:
        return self._connection.closing


class Connection:
    """The dialling member's end of a connection. Frames arrive in order, after the network's delay.

    Once a partition or a size limit stops a frame, that frame and all later ones wait in `held` until `release`. If a
    frame that is too large stays held, the connection times out.
    """

    transport = None

    def __init__(self, link: Link, *, is_control: bool) -> None:
        self.closing = False
        self.received_bytes = 0
        #: Nothing arrives on it, in either direction, ever again, and TCP sees no fault: as behind a relay.
        self.is_stalled = False
        self.held: deque[bytes] = deque()
        self._link = link
        self._other = other = link.other
        self._network = link.owner.network
        self._last_arrival_s = 0.0
        self._on_receipt: Callable[[bytes], None]
        admission, back = other.admission, cast(Any, _WayBack(self))
        self._receipts = None if is_control else Receipts(admission._reactor, back, admission._election_s)
        self._unacknowledged_s = (UNACKNOWLEDGED_MS if is_control else BULK_UNACKNOWLEDGED_MS) / 1000
        self.versions = other.levels
        self.last_received_s = link.owner.process.monotonic_s()
        self.far = FarEnd(other.process.monotonic_s, self._closed_there)
        SilenceWatch(admission._reactor, cast(Any, self), admission._election_s, lambda _why: link.close_there())

    def open(self, _queue_bytes: int, _frame_bytes: int, on_frame: Callable[[bytes], None]) -> None:
        self._on_receipt = on_frame

    def send(self, frames: bytes) -> bool:
        while frames:
            size_bytes = LENGTH_BYTES + int.from_bytes(frames[:LENGTH_BYTES])
            self._send(frames[:size_bytes])
            frames = frames[size_bytes:]
        return True

    def _send(self, frame: bytes) -> None:
        world = self._network.world
        distance_s = max(self._network.distances_s.get(each, 0.0) for each in self._link.way)
        self._last_arrival_s = max(world.now_s + self._network.delay_s() + distance_s, self._last_arrival_s)
        world.at_time(self._last_arrival_s, self._link.name, partial(self._arrive, frame))

    def close(self) -> None:
        if not self.closing and self._link.is_open:
            self._link.owner.process.at(0, self._closed, "gives a link up")
        self.closing = True

    def _closed(self) -> None:
        if self in self._link.connections:
            self._link.lose(by_other=False)

    def _closed_there(self) -> None:
        if not self.closing:
            self._link.close_there()

    def stall(self) -> None:
        self.is_stalled = True
        self._network.trouble_s = self._network.world.now_s

    def release(self) -> None:
        """What was held arrives, unless something is still in its way."""
        held, self.held = self.held, deque()
        for frame in held:
            self._arrive(frame)

    def _arrive(self, frame: bytes) -> None:
        network, link, other = self._network, self._link, self._other
        if self.closing or self.is_stalled:
            return
        if self.held or link.way in network.cuts:
            self.held.append(frame)
        elif _size_on_the_way(frame) > network.blocks.get(link.way, len(frame)):
            self.held.append(frame)
            network.world.at(self._unacknowledged_s, f"{link.name} times out", partial(self._time_out, frame))
        elif other.is_open:
            other.process.run(partial(self._deliver, frame))
        elif network.host_at(link.dialled) in network.ends:
            link.lose()  # another process answers that it knows no such connection

    def _deliver(self, frame: bytes) -> None:
        self.received_bytes += len(frame)
        self.far.hear()
        if self._receipts is not None:
            self._receipts.arrived(len(frame))
        if len(frame) > LENGTH_BYTES:
            self._other.take(self._link.owner.identity.raft_id, frame[LENGTH_BYTES:])

    def _send_receipt(self, frame: bytes) -> None:
        def take() -> None:
            if not self.closing and not self.is_stalled:
                self.last_received_s = self._link.owner.process.monotonic_s()
                self._on_receipt(frame[LENGTH_BYTES:])

        self._link.owner.process.at(RECEIPT_DELAY_S, take, "receipt")

    def _time_out(self, frame: bytes) -> None:
        if not self.closing and not self.is_stalled and self.held and self.held[0] is frame:
            self._link.lose(by_other=False)
