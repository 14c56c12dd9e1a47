"""A guard that passes is right, and so is one that blocks: old client ports, sessions, the alarm and the retreat."""

from __future__ import annotations

from dataclasses import replace

import pytest
from twisted.internet.defer import Deferred, succeed
from twisted.internet.error import ConnectionDone
from twisted.logger import capturedLogs, formatEvent
from twisted.python.failure import Failure

from tests.jute.factory import i4
from tests.migrate import zookeeper_files as files
from tests.migrate.checks.states import FOLLOWER, SECRET_ACL, ZOOKEEPER, failed_checks
from tests.migrate.scripted import CLIENT_PORT, ENSEMBLE, LEADER, Migrating
from tests.server.harness import Transport
from tests.tree.following import OLD, multi
from znoded.access.viewer import Viewer
from znoded.config.old_ensemble import OldServer, read_ensemble
from znoded.config.schema import MigrateConfig
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.primitives import encode_buffer
from znoded.migrate.checks.named import Check
from znoded.migrate.checks.old_ports import UNIDENTIFIED_SCANS, WATCH_S
from znoded.migrate.live.listener import RETREAT_S
from znoded.server.cluster_probe import THIS_CLUSTER
from znoded.tree.migration.state import Phase
from znoded.tree.reconfig import CONFIG

OFF = None
LINES = "server.11=old1:2888:3888\nserver.12=old2:2888:3888\nserver.13=old3:2888:3888\n"


class Guarded(Migrating):
    """`answers` has what an old client address says to any request; a machine that is `OFF` drops packets."""

    def __init__(self, ensemble=ENSEMBLE, listed=()):
        self.answers = {}
        super().__init__(replace(ensemble, tick_ms=ENSEMBLE.tick_ms, service=ENSEMBLE.service))
        state = self.member.state
        state.config = replace(state.config, migrate=MigrateConfig("zoo.cfg", listed))
        self.snap().inform(files.create(b"/a"))

    def _connect(self, address, protocol):
        if address not in self.answers:
            return super()._connect(address, protocol)
        if self.answers[address] is OFF:
            return Deferred()
        protocol.makeConnection(Transport())
        if self.answers[address]:
            protocol.dataReceived(self.answers[address])
        protocol.connectionLost(Failure(ConnectionDone()))
        return succeed(protocol)

    def status(self, **arguments):
        return self.step(self.control.status(**arguments), self.answer)

    def cut_over(self):
        self.step(self.control.cutover(), self.answer)
        assert self.migration.phase is Phase.OWN
        return self

    def say_moved(self):
        for session, cxid, _, _ in self.requests():
            self.inform(multi((Op.ERROR, i4(ErrorCode.SESSION_MOVED))), session, cxid)


def described_by(tmp_path, text, listed=()):
    (tmp_path / "zoo.cfg").write_text(text)
    return Guarded(read_ensemble(str(tmp_path / "zoo.cfg")), listed)


# ---- old client addresses


@pytest.mark.parametrize(
    ("settings", "address"),
    [
        ("clientPort=2181\nclientPortAddress=10.1.0.2", "10.1.0.2:2181"),
        ("clientPort=2181\nclientPortAddress=fd00::2", "[fd00::2]:2181"),
        ("clientPort=2181\nclientPortAddress=0:0:0:0:0:0:0:0", "old2:2181"),
        ("clientPort=2181\nsecureClientPort=2281\nsecureClientPortAddress=front2", "front2:2281"),
    ],
)
def test_the_cutover_waits_for_the_port_on_any_interface(tmp_path, settings, address):
    cluster = described_by(tmp_path, f"server.12=old2:2888:3888\n{settings}\n")
    cluster.answers[address] = FOLLOWER
    assert failed_checks(cluster, cluster.control.cutover()) == {"ports-closed"}
    cluster.answers[address] = THIS_CLUSTER
    assert cluster.cut_over().status().blockers == []


@pytest.mark.parametrize(
    ("text", "listed"),
    [
        (f"{LINES}clientPort=2181\nclientPortAddress=front1\n", ("front2:2181", "front3:2181")),
        ("server.11=old2:2887:3887\nserver.12=old2:2888:3888\nclientPort=2181\n", ("old2:2182",)),
        (LINES, ("old1:2181",)),
    ],
    ids=["an interface for clients", "one host", "no client port"],
)
def test_addresses_that_the_file_cannot_give_have_to_be_listed(tmp_path, text, listed):
    cluster = described_by(tmp_path, text, listed[1:])
    assert failed_checks(cluster, cluster.control.cutover()) == {"addresses"}
    assert cluster.status().step == "list-addresses"
    described_by(tmp_path, text, listed).cut_over()


def test_a_port_that_is_bound_to_a_servers_own_host_stands_for_all(tmp_path):
    described_by(tmp_path, f"{LINES}clientPort=2181\nclientPortAddress=old3\n").cut_over()


def test_a_server_that_is_added_during_the_link_is_checked():
    cluster = Guarded()
    text = b"server.14=old4:2888:3888:observer;0.0.0.0:2181\nversion=2"
    cluster.inform((Op.RECONFIG, encode_buffer(CONFIG) + encode_buffer(text) + i4(-1)))
    cluster.answers["old4:2181"] = ZOOKEEPER % b"observer"
    assert failed_checks(cluster, cluster.control.cutover()) == {"ports-closed"}


def test_a_machine_that_is_off_blocks_the_cutover_by_a_check_of_its_own_and_not_the_finish():
    cluster = Guarded()
    cluster.answers[CLIENT_PORT] = OFF
    assert failed_checks(cluster, cluster.control.cutover()) == {"ports-reachable"}
    cluster.step(cluster.control.cutover(waive={Check.PORTS_REACHABLE}), cluster.answer)
    cluster.step(cluster.control.finish())
    assert cluster.migration is None


# ---- after the cutover


def test_an_old_server_that_comes_back_without_a_link_is_an_alarm_and_blocks_the_finish():
    cluster = Guarded().cut_over()
    cluster.open.clear()
    cluster.hang_up()

    def alarms():
        with capturedLogs() as events:
            cluster.clock.advance(WATCH_S)
        (gauge,) = (each.value for each in cluster.control.metrics() if each.name == "migration_old_ports_open")
        return gauge, sum("ALARM" in formatEvent(event) for event in events)

    assert alarms() == (0, 0)
    cluster.answers[CLIENT_PORT] = ZOOKEEPER % b"leader"
    assert (alarms(), alarms()) == ((1, 1), (1, 0))
    assert cluster.status().blockers == ["ALARM: old1:2181 is open (ZooKeeper, leader), seen from member 1"]
    assert failed_checks(cluster, cluster.control.finish()) == {"ports-closed"}
    del cluster.answers[CLIENT_PORT]
    assert alarms() == (0, 0)
    cluster.answers[CLIENT_PORT] = b""
    assert [alarms() for _ in range(UNIDENTIFIED_SCANS)] == [(0, 0)] * (UNIDENTIFIED_SCANS - 1) + [(1, 1)]
    assert failed_checks(cluster, cluster.control.finish()) == {"ports-closed"}
    del cluster.answers[CLIENT_PORT]
    cluster.step(cluster.control.finish())


def test_the_finish_waits_until_the_writes_of_a_returning_ensemble_are_counted():
    cluster = Guarded().cut_over()
    cluster.elect()
    cluster.greet()
    assert failed_checks(cluster, cluster.control.finish()) == {"stray-writes"}


def test_a_frozen_cluster_does_not_thaw_beside_a_zookeeper_that_serves():
    cluster = Guarded().cut_over()
    cluster.open.clear()
    cluster.step(cluster.control.freeze())
    cluster.answers[CLIENT_PORT] = ZOOKEEPER % b"standalone"
    assert failed_checks(cluster, cluster.control.thaw()) == {"ports-closed"}


def test_the_only_tree_is_not_discarded_while_zookeeper_has_no_leader():
    cluster = Guarded()
    cluster.open.remove(LEADER)
    cluster.hang_up()
    assert failed_checks(cluster, cluster.control.follow(discard=True)) == {"old-leader"}
    assert cluster.migration.has_whole_tree


# ---- the retreat


@pytest.mark.parametrize("answer", [THIS_CLUSTER, ZOOKEEPER % b"read-only", ZOOKEEPER % b"standalone", b"", OFF])
def test_a_retreat_needs_most_servers_to_serve_and_names_only_those(tmp_path, answer):
    cluster = described_by(tmp_path, f"{LINES}clientPort=2181\nsecureClientPort=2281\n")
    cluster.answers = {"old1:2181": FOLLOWER, "old2:2181": answer, "old2:2281": FOLLOWER}
    assert failed_checks(cluster, cluster.control.retreat()) == {"ports-open"}
    cluster.answers["old3:2181"] = FOLLOWER
    assert cluster.step(cluster.control.retreat())["addresses"] == ["old1:2181", "old3:2181"]


def test_a_retreat_finds_the_interfaces_for_clients(tmp_path):
    cluster = described_by(tmp_path, f"{LINES}clientPort=2181\nclientPortAddress=front1\n", ("front2:2181",))
    cluster.answers = {"front1:2181": FOLLOWER, "front2:2181": FOLLOWER}
    assert cluster.step(cluster.control.retreat())["addresses"] == ["front1:2181", "front2:2181"]


def test_a_retreat_shows_the_old_addresses_and_makes_clients_reconnect():
    cluster = Guarded()
    client = cluster.client()
    cluster.step(cluster.control.retreat(waive={Check.PORTS_OPEN}))
    assert b":2888:3888:participant;old1:2181\n" in cluster.tree.nodes[CONFIG]
    cluster.run(int(RETREAT_S * 1000) + 100)
    assert (client.is_closed, cluster.status().step) == (True, "retreat")
    cluster.step(cluster.control.follow())
    assert b"old1" not in cluster.tree.nodes[CONFIG]


# ---- sessions


def test_an_abandoned_session_does_not_block_the_cutover():
    cluster = Guarded()
    cluster.client().drop()
    assert (cluster.status().sessions, cluster.status().step) == (1, "cutover")
    cluster.cut_over()


@pytest.mark.parametrize("zookeeper", [Guarded.say_moved, Guarded.requests], ids=["says so", "is silent"])
def test_a_session_that_may_have_gone_back_without_a_write_blocks_the_cutover(zookeeper):
    cluster = Guarded()
    cluster.client().drop()
    report = cluster.step(cluster.control.status(), lambda: zookeeper(cluster))
    assert (report.step, list(report.failed_checks), bool(report.stragglers[0].address)) == ("move", ["sessions"], True)


def test_status_names_a_straggler_by_its_address_and_ephemerals():
    cluster = Guarded(replace(ENSEMBLE, servers=(OldServer(OLD >> 56, LEADER, False, (CLIENT_PORT,)),)))
    cluster.inform((Op.CREATE_SESSION, i4(10_000)), cxid=0)
    cluster.inform(files.create(b"/lock", ephemeral=True))
    cluster.answers[CLIENT_PORT] = FOLLOWER
    (stray,) = cluster.status().stragglers
    assert (stray.address, stray.opened_at, stray.ephemerals) == ("", f"server.{OLD >> 56} (old2)", ["/lock"])
    cluster.answers[CLIENT_PORT] += b" /10.0.0.7:41000[1](queued=0,sid=%#x,lop=PING)\n" % OLD
    (stray,) = cluster.status().stragglers
    assert (stray.session, stray.address, stray.connected_at) == (hex(OLD), "10.0.0.7:41000", CLIENT_PORT)
    assert cluster.status(viewer=None).stragglers == []
    cluster.inform(files.create(b"/secret", acl=SECRET_ACL))
    cluster.inform(files.create(b"/secret/name", ephemeral=True))
    assert cluster.status().stragglers[0].ephemerals == ["/lock", "/secret/name"]
    assert cluster.status(viewer=Viewer(())).stragglers[0].ephemerals == ["/lock"]


# ---- waivers


def test_no_step_is_freed_from_a_check_by_the_waivers_of_all_others(tmp_path):
    def assert_blocks(check, step, **options):
        assert failed_checks(cluster, step(waive=set(Check) - {check}, **options)) == {check.label}

    cluster = described_by(tmp_path, f"{LINES}clientPort=2181\n")
    control = cluster.control
    assert_blocks(Check.PORTS_OPEN, control.retreat)
    cluster.answers = {"old1:2181": FOLLOWER, "old3:2181": FOLLOWER}
    assert cluster.step(control.retreat(set(Check)))["addresses"] == list(cluster.answers)
    assert_blocks(Check.RETREAT, control.cutover)
    cluster.step(control.follow())
    assert_blocks(Check.PORTS_CLOSED, control.cutover)
    cluster.step(control.cutover(waive={Check.PORTS_CLOSED}), cluster.answer)
    cluster.inform(files.create(b"/stray"))
    assert_blocks(Check.PORTS_CLOSED, control.finish)
    assert_blocks(Check.STRAY_WRITES, control.finish)
    assert_blocks(Check.STRAY_WRITES, control.freeze)
    cluster.open.clear()
    cluster.step(control.freeze({Check.STRAY_WRITES}))
    assert_blocks(Check.PORTS_CLOSED, control.thaw)

    cluster = Guarded()
    cluster.open.clear()
    cluster.hang_up()
    for cluster.migration.phase, check in [(Phase.FOLLOWING, Check.LINK), (Phase.DIVERGED, Check.DIVERGED)]:
        assert_blocks(check, cluster.control.cutover)
        assert_blocks(Check.OLD_LEADER, cluster.control.follow, discard=True)
