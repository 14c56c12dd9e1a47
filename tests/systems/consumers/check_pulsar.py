"""Two Pulsar brokers share a topic, and lose no message through failovers and the death of one of them."""

import json
from pathlib import Path

import pytest

from tests.systems.consumers.bookkeeper import SESSION_TIMEOUT_MS, Bookies, FewIdsLeft
from tests.systems.consumers.failovers import leader_killed
from tests.systems.consumers.jvm import java, logging_jars, output_of, write_properties
from tests.systems.consumers.web import eventually, fetch
from znoded.testing.ports import free_port

pytestmark = pytest.mark.tier("consumers")


BROKER = "org.apache.pulsar:pulsar-broker:4.0.7"
#: Only for a metadata store in etcd.
ETCD_CLIENT = "org.apache.pulsar:jetcd-core-shaded"
#: `bin/pulsar` gives this to every process, also to ZooKeeper.
MAX_BUFFER = "-Djute.maxbuffer=10485760"
OPENED = ("java.io", "java.nio", "java.util.zip", "jdk.internal.misc", "jdk.internal.platform", "sun.net")
NAMESPACE = "public/default"
PARTITIONS = 8
LEDGER_ENTRIES = 5
SETTINGS = {
    "clusterName": "cluster",
    "advertisedAddress": "127.0.0.1",
    "bindAddress": "127.0.0.1",
    "brokerClient_dnsLookupBindAddress": "127.0.0.1",
    "metadataStoreSessionTimeoutMillis": SESSION_TIMEOUT_MS,
    "loadBalancerSheddingEnabled": "false",
    # Messages do not need the metadata store, but each new ledger does.
    "managedLedgerMaxEntriesPerLedger": LEDGER_ENTRIES,
    "managedLedgerMinLedgerRolloverTimeMinutes": 0,
    "managedLedgerCacheSizeMB": 8,
}


class PulsarServers(FewIdsLeft):
    """znoded gets the start script's flag from a `java.env`, as the manual says."""

    def write_files(self, server, servers):
        super().write_files(server, servers)
        (server.directory / "java.env").write_text(f'SERVER_JVMFLAGS="{MAX_BUFFER}"\n')


@pytest.fixture
def setup():
    return PulsarServers(unsupervised=0, server_flags=[MAX_BUFFER])


def test_no_message_is_lost(service, start, tmp_path):
    with Pulsar(start, tmp_path, service.hosts) as pulsar:
        load = pulsar.start_cluster()
        sessions, owners = pulsar.sessions(), pulsar.bundle_owners()
        assert set(owners.values()) == pulsar.brokers.keys()
        with leader_killed(service, every_s=3) as killed:
            while len(killed) < 3:
                pulsar.rolls_ledgers_over(load, "a failover")
        assert (pulsar.sessions(), pulsar.bundle_owners()) == (sessions, owners)

        lost = pulsar.leading_broker()
        (survivor,) = pulsar.brokers.keys() - {lost}
        pulsar.kill(lost)
        del sessions[lost]
        # A new leader gives every session its full timeout, so none expires while leaders are killed.
        service.kill_leader()
        service.start()
        pulsar.wait_for(lambda: pulsar.leading_broker() == survivor, "the other broker to lead")
        with leader_killed(service, every_s=3):
            pulsar.rolls_ledgers_over(load, "the takeover")
        load.finish()
        assert set(pulsar.bundle_owners().values()) == {survivor}
        assert pulsar.sessions() == sessions
        assert pulsar.children("/ledgers/idgen-long"), "the ledger ids have not passed 2^31"


class Pulsar(Bookies):
    """A broker's name is its web address. `brokers` has its web port and its port for clients."""

    def __init__(self, start, directory, hosts):
        flags = [MAX_BUFFER, *(f"--add-opens=java.base/{name}=ALL-UNNAMED" for name in OPENED)]
        super().__init__(start, directory, hosts, java(logging_jars(BROKER, without=[ETCD_CLIENT]), *flags))
        self.brokers = {f"127.0.0.1:{web_port}": (web_port, free_port()) for web_port in (free_port(), free_port())}

    def start_cluster(self):
        """Starts two bookies, the brokers, and the load, which it returns."""
        store = f"zk:{self.hosts}"
        url = "pulsar://" + ",".join(f"127.0.0.1:{port}" for _, port in self.brokers.values())
        options = ["--cluster", "cluster", "--metadata-store", store, "--configuration-metadata-store", store]
        options += ["--web-service-url", f"http://{','.join(self.brokers)}", "--broker-service-url", url]
        output_of([*self.java, "org.apache.pulsar.PulsarClusterMetadataSetup", *options], cwd=self.directory)
        self.start_bookies(2)
        for name, (web_port, port) in self.brokers.items():
            own = {"metadataStoreUrl": store, "webServicePort": web_port, "brokerServicePort": port}
            conf = write_properties(self.directory / f"broker-{port}.conf", SETTINGS | own)
            self.start(name, [*self.java, "org.apache.pulsar.PulsarBrokerStarter", "--broker-conf", conf])
        self.wait_for(lambda: self.sessions().keys() == self.running.keys(), "the brokers to register")
        path = f"/admin/v2/persistent/{NAMESPACE}/numbers/partitions"
        eventually(lambda: fetch(web_port, path, str(PARTITIONS), "application/json", "PUT") == "")
        program = Path(__file__).with_name("PulsarLoad.java")
        return self.start_load([*self.java, program, url, f"{NAMESPACE}/numbers"], ("send", "receive"))

    def sessions(self):
        return self.bookie_sessions() | self.owners("/loadbalance/brokers")

    def leading_broker(self):
        return json.loads(self.data("/loadbalance/leader"))["brokerId"]

    def bundle_owners(self):
        """The broker that owns each bundle with a partition of the topic."""
        web_port = next(ports[0] for name, ports in self.brokers.items() if name in self.running)
        topics = (f"persistent/{NAMESPACE}/numbers-partition-{number}" for number in range(PARTITIONS))
        bundles = {fetch(web_port, f"/lookup/v2/topic/{topic}/bundle").strip('"') for topic in topics}
        records = {bundle: json.loads(self.data(f"/namespace/{NAMESPACE}/{bundle}")) for bundle in bundles}
        return {bundle: record["httpUrl"].removeprefix("http://") for bundle, record in records.items()}

    def rolls_ledgers_over(self, load, step):
        """Waits until the load has filled a ledger of each partition."""
        wanted = len(self.printed("load", "acked send")) + PARTITIONS * (LEDGER_ENTRIES + 1)
        while len(self.printed("load", "acked send")) < wanted:
            load.goes_on(step)
