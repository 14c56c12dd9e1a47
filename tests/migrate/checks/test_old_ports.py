"""Which of ZooKeeper's addresses a member probes, what it makes of them, and who raises the alarm."""

import gc
from dataclasses import replace
from types import SimpleNamespace

import pytest
from twisted.internet.defer import CancelledError, Deferred, ensureDeferred, succeed
from twisted.internet.task import Clock
from twisted.logger import capturedLogs, formatEvent

from tests.support.inline_reactor import result_of
from tests.support.naming import Naming
from znoded.config import Config
from znoded.config.old_ensemble import OldEnsemble, OldServer, SharedPort
from znoded.config.schema import MigrateConfig
from znoded.migrate.checks.old_ports import OldPorts, PortScan
from znoded.migrate.checks.probe import PROBE_S, UNIDENTIFIED, UNREACHABLE, Finding, PortState, Prober
from znoded.migrate.live.old_servers import encode_servers
from znoded.tree.migration.state import Migration, Phase

SERVERS = tuple(OldServer(number, f"zk{number}:2888", number == 3, (f"zk{number}:2181",)) for number in (1, 2, 3))
IPS = {"zk1": ["192.0.2.1"], "zk2": ["192.0.2.2", "192.0.2.3"], "alias": ["192.0.2.3"], "front": ["192.0.2.9"]}
SERVING = Finding(PortState.ZOOKEEPER, "serves")


class TableProber(dict):
    """A prober that answers from this table, by address."""

    async def identify(self, address):
        return self.get(address, Finding(PortState.CLOSED))

    async def accepts(self, address):
        return address in self

    clients_at = identify

    def ips_of(self, host):
        return succeed(IPS.get(host, []))


def ports_of(prober, phase=Phase.OWN, ensemble=None, announced=(), listed=(), leads=True):
    migration = phase and Migration(phase, servers=encode_servers(SERVERS))
    config = replace(Config(), migrate=ensemble and MigrateConfig("zoo.cfg", listed))
    follower = ensemble and SimpleNamespace(ensemble=ensemble, link=announced and SimpleNamespace(servers=announced))
    return OldPorts(
        SimpleNamespace(tree=SimpleNamespace(migration=migration), config=config), follower, prober, lambda: leads
    )


def test_the_addresses_of_the_file_the_cluster_the_link_and_the_list_are_all_probed():
    announced = [OldServer(2, "other:2888"), OldServer(4, "zk4:2888", False, ("zk4:2181",))]
    ensemble = OldEnsemble((OldServer(1, "moved:2888", False, ("moved:2181",)),))
    prober = TableProber(
        {"moved:2181": SERVING, "zk2:2181": Finding(PortState.OTHER, "odd"), "x:1": SERVING._replace(is_tls=True)}
    )
    ports = ports_of(prober, ensemble=ensemble, announced=announced, listed=("zk1:2181", "x:1"))
    assert [each.peer for each in ports.servers] == ["moved:2888", "zk2:2888", "zk3:2888", "zk4:2888"]
    assert ports.addresses == ["moved:2181", "zk1:2181", "zk2:2181", "zk3:2181", "zk4:2181", "x:1"]
    assert result_of(ports.scan()) == PortScan(
        open_ports={"moved:2181": "serves", "zk2:2181": "odd", "x:1": "serves"},
        serving={"moved:2181": False, "x:1": True},
        addresses_known=["zk1:2181", "x:1"],
    )
    assert result_of(ports_of(prober, phase=None).scan()) == PortScan(addresses_needed=1)


def test_a_shared_port_stands_for_all_servers_unless_it_has_an_interface_of_its_own():
    hosts = ("zk1", "zk2", "zk3")
    for interface, known in {"": hosts, "zk3": hosts, "alias": hosts, "front": ["front"], "lost": ["lost"]}.items():
        shared = SharedPort(7, hosts, interface), SharedPort(8, ("zk1",))
        sight = result_of(ports_of(TableProber(), ensemble=OldEnsemble((), shared_ports=shared)).scan())
        assert sight == PortScan(addresses_needed=4, addresses_known=[*(f"{host}:7" for host in known), "zk1:8"])


def test_only_the_open_quorum_port_of_a_voter_shows_a_leader():
    for address, is_leader in {"zk1:2888": True, "zk2:2888": True, "zk3:2888": False, "zk1:2181": False}.items():
        assert result_of(ports_of(TableProber({address: SERVING})).has_leader()) == is_leader


def test_each_client_is_named_with_its_own_server():
    ports = ports_of(TableProber(zk1={5: "a", 6: "b"}, zk2={7: "c"}))
    assert result_of(ports.clients_at(iter(["zk1", "zk2"]))) == {5: ("a", "zk1"), 6: ("b", "zk1"), 7: ("c", "zk2")}


@pytest.mark.parametrize(("phase", "leads"), [(Phase.OWN, False), *((each, True) for each in (None, *Phase))])
def test_only_the_leader_raises_the_alarm_and_only_while_the_cluster_orders_writes(phase, leads):
    prober = TableProber({"zk1:2181": Finding(PortState.UNREACHABLE, f"{UNREACHABLE} (off)"), "zk2:2181": SERVING})
    ports, count = ports_of(prober, phase, OldEnsemble(SERVERS), leads=leads), int(leads and phase is Phase.OWN)
    with capturedLogs() as events:
        result_of(ports.watch())
    logged = [formatEvent(each) for each in events if each["log_namespace"].startswith("znoded.")]
    assert (list(ports.alarming), logged) == (["zk2:2181"] * count, [Naming("zk2:2181", "serves")] * count)


def test_an_unidentified_port_is_an_alarm_after_six_probes_in_a_row():
    prober, alarms = TableProber(), []
    ports = ports_of(prober)
    for text in [UNIDENTIFIED] * 5 + [""] + [UNIDENTIFIED] * 7:
        prober["zk1:2181"] = Finding(PortState.OTHER, text)
        result_of(ports.watch())
        alarms.append(len(ports.alarming))
    assert alarms == [0] * 11 + [1, 1]


@pytest.mark.tier("ci")
@pytest.mark.parametrize("ask", [OldPorts.scan, OldPorts.has_leader, lambda ports: ports.clients_at(ports.addresses)])
def test_a_probe_whose_caller_goes_away_is_cancelled_and_logs_nothing(ask):
    clock, errors = Clock(), []
    prober = Prober(clock, lambda _address, _protocol: Deferred(), resolve=lambda _host: succeed(IPS["zk2"]))
    gc.collect()
    with capturedLogs() as events:
        ensureDeferred(ask(ports_of(prober))).addErrback(lambda failure: errors.append(failure.type)).cancel()
        clock.advance(PROBE_S)
        gc.collect()
    assert (errors, events, clock.getDelayedCalls()) == ([CancelledError], [], [])
