"""A member: the front end on a Raft replica, whose state machine it is. Standalone, it is a cell of one voter."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred, succeed

from znoded.config import Config
from znoded.feature_level import Level
from znoded.net.wall_clock import wall_ms
from znoded.server.backups import Backups
from znoded.server.expiry_log import ADDRESSES, ReportedAddresses
from znoded.server.front_end import DRAINING, FrontEnd
from znoded.server.member_figures import MemberFigures
from znoded.server.member_state import tree_options
from znoded.server.membership import (
    CellRoster,
    plan_change,
    refused_change,
    roster_command,
)
from znoded.server.offline_tree import OfflineTree
from znoded.server.readiness import PATIENCE_S, Readiness
from znoded.server.replication import make_replica
from znoded.server.session_reports import sessions_in
from znoded.status.four_letter_words import Words
from znoded.tree import reconfig
from znoded.tree.commands import SESSION_SLICE, TIME_BYTES, with_time
from znoded.tree.history.segment import LOOSE_TABLES, find_damage
from znoded.tree.migration.begin import is_unborn
from znoded.tree.migration.commands import begin
from znoded.tree.migration.state import Phase
from znoded.tree.proposals import new_term
from znoded.tree.tables import NODES, ReadTable, digest_input, take_everything
from znoded.zab_raft.peers.proxies import Proxies
from znoded.zab_raft.replica.machine import Plan, Refusal
from znoded.zab_raft.replica.members import Roster
from znoded.zab_raft.replica.replica import Replica

SECRET_BYTES = 32
NOT_SERVING = "the member is starting or stopping"


class Member(FrontEnd):
    """What the front end does because its back end is Raft: it leads, is checkpointed, and knows the other members."""

    def __init__(self, config: Config, reactor: Any, make_replica: Callable[..., Replica] = make_replica) -> None:
        """`make_replica(config, reactor, machine, on_fatal)` makes its replica; tests pass one that they drive."""
        self.replica = make_replica(config, reactor, self, self._fatal)
        super().__init__(config, reactor, self.replica)
        self.tree.pulse = self.tree.history.pulse = self.watches.pulse = self.replica.keep_alive
        self.figures = MemberFigures(self, self.replica)
        self.words = Words(self.figures, config.words.allow)
        self.backups = Backups(reactor, self.replica, self.tree)
        self._readiness = Readiness(reactor, self.replica.confirm_reads, self._missing)
        self._roster = CellRoster(self.tree)
        self._addresses = ReportedAddresses(self.sessions)

    # ---- what operators are told

    def look_at_readiness(self) -> Deferred[str]:
        """Fires with what keeps a linearizable read from being answered, as a probe asks; empty if nothing does."""
        if self.is_draining:
            return succeed(DRAINING)
        if self.serving and self.lacks_link:
            return succeed("the cell does not follow ZooKeeper just now; znoded migrate status says why")
        if self.replica.standalone:
            return succeed(self.replica.disk_fault if self.serving else NOT_SERVING)
        if not self.serving:
            return succeed(f"{NOT_SERVING}, or is waiting for the other members")
        if fault := self.replica.stall or self.replica.disk_fault:
            return succeed(fault)
        if self.is_cut_off:
            return succeed(self._missing())
        return self._readiness.look()

    def _missing(self) -> str:
        """What a linearizable read waits for."""
        if not self.serving:
            return NOT_SERVING
        if not self.replica.has_leader:
            return f"no leader is known, so reads and writes are blocked: {self._voters_in_reach()}"
        if not self.replica.reaches_leader:
            return f"the leader, member {self.replica.leader}, is unreachable, so reads and writes are blocked"
        return (
            f"member {self.replica.leader} is the leader, but no read was confirmed within {int(PATIENCE_S * 1000)} "
            "ms: it lost its quorum, or this member has not caught up; check znoded members"
        )

    def _voters_in_reach(self) -> str:
        members = self.replica.members()
        if self.config.member not in {status.number for status in members}:
            return f"member {self.config.member} was removed from the cluster; stop this process"
        voters = [status for status in members if status.phase == "voter"]
        reached = ", ".join(f"member {status.number}" for status in voters if status.connected)
        return f"a quorum needs {len(voters) // 2 + 1} of {len(voters)} voters; reachable: {reached or 'none'}"

    def _tick(self) -> None:
        super()._tick()
        self._addresses.applied(self.replica.applied_index)
        self.figures.cluster_proxies.tick(self.monotonic_ms())

    # ---- CellMachine

    @property
    def roster(self) -> Roster:
        return self._roster.current

    @property
    def proxies(self) -> Proxies:
        return self.feed

    def found(self, roster: Roster) -> None:
        self._roster.found(roster)

    def offline(self) -> OfflineTree:
        return OfflineTree()

    def lead(self, term: int) -> list[bytes]:
        self.figures.began_leading()
        self.sessions.grant_all(self.monotonic_ms())
        self._reports.forget_all()
        birth = []
        if self.config.migrate is not None and is_unborn(self.tree):  # so it is never writable by itself first
            self.replica.require_level(Level.ONE_ENGINE)
            birth.append(begin(wall_ms(), Phase.FOLLOWING, term))
        if self.replica.standalone:
            return [*birth, self.new_term()]  # and /zookeeper/config stays empty
        return [*birth, self.new_term(), roster_command(self.tree, wall_ms())]

    def leader_changed(self, leader: int, term: int) -> None:
        if self.replica.has_leader and not self.replica.standalone:  # the leader's number may be 0
            self._leader_monitor.look(self.monotonic_ms())
            self._report_again()

    def new_term(self) -> bytes:
        """The command that begins a term of this member."""
        secret, options = secrets.token_bytes(SECRET_BYTES), tree_options(self.config)
        return new_term(wall_ms(), self.replica.term, secret, options, self.replica.required_level)

    @property
    def level(self) -> int:
        """CellMachine: the feature level."""
        return self.tree.level

    @property
    def stamp_bytes(self) -> int:
        """CellMachine: a command begins with its time."""
        return TIME_BYTES

    def stamped(self, commands: Sequence[bytes]) -> Sequence[bytes]:
        """CellMachine: not below level 2, where a member recognises its own commands only if they are unchanged."""
        return with_time(commands, wall_ms()) if self.replica.required_level >= Level.ONE_ENGINE else commands

    def digest_input(self) -> Any:
        """CellMachine: all but the history, of which each member keeps what it likes."""
        return digest_input(self.tree)

    def told(self, payload: bytes) -> None:
        """CellMachine: another member heard these sessions, or reports the addresses of its clients."""
        if payload.startswith(ADDRESSES):
            self._addresses.reported(payload, self.replica.last_index)
            return
        now_ms = self.monotonic_ms()
        for session_id in sessions_in(payload):
            live = self.sessions.get(session_id)
            if live is not None:
                live.heard_ms = now_ms

    def usage_reported(self, raft_id: int, payload: bytes) -> None:
        """CellMachine: another member served tenants, or one of its proxies did."""
        self.feed.usage_from_above(raft_id, payload)

    def proxies_reported(self, raft_id: int, report: bytes) -> None:
        """CellMachine: these proxies follow another member."""
        self.figures.cluster_proxies.reported(raft_id, report, self.monotonic_ms())

    def apply_batch(self, first_index: int, commands: list[bytes]) -> None:
        super().apply_batch(first_index, commands)
        self.figures.applied(commands)

    def count_clients(self, commands: list[bytes]) -> int:
        """CellMachine: a client is a session."""
        return len({command[SESSION_SLICE] for command in commands})

    def work_ahead(self) -> None:
        """CellMachine: pack the history, which is a fifth of the cost of applying a write."""
        if not self.replica.standalone:  # which has no moment to spare: it applies one batch while the next is synced
            self.tree.history.pack_ahead()

    @staticmethod
    def read_ahead(read_table: ReadTable) -> ReadTable:
        """CellMachine: of all tables that of the znodes is the one that takes long."""
        nodes: Any = dict(read_table(NODES))  # which a dict is made of faster than of its items
        return lambda table: nodes if table == NODES else read_table(table)

    def take_changes(self) -> Any:
        """StateMachine: what changed since the last checkpoint."""
        return self.tree.take_changes()

    def take_everything(self) -> Any:
        """StateMachine: the whole tree, for a new checkpoint."""
        return take_everything(self.tree)

    check_loose = staticmethod(find_damage)

    def restore_changes(self, changes: Any) -> None:
        """StateMachine: a checkpoint failed; its changes belong to the next one."""
        self.tree.restore_changes(changes)

    @property
    def loose_tables(self) -> Collection[bytes]:
        """StateMachine: those of the history."""
        return LOOSE_TABLES

    @property
    def dirty_bytes(self) -> int:
        """StateMachine: about how much a checkpoint would write now."""
        return max(self.tree.dirty_bytes, self.tree.history.unstored_bytes // 2)  # it has each znode twice

    def plan_change(self, command: bytes) -> Plan | bytes:
        return plan_change(self.tree, self.replica.configuration, command, partial(self.complaints.allows, "reconfig"))

    def refused_change(self, command: bytes, refusal: Refusal) -> bytes:
        return refused_change(command, refusal)

    def original(self, command: bytes) -> bytes:
        return reconfig.original(command)
