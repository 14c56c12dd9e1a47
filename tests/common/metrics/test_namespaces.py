"""`read_per_namespace` and `write_per_namespace`: ZooKeeper's figures, and a bounded number of series."""

import pickle
import re
import time

import pytest
from prometheus_client.exposition import generate_latest
from prometheus_client.parser import text_string_to_metric_families

from tests.jute.factory import acl, i4, multi, request, string, vector
from tests.server.harness import OPEN_ACL, create, exists, get_children, get_data, set_data
from tests.tenants.harness import TenantHarness, identity
from znoded.jute.ops import Op
from znoded.status.load.namespaces import IDLE_S, MAX_NAMESPACES
from znoded.status.prometheus import ZooKeeperCollector


@pytest.fixture
def server():
    return TenantHarness()


def figures(server, kind, figure="cnt"):
    text = server.member.words.render(b"mntr").decode()
    assert all(len(line.split()) == 2 for line in text.splitlines() if "namespace" in line)
    found = re.findall(rf"^zk_{figure}_(.*)_{kind}_per_namespace\t(.*)$", text, re.MULTILINE)
    return {name: float(value) for name, value in found if name != "zookeeper"}


def delete(path):
    return request(1, Op.DELETE, string(path), i4(-1))


def test_the_figures_are_those_of_zookeeper(server):
    """As ZooKeeper 3.9.5 printed them for these requests."""
    server.write(create(1, b"/ab", b"12345"), set_data(1, b"/ab", b"x" * 100), get_data(1, b"/ab"))
    server.write(create(1, b"/ex"), create(1, b"/ch"), create(1, b"/ch/kid"), create(1, b"/mu"))
    server.write(exists(1, b"/ex"), get_children(1, b"/ch"), get_data(1, b"/"), request(1, Op.GET_ACL, string(b"/ex")))
    kid = Op.CREATE, string(b"/mu/a") + string(b"1") + OPEN_ACL + i4(0)
    server.write(request(1, Op.MULTI, multi(kid, (Op.CHECK, string(b"/mu") + i4(0)))))
    server.root.send(set_data(1, b"/ex/none"), get_data(1, b"/ex/none"), exists(1, b"/none"))
    server.settle()
    assert figures(server, "read", "sum") == {"ab": 171, "ex": 71, "ch": 74}
    assert figures(server, "write", "sum") == {"ab": 111, "ex": 3, "ch": 10, "mu": 9}
    assert [figures(server, "write", each)["ab"] for each in ("avg", "min", "max", "cnt")] == [55.5, 8, 103, 2]


def test_odd_names_stay_one_word_and_one_label(server):
    names = ["a b", "a%20b", 'q"\\{é', "line\u2028end", "_other", "x" * 300]
    server.write(*(create(1, f"/{name}".encode()) for name in names))
    assert figures(server, "write") == {"a%20b": 1, "a%2520b": 1, 'q"\\{é': 1, "line%E2%80%A8end": 1, "_other": 2}
    text = generate_latest(ZooKeeperCollector(server.member.words.server.metrics, time.monotonic)).decode()
    samples = [sample for family in text_string_to_metric_families(text) for sample in family.samples]
    keys = {sample.labels["key"] for sample in samples if sample.name == "write_per_namespace_count"}
    assert keys == {*names[:5], "zookeeper"}


def test_many_names_push_out_no_other_and_a_busy_one_gets_a_place(server):
    server.write(create(1, b"/real"))
    server.write(*(create(1, b"/junk%d" % number) for number in range(3 * MAX_NAMESPACES)), create(1, b"/late"))
    counts = figures(server, "write")
    assert (len(counts), sum(counts.values()), counts["real"]) == (MAX_NAMESPACES, 3 * MAX_NAMESPACES + 2, 1)
    assert "late" not in counts
    server.write(*(set_data(1, b"/late") for _ in range(100)))
    assert figures(server, "write")["late"] > 80


@pytest.mark.parametrize("how", ["deleted", "idle"])
def test_a_place_is_not_held_for_ever(server, how):
    server.write(*(create(1, b"/n%d" % number) for number in range(MAX_NAMESPACES)), create(1, b"/late"))
    if how == "deleted":
        server.write(delete(b"/n1"))
    server.member.state.load.namespaces.end_period(IDLE_S if how == "idle" else 1)
    server.write(set_data(1, b"/late"))
    assert figures(server, "write")["late"] == 1


def test_a_name_that_needs_a_login_to_be_listed_is_not_shown(server):
    server.write(create(1, b"/secret"), create(1, b"/t"))
    server.policy()
    assert set(figures(server, "write")) == {"secret", "t"}
    scheme, _, name = identity("ann").encode().partition(b":")
    server.write(request(1, Op.SET_ACL, string(b"/"), vector(acl(31, scheme, name)), i4(-1)))
    assert set(figures(server, "write")) == {"_other", "t"}


def test_no_name_is_shown_where_a_login_is_required():
    server = TenantHarness(**{"auth.require": ["digest"]})
    server.write(create(1, b"/secret"))
    assert set(figures(server, "write")) == {"_other"}


def test_a_parent_adds_the_reads_of_a_worker_once(server):
    worker = TenantHarness()
    for each in (server, worker):
        each.write(create(1, b"/a"), get_data(1, b"/a"))
    for _ in range(2):
        server.member.clients.store_report(1, pickle.loads(pickle.dumps(worker.member.clients.report())))
    server.member.clients.worker_ended(1)
    assert (figures(server, "read"), figures(server, "write")) == ({"a": 2}, {"a": 1})
