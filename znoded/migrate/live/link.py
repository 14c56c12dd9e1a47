"""`Link`, the observer protocol on one connection to ZooKeeper (docs/internals/protocol.md, 15.3). No I/O or clock.

    LOGIN -> GREETING -> SYNC -> COMPARING -> UP           and from any of them: ENDED
     SASL    LEADERINFO  DIFF or SNAP         INFORMs become LEGACY_TXN commands

No txn is proposed before UPTODATE, because until then the leader may lack its quorum. Only the link tracks the requests
in flight to ZooKeeper, so when it ends, the cluster closes the client connections that wait for replies.
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from typing import Protocol

from znoded.access.sasl import DigestMd5Client, SaslFailure
from znoded.config.old_ensemble import OldEnsemble, OldServer
from znoded.config.schema import MAX_CLUSTER_COMMAND_BYTES
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.primitives import INT, LONG, NULL, JuteError, Reader, encode_buffer
from znoded.jute.txns import TXN_HEADER, Failed, SetData, Txn, decode_txn
from znoded.migrate.errors import MigrationError
from znoded.migrate.live.old_servers import decode_servers, encode_servers, merge_servers, parse_servers
from znoded.migrate.live.packets import (
    Kind,
    Packet,
    PacketReader,
    ProtocolError,
    SaslPacket,
    encode_packet,
    encode_sasl,
)
from znoded.migrate.live.requests import PLACEHOLDER, Abilities, to_request
from znoded.migrate.live.resync import Dump, Resync, copy_of, count_strays, resync
from znoded.tree.commands import ATTACH, HEAD, HEAD_BYTES, Command
from znoded.tree.jumps import EPOCH_SHIFT
from znoded.tree.migration import commands
from znoded.tree.migration.apply import follows
from znoded.tree.migration.commands import TxnRequest
from znoded.tree.migration.pieces import PIECE_BYTES
from znoded.tree.migration.state import Migration, Phase
from znoded.tree.tree import Tree

#: Added to the member's number to form the observer's server id, which no real ensemble uses.
OBSERVER_ID = 0x7A6E << 32
#: The link stops proposing while this many bytes are proposed but not yet applied.
MAX_PROPOSED_BYTES = 4 << 20
#: Limits on txns not yet proposed, and on requests in flight to ZooKeeper. Exceeding either ends the link.
BACKLOG_BYTES_LIMIT = 512 << 20
PENDING_BYTES_LIMIT = 256 << 20
MAX_OWNER_QUERIES = 10_000
#: The largest command that fits a frame between members. A snapshot piece may hold other znodes besides a large one.
MAX_LINK_COMMAND_BYTES = MAX_CLUSTER_COMMAND_BYTES + PIECE_BYTES
SASL_URI = b"zookeeper-quorum/zk-quorum-sasl-md5"

_PROTOCOL_VERSION = 0x10000
_OBSERVER_INFO = struct.Struct(">qiq")
_REQUEST = struct.Struct(">qii")
_TOUCH = struct.Struct(">qi")
_REVALIDATED = struct.Struct(">q?")
_COUNTER_MASK = (1 << EPOCH_SHIFT) - 1
#: Sent as the last zxid, this makes every ZooKeeper release answer with a snapshot.
_NO_ZXID = -1
_FOREIGN = TxnRequest()
#: The cxid of `check_moved` requests. It is negative, so their txns do not count as writes of ZooKeeper's own clients.
_OWNER_CXID = -(1 << 31)


class Host(Protocol):
    """The interface through which a `Link` uses the Raft leader that it runs on."""

    @property
    def tree(self) -> Tree: ...

    @property
    def outstanding_bytes(self) -> int:
        """The size of the commands that this member has proposed but not yet applied."""

    def propose(self, commands: list[bytes]) -> bool:
        """Propose commands to Raft. Return False if the log accepts no writes."""

    def take_active_sessions(self) -> Iterable[tuple[int, int]]:
        """Return (id, timeout in ms) of each session whose client has contacted the cluster since the last call."""

    def offload(self, job: Callable[[], Resync], then: Callable[[Resync | Exception], None]) -> None:
        """Run `job` outside the reactor thread, and call `then` with its result or exception."""


class Stage(Enum):
    LOGIN = auto()
    GREETING = auto()
    SYNC = auto()
    COMPARING = auto()
    UP = auto()
    ENDED = auto()


@dataclass(slots=True)
class _Pending:
    """A request that was forwarded to ZooKeeper and whose txn has not arrived yet."""

    session: int
    attach: int
    sequence: int
    txn_request: TxnRequest
    size_bytes: int
    since_ms: int


class Link:
    """Acts as a ZooKeeper observer: sends znoded's writes to ZooKeeper's leader, and proposes its commits to Raft.

    After any call, the caller sends the bytes from `take_output`, or closes the connection if `has_ended`.
    """

    def __init__(
        self,
        host: Host,
        ensemble: OldEnsemble,
        *,
        link: int,
        member: int,
        nonce: bytes,
        wants_snapshot: bool = False,
        take_dump: Callable[[Dump], None] | None = None,
    ) -> None:
        """Set up one connection's protocol. `link` is its id in the replicated state, `nonce` random bytes for SASL.

        With `take_dump`, the connection only fetches a snapshot, passes it to that callback, and ends.
        """
        migration = host.tree.migration
        assert migration is not None
        self.id = link
        self.stage = Stage.GREETING if ensemble.login is None else Stage.LOGIN
        #: Why the link ended, and whether the next link should request a snapshot.
        self.problem = ""
        self.wants_snapshot = wants_snapshot
        #: The epoch of ZooKeeper's leader, and the zxid of the last txn received from it.
        self.epoch = self.received_zxid = 0
        #: The servers that ZooKeeper's leader has announced, in NEWLEADER or a `reconfig` txn.
        self.servers: list[OldServer] = []
        self._host, self._ensemble, self._member = host, ensemble, member
        self._take_dump = take_dump
        self._generation, self._offered = migration.generation, migration.legacy_zxid
        self._sasl = ensemble.login and DigestMd5Client(*ensemble.login, SASL_URI, nonce)
        self._reader = PacketReader(has_sasl=ensemble.login is not None)
        self._output: list[bytes] = []
        self._abilities = Abilities(ensemble.max_buffer_bytes)
        self._owner_queries: deque[tuple[int, Callable[[bool], None]]] = deque()
        self._sync: Packet | None = None
        self._has_acknowledged = False
        self._proposals: dict[int, bytes] = {}
        self._staged: list[bytes] = []
        self._backlog: deque[bytes] = deque()
        self._backlog_bytes, self._backlog_limit_bytes = 0, BACKLOG_BYTES_LIMIT
        #: The requests in flight to ZooKeeper, by cxid, oldest first.
        self._pending: dict[int, _Pending] = {}
        self._pending_bytes = 0
        self._revalidating: deque[_Pending | None] = deque()
        self._now_ms = self._last_input_ms = 0

    @property
    def backlog(self) -> int:
        """The number of ZooKeeper txns and snapshot chunks that were received but not yet proposed to Raft."""
        return len(self._backlog) + len(self._staged)

    @property
    def has_ended(self) -> bool:
        return self.stage is Stage.ENDED

    @property
    def largest_unanswered_bytes(self) -> int:
        """The size of the largest request in flight to ZooKeeper, or 0 if there is none."""
        sent = (each.size_bytes for each in self._pending.values() if not each.txn_request.is_placeholder)
        return max(sent, default=0)

    @property
    def snapshot_bytes(self) -> int:
        return self._reader.snapshot_bytes

    def take_output(self) -> bytes:
        output, self._output = self._output, []
        return b"".join(output)

    def end(self, problem: str) -> None:
        if self.stage is not Stage.ENDED:
            self.stage, self.problem = Stage.ENDED, problem
            self._sync, self._staged, self._output = None, [], []
            self._backlog.clear()

    # ---- events

    def opened(self) -> None:
        """Start the handshake. Call this once the connection is established."""
        if self.stage is Stage.LOGIN:
            self._output.append(encode_sasl(b""))
        else:
            self._greet()

    def received(self, data: bytes) -> None:
        self._last_input_ms = self._now_ms
        try:
            for packet in self._reader.feed(data):
                if self.stage is Stage.ENDED:
                    return
                if isinstance(packet, SaslPacket):
                    self._log_in(packet)
                else:
                    self._handle_packet(packet)
        except (ProtocolError, JuteError) as error:
            self.end(f"protocol error: {error}")
        except SaslFailure as error:
            self.end(f"quorum SASL failed: {error}")
        self._propose()

    def tick(self, elapsed_ms: int, silence_ms: int) -> None:
        """Advance the clock and enforce timeouts. A synced link ends after `silence_ms` without input."""
        self._now_ms += elapsed_ms
        ensemble, oldest = self._ensemble, next(iter(self._pending.values()), None)
        limit_ms = silence_ms if self.stage is Stage.UP else ensemble.init_ticks * ensemble.tick_ms
        if self._now_ms - self._last_input_ms > limit_ms:
            self.end(f"ZooKeeper was silent for {limit_ms} ms")
        elif oldest and self._now_ms - oldest.since_ms > (ensemble.init_ticks + ensemble.sync_ticks) * ensemble.tick_ms:
            self.end(f"ZooKeeper has not answered a write for {self._now_ms - oldest.since_ms} ms")

    def applied(self) -> None:
        """After a Raft batch is applied, propose more of ZooKeeper's txns, or end if the migration has moved on."""
        migration = self._host.tree.migration
        if migration is None or (migration.link != self.id and migration.generation != self._generation):
            self.end("the cluster has changed its phase or link")
        self._propose()

    def forward(self, index: int, command: bytes) -> None:
        """Send the command at Raft log `index` to ZooKeeper as a request. Does nothing unless the link is up."""
        if self.stage is not Stage.UP:
            return
        _, session, attach, sequence, op, identities_bytes = HEAD.unpack_from(command)
        record_at = HEAD_BYTES + identities_bytes
        request = to_request(op, command[record_at:], self._abilities)
        # Derived from the log index, so it cannot collide with a cxid of an earlier link, whose txn may still arrive.
        cxid = -1 - index % (1 << 31)
        pending = self._pending[cxid] = _Pending(
            session, attach, sequence, request.txn_request, len(command), self._now_ms
        )
        self._pending_bytes += len(command)
        if op == ATTACH and not request.txn_request.error:
            self._revalidate(session, INT.unpack(request.txn_request.detail)[0], pending)
        data = _REQUEST.pack(session, cxid, request.op) + request.record
        self._output.append(encode_packet(Kind.REQUEST, -1, data, command[HEAD_BYTES:record_at] or INT.pack(0)))
        if self._pending_bytes > PENDING_BYTES_LIMIT:
            self.end(f"more than {PENDING_BYTES_LIMIT} bytes of writes wait for ZooKeeper")

    def check_moved(self, session: int, then: Callable[[bool], None]) -> None:
        """Ask ZooKeeper whether a session has moved from this link to another server, and call `then(has_moved)`.

        The query is a no-op write, which fails with SESSION_MOVED in that case. It does not keep the session alive.
        `then` may never be called.
        """
        if self.stage is Stage.UP and len(self._owner_queries) < MAX_OWNER_QUERIES:
            self._owner_queries.append((session, then))
            data = _REQUEST.pack(session, _OWNER_CXID, Op.MULTI) + PLACEHOLDER
            self._output.append(encode_packet(Kind.REQUEST, -1, data, INT.pack(0)))

    # ---- before UPTODATE

    def _log_in(self, packet: SaslPacket) -> None:
        assert self._sasl
        if packet.status == 0:
            self._output.append(encode_sasl(self._sasl.respond(packet.token)))
        elif packet.status == 1:
            self._sasl.check_proof(packet.token)
            self._greet()
        else:
            raise SaslFailure("ZooKeeper refuses the user or the password")

    def _greet(self) -> None:
        """Send OBSERVERINFO with epoch 0. A higher one could raise the epoch of a leader still forming its quorum."""
        self.stage = Stage.GREETING
        info = _OBSERVER_INFO.pack(OBSERVER_ID + self._member, _PROTOCOL_VERSION, 0)
        self._output.append(encode_packet(Kind.OBSERVERINFO, 0, info))

    def _handle_packet(self, packet: Packet) -> None:
        kind = packet.kind
        if self.stage is Stage.GREETING:
            self._on_leader_info(packet)
        elif self._sync is None:
            self._begin_sync(packet)
        elif kind is Kind.INFORM:
            self._on_commit(packet.data or b"")
        elif kind is Kind.PING:
            self.touch(packet.zxid)
        elif kind is Kind.INFORMANDACTIVATE:
            self._on_commit((packet.data or b"")[LONG.size :])
        elif kind is Kind.PROPOSAL:
            self._proposals[packet.zxid] = packet.data or b""
            self._count_backlog(len(packet.data or b""))
        elif kind in (Kind.COMMIT, Kind.COMMITANDACTIVATE) and packet.zxid in self._proposals:
            self._backlog_bytes -= len(self._proposals[packet.zxid])
            self._on_commit(self._proposals.pop(packet.zxid))
        elif kind is Kind.REVALIDATE:
            self._on_revalidate(*Reader(packet.data or b"").unpack(_REVALIDATED))
        elif kind is Kind.NEWLEADER and not self._has_acknowledged:
            self._abilities = self._abilities._replace(has_extended_types=packet.data is not None)
            self.servers = parse_servers(packet.data or b"")
            self._has_acknowledged = True
            self._output.append(encode_packet(Kind.ACK, self.epoch << EPOCH_SHIFT))
        elif kind is Kind.UPTODATE and self.stage is Stage.SYNC and self._has_acknowledged:
            self._output.append(encode_packet(Kind.ACK, self.epoch << EPOCH_SHIFT))
            self._on_up_to_date(self._sync)
        elif kind not in (Kind.COMMIT, Kind.COMMITANDACTIVATE):
            raise ProtocolError(f"an unexpected {kind.name}")

    def _on_leader_info(self, packet: Packet) -> None:
        if packet.kind is not Kind.LEADERINFO:
            raise ProtocolError(f"{packet.kind.name} in place of LEADERINFO")
        epoch, min_epoch = packet.zxid >> EPOCH_SHIFT, self._migration.epoch
        if epoch < min_epoch:
            self.end(
                f"its epoch {epoch} is below the cluster's {min_epoch}: it is a former leader, another ensemble, "
                "or one that was not started from the cluster's export"
            )
            return
        self.stage, self.epoch = Stage.SYNC, epoch
        needs_all = self.wants_snapshot or not self._migration.has_whole_tree
        self._output.append(encode_packet(Kind.ACKEPOCH, _NO_ZXID if needs_all else self._offered, NULL))

    def _begin_sync(self, packet: Packet) -> None:
        migration = self._migration
        if packet.kind is Kind.SNAP:
            self._sync, self.received_zxid = packet, packet.zxid
        elif packet.kind is Kind.DIFF and migration.has_whole_tree:
            self._sync, self.received_zxid = packet, self._offered
        elif packet.kind is not Kind.TRUNC:
            raise ProtocolError(f"{packet.kind.name} in place of a sync")
        elif self.epoch == self._offered >> EPOCH_SHIFT and self._offered & _COUNTER_MASK:
            self.end("the leader has not applied its last txns yet")  # a leader sends INFORM before it applies
        elif not self._offered & _COUNTER_MASK or migration.phase is Phase.OWN:
            self.wants_snapshot = True  # the offered zxid is not that of a txn
            self.end("the leader does not know the cluster's zxid")
        else:
            self._diverge(f"its leader of epoch {self.epoch} ends at zxid {packet.zxid:#x}")

    def _on_up_to_date(self, sync: Packet) -> None:
        migration, staged, self._staged = self._migration, self._staged, []
        self.stage, self._sync = Stage.COMPARING, sync._replace(snapshot=())
        self._backlog_bytes = sum(map(len, self._proposals.values()))
        dump = Dump(sync.snapshot, sync.zxid, staged)
        if sync.kind is Kind.DIFF:
            self._finish_sync([self._command(txn) for txn in staged], Resync(0))
        elif self._take_dump is not None:
            self._take_dump(dump)
            self.end("")
        elif migration.phase is Phase.OWN:
            self._host.offload(partial(count_strays, dump, self._offered), self._on_compared)
        else:
            ours = copy_of(self._host.tree)
            job = partial(resync, dump, ours, self._offered, migration.is_loading)
            self._host.offload(job, self._on_compared)

    def _on_compared(self, result: Resync | Exception) -> None:
        """Finish the sync once ZooKeeper's snapshot is compared with the cluster's tree, or fail if it is unusable."""
        if self.stage is not Stage.COMPARING:
            return
        if isinstance(result, Exception):
            known = isinstance(result, MigrationError | JuteError)
            self.end(f"its snapshot cannot be used: {result if known else repr(result)}")
        elif result.zxid < self._offered and self.epoch == self._offered >> EPOCH_SHIFT:
            self.end("the leader has not applied its last txns yet")
        elif result.loss:
            self._diverge(result.loss)
        else:
            # Before a leader's first write, its snapshot has a zxid of the previous epoch, or none at all.
            result = result._replace(zxid=max(result.zxid, self.epoch << EPOCH_SHIFT))
            self._finish_sync(
                [commands.link_command(Command.LINK_LOAD, self.id, piece) for piece in result.pieces], result
            )
            self._propose()

    def _finish_sync(self, catching_up: list[bytes], result: Resync) -> None:
        """Finish the initial sync with ZooKeeper, and queue the resulting commands to be proposed to Raft.

        Their order is LINK (sync begins), `catching_up` (the changes that the cluster lacks), LINK_UP (sync complete),
        and then the txns received meanwhile.
        """
        migration, staged, self._staged = self._migration, self._staged, []
        servers = encode_servers(merge_servers(self._ensemble.servers, self.servers, decode_servers(migration.servers)))
        synced = commands.SYNCED.pack(self.epoch, result.zxid, result.stray_writes) + encode_buffer(servers)
        self.stage, self.wants_snapshot = Stage.UP, False
        self._backlog.append(commands.link_command(Command.LINK, self.id, generation=self._generation))
        self._backlog += catching_up
        self._backlog.append(commands.link_command(Command.LINK_UP, self.id, synced))
        self._backlog += map(self._command, staged)
        self._backlog_bytes = sum(map(len, self._backlog))
        self._backlog_limit_bytes += sum(map(len, catching_up))  # a large snapshot does not count as lag
        if migration.phase is Phase.FROZEN:
            for session in self._host.tree.sessions.values():
                self._revalidate(session.id, session.timeout_ms, None)

    def _diverge(self, finding: str) -> None:
        reason = (
            f"ZooKeeper has lost committed writes, or is another ensemble: {finding}; "
            f"the cluster has {self._offered:#x}"
        )
        self._host.propose([commands.decision(0, Command.DIVERGE, self._generation, reason.encode())])
        self.end(reason)

    # ---- txns and sessions

    def _on_commit(self, txn: bytes) -> None:
        decoded = decode_txn(txn)  # decode it fully, because every member must be able to apply it
        zxid = decoded.zxid
        if zxid <= self.received_zxid:
            return
        if not follows(zxid, self.received_zxid):
            self.wants_snapshot = True
            raise ProtocolError(f"txn {zxid:#x} follows {self.received_zxid:#x}")
        self.received_zxid = zxid
        self._learn_from(decoded)
        if self.stage is Stage.UP:
            txn = self._command(txn)
            self._backlog.append(txn)
        else:
            self._staged.append(txn)
        self._count_backlog(len(txn))

    def _learn_from(self, txn: Txn) -> None:
        queries = self._owner_queries
        if txn.cxid == _OWNER_CXID and queries and queries[0][0] == txn.session:
            errors = [change.error for change in txn.changes if type(change) is Failed]
            queries.popleft()[1](ErrorCode.SESSION_MOVED in errors)
        elif txn.op == Op.RECONFIG and type(change := txn.changes[0]) is SetData:
            self.servers = merge_servers(parse_servers(change.data or b""), self.servers)

    def _count_backlog(self, added_bytes: int) -> None:
        self._backlog_bytes += added_bytes
        if self._backlog_bytes > self._backlog_limit_bytes:
            self.end(f"the cluster is more than {BACKLOG_BYTES_LIMIT} bytes behind ZooKeeper")

    def _command(self, txn: bytes) -> bytes:
        """Wrap a ZooKeeper txn in a Raft command. If znoded sent the request, add what is needed to reply to it."""
        session, cxid, *_ = TXN_HEADER.unpack_from(txn)
        pending = self._pending.get(cxid)
        if pending is None or pending.session != session:
            return commands.legacy_txn(self.id, 0, 0, 0, _FOREIGN, txn)
        del self._pending[cxid]
        self._pending_bytes -= pending.size_bytes
        return commands.legacy_txn(self.id, session, pending.attach, pending.sequence, pending.txn_request, txn)

    def _propose(self) -> None:
        batch, free_bytes = [], MAX_PROPOSED_BYTES - self._host.outstanding_bytes
        while self._backlog and free_bytes > 0:
            if len(self._backlog[0]) > MAX_LINK_COMMAND_BYTES:
                self.end(
                    f"it has a znode or txn of more than {MAX_CLUSTER_COMMAND_BYTES} bytes, which a cluster cannot log"
                )
                return
            batch.append(self._backlog.popleft())
            free_bytes -= len(batch[-1])
        self._backlog_bytes -= sum(map(len, batch))
        if batch and not self._host.propose(batch):
            self.end("the cluster's log takes no writes; is the disk full?")

    def touch(self, zxid: int = 0) -> None:
        """PING ZooKeeper's leader with the active sessions. Once znoded has taken over, list none, so they expire."""
        if self._has_acknowledged:
            active = self._host.take_active_sessions()
            touches = b"" if self._migration.phase is Phase.OWN else b"".join(_TOUCH.pack(*each) for each in active)
            self._output.append(encode_packet(Kind.PING, zxid, touches))

    def _revalidate(self, session: int, timeout_ms: int, pending: _Pending | None) -> None:
        """Send REVALIDATE, after which ZooKeeper accepts the session's writes only over this observer connection."""
        self._revalidating.append(pending)
        self._output.append(encode_packet(Kind.REVALIDATE, -1, _TOUCH.pack(session, timeout_ms)))

    def _on_revalidate(self, session: int, is_valid: bool) -> None:
        if not self._revalidating:
            raise ProtocolError(f"an unexpected REVALIDATE of session {session:#x}")
        pending = self._revalidating.popleft()
        if pending is not None and not is_valid:
            pending.txn_request = pending.txn_request._replace(error=ErrorCode.SESSION_EXPIRED)

    @property
    def _migration(self) -> Migration:
        migration = self._host.tree.migration
        assert migration is not None, "`applied` ends the link with the migration"
        return migration
