"""The HTTP API and the admin listener of a proxy with two cells, in memory."""

import json
from types import SimpleNamespace

import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.admin.harness import response
from tests.api.harness import HttpClient
from tests.proxy.cells.in_memory import DEFAULT, TABLE, TO_B, TO_TENANT, Front, Server, steps_of_a_move
from tests.server.harness import create
from znoded.admin.listener.limits import UNREAD_BYTES, OperatorSite
from znoded.daemon.admin_routes import cells_router
from znoded.daemon.server import api_backend
from znoded.proxy.cells.api import SharedSite
from znoded.proxy.cells.operators import ByCell, Cells
from znoded.status.prometheus import MetricCollector


class HttpFront(Front):
    def __init__(self, network):
        super().__init__(network)
        cells = self.router.cells
        self.site = SharedSite(self.router, lambda cell: api_backend(self.servers[cell.name]))
        for cell in cells.values():
            if cell.availability.serving:
                self.site.add(cell)
        own = {name: MetricCollector(lambda cell=cell: self.site.metrics_of(cell)) for name, cell in cells.items()}
        metrics = ByCell(own, MetricCollector(self.router.metrics, self.site.metrics))
        routes = cells_router(Cells(self.router, network.clock, str), self.servers, metrics)
        self.operators = SimpleNamespace(
            site=OperatorSite(routes, network.clock, "admin", 99, routes.gate, UNREAD_BYTES)
        )

    def send(self, listener, path, fields=None, port=DEFAULT, **options):
        client = HttpClient(listener, "127.0.0.1", "127.0.0.1")
        client.transport.getHost().port = port
        client.send(path, fields, headers={"Host": "localhost"}, **options)
        for _ in range(200):
            if not client.is_answered:
                self.net.wait(0.05)
        return client

    def api(self, *request, **options):
        """Return the error's code, or else the cell that answered."""
        answer = response(self.send(self, *request, **options))
        self.last = json.load(answer)
        return self.last["error"]["code"] if "error" in self.last else answer.getheader("znoded-cell")

    def admin(self, *request, **options):
        return response(self.send(self.operators, *request, **options))

    def session(self, cell, **options):
        assert self.api("session/create", {"timeout_ms": 30_000}, **options) == cell
        return {"session": self.last["session"]}

    def metric(self, name, label):
        families = text_string_to_metric_families(self.admin("/metrics").read().decode())
        return {s.labels.get(label): s.value for each in families for s in each.samples if name in s.name and s.value}

    def silence(self, name):
        del self.net.listening[f"{name}:1"]
        self.pipe(name).is_held = True


@pytest.fixture
def front(network, cells):
    """The tenant is in cell b, and /own is in the default cell."""
    cells[0].write(create(1, b"/own"))
    cells[1].onboard()
    return HttpFront(network)


def put(*keys, branch="then"):
    return {branch: [{"op": "put", "key": key, "value": ""} for key in keys]}


def test_a_request_goes_to_the_cell_of_its_keys_or_else_of_its_port(front):
    for path, fields, outcomes in (
        ("get", {"key": "/t"}, "b b b"),
        ("get", {"key": "/"}, "a b b"),
        ("txn", put("/new"), "a b b"),
        ("txn", put("/t/x", "/new"), "cross_cell b b"),
        ("txn", put("/t/x") | put("/new", branch="else"), "cross_cell b b"),
        ("range", {"prefix": "/t"}, "b b b"),
        ("range", {"prefix": "/"}, "cross_cell b cross_cell"),
        ("session/create", {"timeout_ms": 9000, "tenant": "t"}, "b b b"),
    ):
        assert [front.api(path, fields, port) for port in (DEFAULT, TO_B, TO_TENANT)] == outcomes.split(), fields
    assert front.metric("routing_refusals", "reason") == {"other_cell": 4}
    assert front.metric("api_requests", "cell").keys() == {"a", "b", None}


def test_a_session_locks_only_in_its_own_cell(front):
    in_a, in_b = front.session("a"), front.session("b", port=TO_B)
    assert [front.api("session/keepalive", each) for each in (in_a, in_b)] == ["a", "b"]
    assert [front.api("lock/acquire", {"lock": "/t/lock", **each}) for each in (in_a, in_b)] == ["cross_cell", "b"]
    assert front.api("session/close", in_a, TO_B) == "a"
    assert front.api("lock/acquire", {"lock": "/t/lock", **in_a}) == "session_expired"


def test_nothing_is_called_absent_or_expired_that_a_silent_cell_may_have(front):
    ended = front.session("a")
    secret = ended["session"]
    unknown = {"session": secret[:-4] + ("1" if secret[-4] == "0" else "0") + secret[-3:]}
    front.api("session/close", ended)
    assert front.api("session/keepalive", unknown) == "session_expired"
    front.silence("b")
    assert front.api("session/keepalive", ended) == "session_expired"
    assert front.api("txn", put("/own/x")) == "a"
    assert front.api("session/keepalive", unknown) == "placement_unknown"
    for key in "/new", "/zookeeper/tenants/own":
        assert front.api("txn", put(key)) == "placement_unknown"
    queries = "", "cell=a", "cell=b", "cell=a&cell=b", "cell=c"
    assert [front.admin(f"/readyz?{each}").status for each in queries] == [200, 200, 503, 503, 404]


def test_requests_follow_a_move_and_sessions_do_not(network, cells, front):
    session, seen = front.session("b", port=TO_B), []
    for step in steps_of_a_move(*reversed(cells)):
        step()
        network.wait(0.1)
        seen.append((front.api("get", {"key": "/t"}), front.connect(TO_TENANT).is_closed))
    assert list(dict.fromkeys(seen)) == [("b", False), ("tenant_moving", True), ("a", False)]
    assert front.api("lock/acquire", {"lock": "/t/lock", **session}) == "tenant_moved"


def test_a_stream_ends_when_its_name_becomes_a_tenant_of_another_cell(network, cells):
    front = HttpFront(network)
    assert front.connect(TO_TENANT).is_closed
    assert front.metric("routing_refusals", "reason") == {"no_tenant": 1}
    streams = [
        front.send(front, f"watch?key=/{key}", port=port) for key, port in [("t", DEFAULT), ("t", TO_B), ("u", DEFAULT)]
    ]
    cells[1].onboard()
    network.wait(0.2)
    errors = [[line["error"]["code"] for line in each.lines() if "error" in line] for each in streams]
    assert errors == [["tenant_moved"], [], []]


def test_a_tenant_that_two_cells_claim_keeps_its_connections_and_gets_no_new_ones(network, cells, front):
    client = front.client(TO_TENANT)
    cells[0].onboard()
    network.wait(1.1)
    assert (client.is_closed, front.connect(TO_TENANT).is_closed) == (False, True)
    assert front.api("get", {"key": "/t"}) == "placement_unknown"
    assert front.metric("tenant_conflicts", "cell") == {None: 1}
    shown = json.load(front.admin("/cells"))
    assert (shown["default"], len(shown["cells"]), ["/t" in each for each in shown["conflicts"]]) == ("a", 2, [True])


@pytest.mark.parametrize(("required", "anonymous"), [(["digest"], "auth_failed"), ([], "cross_cell")])
def test_only_a_caller_whom_some_cell_admits_learns_where_tenants_are(network, required, anonymous):
    Server(network, "a", **{"auth.require": ["digest"]})
    Server(network, "b", **{"auth.require": required}).onboard()
    front = HttpFront(network)
    assert [front.api("txn", put("/t", "/x"), user=user) for user in ("", "ann:pw")] == [anonymous, "cross_cell"]
    assert front.api("get", {"key": "/"}) == "auth_failed"


def test_a_cell_that_was_never_reached_is_not_replaced_by_the_default(network):
    Server(network, "a")
    front = HttpFront(network)
    assert [front.api("get", {"key": "/"}, port) for port in (DEFAULT, TO_B)] == ["a", "not_leader"]


def test_each_cell_has_the_admin_routes_of_a_proxy_below_its_name(front):
    tops = "", "/cells/a", "/cells/b", "/cells/bb"
    assert [front.admin(f"{top}/znode?path=/own").status for top in tops] == [200, 200, 404, 404]
    assert front.admin("/cells/b/znode?path=/t", method="HEAD").status == 200
    assert [front.admin(path).getheader("location") for path in ("/", "/cells/b")] == ["cells/a/", "b/"]
    for path in "/members", "/sessions/expire?id=1", "/cells/b/alarms/clear":
        answer = front.admin(path, method="POST", user="super:pw")
        assert (answer.status, json.load(answer)["code"]) == (421, "not_a_member")


def test_the_page_of_a_cell_edits_nothing_that_belongs_or_may_belong_to_another(network, cells, monkeypatch):
    monkeypatch.setitem(TABLE, "admin", {"edit": True})
    cells[1].onboard()
    front = HttpFront(network)

    def error(cell, key):
        return json.load(front.admin(f"/cells/{cell}/ui/api/txn", put(key))).get("error", {}).get("code")

    assert [error("a", "/t"), error("b", "/t"), error("b", "/new")] == ["cross_cell", None, None]
    front.silence("b")
    assert error("a", "/new") == "placement_unknown"
    assert [{b"/t", b"/new"} & each.raw.nodes.keys() for each in cells] == [set(), {b"/t", b"/new"}]
