"""Three replicas in one process, with the connections, threads and clock that a server has."""

from __future__ import annotations

import random

import pytest_twisted
from twisted.internet import reactor
from twisted.internet.defer import Deferred, gatherResults

from tests.support.server_process import free_port
from tests.support.waiting import reactor_until
from tests.zab_raft.journal import application_of
from tests.zab_raft.replica.journal import CellJournal, command
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.server_lines import Member
from znoded.zab_raft.peers.bootstrap import Table
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.peers import PeerHandler, Peers
from znoded.zab_raft.replica.options import ReplicaOptions
from znoded.zab_raft.replica.replica import Replica
from znoded.zab_raft.storage.options import StorageOptions

MEMBERS = (1, 2, 3)
SECRET = b"of this cell"


class RunningMember:
    """One member, which can be started again."""

    def __init__(self, directory: str, ports: dict[int, int], number: int) -> None:
        members = [Member(each, f"127.0.0.1:{ports[each]}", "") for each in MEMBERS]
        self.number = number
        self._address = members[number - 1].peer
        self._port = ports[number]
        membership = Membership.initial(members)
        self._options = ReplicaOptions(
            StorageOptions(f"{directory}/{number}", number, segment_bytes=1 << 18),
            membership,
            Table(bytes(32), frozenset(MEMBERS), {each.number: each.peer for each in members}),
            heartbeat_ms=20,
            election_ms=200,
            log_tail_bytes=1 << 16,
        )
        self.fatal_errors: list[BaseException] = []
        self._sequence = 0
        self._client = number

    def start(self) -> Deferred[None]:
        self.journal = CellJournal(lambda: self.replica.configuration)
        self.replica = Replica(reactor, self._options, self._make_peers)
        return self.replica.start(application_of(self.journal, self.fatal_errors.append))

    def _make_peers(self, identity: Identity, path: str, handler: PeerHandler, _proxies: None) -> Peers:
        listen = f"tcp:{self._port}:interface=127.0.0.1"
        return Peers(
            reactor,
            listen,
            self._address,
            identity=identity,
            directory=path,
            handler=handler,
            secret=SECRET,
            random=random.random,
        )

    def propose(self, count: int, size_bytes: int = 0) -> list[bytes]:
        commands = []
        for _ in range(count):
            self._sequence += 1
            commands.append(command(self._client, self._sequence, size_bytes))
        assert self.replica.propose(commands)
        return commands

    def has(self, commands: list[bytes]) -> bool:
        return set(commands) <= set(self.journal.effects)


@pytest_twisted.inlineCallbacks
def test_three_members_write_read_hand_over_and_come_back_by_a_snapshot(quick_path):
    ports = {number: free_port() for number in MEMBERS}
    cell = {number: RunningMember(str(quick_path), ports, number) for number in MEMBERS}
    yield gatherResults([member.start() for member in cell.values()])
    yield reactor_until(reactor, lambda: all(member.replica.has_leader for member in cell.values()))
    yield reactor_until(reactor, lambda: any(member.replica.leads for member in cell.values()))

    written = [each for member in cell.values() for each in member.propose(200)]
    yield reactor_until(reactor, lambda: all(member.has(written) for member in cell.values()))
    answers: list[bool] = []
    for member in cell.values():
        member.replica.confirm_reads(answers.append)
    yield reactor_until(reactor, lambda: len(answers) == len(MEMBERS))
    assert all(answers)

    leader = next(member for member in cell.values() if member.replica.leads)
    others = [member for member in cell.values() if member is not leader]
    yield leader.replica.stop()
    yield reactor_until(reactor, lambda: any(member.replica.leads for member in others))
    for _ in range(40):
        written += others[0].propose(1, size_bytes=10_000)
    yield reactor_until(reactor, lambda: all(member.has(written) for member in others))
    for member in others:
        for _ in range(2):
            yield member.replica._running.checkpointer.begin()

    yield leader.start()
    yield reactor_until(reactor, lambda: leader.has(written))
    assert leader.journal.loads == 2, "it came back by the log"

    yield gatherResults([member.replica.stop() for member in cell.values()])
    yield gatherResults([member.start() for member in cell.values()])
    yield reactor_until(reactor, lambda: all(member.has(written) for member in cell.values()))
    assert len({tuple(member.journal.effects[: len(written)]) for member in cell.values()}) == 1
    yield gatherResults([member.replica.stop() for member in cell.values()])
    assert not any(member.fatal_errors for member in cell.values())
