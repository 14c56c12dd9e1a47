"""GET /znode/sizes on an in-memory member, a turn of the reactor at a time."""

import json

import pytest

from tests.admin.harness import Admin
from tests.jute.factory import i4, request, string
from tests.server.harness import create
from tests.tenants.harness import TenantHarness, identity
from znoded.admin.routes import sizes
from znoded.jute.ops import Op

NAMES = [b"/w/%02d" % number for number in range(30)]


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setattr(sizes, "SLICE_ZNODES", 3)
    server = TenantHarness()
    server.write(create(1, b"/w"), *(create(1, path, b"12") for path in NAMES))
    return server


def delete(path):
    return request(1, Op.DELETE, string(path), i4(-1))


def test_a_znode_counts_at_most_once_while_the_tree_changes(server, monkeypatch):
    monkeypatch.setattr(sizes, "PROGRESS_S", 0)
    caller, lines = Admin.of(server).send("/znode/sizes?path=/w"), []
    for path in NAMES:
        server.turn()
        lines += caller.lines()
        server.root.connection.dataReceived(delete(path) + create(1, path, b"12") + create(1, path + b"-new", b"12"))
        if path == NAMES[0]:
            server.root.connection.dataReceived(delete(NAMES[-1]))
        server.commit()
    server.settle()
    *progress, report = lines + caller.lines()
    assert progress[:2] == [{"progress": 3}, {"progress": 6}]
    assert [row["path"].encode() for row in report["children"]] == NAMES[:-1]
    assert (report["znodes"], report["bytes"]) == (30, 58)


def test_walks_are_limited_and_one_ends_when_its_caller_goes(server, monkeypatch):
    def endless(*_):
        while True:
            steps.append(1)
            yield True

    admin, steps = Admin.of(server), []
    with monkeypatch.context() as patch:
        patch.setattr(sizes, "_walk", endless)
        callers = [admin.send("/znode/sizes?path=/w") for _ in range(sizes.MAX_WALKS)]
        refused = admin.send("/znode/sizes?path=/w")
        while not refused.transport.value():
            server.clock.rightNow += 0.5
            server.turn()
    assert (refused.answer()[0], len(steps) > 0) == (429, True)
    waits = admin.send("/znode/sizes?path=/w")
    for caller in callers:
        caller.drop()
    steps.clear()
    server.pass_time(1)
    assert (steps, waits.lines()[-1]["znodes"]) == ([], 31)


def test_roles_hide_the_sizes_and_the_names_inside_a_tenant(server):
    server.write(create(1, b"/t"), create(1, b"/t/inner", b"12345"))
    server.policy(roles={"reader": [identity("ann")]})
    admin = Admin.of(server)
    text = admin.text("/znode/sizes?path=/&depth=9")[1]
    report, anns = json.loads(text), admin.json("/znode/sizes?path=/t", user="ann:pw")[1]
    assert ("/t" in report["denied"], "inner" in text, anns["bytes"]) == (True, False, 5)
    assert "/t" not in [row["path"] for row in report["children"]]
    assert [admin.json(f"/znode/sizes?path={path}")[0] for path in ("/t", "/t/absent", "/absent")] == [403, 403, 404]


@pytest.mark.parametrize("query", ["depth=-1", "limit=0", "limit=10001", "sort=%ff"])
def test_bad_parameters(server, query):
    status, answer = Admin.of(server).json(f"/znode/sizes?path=/w&{query}")
    assert (status, answer["field"]) == (400, query.partition("=")[0])
