"""A member's replica: what is asked of it, what the other members say, its beginning and its end."""

from __future__ import annotations

from collections.abc import Callable, Generator
from contextlib import ExitStack
from typing import Any

from twisted.internet.defer import Deferred, inlineCallbacks

from znoded.config.addresses import is_wildcard
from znoded.zab_raft.core.messages import NOBODY, InstallSnapshot
from znoded.zab_raft.core.raft import Role
from znoded.zab_raft.errors import CellAbandoned, CheckpointFailed
from znoded.zab_raft.peers.bootstrap import Found, Welcome
from znoded.zab_raft.peers.wire import Change, Digest, DigestRequest, Forward, FrameKind, FrameRecord
from znoded.zab_raft.replica.bootstrap import Seed, seed_origin
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.keep_alive import BUSY_LIMIT_S, signs_of_life
from znoded.zab_raft.replica.members import Roster
from znoded.zab_raft.replica.membership import MemberStatus, statuses
from znoded.zab_raft.replica.own_proposals import ChangeRequest
from znoded.zab_raft.replica.repair import advising, repairing
from znoded.zab_raft.replica.start import enter
from znoded.zab_raft.replica.write_queue import Arrival
from znoded.zab_raft.storage.backup import copy_checkpoint
from znoded.zab_raft.storage.checkpoint import Checkpoint, CheckpointSource
from znoded.zab_raft.storage.directory import DataDirectory

#: How long a member that stops waits for its proposals, and then for another leader.
STOP_PATIENCE_S = 2.0
#: So many commands may wait while the disk of a standalone member is full.
ATTACHES_LIMIT = 1_000
#: A TELL frame that asks the leader to hand over: this, then the number of the successor or nothing. It is shorter than
#: one session id, so a leader of an older release ignores it.
TRANSFER_REQUEST = b"T"


class Replica(Driver):
    """One member's replicated log and state machine, in a cell of one or more.

    A standalone member is a cell of one voter that opens no peer port.

    `writable` is false before it has started, while the disk is full, and from `stop` or a fatal error on; without a
    leader, what is proposed waits. `on_fatal(error)` is called when the member must not go on: the process has to exit.
    """

    _kept_alive_s = 0.0
    #: Called when this member turns out to have been removed and added again; see `rejoin`.
    on_added_again: Callable[[], None] | None = None

    # ---- what it is

    @property
    def mode(self) -> str:
        """ZooKeeper's word for what the member is now."""
        if self.standalone:
            return "standalone"
        if self._node is None:
            return "follower"
        if self._node.role is Role.LEADER:
            return "leader"
        return "observer" if self._node.id in self._node.configuration.learners else "follower"

    @property
    def cluster_id(self) -> str:
        """In hexadecimal. A restore or a recovery makes a new one."""
        return self.directory.meta.cell

    @property
    def term(self) -> int:
        return self._node.term if self._node else 0

    @property
    def last_index(self) -> int:
        return self._node.last_index if self._node else 0

    @property
    def applied_index(self) -> int:
        return self._node.applied_index if self._node else 0

    @property
    def leader(self) -> int:
        """The number of the member that leads. 0 also if none is known: see `has_leader`."""
        return self._number(self._node.leader) if self._node else 0

    @property
    def required_level(self) -> int:
        """The feature level that every peer of this member supports. The state's own follows it."""
        return self._peers.levels.required

    @property
    def has_entered(self) -> bool:
        """It is in its cell: `start` does not wait for the others any more."""
        return self._node is not None

    @property
    def waits_for_peers(self) -> bool:
        """Its directory and its peer port are open, and `start` waits for the others."""
        return self._is_open and not self.has_entered

    @property
    def has_leader(self) -> bool:
        return self._node is not None and self._node.leader != NOBODY

    @property
    def reaches_leader(self) -> bool:
        """There is a leader, and what is meant for it has a way there."""
        return self._node is not None and self.has_leader and self._is_connected(self._node.leader)

    @property
    def stall(self) -> str:
        """Why this member falls behind the cluster and must not serve clients; empty if it does not."""
        if self._floor is not None and not self.applied_index:
            return "this member is being repaired and waits for a snapshot from the leader"
        if not self._stalls.is_stalled:
            return ""
        cause = self.disk_fault or ("" if self._disk.has_room else "the disk is full")
        return f"this member has stalled and does not apply what the cluster commits{cause and ': '}{cause}"

    @property
    def disk_fault(self) -> str:
        """Says that a write to the log hangs; empty if none does."""
        return "the disk hangs, a write to the log does not finish" if self._disk.hangs else ""

    @property
    def leader_silent_ms(self) -> int:
        """How long ago a leader was heard, or this member led."""
        return int((self._reactor.seconds() - self._leader_heard_s) * 1000)

    @property
    def outstanding(self) -> int:
        """How many of the proposals made here are not applied yet."""
        return len(self._proposals.own)

    @property
    def outstanding_bytes(self) -> int:
        """Their size."""
        return self._proposals.own.size_bytes

    def drained(self) -> Deferred[None]:
        """Fires when they are applied, or after `STOP_PATIENCE_S`. A standalone member waits for a slow disk."""
        if self.standalone:
            return self._wait_until(lambda: not self.outstanding or not self._disk.has_room, timeout_s=None)
        return self._wait_until(lambda: not self.outstanding)

    def members(self) -> list[MemberStatus]:
        """What this member knows of all, for the operator: at the leader, also how far each one is."""
        node = self._running
        return statuses(
            self.roster, self.configuration, node.progress, node.committed_index, node.leader, self._is_connected
        )

    @property
    def founding_roster(self) -> Roster:
        """The members that the cell began with."""
        return self._cell.founding_roster

    def file_reports(self) -> dict[int, bytes]:
        """What the connected members said last with `report_file`, by member number."""
        members = self.roster.members
        return {
            members[raft_id].number: report
            for raft_id, report in self._file_reports.items()
            if raft_id in members and self._is_connected(raft_id)
        }

    # ---- life

    @inlineCallbacks
    def start(self) -> Generator[Deferred[Any], Any, None]:
        """Open the directory, enter the cell if it is blank, and begin to take part.

        Fires when the member is in its cell: there may be no leader yet. A standalone member leads by then, and has
        applied its whole log. Fails with `StorageError` or `OSError`.
        """
        storage = self._options.storage
        with advising(self._options), ExitStack() as on_error:
            self.directory = DataDirectory(
                storage.data_dir, storage.member, self._files, standalone=self.standalone, log_dir=storage.log_dir
            )
            on_error.callback(self.directory.close)
            with repairing(self.directory, self._options) as self._floor:
                machine = self._machine
                self._store = Checkpoint(
                    self.directory.state_path, self._files, machine.loose_tables, machine.check_loose
                )
                on_error.callback(self._store.close)
                seed = self._open_seed()
                self._peers = self._make_peers(self.directory.identity, self.directory.path, self)
                self._peers.levels.keep_in(self.directory.meta.level, self.directory.require_level, self._outdated)
                recovered = None if self.directory.identity.blank else self._recover()
            if not self.standalone:
                yield self._peers.start()
            on_error.pop_all()
        self._is_open = True
        if recovered is None:
            if is_wildcard(self._options.own_address):
                self._options = self._options.with_own_line((yield self._peers.ask_own_line()))
            table = self._options.table._replace(seed_zxid=seed.machine.zxid if seed else None)
            decision = yield self._peers.enter_cell(table)
            if seed and isinstance(decision, Found):
                seed.found_cell(self._options.roster)
                self._peers.levels.require(self.directory.meta.level)
            else:
                if seed:
                    seed.set_aside()
                enter(self.directory, self._store, decision, self._options.roster)
            del seed  # it holds a whole state in memory
            recovered = self._recover()
            self._peers.adopt(self.directory.identity)
        self._run(recovered)
        if self.standalone:
            yield self._wait_until(self._has_begun_term, timeout_s=None)
            if self._fatal_error:
                yield self.stop()
                raise self._fatal_error

    def _open_seed(self) -> Seed | None:
        """The seed in the directory, if it needs the other members; a standalone one becomes a cell at once."""
        origin = seed_origin(self.directory, self._store, self._options.storage.member, self.standalone)
        if origin is None:
            return None
        seed = Seed(self.directory, self._store, self._machine.offline(), origin)
        if not self.standalone:
            return seed
        seed.found_cell(Roster())
        return None

    def _has_begun_term(self) -> bool:
        return self.leads and not self._proposals.waiting_count and self.applied_index == self.last_index

    @inlineCallbacks
    def stop(self) -> Generator[Deferred[Any], Any, None]:
        """Take no more commands; have those that were taken applied, hand the leadership over, and close everything.

        Without a quorum, what was proposed stays undone.
        """
        self.writable = False
        self._closed = True
        if not self._is_open:
            return
        self._is_open = False
        if self._node:
            yield self.drained()
            self._hand_leadership_over()
            yield self._wait_until(lambda: not self._is_handing_over)
        self._candidacy.withdraw()
        if self._tick_timer and self._tick_timer.active():
            self._tick_timer.cancel()
        yield self._peers.stop()
        if self._node:
            yield self._log_thread.stop()
            self._failed = True
            yield self._checkpointer.idle
            yield self._checkpointer.begin()
            self._checkpointer.stop()
        self._reads.fail_all()
        self._store.close()
        self.directory.close()

    def read_stored(self, table: bytes, key: bytes, part: slice) -> bytes | None:
        """A part of a value in the checkpoint, which may be newer than the last one that is known to be stored.

        None too if it cannot be read now, as while a snapshot takes its place.
        """
        return None if self._is_replaced else self._store.get(table, key, part)

    @inlineCallbacks
    def backup(self, path: str) -> Generator[Deferred[Any], Any, None]:
        """Make a new data directory `path` with all that is applied now; fires when it is there.

        It is a seed. Fails with `CheckpointFailed` or `OSError`.
        """
        yield self._store_applied()
        yield self._checkpointer.in_thread(copy_checkpoint, self.directory, self._store, path)

    def backup_source(self) -> Deferred[CheckpointSource]:
        """Fires with a verified view of all that is applied now, to be closed. Fails with `CheckpointFailed`."""
        return self._store_applied().addCallback(lambda _none: self._checkpointer.in_thread(self._store.source))

    @inlineCallbacks
    def _store_applied(self) -> Generator[Deferred[Any], Any, None]:
        if self._node is None:
            raise CheckpointFailed("the member has not joined its cluster yet: there is nothing to back up")
        index = self.applied_index
        while self._store.index < index:
            if self._arrival:
                raise CheckpointFailed("no backup was made: a snapshot of the leader is put in place just now")
            yield self._checkpointer.begin()
            if self._checkpointer.is_stuck or not self._is_sound:
                raise CheckpointFailed("no backup was made: the checkpoint cannot be stored")

    def _wait_until(self, condition: Callable[[], bool], timeout_s: float | None = STOP_PATIENCE_S) -> Deferred[None]:
        """Fires when the condition holds, when the member has failed, or after the timeout."""
        return self._waiters.until(lambda: self._failed or condition(), timeout_s)

    # ---- what is asked of it

    def propose(self, commands: list[bytes]) -> bool:
        """Have commands committed and applied, in the order of the calls; False, and nothing done, if not `writable`.

        They are with the leader as soon as there is one, and again with the next one, until they are applied here.
        """
        if not self.writable:
            return False
        self._proposals.own.add(commands)
        self._wake()
        return True

    def propose_ahead_of_reads(self, commands: list[bytes]) -> bool:
        """As `propose`, by a leader at once: whoever asks for a read from here on is answered with what they did.

        False, and none of them proposed, if it does not lead or its log takes nothing for now.
        """
        if not self.writable or not self._proposals.propose_ahead_of_reads(self._running, commands):
            return False
        self._wake()
        return True

    def propose_attach(self, command: bytes) -> bool:
        """Have a command committed without which a client cannot even read.

        A standalone member takes it while its disk is full too, since its clients have nowhere else to go: most often
        it finds room in the segment that is being filled. False, and nothing done, if too many found none.
        """
        if self.writable or not self.standalone:
            return self.propose([command])
        if self._closed or self._node is None or self.outstanding >= ATTACHES_LIMIT:
            return False
        self._proposals.own.add([command])
        self._wake()
        return True

    def propose_change(self, command: bytes) -> bool:
        """Have the members changed as this command says, in order with the others'. False if not `writable`.

        The command, or one of the machine's `refused_change`, comes to be applied. A standalone member proposes it
        as an ordinary command, which the machine refuses.
        """
        if self.standalone:
            return self.propose([command])
        if not self.writable:
            return False
        self._proposals.own.add([ChangeRequest(command)])
        self._wake()
        return True

    def confirm_reads(self, then: Callable[[bool], None]) -> None:
        """Call `then(True)` once all that was committed anywhere before this call is applied here.

        `then(False)` if there is no leader to confirm that.
        """
        self._reads.add(then)
        self._wake()

    def keep_alive(self) -> None:
        """Called often from long work on the reactor: while the tick is overdue, send heartbeats in its place."""
        if self.standalone or self._tick_timer is None:
            return
        now_s, due_s = self._reactor.seconds(), self._tick_timer.getTime()
        busy_s = now_s - max(due_s, self._kept_alive_s)
        if busy_s < self._options.heartbeat_ms / 2000 or now_s - due_s > BUSY_LIMIT_S or self._failed:
            return
        self._kept_alive_s = now_s
        self._leader_heard_s = min(now_s, self._leader_heard_s + busy_s)  # it did not listen meanwhile
        for message in signs_of_life(self._running):
            self._peers.send(message.to, FrameKind.RAFT, message)
        self._peers.push()

    def tell_leader(self, payload: bytes) -> None:
        """Give this to the leader's machine (`told`), if there is a leader and nothing goes wrong on the way."""
        node = self._running
        if node.role is Role.LEADER:
            self._machine.told(payload)
        elif node.leader != NOBODY:
            self._peers.send(node.leader, FrameKind.TELL, payload)

    def transfer_leadership(self, number: int | None) -> None:
        """Ask the leader to hand over to this voter, by default to the most current one. The request may be lost."""
        node = self._running
        target = None if number is None else self.roster.raft_id(number)
        if node.role is not Role.LEADER:
            self.tell_leader(TRANSFER_REQUEST + bytes([] if number is None else [number]))
        elif number is None:
            self._hand_leadership_over()
        elif target != node.id and target in node.configuration.voters and not self._failed:
            self._guarded(node.transfer_leader, target)
            self._wake()

    def require_level(self, level: int) -> None:
        """Refuse peers that do not support this feature level, without waiting for their word. Raises OSError."""
        self._peers.levels.require(level)

    def tell_members(self, payload: bytes) -> None:
        """Give this to the machines of all other members that are connected (`usage_reported`)."""
        self._send_to_all(FrameKind.USAGE, payload)

    def report_proxies(self, report: bytes) -> None:
        """The same for `proxies_reported`, except at members that are too old for it."""
        self._send_to_all(FrameKind.PROXIES, report)

    def _send_to_all(self, kind: FrameKind, payload: bytes) -> None:
        for raft_id in self.roster.members.keys() - {self._running.id}:
            self._peers.send(raft_id, kind, payload)

    def report_file(self, report: bytes) -> None:
        """Tell the leader which members this member's file lists, unless the leader is too old for that."""
        self._peers.send(self._running.leader, FrameKind.CONFIGURED, report)

    # ---- what the other members say (PeerHandler)

    def received(self, raft_id: int, kind: FrameKind, record: FrameRecord) -> None:
        """A frame came."""
        node = self._node
        if node is None or self._failed:
            return
        if raft_id == node.leader:
            self._leader_heard_s = self._reactor.seconds()
        if isinstance(record, Forward):
            self._proposals.take_forwarded(node, record.term, self._machine.stamped(record.commands))
        elif isinstance(record, Change):
            self._proposals.take_forwarded(
                node, record.term, map(ChangeRequest, self._machine.stamped([record.command]))
            )
        elif isinstance(record, Digest | DigestRequest):
            self._guarded(self.digests.received, node, raft_id, record)
        elif isinstance(record, bytes):
            if kind is FrameKind.CONFIGURED:
                self._file_reports[raft_id] = record
            elif kind is FrameKind.USAGE:
                self._machine.usage_reported(raft_id, record)
            elif kind is FrameKind.PROXIES:
                self._machine.proxies_reported(raft_id, record)
            elif node.role is Role.LEADER and len(record) <= 2 and record.startswith(TRANSFER_REQUEST):
                self.transfer_leadership(record[1] if len(record) > 1 else None)
            elif node.role is Role.LEADER:
                self._machine.told(record)
            return  # the core has no part in it
        else:
            self._guarded(node.step, record)
        self._wake()

    def opened(self, raft_id: int) -> None:
        """Frames to the member have a way: what the leader was given before may be lost."""
        self._file_reports.pop(raft_id, None)  # it may have restarted with another file
        if self._node and raft_id == self._node.leader:
            self._proposals.own.give_again()
            self._machine.leader_reached()
            self._wake()

    def closed(self, raft_id: int) -> None:
        """The member closed its connection. If it led, its process has ended, most often: somebody else has to lead."""
        node = self._node
        if node is None or self._failed or raft_id != node.leader:
            return
        self._events.leader_disconnected()
        self._replace_leader(node)
        self._guarded(self._look_at_leader, node)  # the same leader may be back within this turn, over a new connection
        self._wake()

    def unreachable(self, raft_id: int) -> None:
        """What was sent to the member last may be lost."""
        if self._node and not self._failed:
            self._node.unreachable(raft_id)

    def welcome(self, number: int) -> Welcome | None:
        """What a blank member of this number is told; None if it is none of the cell, as far as is known here."""
        raft_id = self.roster.raft_id(number)
        if raft_id is None:
            return None
        founding = self._cell.founding_roster
        return Welcome(
            bytes.fromhex(self.directory.meta.cell),
            raft_id,
            raft_id in founding.members,
            founding.encode(),
            self._addresses,
        )

    def wants_snapshot(self, message: InstallSnapshot) -> bool:
        """Whether a state would be of use: not if it is old, or while another one is put in place."""
        node = self._node
        if node is None or self._failed or self._arrival:
            return False
        if message.term >= node.term and message.snapshot.index > node.committed_index:
            return True
        self._guarded(node.step, message)  # whose answer tells the leader what is here already
        self._wake()
        return False

    def snapshot_arrived(self, message: InstallSnapshot, path: str) -> None:
        """A state is there. The core decides if it takes the place of this member's."""
        if not self.wants_snapshot(message):
            return
        self._arrival = Arrival(message.snapshot, path)
        self._guarded(self._running.step, message)
        self._turn()
        if not self._write_queue.holds_snapshot:
            self._arrival = None

    def snapshot_progressed(self, raft_id: int) -> None:
        """The member took a part of the snapshot that is streamed to it."""
        if self._node and not self._failed:
            self._node.snapshot_progressed(raft_id)

    def snapshot_finished(self, raft_id: int, delivered: bool) -> None:
        """The stream of a snapshot to the member ended."""
        self._snapshot_finished(raft_id, delivered)

    def _outdated(self, error: BaseException) -> None:
        self._call_soon(lambda: self._fail(error))  # not within the handshake that found it out

    def added_again(self) -> None:
        """This member's raft id was removed, and its number has a new one."""
        if self.on_added_again and not self._closed:
            self.on_added_again()

    def abandoned(self, reason: str) -> None:
        """The cell was given up: what this member acknowledges from now on would be known to no one."""
        self._fail(CellAbandoned(reason))
