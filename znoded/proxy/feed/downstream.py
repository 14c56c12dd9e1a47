"""The upstream's handler for one connected proxy: its subscription, its snapshot and its requests."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from twisted.logger import Logger

from znoded.config.inherited import CAS, settings_of
from znoded.config.proxy_file import PROXY_HISTORY
from znoded.config.schema import MAX_CLUSTER_COMMAND_BYTES, MAX_FRAME_BYTES, MIB
from znoded.jute.ops import Op
from znoded.jute.primitives import LONG, JuteError, Reader
from znoded.net.rate_limited_log import printable
from znoded.net.reactor.interface import wall_ms
from znoded.net.tls.contexts import TlsFilesError
from znoded.proxy.feed import wire
from znoded.proxy.feed.wire import Kind, Position, ProxyStatus, Welcome
from znoded.status.cluster_survey import Neighbour, Place
from znoded.tree.commands import (
    ATTACH,
    EXPIRY_SEQUENCE,
    HEAD,
    HEAD_BYTES,
    Command,
    with_time,
)
from znoded.tree.rows import Row, copy_rows
from znoded.tree.tree import CLIENT_OPS
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.peers.acceptor import Incoming

if TYPE_CHECKING:
    from znoded.proxy.feed.feed import Feed

log = Logger()

#: The commands that a proxy may propose. Only the leader decides terms, membership, expiries and sweeps.
ALLOWED_OPS = {
    Kind.PROPOSE: frozenset(
        {*CLIENT_OPS, Command.RECEIPTS, Command.BARRIER, Command.END_SESSIONS, Command.RAISE_ALARM}
        - {Command.DECIDED_RECONFIG, int(Op.RECONFIG)}
    ),
    Kind.ATTACH: frozenset({ATTACH}),
    Kind.CHANGE: frozenset({int(Op.RECONFIG)}),
}
#: Limits on snapshot frames. Encoding a ROWS frame blocks the upstream's own clients.
ROWS_PER_FRAME = 1_000
ROWS_FRAME_BYTES = MIB // 2
ROWS_FRAMES_IN_FLIGHT = 4
#: The send queue's space beyond a full backlog. If the ROWS frames in flight need more, they get it.
QUEUE_MARGIN_BYTES = 16 * MIB
#: The maximum size of a proxy's proposals that are buffered while the log accepts none. A correct proxy sends less.
HELD_BYTES_LIMIT = MAX_FRAME_BYTES + 16 * MIB
#: The largest command in a cluster. With a larger one, the members would reject each other's frames endlessly.
COMMAND_BYTES_LIMIT = MAX_CLUSTER_COMMAND_BYTES + MIB // 2
STATUSES_LIMIT = 1_000
RETRY_S = 0.05
#: The interval between progress notices (`wire.NO_READ`) to a proxy while one of its frames is still arriving.
PROGRESS_MS = 100


class Downstream:
    """The server's end of a connection from one proxy: streams commands to the proxy, and handles its requests."""

    def __init__(self, feed: Feed, connection: Incoming) -> None:
        self._feed = feed
        self._state = feed.state
        self._connection = connection
        self._out: list[bytes] = []
        #: Whether the proxy was sent the WELCOME frame, which names this cluster.
        self.is_welcomed = False
        #: Whether the proxy is sent every committed command.
        self.is_subscribed = False
        #: Whether this is a proxy's second connection, which carries only session reports and their confirmations.
        self.only_reports = False
        #: The clients' CAs that the welcome named.
        self._cas: tuple[str, ...] | None = None
        self._got_subscribe = False
        self._reported_writable = True
        #: The step of the subscription that waits for a confirmed read.
        self._next_step: Callable[[], None] | None = None
        self._retry_is_due = False
        self._rows: Iterator[Row] | None = None
        #: Proposals that the back end has not accepted yet, in order.
        self._held: deque[tuple[Kind, list[bytes]]] = deque()
        self._held_bytes = 0
        self._statuses: list[ProxyStatus] = []
        self._reported_ms = self.last_contact_ms = self._state.monotonic_ms()
        self._frame_began_ms: int | None = None
        connection.on_bytes = self._bytes_arrived
        config = self._state.config
        rows_bytes = ROWS_FRAMES_IN_FLIGHT * (ROWS_FRAME_BYTES + 2 * config.limits.frame_bytes)
        queue_bytes = config.proxy.backlog_bytes + max(QUEUE_MARGIN_BYTES, rows_bytes)
        connection.open(queue_bytes, wire.FRAME_BYTES_LIMIT, self._received)
        self._when_confirmed(self._welcome)

    @property
    def is_loading_snapshot(self) -> bool:
        return self._rows is not None

    @property
    def is_worker(self) -> bool:
        return self._connection.host.startswith(wire.WORKER)

    @property
    def name(self) -> str:
        """The proxy's name, if known, and its address, for log messages."""
        where = self._connection.where
        return f"{printable(self._statuses[0].name)} ({where})" if self._statuses else where

    def statuses(self) -> list[ProxyStatus]:
        """Return the last reported status of the proxy and of those behind it. If that is overdue, `lag_ms` grows."""
        overdue_ms = max(0, self._state.monotonic_ms() - self._reported_ms - 2_000)
        return [status._replace(lag_ms=status.lag_ms + overdue_ms) for status in self._statuses]

    def neighbours(self) -> list[Neighbour]:
        """Return the recipients that a cluster-wide query has on this connection: normally just the connected proxy.

        If that proxy cannot relay queries, the proxies behind it are listed too, marked as unreachable.
        """
        own = self._neighbour()
        below = self._statuses[1:] if own.fault else []
        return [own, *(own._replace(name=each.name, fault=f"is behind a proxy that {own.fault}") for each in below)]

    def _neighbour(self) -> Neighbour:
        connection = self._connection
        fault = "is loading a snapshot" if self.is_loading_snapshot else ""
        place = Place.WORKER if self.is_worker else Place.PROXY
        name = self._statuses[0].name if self._statuses else connection.where
        return Neighbour(self, place, name, lambda message: self.send(wire.encode(Kind.SURVEY, message)), fault)

    # ---- sending

    def send(self, frame: bytes) -> None:
        """Queue a frame to be sent at the end of this reactor iteration, or with the next `send_now`."""
        if not self._out:
            self._feed.call_soon(self.flush)
        self._out.append(frame)

    def send_now(self, frame: bytes) -> None:
        """Send the queued frames and then `frame`. Disconnect the proxy if its send queue overflows."""
        if self._out:
            frame = b"".join((*self._out, frame))
            self._out.clear()
        if not self._connection.send(frame) and not self._connection.is_gone:
            self._feed.dropped_count += 1
            log.warn("proxy {name} is too slow and was disconnected (proxy.backlog_bytes)", name=self.name)
            self._connection.close()

    def flush(self) -> None:
        if self._out:
            self.send_now(b"")

    def close(self, why: str) -> None:
        """Close the connection at once. A lagging proxy may not receive the reason, `why`."""
        self.send_now(wire.encode(Kind.CLOSE, why.encode()))
        self._connection.push()
        self._connection.close()

    def close_when_sent(self, why: str) -> None:
        """Close the connection after all queued frames and the reason, `why`, have been sent."""
        self.send_now(wire.encode(Kind.CLOSE, why.encode()))
        self._connection.close_when_sent()

    # ---- subscribing

    def _when_confirmed(self, then: Callable[[], None]) -> None:
        """Call `then` once everything committed so far is applied here. Retry for as long as there is no leader."""
        self._next_step = then
        self.confirm_next_step()

    def confirm_next_step(self) -> None:
        """Request the read that the welcome or the subscription waits for, if any. An earlier one may be in flight."""
        step, backend = self._next_step, self._feed.backend
        if step is None or self._connection.closing:
            return
        if self._feed.availability.serving and not backend.stall:
            backend.confirm_reads(partial(self._step_confirmed, step))
        else:
            self._step_confirmed(step, False)

    def _step_confirmed(self, step: Callable[[], None], is_confirmed: bool) -> None:
        if step is not self._next_step or self._connection.closing:
            return
        if is_confirmed:
            self._next_step = None
            step()
        elif not self._retry_is_due:
            self._retry_is_due = True
            self._feed.reactor.callLater(RETRY_S, self._retry_step)

    def _retry_step(self) -> None:
        self._retry_is_due = False
        self.confirm_next_step()

    def _client_cas(self) -> tuple[str, ...] | None:
        """Return the CAs whose clients the proxy may accept; None if unknown. A worker has its parent's own files."""
        with suppress(TlsFilesError, TimeoutError):
            return self._state.config.members_cas if self.is_worker else self._feed.certificates.cas()
        return None

    def _welcome(self) -> None:
        self._cas = self._client_cas()
        if self._cas is None:
            self.close("it cannot read the TLS files of its client ports")
            return
        feed, backend, settings = self._feed, self._feed.backend, settings_of(self._state.config) | {CAS: self._cas}
        oldest_index = feed.backlog.oldest.log_index
        config, membership = self._state.config, self._state.tree.membership
        members = (
            list(Membership.decode(membership).by_number)
            if membership and config.cluster.members and not config.is_proxy
            else []
        )
        welcome = Welcome(
            backend.cluster_id,
            oldest_index,
            backend.writable,
            settings,
            feed.proxy_id,
            members,
            backend.grade,
            config.zone,
            sorted(feed.left_behind()),
            term=self._state.tree.term,
            leads=backend.leads,
            proxies=feed.welcomed_count,
            invites=feed.invites,
        )
        self.is_welcomed = True
        self.send_now(wire.encode_welcome(welcome))

    def _subscribe(self, position: Position | None, history_bytes: int, retention_ms: int) -> None:
        feed = self._feed
        batches = None if position is None else feed.backlog.after(position)
        if batches is None and not feed.may_send_snapshot():
            self.close("it is sending too many snapshots already")
            return
        self.is_subscribed = True
        if batches is not None:
            feed.resumed_count += 1
            for first_index, commands in batches:
                self._out += wire.command_frames(first_index, commands)
            self.send_now(wire.encode(Kind.STARTED))
            return
        feed.snapshot_count += 1
        log.info("sending a snapshot to proxy {name}", name=self.name)
        self._rows = copy_rows(self._state.tree, history_bytes, wall_ms() - retention_ms)
        self.send_now(wire.encode(Kind.SNAPSHOT, LONG.pack(feed.backlog.newest.checksum)))
        for _ in range(ROWS_FRAMES_IN_FLIGHT):
            self._send_rows()

    def _send_rows(self) -> None:
        if self._rows is None:
            return
        items: list[bytes] = []
        size_bytes = 0
        for row in self._rows:
            items += row
            size_bytes += len(row[1]) + len(row[2])
            if size_bytes >= ROWS_FRAME_BYTES or len(items) >= 3 * ROWS_PER_FRAME:
                break
        if not items:
            self._rows = None
        self.send_now(wire.encode_list(Kind.ROWS, items) if items else wire.encode(Kind.STARTED))

    # ---- receiving

    def _bytes_arrived(self, _size_bytes: int) -> None:
        self.last_contact_ms = now_ms = self._state.monotonic_ms()
        if self._frame_began_ms is None:
            self._frame_began_ms = now_ms
        elif now_ms - self._frame_began_ms >= PROGRESS_MS and self.is_subscribed and not self.is_loading_snapshot:
            self._frame_began_ms = now_ms
            self._send_confirmed(wire.NO_READ)

    def _received(self, payload: bytes) -> None:
        """Handle a frame from the proxy. Raises JuteError, which closes the connection."""
        kind, reader = wire.decode(payload)
        self._frame_began_ms = None
        backend = self._feed.backend
        if kind == Kind.SUBSCRIBE and self.is_welcomed and not self._got_subscribe:
            self._handle_subscribe(reader)
        elif not self._got_subscribe and kind in (Kind.TELL, Kind.READ):
            self._handle_report(kind, reader)
        elif not self.is_subscribed:
            raise JuteError(f"the proxy sent a frame of kind {kind} before it had subscribed")
        elif kind == Kind.READ:
            self._propose_held()
            backend.confirm_reads(partial(self._read_confirmed, reader.long()))
        elif kind == Kind.TELL:
            self._pass_report(reader)
        elif kind in ALLOWED_OPS:
            self._propose(Kind(kind), wire.decode_list(reader))
        elif kind == Kind.OPEN:
            request, attach, timeout_ms = reader.unpack(wire.OPEN)
            if not self._feed.open_session(attach, timeout_ms, partial(self._send_assigned, request)):
                self._send_assigned(request, 0)
        elif kind == Kind.TAKEN:
            self._send_rows()
        elif kind == Kind.USAGE:
            self._feed.usage_from_below(self, wire.rest(reader))
        elif kind == Kind.SURVEY:
            self._feed.survey.received(self._neighbour(), wire.rest(reader))
        elif kind == Kind.STATUS:
            self._handle_statuses(wire.decode_statuses(reader)[:STATUSES_LIMIT])
            if self._client_cas() != self._cas:  # the files are reloaded, and a proxy reports every second
                self.close("the CAs of its clients have changed")
        else:
            raise JuteError(f"the proxy sent a frame of the unknown kind {kind}")

    def _handle_statuses(self, statuses: list[ProxyStatus]) -> None:
        """Store the statuses of a proxy and of the proxies behind it. Warn if its settings are laxer than ours.

        Only the first report can cause a warning, since a proxy's settings are fixed for the life of its connection.
        """
        is_first = not self._statuses
        self._statuses, self._reported_ms = statuses, self.last_contact_ms
        if is_first and statuses and statuses[0].laxer:
            laxer = printable(statuses[0].laxer)
            log.warn("proxy {name} is laxer than this server in: {laxer}", name=self.name, laxer=laxer)

    def _handle_report(self, kind: int, reader: Reader) -> None:
        if not self._feed.availability.serving:
            raise JuteError("the proxy sent a report to a server that is starting or stopping")
        self.only_reports = True
        if kind == Kind.TELL:
            self._pass_report(reader)
        else:
            self._feed.confirm_reports(partial(self._read_confirmed, reader.long()))

    def _pass_report(self, reader: Reader) -> None:
        if report := wire.rest(reader):
            self._feed.backend.send_to_leader(report)

    def _handle_subscribe(self, reader: Reader) -> None:
        """Handle a proxy's SUBSCRIBE: let this server catch up with the leader, then send the proxy what it lacks.

        A proxy may be ahead of a lagging follower. One that is still ahead afterwards has diverged: it gets a snapshot.
        """
        cluster, index, checksum, history_bytes = reader.unpack(wire.SUBSCRIBE)
        retention_ms = reader.long() if reader.remaining else PROXY_HISTORY.retention_ms
        self._got_subscribe = True
        if index and not any(cluster):
            self._feed.diverged_proxies += 1
        position = Position(index, checksum) if cluster.hex() == self._feed.backend.cluster_id else None
        self._when_confirmed(partial(self._subscribe, position, history_bytes, retention_ms))

    def _read_confirmed(self, number: int, is_confirmed: bool) -> None:
        if is_confirmed:
            self._reported_writable = self._feed.backend.writable
            self._send_confirmed(number)

    def _send_confirmed(self, number: int) -> None:
        record = wire.CONFIRMED.pack(number, self._reported_writable, *wire.summary(self._state.tree))
        backend = self._feed.backend
        health = wire.HEALTH.pack(backend.grade, backend.fsync_ms, backend.sessions_only)
        self.send_now(wire.encode(Kind.CONFIRMED, record, health))

    def _send_assigned(self, request: int, session_id: int) -> None:
        self.send(wire.encode(Kind.ASSIGNED, wire.ASSIGNED.pack(request, session_id)))

    def _propose(self, kind: Kind, commands: list[bytes]) -> None:
        allowed, unpack = ALLOWED_OPS[kind], HEAD.unpack_from
        for command in commands:
            if len(command) < HEAD_BYTES or (head := unpack(command))[4] not in allowed or head[3] == EXPIRY_SEQUENCE:
                raise JuteError("the proxy sent a command that only a member may propose")
        config = self._state.config
        if config.cluster.members and not config.is_proxy and max(map(len, commands), default=0) > COMMAND_BYTES_LIMIT:
            raise JuteError(f"the proxy sent a command of more than {COMMAND_BYTES_LIMIT} bytes")
        self._held_bytes += sum(map(len, commands))
        if self._held_bytes > HELD_BYTES_LIMIT:
            raise JuteError(f"the proxy sent more than {HELD_BYTES_LIMIT} bytes of commands that have to wait")
        held = [(kind, commands)] if kind is Kind.PROPOSE else [(kind, [each]) for each in commands]
        if kind is Kind.ATTACH:  # goes first: a full disk may accept it, and the client cannot read without it
            self._held.extendleft(reversed(held))
        else:
            self._held.extend(held)
        if self._reported_writable and not self._feed.backend.writable:
            # RETELL makes the proxy send a read at once, whose confirmation tells it to reject further writes.
            self._reported_writable = False
            self.send_now(wire.encode(Kind.RETELL))
        self._propose_held()

    def _propose_held(self) -> None:
        """Propose the proxy's queued commands, stamped with this server's clock. Any not accepted yet stay queued."""
        backend = self._feed.backend
        while self._held:
            kind, commands = self._held[0]
            stamped = with_time(commands, wall_ms())  # a proxy's clock is not trusted
            if kind is Kind.PROPOSE or (kind is Kind.CHANGE and backend.standalone):
                is_taken = backend.propose_accepted(stamped)
            else:
                is_taken = (backend.propose_attach if kind is Kind.ATTACH else backend.propose_change)(stamped[0])
            if not is_taken:
                return
            self._held.popleft()
            self._held_bytes -= sum(map(len, commands))
