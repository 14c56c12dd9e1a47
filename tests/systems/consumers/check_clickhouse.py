"""ClickHouse: two replicas of a ReplicatedMergeTree take inserts through failovers, and get each row once."""

from functools import partial

import pytest

from tests.systems.consumers import packages
from tests.systems.consumers.failovers import leader_killed
from tests.systems.consumers.web import eventually, fetch
from znoded.testing.ports import free_port

pytestmark = pytest.mark.tier("consumers")


CONFIG = """<yandex>
<logger><level>information</level><console>1</console></logger>
<listen_host>127.0.0.1</listen_host><http_port>{port}</http_port><tcp_port>{tcp_port}</tcp_port>
<interserver_http_host>127.0.0.1</interserver_http_host><interserver_http_port>{peer_port}</interserver_http_port>
<path>{folder}/</path><mark_cache_size>5368709120</mark_cache_size>
<zookeeper>{nodes}</zookeeper>
<profiles><default/></profiles><quotas><default/></quotas>
<users><default>
<password/><networks><ip>127.0.0.1</ip></networks><profile>default</profile><quota>default</quota>
</default></users>
</yandex>
"""
TABLE = "CREATE TABLE events (n UInt32) ENGINE = ReplicatedMergeTree('/clickhouse/events', '{}') ORDER BY n"


def query(port, text):
    """The words of the result."""
    return fetch(port, "/", text).split()


def insert(port, number):
    """Repeating it is safe: ClickHouse keeps the hashes of inserted blocks in ZooKeeper."""
    return query(port, f"INSERT INTO events (n) VALUES ({number})") == []


def test_replicated_merge_tree(znoded_cluster, start, tmp_path):
    root = packages.debian("clickhouse-server", "clickhouse-common")
    (program,) = root.glob("usr/*bin/clickhouse-server")
    libraries = ":".join(sorted({str(path.parent) for path in root.glob("**/*.so*")}))
    nodes = "".join(f"<node><host>127.0.0.1</host><port>{member.port}</port></node>" for member in znoded_cluster)
    ports = free_port(), free_port()
    for port in ports:
        folder = tmp_path / f"clickhouse-{port}"
        folder.mkdir()
        config = CONFIG.format(port=port, tcp_port=free_port(), peer_port=free_port(), folder=folder, nodes=nodes)
        (folder / "config.xml").write_text(config)
        start(folder.name, [program, f"--config-file={folder}/config.xml"], LD_LIBRARY_PATH=libraries)
        print("ClickHouse", *eventually(partial(query, port, "SELECT version()")))
        query(port, TABLE.format(port))
    # Before any failover: ClickHouse 18.16 stops watching a table's columns when it loses a session.
    query(ports[0], "ALTER TABLE events ADD COLUMN note String")
    assert query(ports[1], "SELECT count() FROM events WHERE note = ''") == ["0"]

    written = 0
    with leader_killed(znoded_cluster, every_s=3) as killed:
        while len(killed) < 5:
            written += 1
            eventually(partial(insert, ports[written % 2], written))
    eventually(partial(insert, ports[0], written))
    totals = "SELECT count(), uniqExact(n), max(n) FROM events"
    eventually(lambda: all(query(port, totals) == [str(written)] * 3 for port in ports))
    print(written, "rows")

    leaders = "SELECT is_leader FROM system.replicas"
    eventually(lambda: sorted(query(port, leaders) for port in ports) == [["0"], ["1"]])
