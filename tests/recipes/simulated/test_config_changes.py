"""What a change costs a CachedConfig of many znodes, and that each of its values is the subtree at one moment."""

import random
from collections import Counter

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.protocol.states import Callback
from kazoo.security import OPEN_ACL_UNSAFE, make_acl

from tests.recipes.simulated.testbed import simulated
from znoded.jute.ops import Op
from znoded.recipes import CachedConfig, stat_check
from znoded.tree.znode import STAT_BYTES

pytestmark = pytest.mark.tier("ci")


UNREADABLE = [make_acl("world", "anyone", write=True, create=True, delete=True, admin=True)]
LARGE = b"x" * (stat_check.MAX_BATCHED_VALUE_BYTES + 1)


def fill(client, count, data=b"0"):
    with client.transaction() as transaction:
        transaction.create("/app")
        for number in range(count):
            transaction.create(f"/app/{number}", data)


def cost(sim, config, change, *arguments):
    """Return the requests that a change causes, by op."""
    sim.app.requests.clear()
    before = config.value
    change(*arguments)
    sim.until(lambda: config.is_current and config.value != before)
    sim.settle()
    return Counter(sim.app.requests)


def reads(znodes, multi_reads=0, exists=0):
    counts = {Op.GET_DATA: znodes, Op.GET_CHILDREN: znodes, Op.MULTI_READ: multi_reads, Op.EXISTS: 1 + exists}
    return Counter({Op.SYNC: 1} | counts)


@pytest.mark.parametrize(("count", "multi_reads"), [(7, 1), (100, 1), (1000, 2)])
@pytest.mark.parametrize("hosts_and_path", [("a", "/app"), ("a/app", "/")])
def test_a_change_costs_reads_of_what_changed_and_few_checks(sim, app, other, count, multi_reads, hosts_and_path):
    fill(other, count, b"")
    other.set("/app/1", None)
    with CachedConfig(*hosts_and_path, jitter_s=0.01) as config:
        assert cost(sim, config, other.set, "/app/3", b"1") == reads(1, multi_reads)
        assert cost(sim, config, other.create, "/app/3/new") == reads(2, multi_reads)
        assert cost(sim, config, other.delete, "/app/3/new") == reads(1, multi_reads)
        assert config.value == {str(number): b"" for number in range(count)} | {"3": b"1"}
    assert app.greetings == [("a", "session"), ("a", "srvr")]


def test_a_few_znodes_are_checked_without_asking_for_the_version(sim, app, other):
    fill(other, 6)
    with CachedConfig("a", "/app", jitter_s=0) as config:
        assert cost(sim, config, other.set, "/app/3", b"1") == reads(1, exists=7)
    assert app.greetings == [("a", "session")]


def test_a_large_value_or_a_long_path_is_checked_alone(sim, other):
    fill(other, 10, LARGE[1:])
    with CachedConfig("a", "/app", jitter_s=0) as config:
        assert cost(sim, config, other.set, "/app/3", LARGE) == reads(1, 1, exists=1)
        assert cost(sim, config, other.create, f"/app/{'n' * 1000}") == reads(2, 1, exists=2)


@pytest.mark.parametrize("response", [b"Zookeeper version: 3.5.10-abc", b"srvr is not in the whitelist", OSError()])
def test_only_a_server_that_is_known_to_have_multi_read_gets_one(sim, app, other, monkeypatch, response):
    def respond(*_):
        if isinstance(response, OSError):
            raise response
        return [response]

    fill(other, 10)
    monkeypatch.setattr(stat_check, "response_chunks", respond)
    with CachedConfig("a", "/app", jitter_s=0) as config:
        assert cost(sim, config, other.set, "/app/3", b"1") == reads(1, exists=11)
        response = b"Zookeeper version: 3.10.0-abc"
        app.disconnect()
        sim.sleep(2)
        assert cost(sim, config, other.set, "/app/3", b"2") == reads(1, 1)


@pytest.mark.parametrize("limits", [{"frame_bytes": 1024}, {"frame_bytes": 2000}, {"multi_read_bytes": 65536}], ids=str)
def test_requests_get_smaller_for_a_server_with_low_limits(limits):
    with simulated(limits=limits) as sim:
        other = sim.program().connect()
        for name in "", *range(150):
            other.create(f"/app/{name}", b"0" * 500)
        with CachedConfig("a", "/app", jitter_s=0) as config:
            assert cost(sim, config, other.set, "/app/3", b"1") == reads(1, 4)


def test_a_multi_read_that_is_always_refused_is_replaced(sim, app, other):
    fill(other, 10)
    app.refusals[Op.MULTI_READ] = NoAuthError
    with CachedConfig("a", "/app", jitter_s=0) as config:
        assert cost(sim, config, other.set, "/app/3", b"1") == reads(1, 1, exists=11)


@pytest.mark.parametrize("data", [b"0", LARGE], ids=["batched", "alone"])
@pytest.mark.parametrize("is_restored", [False, True])
def test_a_change_that_an_acl_hides_is_not_missed(sim, other, data, is_restored):
    fill(other, 10, data)
    seen = []
    with CachedConfig("a", "/app", jitter_s=0, on_change=lambda value: seen.append((value["1"], value["2"]))) as config:
        other.set_acls("/app/1", UNREADABLE)
        other.set("/app/1", b"hidden")
        if is_restored:
            other.set_acls("/app/1", OPEN_ACL_UNSAFE)
        other.set("/app/2", b"later")
        sim.settle()
        assert isinstance(config.error, type(None) if is_restored else NoAuthError)
        other.set_acls("/app/1", OPEN_ACL_UNSAFE)
        sim.until(lambda: config.is_current)
    assert seen == [(data, data), (b"hidden", b"later")]


def test_it_starts_while_the_thread_of_watch_callbacks_is_busy(sim, client, other):
    fill(other, 10)
    client.handler.dispatch_callback(Callback("watch", sim.sleep, (30,)))
    with sim.takes(0), CachedConfig(client, "/app") as config:
        assert config.is_current


def subtree_of(server):
    nodes = server.tree.nodes.items()
    return {path[5:].decode(): node[4:-STAT_BYTES] for path, node in nodes if path.startswith(b"/app/")}


def write_at_random(sim, client, chance, ends_s):
    """Change several znodes at once: set them, create or delete them, or both. Hide some from readers for a while."""
    while sim.now_s < ends_s:
        paths = [f"/app/{number}" for number in chance.sample(range(12), 3)]
        if is_hidden := chance.random() < 0.2:
            client.set_acls(paths[0], UNREADABLE)
        data = chance.randbytes(4) + chance.choice([b"", b"", b"", LARGE])
        transaction = client.transaction()
        for path in paths:
            has_child = f"{path}/child".encode() in sim.server.tree.nodes
            if path == paths[0] or chance.random() < 0.5:
                transaction.set_data(path, data)
                continue
            if has_child:
                transaction.delete(f"{path}/child")
            if not has_child or chance.random() < 0.5:
                transaction.create(f"{path}/child", data)
        transaction.commit()
        sim.sleep(chance.choice([0, 0, 0.003, 0.02, 0.1]))
        if is_hidden:
            client.set_acls(paths[0], OPEN_ACL_UNSAFE)


@pytest.mark.parametrize("seed", range(4))
def test_each_value_is_the_subtree_at_one_moment(seed):
    chance, values = random.Random(seed), []
    with simulated(seed) as sim:
        writers = [sim.program(f"writer {number}") for number in range(2)]
        fill(writers[0].client, 12)
        moments = [subtree_of(sim.server)]
        sim.server.on_commit = lambda: moments.append(subtree_of(sim.server))
        sim.scheduler.preemption = 0.1
        client, ends_s = sim.app.client, sim.now_s + 4
        with CachedConfig(client, "/app", jitter_s=0, on_change=values.append) as config:
            threads = [each.spawn(write_at_random, sim, each.client, chance, ends_s) for each in writers]
            while sim.now_s < ends_s:
                sim.sleep(chance.uniform(0, 0.3))
                fault = chance.random()
                if fault < 0.1:
                    sim.app.disconnect()
                elif fault < 0.15 and client.client_id:
                    sim.server.expire(client.client_id[0])
                elif fault < 0.6:
                    client.handler.dispatch_callback(Callback("watch", sim.sleep, (0.05,)))
            for thread in threads:
                thread.result()
            writers[0].client.set("/app/0", b"last")
            sim.until(lambda: config.is_current and config.value == moments[-1], 10)
    remaining = iter(moments)
    assert all(value in remaining for value in values), f"seed {seed}: a value never existed, or is out of order"
    assert len(values) > 10, f"seed {seed}: it starved"
