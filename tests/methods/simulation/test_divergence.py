"""Tests how a simulated cluster detects and repairs a member or proxy whose tree has diverged from the others.

There are no random faults. Most tests corrupt a tree or a checkpoint on purpose, and then check the comparison of
digests: which server stops or is repaired, which data clients can see, and which alarm is raised.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from twisted.internet.defer import Deferred, succeed

from tests.methods.simulation.config import number_at
from tests.methods.simulation.laws import simulated
from tests.methods.simulation.machine import Machine
from tests.methods.simulation.proxy_host import ProxyHost
from tests.methods.simulation.simulation import Simulation
from tests.methods.simulation.trouble import Trouble
from tests.zab_raft.damage import flip_stored_value
from znoded.common.feature_level import CURRENT, Level
from znoded.jute.ops import Op
from znoded.jute.records import CreateRequest
from znoded.tree.acl import OPEN_ACL
from znoded.tree.commands import encode_command
from znoded.tree.proposals import new_session
from znoded.tree.tree import Tree
from znoded.tree.znode import data_of
from znoded.zab_raft.peers.wire import Digest, DigestRequest, FrameKind, Verdict
from znoded.zab_raft.replica.recovery.digests import Digests, DigestStatus

pytestmark = pytest.mark.tier("scenarios")


SESSION = 1 << 56 | 1
#: A seed whose members all run this version.
SEED = 1
#: What a process sent before it ends arrives within this time.
EXIT_S = 0.01


class Calm(Simulation):
    """A simulated cluster of voters and one learner, without random faults or clients.

    Members are allowed to exit, and the simulator's own comparison of their states is off, so that only the product can
    detect a divergence.
    """

    may_have_proxies = settings_may_differ = False

    def __init__(self, directory: Path, voters: int = 3) -> None:
        self._voter_count = voters
        super().__init__(SEED, directory)

    def _drawn_trouble(self) -> Trouble:
        return replace(Trouble.drawn(self.chance), members=self._voter_count, learners=1, skew=1.0, write_s=0.001)

    def begin(self) -> None:
        assert not self.versions.are_mixed
        self.exits: dict[int, str] = {}
        self._sequence = 0
        self.reference.applied = self.reference.loaded = self.proxies.witness.loads_snapshot = lambda *_: None
        for machine in self.machines.values():
            machine._applied = lambda *_: None  # type: ignore[method-assign]
            machine._wants_to_end = partial(self._exited, machine)  # type: ignore[method-assign]
            machine.start()
        self.until(lambda: self.leader() is not None)
        self.propose(new_session(0, SESSION, 1, 1_000_000, None))

    def _exited(self, machine: Machine, _process: object) -> None:
        self.exits[machine.number] = self.last_words
        self.world.at(EXIT_S, "exit", machine.end)

    def until(self, condition: Callable[[], bool]) -> None:
        self._await("outcome", condition)

    def propose(self, command: bytes) -> None:
        leader = self.leader()
        assert leader is not None
        assert leader.process is not None
        leader.process.run(partial(leader.member.backend.propose, [command]))

    def create(self, path: bytes, op: int = Op.CREATE) -> None:
        self._sequence += 1
        record = CreateRequest(path, b"data", OPEN_ACL, 0).encode()
        self.propose(encode_command(0, SESSION, 1, self._sequence, op, b"", record))

    def await_round(self) -> None:
        """Until the running members have compared digests of all that was proposed."""
        leader = self.leader()
        assert leader is not None
        self.until(lambda: not leader.replica.outstanding)
        index = leader.replica.applied_index
        self.until(lambda: all(each.replica.digests.index >= index for each in self.machines.values() if each.runs))

    def in_role(self, role: str) -> list[Machine]:
        return [machine for machine in self.machines.values() if machine.runs and machine.replica.mode == role]

    def add_proxy(self, number: int, *upstreams: int) -> ProxyHost:
        host = self.proxies.hosts[number] = ProxyHost(self.proxies, number, list(upstreams))
        host._look = lambda: None  # type: ignore[method-assign]
        host.start()
        self.until(lambda: host.serves and host.member.backend.latest_digest[0] > 0)
        return host

    def served(self) -> set[bytes]:
        """The data of /a wherever a client would be let in."""
        serving = [each for each in self.servers if each.runs and not each.member.availability.rejects_clients]
        return {data_of(each.tree.nodes[b"/a"]) for each in serving if b"/a" in each.tree.nodes}

    def restart_who_exits(self, data: bytes) -> None:
        """As a supervisor does, until all serve `data`. Once one tree is served, it stays the only one."""
        self.until(lambda: self.served() == {data})

        def are_repaired() -> bool:
            assert self.served() <= {data}
            for number in self.exits:
                if not self.machines[number].runs:
                    self.machines[number].start()
            return all(each.serves and not each.replica.stall for each in self.machines.values() if each.runs)

        self.until(lambda: are_repaired() and self.leader() is not None)

    def alarms(self) -> set[tuple[bytes, ...]]:
        """Return the subjects of the raised alarms, as one tuple for each distinct view among the running servers."""
        running = [each for each in self.servers if each.runs]
        return {tuple(alarm.subject for alarm in each.member.alarms.raised) for each in running}


@pytest.fixture
def cell(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Calm]:
    simulation = Calm(tmp_path, getattr(request, "param", 3))
    with simulated(simulation):
        simulation.begin()
        yield simulation


def corrupt(tree: Tree, path: bytes, data: bytes = b"dada") -> None:
    tree.replace(path, tree.nodes[path].replace(b"data", data))


def diverge(cell: Calm, data_by_machine: dict[Machine, bytes]) -> None:
    """Corrupt /a on these machines between two digest rounds, before any member has a digest for the next round."""
    cell.create(b"/a")
    cell.await_round()
    cell.let_pass(0.05)
    cell.create(b"/b")
    for machine, data in data_by_machine.items():
        corrupt(machine.tree, b"/a", data)


def subjects(*machines: Machine) -> set[tuple[bytes, ...]]:
    return {tuple(sorted(b"member %d" % machine.number for machine in machines))}


def test_digests_agree_whenever_each_member_took_its_checkpoint(cell: Calm) -> None:
    for machine in cell.machines.values():
        cell.create(b"/%d" % machine.number)
        cell.create(b"/%d" % machine.number + b"long" * 200)
        cell.await_round()
        assert machine.process is not None
        machine.process.run(machine.replica._running.checkpointer.begin)
    digests = [machine.replica.digests for machine in cell.machines.values()]
    assert len({(each.index, each.value) for each in digests}) == 1
    assert not any(each.mismatches for each in digests)


@pytest.mark.parametrize("role", ["leader", "follower", "observer"])
def test_a_member_that_differs_from_the_majority_stops_and_the_others_go_on(cell: Calm, role: str) -> None:
    cell.create(b"/a")
    cell.await_round()
    odd = next(machine for machine in cell.machines.values() if machine.replica.mode == role)
    corrupt(odd.tree, b"/a")
    cell.until(lambda: not odd.runs and cell.leader() is not None)
    assert list(cell.exits) == [odd.number]
    assert "has diverged" in cell.exits[odd.number]
    cell.create(b"/b")
    cell.await_round()
    assert all(machine.replica.digests.mismatches for machine in cell.machines.values() if machine.runs)


def test_the_alarm_outlives_the_repair_and_all_restarts_until_it_is_cleared(cell: Calm) -> None:
    (odd,) = cell.in_role("leader")
    diverge(cell, {odd: b"dada"})
    cell.restart_who_exits(b"data")
    cell.until(lambda: bool(cell.exits))
    cell.restart_who_exits(b"data")
    for machine in cell.machines.values():
        machine.end()
    for machine in cell.machines.values():
        machine.start()
    cell.until(lambda: cell.leader() is not None and cell.alarms() == subjects(odd))
    cell.await_round()
    assert odd.process is not None
    odd.process.run(partial(odd.member.alarms.clear, odd.member.alarms.raised))
    cell.until(lambda: cell.alarms() == {()})
    cell.let_pass(5)
    assert cell.alarms() == {()}


def test_the_first_and_the_latest_diverged_state_are_kept(cell: Calm) -> None:
    (odd,) = cell.in_role("observer")
    cell.create(b"/a")
    cell.await_round()
    for data in (b"one.", b"two.", b"last"):
        corrupt(odd.tree, b"/a", data)
        cell.until(lambda: not odd.runs)
        cell.restart_who_exits(b"data")
        cell.create(b"/" + data)
        cell.await_round()
    folder = odd.path / "diverged"
    assert sorted(os.listdir(folder)) == ["first", "latest"]
    assert b"one." in (folder / "first/state/data.mdb").read_bytes()
    assert b"last" in (folder / "latest/state/data.mdb").read_bytes()
    assert str(folder / "latest") in cell.exits[odd.number]


def test_a_member_without_room_for_the_evidence_is_repaired_too(cell: Calm, monkeypatch: pytest.MonkeyPatch) -> None:
    (odd,) = cell.in_role("observer")
    monkeypatch.setattr("shutil.disk_usage", lambda _path: SimpleNamespace(free=1000))
    diverge(cell, {odd: b"dada"})
    cell.until(lambda: not odd.runs)
    assert "its state is not kept" in cell.exits[odd.number]
    assert os.listdir(odd.path / "diverged") == []


@pytest.mark.parametrize("cell", [2, 3], indirect=True, ids=["two voters", "one of three is down"])
def test_without_a_majority_the_leader_counts_even_if_the_repair_takes_the_quorum(cell: Calm) -> None:
    (leader,), (odd, *down) = cell.in_role("leader"), cell.in_role("follower")
    for machine in down:
        machine.end()
    diverge(cell, {odd: b"dada"})
    cell.until(lambda: cell.served() == {b"data"})
    assert "the leader has" in odd.replica.stall
    cell.until(lambda: not odd.runs)
    assert (list(cell.exits), set(leader.tree.alarms)) == ([odd.number], {b"member %d" % odd.number})
    cell.until(lambda: cell.leader() is None)
    cell.restart_who_exits(b"data")
    cell.create(b"/c")
    cell.await_round()
    assert (cell.served(), cell.alarms()) == ({b"data"}, subjects(odd))


def test_of_three_different_states_the_leaders_stays_and_one_voter_at_a_time_is_repaired(cell: Calm) -> None:
    (leader,), followers = cell.in_role("leader"), cell.in_role("follower")
    diverge(cell, dict(zip(followers, (b"one.", b"two."), strict=True)))
    cell.until(lambda: bool(cell.exits))
    cell.let_pass(10)
    assert (len(cell.exits), cell.served(), cell.leader()) == (1, {b"data"}, leader)
    cell.restart_who_exits(b"data")
    assert (cell.exits.keys(), cell.alarms()) == ({each.number for each in followers}, subjects(*followers))


def test_a_leader_waits_for_a_late_digest_that_puts_it_in_the_minority(cell: Calm) -> None:
    (leader,), (_, late) = cell.in_role("leader"), cell.in_role("follower")
    diverge(cell, {leader: b"dada"})
    cell.until(lambda: not leader.replica.outstanding)
    late.pause()
    cell.until(lambda: leader.replica.digests.mismatches > 0)
    cell.let_pass(0.5)
    late.resume()
    cell.until(lambda: bool(cell.exits))
    cell.restart_who_exits(b"data")
    assert list(cell.exits) == [leader.number]


@pytest.mark.tier("test")
def test_a_leader_stands_by_its_verdict_since_a_member_may_have_acted_on_it(cell: Calm) -> None:
    (leader,), (first, late) = cell.in_role("leader"), cell.in_role("follower")
    late.end()
    diverge(cell, {leader: b"dada"})
    cell.until(lambda: first.replica._running.digests._evidence is not None)
    at, value = first.replica.digests.index, first.replica.digests.value
    assert leader.process is not None
    raft_id = leader.replica.membership.raft_id(late.number)
    leader.process.run(partial(leader.replica._peer_events.received, raft_id, FrameKind.DIGEST, Digest(at, value)))
    assert not leader.replica.stall
    cell.until(lambda: not first.runs and cell.leader() is None)
    first.start()
    cell.until(lambda: first.serves and not first.replica.stall and cell.leader() is not None)
    cell.until(lambda: bool(cell.served()))  # a new leader lets clients in at its next tick
    assert (leader.number in cell.exits, cell.served()) == (False, {b"dada"})


@pytest.mark.parametrize("cell", [2], indirect=True)
def test_after_a_change_of_leader_only_the_new_leaders_verdict_counts(cell: Calm) -> None:
    (old,), (new,) = cell.in_role("leader"), cell.in_role("follower")
    diverge(cell, {new: b"dada"})
    cell.until(lambda: bool(new.replica.stall))
    verdict = Verdict(old.replica.term, old.replica.digests.index, old.replica.digests.value)
    assert old.process is not None
    assert new.process is not None
    old.process.run(partial(old.replica.transfer_leadership, new.number))
    cell.until(lambda: cell.leader() is new)
    new.process.run(
        partial(new.replica._peer_events.received, old.replica._running.node.id, FrameKind.DIGEST_VERDICT, verdict)
    )
    cell.until(lambda: old.number in cell.exits)
    cell.restart_who_exits(b"dada")
    assert new.number not in cell.exits


@pytest.mark.parametrize("cell", [2], indirect=True)
def test_a_verdict_is_void_if_its_member_is_elected_while_it_keeps_the_evidence(cell: Calm) -> None:
    (old,), (new,) = cell.in_role("leader"), cell.in_role("follower")
    copying: Deferred[str] = Deferred()
    new.replica._running.checkpoints.keep_evidence = lambda: copying
    diverge(cell, {new: b"dada"})
    cell.until(lambda: new.replica._running.digests._evidence is not None)
    assert old.process is not None
    new.replica._running.checkpoints.digest = lambda _machine: None  # its thread is busy
    old.process.run(partial(old.replica.transfer_leadership, new.number))
    cell.until(lambda: cell.leader() is new)
    copying.callback("kept")
    cell.let_pass(5)
    assert not cell.exits
    del new.replica._running.checkpoints.digest
    cell.until(lambda: bool(cell.exits))
    cell.restart_who_exits(b"dada")
    assert (old.number in cell.exits, new.number in cell.exits) == (True, False)


@pytest.mark.tier("test", only=["True"])
@pytest.mark.parametrize("was_upheld", [True, False])
def test_a_state_that_an_earlier_leader_upheld_is_not_given_up_to_a_late_majority(was_upheld: bool) -> None:
    """Those of that majority may have given theirs up already, and then no state would be left."""
    own, theirs, index = 11, 22, 7
    configuration = SimpleNamespace(voters={1, 2, 3}, members={1, 2, 3})
    node = SimpleNamespace(id=1, leader=2, term=1, applied_index=index, configuration=configuration)
    node.raft = SimpleNamespace(options=SimpleNamespace(election_ticks=10))
    keep_evidence = Mock(return_value=Deferred())
    status = DigestStatus()
    digests = Digests(
        status,
        Mock(),
        Mock(),
        Mock(),
        Mock(number=int),
        Mock(digest=lambda _: succeed(own), keep_evidence=keep_evidence),
    )
    digests.received(node, 2, DigestRequest(index))
    if was_upheld:
        digests.received(node, 2, Verdict(1, index, own))
    node.term = 2
    for other in 2, 3:
        digests.received(node, other, Digest(index, theirs))
    assert "differs" in status.doubt
    assert keep_evidence.called != was_upheld


@pytest.mark.parametrize("cell", [2], indirect=True)
def test_under_a_leader_that_gives_no_verdict_a_member_that_differs_only_stops_serving(cell: Calm) -> None:
    (leader,), (odd,) = cell.in_role("leader"), cell.in_role("follower")
    leader.replica._running.digests._decide = lambda *_: None  # as in znoded 0.3
    diverge(cell, {odd: b"dada"})
    cell.until(lambda: cell.alarms() == subjects(odd))
    cell.let_pass(10)
    assert (cell.served(), cell.exits, cell.leader()) == ({b"data"}, {}, leader)


def test_during_an_upgrade_the_alarm_waits_for_the_feature_level(tmp_path: Path) -> None:
    cell = Calm(tmp_path)
    levels = {4: Level.TENANT_MOVES}
    cell.versions.level_at_start = lambda machine: levels.get(machine.number, CURRENT)
    cell.versions.frame_arrives = lambda *_: None
    with simulated(cell):
        cell.begin()
        (leader,), (odd, _), (learner,) = map(cell.in_role, ("leader", "follower", "observer"))
        diverge(cell, {odd: b"dada"})
        cell.until(lambda: not odd.runs)
        cell.restart_who_exits(b"data")
        last_index = leader.replica.last_index
        cell.let_pass(3)
        assert (leader.tree.level < Level.SAFETY, leader.replica.last_index) == (True, last_index)
        assert len(leader.member.alarms.raised) == 1
        learner.end()
        levels.clear()
        learner.start()
        cell.until(lambda: cell.alarms() == subjects(odd) and bool(leader.tree.alarms))


def test_proxies_have_the_digest_of_the_members(cell: Calm) -> None:
    cell.create(b"/before" + b"long" * 200)
    hosts = [cell.add_proxy(21, 1), cell.add_proxy(22, 21)]
    cell.create(b"/after" + b"long" * 200)
    cell.await_round()
    digests = cell.machines[1].replica.digests
    cell.until(lambda: all(each.member.backend.latest_digest == (digests.index, digests.value) for each in hosts))
    cell.let_pass(5)
    assert ([each.member.backend.snapshots for each in hosts], cell.alarms()) == ([1, 1], {()})


@pytest.mark.parametrize("odd_number", [21, 22], ids=["upper", "lower"])
def test_a_proxy_of_a_chain_that_differs_loads_a_snapshot_and_raises_the_alarm(cell: Calm, odd_number: int) -> None:
    cell.create(b"/a")
    hosts = [cell.add_proxy(21, 1), cell.add_proxy(22, 21)]
    odd = cell.proxies.hosts[odd_number]
    corrupt(odd.tree, b"/a")
    cell.until(lambda: odd.member.state.divergences > 0)
    assert cell.served() == {b"data"}
    cell.until(lambda: cell.alarms() == {(b"proxy " + odd.member.backend._listener.statuses()[0].name.encode(),)})
    cell.until(lambda: not any(each.health.fault for each in hosts))
    assert (cell.served(), cell.exits) == ({b"data"}, {})
    assert [each.member.state.divergences for each in hosts] == [each is odd for each in hosts]


@pytest.mark.parametrize("cell", [2], indirect=True)
def test_proxies_leave_a_diverged_member_at_once_and_one_with_its_tree_is_repaired(cell: Calm, monkeypatch) -> None:
    monkeypatch.setattr("znoded.proxy.feed.wire.FEW_PROXIES", 0)  # the leader is full, so they stay at the follower
    (leader,), (odd,) = cell.in_role("leader"), cell.in_role("follower")
    cell.create(b"/a")
    cell.proxies.chance.shuffle = lambda _upstreams: None
    host, right = (cell.add_proxy(number, odd.number, leader.number) for number in (21, 22))
    assert number_at(host.member.backend.address) == odd.number
    cell.await_round()
    cell.let_pass(0.05)
    cell.create(b"/b")
    corrupt(odd.tree, b"/a")
    corrupt(host.tree, b"/a")
    cell.until(lambda: host.member.state.divergences > 0 and not odd.parts.feed.has_proxies)
    assert (odd.replica._running.digests._evidence, cell.served()) == (None, {b"data"})
    cell.until(lambda: not odd.runs)
    odd.start()
    cell.until(lambda: not host.health.fault and not right.health.fault)
    assert (cell.served(), right.member.state.divergences) == ({b"data"}, 0)


def test_no_member_skips_an_unknown_command_even_after_a_restart(cell: Calm) -> None:
    cell.create(b"/new", op=77)
    cell.create(b"/later")
    cell.until(lambda: len(cell.exits) >= 2)  # without a quorum, the rest may never learn that it is committed
    assert all("command of type 77" in reason for reason in cell.exits.values())
    assert not any(b"/later" in machine.tree.nodes for machine in cell.machines.values())
    cell.until(lambda: not any(cell.machines[number].runs for number in cell.exits))
    stopped, cell.exits = list(cell.exits), {}
    for number in stopped:
        cell.machines[number].start()
    cell.until(lambda: len(cell.exits) >= 2)
    assert all("command of type 77" in reason for reason in cell.exits.values())


@pytest.mark.parametrize("cell", [2], indirect=True)
def test_a_leader_with_a_damaged_checkpoint_rewrites_it_and_sends_nobody_to_repair(cell: Calm) -> None:
    cell.create(b"/a")
    cell.await_round()
    leader = cell.leader()
    store = leader.replica._startup.store
    leader.process.run(leader.replica._running.checkpointer.begin)
    cell.until(lambda: store.index == leader.replica.applied_index)
    the_node_a = SimpleNamespace(choice=lambda items: (b"/a", dict(items)[b"/a"]), randrange=lambda limit: limit - 1)
    assert flip_stored_value(store, the_node_a)
    cell.create(b"/a/b")  # the digest takes the stored value of /a out of its sum
    cell.until(lambda: leader.replica.digests.mismatches > 0)
    cell.let_pass(5.0)
    assert not cell.exits
    assert len({each.replica.digests.value for each in cell.machines.values()}) == 1
    assert all(each.serves and not each.replica.stall for each in cell.machines.values())


@pytest.mark.parametrize("cell", [1], indirect=True)
@pytest.mark.parametrize("observer_runs", [False, True])
def test_a_sole_voter_verifies_its_checkpoint_when_a_proxy_differs_and_not_when_one_starts(
    cell: Calm, observer_runs: bool
) -> None:
    """The proxy may ask the observer for its snapshot, and then the voter only sees that the observer differs."""
    leader = cell.leader()
    cell.until(lambda: bool(cell.in_role("observer")))
    if not observer_runs:
        cell.in_role("observer")[0].end()
    checkpointer, store, verified = leader.replica._running.checkpointer, leader.replica._startup.store, []
    checkpointer.verify = lambda verify=checkpointer.verify: verified.append(True) or verify()
    cell.create(b"/a")
    host = cell.add_proxy(21, leader.number)
    leader.process.run(leader.replica._running.checkpointer.begin)
    cell.until(lambda: store.index == leader.replica.applied_index)
    assert not verified
    the_node_a = SimpleNamespace(choice=lambda items: (b"/a", dict(items)[b"/a"]), randrange=lambda limit: limit - 1)
    assert flip_stored_value(store, the_node_a)
    cell.create(b"/a/b")
    cell.let_pass(30)
    assert (host.member.state.divergences, len(verified)) == (1, 1)
    assert host.member.backend.latest_digest[1] == leader.replica.digests.value
