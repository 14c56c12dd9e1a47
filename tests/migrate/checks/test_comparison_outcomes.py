"""What a comparison says of each kind of difference and of each obstacle, and how often it disturbs ZooKeeper."""

from copy import deepcopy
from types import SimpleNamespace

import pytest
from twisted.internet.defer import fail, maybeDeferred, succeed
from twisted.internet.error import ConnectionRefusedError
from twisted.internet.task import Clock
from twisted.logger import capturedLogs, formatEvent

from tests.jute.factory import i4
from tests.migrate import zookeeper_files as files
from tests.migrate.checks import client_port
from tests.migrate.checks.states import SECRET_ACL, shift, state_after
from tests.migrate.scripted import ENSEMBLE, snapshot_of
from tests.server.harness import Transport
from tests.support.inline_reactor import result_of
from tests.support.naming import Naming
from tests.tree.following import EPOCH, FIRST
from tests.tree.world import world
from znoded.config import parse
from znoded.config.old_ensemble import OldServer
from znoded.migrate.checks.behaviour import Behaviour
from znoded.migrate.checks.comparison import Comparison, Outcome, Verdict, verify
from znoded.migrate.checks.named import Check
from znoded.migrate.files.convert import to_tree, tree_digest
from znoded.migrate.live.link import OBSERVER_ID
from znoded.migrate.live.packets import Kind, PacketReader, encode_packet
from znoded.tree.migration.state import Migration, Phase

HISTORY = [files.create(b"/" + name) for name in b"e d c b a a/1 a/2 a/3".split()]


class Sides:
    """The cluster's tree, and `state` at ZooKeeper's leader. `ports` answer by address; the others are closed."""

    def __init__(self, has_follower=True):
        self.clock, self.state, self.epoch = Clock(), state_after(*HISTORY, first_zxid=FIRST + 1), EPOCH
        self.clock.advance(1000)
        self.tree = to_tree(deepcopy(self.state))
        self.migration = self.tree.migration = Migration(Phase.FOLLOWING, 7, is_up=True, epoch=EPOCH)
        self.write()
        self.ports, self.dialled = {"zk2:2888": self.lead}, []
        self.servers = [OldServer(number, f"zk{number}:2888", number == 4) for number in (4, 1, 2, 3)]
        self.comparison = Comparison(
            self.tree,
            101,
            reactor=self.clock,
            follower=SimpleNamespace(ensemble=ENSEMBLE, connect=self.connector(":2888")) if has_follower else None,
            connect=self.connector(":2181"),
            offload=maybeDeferred,
            servers=lambda: self.servers,
        )

    def write(self, *changes):
        """Both sides are the same again, with these changes after the first ones."""
        self.state = state_after(*HISTORY, *changes, first_zxid=FIRST + 1)
        for name in ("nodes", "acls", "created", "children", "zxid"):
            setattr(self.tree, name, getattr(to_tree(deepcopy(self.state)), name))
        self.migration.legacy_zxid, self.migration.digest = self.state.zxid, self.state.digest()

    def differ(self, path, **by):
        shift(self.state, path, **by)
        self.migration.digest = self.state.digest()

    def lead(self, data):
        packet = PacketReader(False).feed(data)[0]
        if packet.kind is Kind.OBSERVERINFO:
            assert int.from_bytes(packet.data[:8]) == OBSERVER_ID + 0x10000 + 101
            return encode_packet(Kind.LEADERINFO, self.epoch << 32, i4(0x10000))
        if packet.kind is not Kind.ACKEPOCH:
            return encode_packet(Kind.UPTODATE, -1)
        assert packet.zxid != self.migration.legacy_zxid, "that would get a DIFF"
        return (
            encode_packet(Kind.SNAP, self.state.zxid)
            + snapshot_of(self.state)
            + encode_packet(Kind.NEWLEADER, self.epoch << 32)
        )

    def connector(self, port):
        def connect(address, protocol):
            assert address.endswith(port)
            self.dialled.append(address)
            if not callable(answer := self.ports.get(address, ConnectionRefusedError())):
                return fail(answer)
            protocol.makeConnection(wire := Transport())
            while sent := wire.value():
                wire.clear()
                protocol.dataReceived(answer(sent))
            protocol.connectionLost()
            return succeed(protocol)

        return connect

    def with_leader(self):
        return result_of(self.comparison.with_leader())

    def fetches(self):
        """Whether a comparison with the leader asks for a snapshot."""
        self.dialled.clear()
        self.outcome = self.with_leader()
        return bool(self.dialled)


@pytest.fixture
def sides():
    return Sides()


def failure(*named):
    return Outcome("different", [(Check.DIGEST, Naming(*named))])


def test_only_the_whole_tree_of_a_following_cluster_is_compared(sides):
    assert (sides.fetches(), sides.outcome) == (False, Outcome("equal"))
    for migration in (None, Migration(Phase.OWN, legacy_zxid=5), Migration(Phase.FOLLOWING)):
        sides.tree.migration = migration
        assert (sides.fetches(), sides.outcome) == (False, Outcome("unknown"))
    compared = sides.comparison.with_every_server()
    sides.clock.pump([1] * 3)
    assert result_of(compared).problems == [(Check.OLD_SERVERS, Naming(each, "follow")) for each in (4, 1, 2, 3)]


def test_three_differences_of_a_kind_are_shown_and_only_a_missing_write_is_a_loss(sides):
    for path in (b"/a", b"/b", b"/c", b"/d", b"/e"):
        sides.differ(path, mzxid=-1)
    for path in (b"/a/1", b"/a/2", b"/a/3"):
        sides.differ(path, pzxid=-1)
    sides.differ(b"/a", creates=-2)
    sides.differ(b"/d", creates=4)
    sides.state.acls[b"/e"] = world(1)
    problems = (
        Naming("'/a'", without=[2, "version-2"]),
        Naming("'/b'"),
        Naming("'/c'", 2),
        Naming("'/e'"),
        Naming(4, "'/d'"),
    )
    notes = [Naming("leader", 2, "'/a'"), Naming("'/a/1'"), Naming("'/a/2'"), Naming("'/a/3'", without=[0])]
    assert sides.with_leader() == Outcome("different", [(Check.DIGEST, each) for each in problems], notes, problems[0])
    assert sides.dialled == ["zk1:2888", "zk2:2888"]


def test_an_explained_difference_holds_through_writes_until_the_gap_or_the_leader_changes(sides):
    def fetches_after(*changes):
        sides.write(*changes)
        sides.differ(b"/a", creates=-2, pzxid=-1)
        return sides.fetches()

    sides.differ(b"/a", creates=-2, pzxid=-1)
    sides.differ(b"/b", pzxid=-1)
    with capturedLogs() as events:
        explained = sides.with_leader()
    assert explained == Outcome("different", notes=[Naming("'/a'"), Naming("'/b'")])
    assert " ".join(map(formatEvent, events)) == Naming(*explained.notes)
    assert not fetches_after(files.create(b"/b/repairs-it"), files.set_acl(b"/a", world(3), 4))
    assert not fetches_after(files.delete(b"/b"), files.set_data(b"/a", b"new", 1))
    assert sides.outcome == explained
    sides.epoch = sides.migration.epoch = EPOCH + 1
    assert (sides.fetches(), sides.fetches()) == (True, False)
    sides.differ(b"/c", pzxid=-1)
    assert (sides.fetches(), sides.fetches()) == (True, False)


def test_while_a_problem_stands_the_pause_between_snapshots_doubles_up_to_five_minutes(sides):
    sides.differ(b"/a", creates=2)
    for pause_s in (1, 2, 4, 8, 16, 32, 64, 128, 256, 300):
        assert sides.fetches()
        sides.clock.advance(pause_s - 0.25)
        assert (sides.fetches(), sides.outcome) == (False, failure(2, "'/a'"))
        sides.clock.advance(0.25)
    assert sides.fetches()
    sides.comparison.end_back_off()
    assert (sides.fetches(), sides.fetches()) == (True, False)
    sides.migration.generation += 1
    assert sides.fetches()
    sides.clock.advance(1)
    assert sides.fetches()


@pytest.mark.parametrize("quirk", [0, -1])
def test_a_problem_that_comes_back_is_compared_at_once(sides, quirk):
    sides.differ(b"/b", pzxid=quirk)
    for _ in range(2):
        assert sides.with_leader().problems == []
        sides.differ(b"/a", creates=2)
        assert sides.fetches()
        sides.differ(b"/a", creates=-2)


def test_an_obstacle_is_named_and_blocks_only_if_the_digests_differ():
    for obstruct, *named in [
        (None, "zoo_cfg"),
        (lambda sides: setattr(sides.migration, "is_up", False), "link"),
        (lambda sides: sides.ports.clear(), "quorum port"),
        (lambda sides: sides.ports.update({"zk2:2888": OSError("no route")}), "zk2:2888", "no route"),
        (lambda sides: sides.ports.update({"zk2:2888": lambda data: sides.lead(data)[:40]}), "zk2:2888", "closed"),
        (lambda sides: setattr(sides, "epoch", EPOCH + 1), "leads"),
        (lambda sides: setattr(sides.state, "zxid", sides.state.zxid - 1), "applied"),
    ]:
        sides = Sides(has_follower=bool(obstruct))
        if obstruct:
            obstruct(sides)
        sides.migration.digest = None
        assert sides.with_leader() == Outcome("unknown", notes=[Naming("3.6"), Naming(*named)])
        sides.migration.digest = 77
        assert sides.with_leader() == failure("0x300000008", tree_digest(sides.tree), 77, *named)


def test_without_a_digest_one_snapshot_is_enough_also_before_the_first_write_of_an_epoch(sides):
    sides.epoch = sides.migration.epoch = EPOCH + 2
    sides.migration.digest, sides.migration.legacy_zxid = None, sides.epoch << 32
    assert (sides.fetches(), sides.fetches(), sides.outcome) == (True, False, Outcome(notes=[Naming("3.6")]))


@pytest.mark.parametrize("is_walk", [False, True])
def test_a_server_that_is_ahead_is_judged_when_the_cluster_has_caught_up(sides, is_walk):
    changes = files.delete(b"/b"), files.create(b"/a/4")
    sides.state, sides.migration.digest = state_after(*HISTORY, *changes, first_zxid=FIRST + 1), 77
    sides.servers = [OldServer(11, "zk2:2888", False, ("zk2:2181",))]
    sides.ports["zk2:2181"] = client_port.OldServer(sides.state)
    compared = sides.comparison.with_every_server() if is_walk else sides.comparison.with_leader()
    sides.clock.advance(9)
    sides.write(*changes, files.set_data(b"/c", b"later", 1), files.delete(b"/d"))
    sides.clock.advance(0.25)
    assert result_of(compared).problems == []


@pytest.mark.parametrize(
    ("name", "value", "named"),
    [("link", 0, ("0x30000000a", 10)), ("generation", 8, ["link"]), ("phase", Phase.OWN, ["phase"])],
)
def test_nothing_is_judged_if_the_cluster_stays_behind_or_moves_on(sides, name, value, named):
    sides.state.zxid += 2
    sides.differ(b"/a", mzxid=-1)
    compared = sides.comparison.with_leader()
    setattr(sides.migration, name, value)
    sides.clock.advance(10)
    assert result_of(compared) == failure(*named)


def test_each_old_server_is_read_at_the_first_address_that_lets_it_in_and_tried_three_times(sides):
    sides.write(*(files.create(path, acl=SECRET_ACL) for path in (b"/x", b"/y")))
    hosts = {11: "abc", 12: "de", 13: "fg", 14: ""}
    sides.servers = [OldServer(number, "", False, tuple(f"{each}:2181" for each in hosts[number])) for number in hosts]
    sides.differ(b"/a", creates=-3, mzxid=-1)
    sides.differ(b"/b", pzxid=-1)
    sides.ports = {
        "b:2181": client_port.OldServer(sides.state),
        "d:2181": client_port.OldServer(sides.state, 12, error=-7),
        "g:2181": OSError("no route"),
    }
    compared = sides.comparison.with_every_server()
    assert [each[0] for each in sides.dialled] == list("abdfg")
    sides.clock.pump([1] * 3)
    problems = Naming(11, "'/a'", "version-2"), Naming(11, 3, "'/a'", without=["version-2"]), Naming(12, -7)
    notes = [
        Naming(11, 2, "login", without=[0]),
        Naming(11, "'/b'"),
        Naming(13, "f:2181", "g:2181", "no route"),
        Naming(14, "address"),
    ]
    assert result_of(compared) == Outcome(problems=[(Check.OLD_SERVERS, each) for each in problems], notes=notes)
    assert [each[0] for each in sides.dialled] == list("abdfgdd")
    assert list(sides.comparison.behaviours.items()) == [(Naming(11), Behaviour(False, None, False))]


def test_the_verdict_adds_what_is_wrong_with_the_data(sides):
    sides.write(files.create(b"/large", bytes(2000)))
    verdict = verify(sides.tree, Outcome("equal", ["problem"], ["note"]), parse({"limits": {"frame_bytes": 1024}}))
    assert verdict == Verdict(FIRST + 9, 13, "equal", ["problem", (Check.LIMITS, Naming("'/large'"))], ["note"])
