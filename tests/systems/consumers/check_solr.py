"""SolrCloud: two nodes index through failovers, then elect a new shard leader and overseer."""

import json
from functools import partial

import pytest

from tests.systems.consumers import packages
from tests.systems.consumers.failovers import leader_killed
from tests.systems.consumers.web import eventually, fetch
from znoded.testing.ports import free_port

pytestmark = pytest.mark.tier("consumers")


JVM_OPTIONS = "-XX:TieredStopAtLevel=1 -Dsolr.metrics.otlpExporterEnabled=false"


def solr(port, path, body=None):
    return json.loads(fetch(port, f"/solr/{path}", body and json.dumps(body), "application/json"))


def status(port):
    return solr(port, "admin/collections?action=CLUSTERSTATUS")["cluster"]


def replicas(port):
    return list(status(port)["collections"]["books"]["shards"]["shard1"]["replicas"].values())


def leader_url(port):
    return next((each["base_url"] for each in replicas(port) if each.get("leader") == "true"), "")


def count(port):
    """Of this node's own replica."""
    return solr(port, "books/select?q=*:*&rows=0&distrib=false")["response"]["numFound"]


def test_solrcloud(znoded_cluster, start, tmp_path):
    home = packages.solr()
    nodes = {}
    for port in free_port(), free_port():
        folder = tmp_path / f"solr-{port}"
        folder.mkdir()
        nodes[port] = start(
            folder.name,
            [home / "bin/solr", "start", "-f", "--force", "-p", port, "-z", znoded_cluster.hosts],
            **dict.fromkeys(("SOLR_HOME", "SOLR_LOGS_DIR", "SOLR_PID_DIR"), str(folder)),
            **dict.fromkeys(("SOLR_HOST_BIND", "SOLR_HOST_ADVERTISE"), "127.0.0.1"),
            SOLR_JAVA_HOME=str(home / "lib/jvm"),
            SOLR_OPTS=JVM_OPTIONS,
            STOP_PORT=str(free_port()),
        )
    first = next(iter(nodes))
    eventually(lambda: len(status(first)["live_nodes"]) == 2)
    print("Solr", solr(first, "admin/info/system")["lucene"]["solr-spec-version"])
    solr(first, "admin/collections?action=CREATE&name=books&numShards=1&replicationFactor=2")
    ensemble = solr(first, "admin/zookeeper/status")["zkStatus"]
    assert (ensemble["status"], ensemble["mode"]) == ("green", "ensemble"), ensemble

    written = 0
    with leader_killed(znoded_cluster, every_s=3) as killed:
        while len(killed) < 3:
            written += 1
            eventually(partial(solr, first, "books/update?commit=true", [{"id": str(written)}]))
    eventually(lambda: [count(port) for port in nodes] == [written, written])
    eventually(lambda: [each["state"] for each in replicas(first)] == ["active", "active"])

    shard_leader, survivor = sorted(nodes, key=lambda port: f":{port}/" not in leader_url(first))
    nodes[shard_leader].kill()
    znoded_cluster.kill_leader()
    eventually(lambda: f":{survivor}/" in leader_url(survivor))
    eventually(partial(solr, survivor, "books/update?commit=true", [{"id": "last"}]))
    assert count(survivor) == written + 1
    solr(survivor, "admin/collections?action=CREATE&name=films&numShards=2&replicationFactor=1")
    assert set(status(survivor)["collections"]) == {"books", "films"}
