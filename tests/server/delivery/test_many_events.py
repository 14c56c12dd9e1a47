"""One command with many events: they are queued in bundles, and each watcher gets what it would get one by one."""

import random
import sys

import pytest

from tests.jute.factory import i4, request, string
from tests.server.harness import OPEN_ACL, ServerHarness, create, exists, get_children
from tests.tenants.harness import TenantHarness, identity
from znoded.jute.ops import Op, Perm
from znoded.server.delivery import delivery, notifications

PERSISTENT, RECURSIVE = 0, 1
ANNS_ACL = i4(2) + i4(Perm.READ) + string(b"digest") + string(identity("ann").removeprefix("digest:").encode())
ANNS_ACL += i4(Perm.ALL & ~Perm.READ) + string(b"world") + string(b"anyone")


def add_watch(path, mode):
    return request(1, Op.ADD_WATCH, string(path), i4(mode))


def creating(path, acl=OPEN_ACL):
    return i4(Op.CREATE) + b"\0" + i4(-1) + string(path) + string(b"") + acl + i4(0)


def deleting(path):
    return i4(Op.DELETE) + b"\0" + i4(-1) + string(path) + i4(-1)


def multi(operations):
    return request(1, Op.MULTI, *operations, i4(-1) + b"\1" + i4(-1))


def watching(client, *requests):
    client.send(*requests)
    client.frames()
    return client


def lines_run(action):
    count = 0

    def trace(frame, event, argument):
        nonlocal count
        count += event == "line"
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        action()
    finally:
        sys.settrace(before)
    return count


@pytest.mark.tier("ci")
@pytest.mark.parametrize("acl", [OPEN_ACL, ANNS_ACL], ids=["open", "ACL"])
def test_the_work_for_an_event_does_not_grow_with_the_watchers(acl):
    def work(watchers, creates):
        server = TenantHarness(**{"limits.connections_per_address": 0})
        server.policy(b"p", roles={"reader": [identity("ann")]})
        server.write(create(1, b"/p"))
        clients = [watching(server.user("ann"), add_watch(b"/p", n % 2)) for n in range(watchers)]
        watching(clients[0], *(exists(1, b"/p/%d" % n, watch=True) for n in range(0, creates, 2)))
        server.root.send(multi(creating(b"/p/%d" % n, acl) for n in range(creates)))
        count = lines_run(server.replica.commit)
        assert {len(client.frames()) for client in clients[1:]} == {creates}
        return count

    assert work(60, 200) - work(60, 100) < 1.1 * (work(20, 200) - work(20, 100))


@pytest.mark.parametrize("seed", range(6))
def test_each_gets_the_same_frames_and_counts_as_one_by_one(monkeypatch, seed):
    def outcome():
        rng = random.Random(seed)
        server = TenantHarness(**{"limits.connections_per_address": 0})
        server.policy(b"t", roles={"reader": [identity("bob")]})
        parents = [b"/p", b"/p/q", b"/t"]
        server.write(*(create(1, path) for path in parents))
        paths = [b"%s/%d" % (rng.choice(parents), n) for n in range(40)]
        requests = [add_watch(path, mode) for path in (b"/", *parents) for mode in (PERSISTENT, RECURSIVE)]
        requests += [get_children(1, path, watch=True) for path in parents]
        requests += [exists(1, path, watch=True) for path in paths[:5]]
        clients = [watching(server.user(name), *rng.sample(requests, 3)) for name in ("ann", "bob", None) * 5]
        clients += [watching(server.user("ann"), add_watch(b"/", RECURSIVE)) for _ in range(8)]
        operations = [creating(path, rng.choice((OPEN_ACL, ANNS_ACL))) for path in paths]
        before = server.member.stats.packets_sent
        server.write(multi(operations + [deleting(path) for path in rng.sample(paths, 20)]))
        assert not any(client.connection.out_bytes for client in clients)
        received = [(client.frames(), client.connection.stats.packets_sent) for client in clients]
        assert server.member.stats.packets_sent - before == 1 + sum(len(frames) for frames, _ in received) > 100
        return received

    monkeypatch.setattr(notifications, "BLOCK_EVENTS", 17)
    bundled = outcome()
    monkeypatch.setattr(delivery, "FEW_EVENTS", sys.maxsize)
    assert bundled == outcome()


def test_watchers_that_do_not_read_are_cut_off_and_one_that_reads_gets_all():
    server = ServerHarness(**{"limits.queued_bytes_per_connection": 65_536})
    reader, *stuck = (watching(server.client(), add_watch(b"/", RECURSIVE)) for _ in range(4))
    for client in stuck:
        client.transport.block()
    server.client().send(multi(creating(b"/%d" % n + b"n" * 1000) for n in range(200)))
    server.replica.commit()
    assert all(client.is_closed and client.connection.out_bytes < 140_000 for client in stuck)
    assert len(reader.frames()) == 200
