"""Two connections (*lanes*) from one member to another, so that control frames do not queue behind log entries.

Heartbeats, votes, acknowledgements, read confirmations and status reports use the control connection. Everything else
uses the entries connection. Each keeps its frames in order, and both are opened and closed together. Session tracking
needs that: a read request never overtakes a report on sessions, and no report is lost without a reconnect.

A member whose log entries do not get through must not stay leader, or keep its clients, on heartbeats alone. So the
receiver sends *receipts*, which count the bytes received on the entries connection. While that count stalls, the sender
holds control frames back until earlier entries arrive.

Connections that deliver no data are closed and redialled: see `liveness`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from math import ceil
from struct import Struct

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from znoded.jute.frames import frame
from znoded.jute.primitives import JuteError
from znoded.net.packet_loss import LossMeter
from znoded.net.rate_limited_log import PERIOD_S, RateLimitedLog
from znoded.net.reactor.interface import Reactor, call_soon_of
from znoded.net.reactor.periodic import Periodic
from znoded.zab_raft.peers.connection import PeerConnection
from znoded.zab_raft.peers.dialler import Dialled, Dialler
from znoded.zab_raft.peers.handshake import Purpose
from znoded.zab_raft.peers.levels import Versions
from znoded.zab_raft.peers.liveness import silence_s
from znoded.zab_raft.peers.wire import FrameKind

#: The kinds of report that may be buffered until the next frame.
REPORT_KINDS = frozenset({FrameKind.REPORT, FrameKind.MEMORY, FrameKind.CONFIGURED, FrameKind.TELL})
#: The frame kinds that use the control connection, besides Raft messages other than appends.
CONTROL_KINDS = REPORT_KINDS | {FrameKind.TRANSFER}
#: The size limit of each connection's send queue, and of the queue of held-back control frames.
QUEUE_BYTES_LIMIT = 32 << 20
#: Reports are buffered up to this size, so that they still fit into one small packet.
REPORTS_BYTES = 512
#: The maximum size of a receipt, which leaves space for later versions to add fields.
RECEIPT_BYTES_LIMIT = 1024
#: The interval between receipts on a busy connection; halved if the election timeout is below a second.
RECEIPT_S = 0.1
#: The check interval. Timeouts count checks, not seconds, so that a local stall is not blamed on the network.
CHECK_S = 0.2
#: The number of checks between keep-alives: empty frames on both connections, so that silence means a dead link.
CHECKS_PER_KEEP_ALIVE = 5

_KEEP_ALIVE = frame(b"")
_RECEIPT = Struct(">Q")
_KIND_AT, _CODE_AT = 4, 5
_RAFT, _APPEND_CODE = FrameKind.RAFT.value, 1
#: Frame kinds that no later frame may overtake, and that are therefore sent on both connections.
_ON_BOTH_LANES = (FrameKind.LEVEL.value, FrameKind.LINEAGE.value)


def is_control(encoded: bytes) -> bool:
    """Return whether a frame is a heartbeat, vote or similar small message, sent apart from the log entries."""
    kind = encoded[_KIND_AT]
    return encoded[_CODE_AT] != _APPEND_CODE if kind == _RAFT else kind in CONTROL_KINDS


class Receipts:
    """Tells a peer how many bytes have arrived on the connection that carries its log entries.

    The first bytes are reported at once. Those that arrive in the pause after a receipt are reported at its end.
    """

    def __init__(self, reactor: Reactor, connection: PeerConnection, election_s: float) -> None:
        self._reactor = reactor
        self._connection = connection
        self._pause_s = RECEIPT_S if election_s >= 1 else RECEIPT_S / 2
        self._arrived_bytes = 0
        self._pause_end_s = reactor.seconds()
        self._is_scheduled = False

    def arrived(self, size_bytes: int) -> None:
        self._arrived_bytes += size_bytes
        if self._is_scheduled:
            return
        if (delay_s := self._pause_end_s - self._reactor.seconds()) > 0:
            self._is_scheduled = True
            self._reactor.callLater(delay_s, self._send_receipt)
        else:
            self._send_receipt()

    def _send_receipt(self) -> None:
        self._is_scheduled, self._pause_end_s = False, self._reactor.seconds() + self._pause_s
        self._connection.send(frame(_RECEIPT.pack(self._arrived_bytes)))


class Overtaking:
    """Decides whether heartbeats and other control frames to one member may overtake log entries sent before them.

    Overtaking stops when entries go unacknowledged for `timeout_s`. If the link then reconnects, overtaking stays off
    for another `2 * timeout_s`, since a small handshake may get through where large entries do not.
    """

    def __init__(self, timeout_s: float) -> None:
        self._stuck_checks = max(2, ceil(timeout_s / CHECK_S))
        self._dead_checks = ceil(silence_s(timeout_s) / CHECK_S)
        self._idle_checks = self._probation_checks = 0
        self.is_allowed = True
        self.sent_bytes = self.arrived_bytes = 0

    @property
    def is_stuck(self) -> bool:
        return self._idle_checks >= self._stuck_checks

    @property
    def is_dead(self) -> bool:
        return self._idle_checks >= self._dead_checks

    def reconnected(self) -> None:
        if not self.is_allowed:
            self._probation_checks = 2 * self._stuck_checks
        self._idle_checks = self.sent_bytes = self.arrived_bytes = 0

    def arrived(self, total_bytes: int) -> None:
        self.arrived_bytes, self._idle_checks = total_bytes, 0
        self.is_allowed = not self._probation_checks

    def check(self) -> None:
        self._idle_checks += self.arrived_bytes < self.sent_bytes
        self._probation_checks = max(0, self._probation_checks - 1)
        self.is_allowed = not self.is_stuck and not self._probation_checks


class Lanes:
    """The two outgoing connections to one member, for log entries and for heartbeats. Closing calls `on_ended` once."""

    def __init__(
        self,
        reactor: Reactor,
        entries: Dialled,
        overtaking: Overtaking,
        on_loss: Callable[[int], None],
    ) -> None:
        """Start with `entries`, the open connection for log entries. `start` adds the one for heartbeats and votes.

        `overtaking` decides if heartbeats may pass undelivered entries. `on_loss(percent)` is called periodically while
        packets are being lost.
        """
        self.on_ended: Callable[[bool, str], None] = lambda by_other, why: None
        self._call_soon = call_soon_of(reactor)
        self._entries = entries
        self._control: Dialled
        self._connections: list[Dialled] = []
        self._overtaking = overtaking
        self._on_loss = on_loss
        self.loss = LossMeter()
        #: Held-back control frames, each with the number of bytes sent on the entries connection before it.
        self._held: deque[tuple[int, bytes]] = deque()
        self._held_bytes = 0
        #: Buffered reports, which are sent with the next control frame or in the next reactor iteration.
        self._reports = b""
        self._checks = 0
        #: The bytes sent on the entries connection when the packet loss was last sampled; None before that.
        self._sampled_bytes: int | None = None
        self._timer = Periodic(reactor, self._check, fixed_delay=True)
        self._add(entries)

    @property
    def versions(self) -> Versions:
        return self._entries.versions

    @property
    def closing(self) -> bool:
        return self._entries.closing or self._control.closing

    @property
    def fault(self) -> str:
        """A description of the network problem on the path to the member, or "" if none is known."""
        if self._overtaking.is_stuck:
            if self.loss.percent:
                return "data sent to it is lost in the network (check packet loss, firewalls and the MTU)"
            return "it does not read what is sent to it"
        if self.loss.percent:
            return f"packet loss, {self.loss.percent} % of the packets to it are sent again"
        return ""

    def start(self, control: Dialled) -> Lanes:
        """Begin to monitor the link, and return self. `control` carries heartbeats and votes."""
        self._timer.start(CHECK_S, now=False)
        self._control = control
        self._add(control)
        self._overtaking.reconnected()
        return self

    def send(self, encoded: bytes) -> bool:
        """Send a frame to the member. Return False if the queue is full or the connection is closed.

        Heartbeats and votes have their own connection. If one is dropped, the link closes, so no later frame passes it.
        """
        if self._entries.closing or self._control.closing:
            return False
        if not is_control(encoded):
            is_sent = self._send_entries(encoded)
            if not is_sent or encoded[_KIND_AT] not in _ON_BOTH_LANES:
                return is_sent
        if self._overtaking.is_allowed and not self._held:
            return self._send_control(encoded)
        self._held.append((self._overtaking.sent_bytes, encoded))
        self._held_bytes += len(encoded)
        self._release()
        if self._held_bytes > QUEUE_BYTES_LIMIT:
            self.close()
        return not self.closing

    def push(self) -> None:
        """Send keep-alives and flush both connections now, for when the reactor is too busy to run its timers."""
        self._send_reports()
        self._send_keep_alives()
        for connection in self._connections:
            connection.push()

    def close(self) -> None:
        self._timer.stop()
        self._send_reports()
        for connection in self._connections:
            connection.close()

    def _add(self, connection: Dialled) -> None:
        self._connections.append(connection)
        connection.open(QUEUE_BYTES_LIMIT, RECEIPT_BYTES_LIMIT, self._receipt_received)
        connection.on_ended = lambda by_other: self._ended(by_other, connection.why_ended)

    def _send_entries(self, encoded: bytes) -> bool:
        is_sent = self._entries.send(encoded)
        if is_sent:
            self._overtaking.sent_bytes += len(encoded)
        return is_sent

    def _send_control(self, encoded: bytes) -> bool:
        """Send a heartbeat, vote or status report. If that fails, close both connections and return False.

        A small status report is buffered instead, to share a packet with the next frame. During packet loss it is sent
        at once, because more packets give a better estimate of the loss rate.
        """
        is_report = encoded and encoded[_KIND_AT] in REPORT_KINDS
        if is_report and not self.loss.packets and len(self._reports) + len(encoded) <= REPORTS_BYTES:
            if not self._reports:
                self._call_soon(self._send_reports)
            self._reports += encoded
            return True
        encoded, self._reports = self._reports + encoded, b""
        if not self._control.send(encoded):
            self.close()
            return False
        return True

    def _send_reports(self) -> None:
        if self._reports:
            self._send_control(b"")

    def _release(self) -> None:
        """Send the heartbeats and votes that were held back behind stuck log entries, as far as they may go now."""
        held, overtaking = self._held, self._overtaking
        while held and (overtaking.is_allowed or held[0][0] <= overtaking.arrived_bytes):
            _, encoded = held.popleft()
            self._held_bytes -= len(encoded)
            self._send_control(encoded)

    def _receipt_received(self, payload: bytes) -> None:
        if len(payload) < _RECEIPT.size:
            raise JuteError(f"a receipt of {len(payload)} bytes")
        self._overtaking.arrived(*_RECEIPT.unpack_from(payload))
        self._release()

    def _check(self) -> None:
        if self.closing:
            self._timer.stop()
            return
        self._checks += 1
        self._measure_loss()
        self._overtaking.check()
        self._release()
        if self._overtaking.is_dead:
            self.close()
        elif self._checks % CHECKS_PER_KEEP_ALIVE == 0:
            self._send_keep_alives()

    def _measure_loss(self) -> None:
        """Sample the packet loss while entries are sent or packets are lost, and otherwise after each keep-alive."""
        if self._sampled_bytes == self._overtaking.sent_bytes and not self.loss.packets:
            self.loss.skip_sample()
            return
        self._sampled_bytes = self._overtaking.sent_bytes
        self.loss.sample([connection.transport for connection in self._connections])
        if self.loss.percent:
            self._on_loss(self.loss.percent)

    def _send_keep_alives(self) -> None:
        self._send_entries(_KEEP_ALIVE)
        self._control.send(_KEEP_ALIVE)

    def _ended(self, by_other: bool, why: str) -> None:
        on_ended, self.on_ended = self.on_ended, lambda by_other, why: None
        self.close()
        on_ended(by_other, why)


class LaneDialler:
    """Opens both connections to one member on each reconnect: one for log entries, one for heartbeats and votes.

    If entries go unacknowledged for `timeout_s`, heartbeats and votes are deliberately held back too. A member whose
    entries do not get through must not stay leader on heartbeats alone.
    """

    def __init__(self, dialler: Dialler, raft_id: int, number: int, timeout_s: float, log: RateLimitedLog) -> None:
        self.reactor = dialler.reactor
        self._dialler = dialler
        self._raft_id = raft_id
        self._number = number
        self._overtaking = Overtaking(timeout_s)
        self._log = log
        self._quiet_until_s = 0.0

    def dial(self, address: str) -> Deferred[Lanes]:
        """Open the connections for log entries and for heartbeats, and fire with the pair. Can be cancelled."""
        return self._dial(Purpose.FRAMES, address).addCallback(self._dial_control, address)

    def _dial(self, purpose: Purpose, address: str) -> Deferred[Dialled]:
        return self._dialler.dial(purpose, self._raft_id, self._number, address)

    def _dial_control(self, entries: Dialled, address: str) -> Deferred[Lanes]:
        lanes = Lanes(self.reactor, entries, self._overtaking, self._log_loss)

        def give_up(failure: Failure) -> Failure:
            lanes.close()
            return failure

        dialling = self._dial(Purpose.CONTROL, address)
        lanes.on_ended = lambda by_other, why: dialling.cancel()
        return dialling.addCallbacks(lanes.start, give_up)

    def _log_loss(self, percent: int) -> None:
        if self.reactor.seconds() < self._quiet_until_s:
            return
        self._quiet_until_s = self.reactor.seconds() + PERIOD_S
        text = "packet loss to member {number}: {percent} % or more of the packets are sent again; check the network"
        self._log.warn(text, event="packet_loss", number=self._number, percent=percent)
