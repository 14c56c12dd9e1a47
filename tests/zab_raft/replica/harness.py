"""A cluster of complete replicas in one process, with real files, an in-memory network and a fake clock.

Time passes only when the test steps the clock, and all work runs in the test's thread.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast

from twisted.internet.defer import Deferred, succeed
from twisted.python.failure import Failure

from tests.zab_raft.journal import application_of
from tests.zab_raft.pump import PumpReactor
from tests.zab_raft.replica.hand_over import hand_over
from tests.zab_raft.replica.journal import CellJournal, command, member, membership_command
from tests.zab_raft.replica.network import AttachedPeers, MemoryNetwork
from znoded.common.feature_level import Level
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.peers.bootstrap import Table
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.peers import PeerHandler
from znoded.zab_raft.peers.wire import FrameKind
from znoded.zab_raft.replica.options import Environment, ReplicaOptions
from znoded.zab_raft.replica.replica import Replica
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.log import Batch, Log
from znoded.zab_raft.storage.options import StorageOptions
from znoded.zab_raft.storage.sync_note import SyncNote

STEP_S = 0.001
TIMEOUT_S = 30.0
NEVER_MS = 10**9


class Pool:
    """A stand-in for a thread pool, which runs each call at once in the caller's thread."""

    def start(self) -> None: ...

    def stop(self) -> None: ...

    def callInThread(self, call: Callable[[], None]) -> None:
        call()

    def callInThreadWithCallback(
        self, on_result: Callable[[bool, Any], None], call: Callable[..., Any], *arguments: Any
    ) -> None:
        try:
            result = call(*arguments)
        except Exception:
            on_result(False, Failure())
        else:
            on_result(True, result)


class HandLogThread:
    """A stand-in for the log's writer thread, which writes on the fake clock.

    While `held` is set, as on a hung disk, writes queue in `waiting`. A crash loses the queued writes.
    """

    def __init__(
        self,
        log: Log,
        reactor: PumpReactor,
        on_synced: Callable[[Batch], None],
        on_writable: Callable[[bool], None],
        on_fatal: Callable[[BaseException], None],
    ) -> None:
        self.log = log
        self.held = False
        self.dead = False
        self.waiting: deque[Batch] = deque()
        self.on_writable = on_writable
        self.on_fatal = on_fatal
        self._reactor = reactor
        self._on_synced = on_synced

    def start(self) -> None:
        self.log.prepare()

    def append(self, batch: Batch) -> None:
        self.waiting.append(batch)
        self._reactor.callLater(0, self._work)

    def note(self, note: SyncNote) -> None:
        if not self.dead and not self.held:
            self.log.note_file.write(note)

    def forget(self, index: int) -> None:
        if not self.dead:
            self.log.forget(index)

    def release(self) -> None:
        self.held = False
        self._work()

    def write_one(self) -> None:
        """Make the oldest write durable."""
        batch = self.waiting.popleft()
        self.log.append(batch)
        if not self.log.has_spare:
            self.log.prepare()
        self._reactor.callLater(0, self._report, batch)

    def _report(self, batch: Batch) -> None:
        if not self.dead:
            self._on_synced(batch)

    def _work(self) -> None:
        while self.waiting and not self.held and not self.dead:
            self.write_one()

    def stop(self) -> Deferred[None]:
        self.release()
        self.dead = True
        self.log.close()
        return succeed(None)


_members: list[TestMember] = []


def close_members() -> None:
    """Close the files of the members that still run."""
    while _members:
        each = _members.pop()
        if each.replica._is_open and each.replica.has_joined and not each.log_thread.dead:
            each._end()


class TestMember:
    """One member of a test cluster: its data directory, which survives restarts, and its current replica."""

    __test__ = False

    def __init__(self, cell: Cell, number: int) -> None:
        self.number = number
        self.directory = cell.directory / f"member-{number}"
        self.errors: list[BaseException] = []
        self.replica: Replica
        self.journal: CellJournal
        self.log_thread: HandLogThread
        self.started: Deferred[None]
        self._cell = cell

    def start(self) -> TestMember:
        cell = self._cell
        self.journal = CellJournal(self._configuration)
        self.errors = []
        options = ReplicaOptions(
            StorageOptions(str(self.directory), self.number, cell.segment_bytes, NEVER_MS, cell.checkpoint_bytes),
            cell.membership,
            cell.table,
            log_tail_bytes=cell.log_tail_bytes,
            batch_delays=cell.batch_delays,
            hold_level=cell.level,
        )
        application = application_of(self.journal, self.errors.append)
        if cell.heals:
            application = application._replace(restart=self._restart, membership_command=membership_command)
        environment = Environment(Files(), self._make_log_thread, cast(Any, Pool), cell.random_below(self.number))
        self.replica = Replica(cell.reactor, options, self._make_peers, environment)
        self.replica.bus.on(FrameKind.TELL, lambda _raft_id, payload: self.journal.on_tell(payload))
        _members.append(self)
        self.started = self.replica.start(application)
        self.started.addErrback(self._failed)
        return self

    def _restart(self, _why: str) -> None:
        self._cell.reactor.callLater(0, lambda: (self.kill(), self.start()))

    def _failed(self, failure: Failure) -> None:
        self.errors.append(cast(BaseException, failure.value))

    def kill(self) -> None:
        """End the process: what was not durable is lost, the others see its connections closed."""
        self._end()

    def cut_power(self) -> None:
        """End the machine: as `kill`, but the others see their connections time out, not closed."""
        self._cell.network.time_out(lambda way: self.number in way)
        self._end()

    def _end(self) -> None:
        self.replica._driver.failed = True
        self.replica._startup.close()
        self._peers.stop()
        if self.replica.has_joined:
            self.log_thread.dead = True
            self.log_thread.log.close()

    def stop(self) -> None:
        self._cell.result_of(self.replica.stop())

    def _configuration(self) -> Configuration:
        return self.replica.configuration

    def _make_peers(self, identity: Identity, path: str, handler: PeerHandler, _proxies: None) -> Any:
        self._peers = AttachedPeers(self._cell.network, identity, path, handler)
        self._peers._sending_pool = self._peers._receiving_pool = cast(Any, Pool())
        return self._peers

    def _make_log_thread(self, *arguments: Any) -> Any:
        self.log_thread = HandLogThread(*arguments)
        return self.log_thread


class Cell:
    """A test cluster, indexed by member number. `start` bootstraps it and elects a leader, by default member 1.

    The cluster is held at the feature level `level`. With `heals`, the leader replaces a member that has lost its data,
    and a member may restart itself.
    """

    def __init__(
        self,
        directory: Path,
        members: int = 3,
        segment_bytes: int = 1 << 16,
        checkpoint_bytes: int = 1 << 40,
        log_tail_bytes: int = 1 << 16,
        batch_delays: bool = True,
        level: int = Level.BASE,
        heals: bool = False,
    ) -> None:
        self.heals = heals
        self.level = level
        self.batch_delays = batch_delays
        self.directory = directory
        self.segment_bytes = segment_bytes
        self.checkpoint_bytes = checkpoint_bytes
        self.log_tail_bytes = log_tail_bytes
        self.reactor = PumpReactor()
        self.network = MemoryNetwork(self.reactor)
        self.membership = Membership.initial(member(number) for number in range(1, members + 1))
        self.table = Table(
            bytes(32),
            frozenset(range(1, members + 1)),
            {each.number: each.peer for each in self.membership.members.values()},
        )
        self.members = {number: TestMember(self, number) for number in range(1, members + 1)}
        self._sequences: dict[int, int] = {}

    def __getitem__(self, number: int) -> TestMember:
        return self.members[number]

    def start(self, leader: int = 1) -> Cell:
        """Found the cell and let this member lead it."""
        for each in self.members.values():
            each.start()
        self.run_until(lambda: all(each.started.called for each in self.members.values()))
        self.elect(leader)
        return self

    def elect(self, number: int) -> None:
        """Let this member lead: the first one to, or by the hand of the present leader."""
        entered = [each.replica._running for each in self.running if each.replica.has_joined]
        self.run_until(lambda: not any(each.node.raft.abstains for each in entered))
        if not self[number].replica.has_leader:
            self[number].replica._running.elections._campaign()
        elif self.leader.number != number:
            hand_over(self.leader.replica, number)
        self.run_until(lambda: all(each.replica.leader == number for each in self.running))
        self.run_until(lambda: self[number].replica.leads)

    def join(self, number: int) -> TestMember:
        """Start a member that is not among the founding ones; it is in no membership yet."""
        joining = self.members[number] = TestMember(self, number)
        return joining.start()

    @property
    def running(self) -> list[TestMember]:
        return [each for each in self.members.values() if each.number in self.network.ends]

    @property
    def leader(self) -> TestMember:
        """The one that leads, in the highest term if there are two."""
        leaders = [each for each in self.running if each.replica.leads]
        return max(leaders, key=lambda each: each.replica.term)

    def random_below(self, number: int) -> Callable[[int], int]:
        """Members' election timeouts differ, in the order of their numbers; the first has the shortest."""
        return lambda limit: min(limit - 1, 3 * (number - 1))

    def run(self, seconds: float) -> None:
        """Let this much time pass."""
        for _ in range(round(seconds / STEP_S)):
            self._step()

    def run_until(self, condition: Callable[[], bool], seconds: float = TIMEOUT_S) -> None:
        """Let time pass until the condition holds."""
        for _ in range(round(seconds / STEP_S)):
            if condition():
                return
            self._step()
        raise AssertionError(f"it did not come to that: {self}")

    def _step(self) -> None:
        self.reactor.run_calls()
        self.reactor.advance(STEP_S)
        for each in self.running:
            assert not each.errors, each.errors

    def result_of(self, deferred: Deferred[Any]) -> Any:
        results: list[Any] = []
        deferred.addBoth(results.append)
        self.run_until(lambda: bool(results))
        if isinstance(results[0], Failure):
            results[0].raiseException()
        return results[0]

    def write(self, number: int, count: int = 1, size_bytes: int = 0) -> list[bytes]:
        """Propose so many commands of the member's client, and return when they are applied there."""
        commands = self.propose(number, count, size_bytes)
        self.run_until(lambda: set(commands) <= set(self[number].journal.effects))
        return commands

    def propose(self, number: int, count: int = 1, size_bytes: int = 0) -> list[bytes]:
        """Propose so many commands of the member's client, one by one."""
        before = self._sequences.get(number, 0)
        self._sequences[number] = before + count
        commands = [command(number, sequence, size_bytes) for sequence in range(before + 1, before + count + 1)]
        for each in commands:
            assert self[number].replica.propose([each])
        return commands

    def next_sequence(self, number: int) -> int:
        self._sequences[number] = self._sequences.get(number, 0) + 1
        return self._sequences[number]

    def settle(self) -> None:
        """Return when all that run have applied the same."""
        self.run_until(self._agree)

    def _agree(self) -> bool:
        ends = {(each.replica.applied_index, each.replica.last_index) for each in self.running}
        return len(ends) == 1 and len(set(ends.pop())) == 1

    def check(self) -> None:
        """All that run have the same state, and nothing was applied twice."""
        self.settle()
        states = {tuple(each.journal.effects) for each in self.running}
        assert len(states) == 1
        effects = list(states.pop())
        assert len(set(effects)) == len(effects)

    def checkpoint(self, number: int) -> None:
        replica = self[number].replica
        self.result_of(replica._running.checkpointer.begin())

    def __str__(self) -> str:
        return ", ".join(
            f"{each.number}: {each.replica.mode} of term {each.replica.term}, leader {each.replica.leader}, "
            f"applied {each.replica.applied_index} of {each.replica.last_index}"
            for each in self.running
            if each.started.called
        )
