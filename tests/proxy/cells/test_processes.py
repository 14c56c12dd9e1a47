"""A real proxy in front of two cells, with Kazoo and the client of the native API."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import threading
import urllib.error
import urllib.request
from contextlib import aclosing, contextmanager

import pytest
from kazoo.client import KazooState
from kazoo.exceptions import NoAuthError, SystemZookeeperError
from kazoo.security import make_acl
from prometheus_client.parser import text_string_to_metric_families

from tests.cli.running import Znoded, connected
from tests.proxy.cells.tier import AUTH, Tier, dial, shake
from tests.support.waiting import wait_until
from znoded.client import ApiError
from znoded.client.asyncio_io import asyncio_client

pytestmark = pytest.mark.tier("servers")


SUPER = [("digest", "super:pw")]


def at(port: int, **options):
    return connected(f"127.0.0.1:{port}", **options)


def put(*keys: str) -> list[dict[str, object]]:
    return [{"op": "put", "key": key, "text": "", "parents": True} for key in keys]


@contextmanager
def paused(process):
    os.kill(process.pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(process.pid, signal.SIGCONT)


@pytest.fixture(scope="module")
def tier(tmp_path_factory):
    """`search` lives in east and `billing` in west. `/cell` has the name of each cell."""
    with Tier(tmp_path_factory.mktemp("tier")) as tier:
        tier.start(tier.east, tier.west, tier.proxy)
        for cell, name, tenant in ((tier.east, "east", "search"), (tier.west, "west", "billing")):
            tier.onboard(cell, tenant)
            Znoded(cell.address).ok("create", "/cell", name)
        wait_until(lambda: tier.api("get", key="/billing")[0] == "west")
        yield tier


@pytest.mark.tier("test", page="operate/several-cells.md")
def test_the_port_the_server_name_or_the_certificate_chooses_the_cell(tier):
    tls = {"use_ssl": True, "ca": str(tier.pki.ca)}
    billing, search = (str(tier.pki.issue(f"team-{name}").pem) for name in ("billing", "search"))
    for hosts, options, expected in (
        (tier.proxy.address, {}, b"east"),
        (f"127.0.0.1:{tier.west_port}", {}, b"west"),
        (f"127.0.0.1:{tier.billing_port}", {}, b"west"),
        (f"127.0.0.1:{tier.tls_port}", tls, b"east"),
        (f"localhost:{tier.tls_port}", tls, b"west"),
        (f"localhost:{tier.tls_port}", {**tls, "certfile": search, "keyfile": search}, b"east"),
        (f"127.0.0.1:{tier.tls_port}", {**tls, "certfile": billing, "keyfile": billing}, b"west"),
    ):
        with connected(hosts, **options) as client:
            assert client.get("/cell")[0] == expected, (hosts, options)


def test_a_connection_keeps_its_certificate_identity_in_its_cell(tier):
    pem = str(tier.pki.issue("team-billing").pem)
    with at(tier.tls_port, use_ssl=True, ca=str(tier.pki.ca), certfile=pem, keyfile=pem) as client:
        path = client.create("/billing/own", acl=[make_acl("auth", "", all=True)])
        assert [each.id.id for each in client.get_acls(path)[0]] == ["CN=team-billing"]


def test_a_server_name_of_no_tenant_is_refused_and_logged(tier):
    with dial(tier.tls_port, "Billing.zk.test") as known, dial(tier.tls_port, "biling.zk.test") as unknown:
        assert shake(known).session_id
        assert shake(unknown) is None
    assert "no cell for /biling: a route names it as a tenant, but no cell has its policy" in tier.log()


def test_a_session_cannot_touch_the_tenant_of_another_cell(tier):
    with at(tier.proxy.port, auth_data=SUPER) as client:
        transaction = client.transaction()
        transaction.create("/search/a")
        transaction.create("/billing")
        pipelined = [
            client.create_async("/search/b"),
            client.create_async("/billing"),
            client.create_async("/zookeeper/tenants/billing"),
            client.exists_async("/billing/config"),
            transaction.commit_async(),
            client.create_async("/fresh"),
            client.create_async("/fresh/child"),
            client.get_children_async("/fresh"),
        ]
        assert pipelined[-1].get() == ["child"]
        assert all(each.wait(30) for each in pipelined)  # Kazoo completes a create on another thread, perhaps later
        assert [type(each.exception) for each in pipelined[:5]] == [type(None), *[NoAuthError] * 4]
        assert "billing" not in client.get_children("/")
        assert "billing" not in client.get_children("/zookeeper/tenants")
        assert client.get_children("/search") == ["b"]
    assert "its session is in cell east, and the path is a tenant's in cell west" in tier.log()


def test_what_a_client_brings_from_another_cell_gets_the_expired_reply(tier):
    with dial(tier.proxy.port) as in_east, dial(tier.west_port) as in_west:
        east, west = shake(in_east), shake(in_west)
        for session_id, password in ((east.session_id, east.password), (west.session_id, east.password), (0, b"")):
            with dial(tier.west_port) as connection:
                assert shake(connection, 1 << 60, session_id, password).timeout_ms == 0
        with dial(tier.west_port) as connection:
            assert shake(connection, 1 << 60, west.session_id, west.password) is None
        with dial(tier.west_port) as connection:
            assert shake(connection, 0, west.session_id, west.password).session_id == west.session_id


def test_the_tenant_of_the_keys_chooses_the_cell_of_an_api_request(tier):
    assert tier.api("txn", then=put("/billing/api"))[0] == "west"
    assert tier.api("txn", then=put("/search/../x"))[0] == "bad_request"
    assert tier.api("txn", then=put("/new/api"))[0] == "east"
    assert tier.api("range", prefix="/billing")[0] == "west"
    assert tier.api("get", key="/zookeeper/tenants/billing")[0] == "west"
    assert tier.api("get", key="/")[0] == "east"
    assert tier.api("get", key="/nothing")[0] == "no_such_key"
    for path, fields in (
        ("txn", {"then": put("/billing/x", "/new/x")}),
        (
            "txn",
            {"then": put("/billing/x"), "compare": [{"key": "/search", "target": "version", "is": "=", "number": 0}]},
        ),
        ("range", {"prefix": "/"}),
        ("list", {"key": "/zookeeper/tenants"}),
        ("delete", {"key": "/", "recursive": True}),
    ):
        assert tier.api(path, **fields)[0] == "cross_cell", fields
    assert tier.api("get", key="/billing/x")[0] == "no_such_key"


@pytest.mark.parametrize("query", ["get?key=/billing", "range?prefix=/"])
def test_a_refused_login_is_not_told_where_a_tenant_lives(tier, query):
    request = urllib.request.Request(f"http://127.0.0.1:{tier.api_port}/v1/{query}", headers={"Authorization": "x"})
    with pytest.raises(urllib.error.HTTPError) as refused:
        urllib.request.urlopen(request, timeout=60)
    with refused.value as response:
        assert (response.status, response.headers["Znoded-Cell"]) == (401, None)


def test_an_api_session_belongs_to_one_cell(tier):
    cell, answer = tier.api("session/create", tenant="billing")
    session = answer["session"]
    assert (cell, tier.api("session/create")[0]) == ("west", "east")
    assert tier.api("session/keepalive", session=session)[0] == "west"
    cell, held = tier.api("lock/acquire", session=session, lock="/billing/lock")
    assert cell == "west"
    keys = [held["key"], "/search"]
    assert tier.api("session/keepalive", session=session, keys=keys)[1]["missing"] == ["/search"]
    for released in (True, False):
        _, answer = tier.api("lock/release", session=session, lock="/billing/lock", contender=held["contender"])
        assert answer["released"] == released
    assert tier.api("session/keepalives", sessions=[session], tenant="billing", keys=keys)[1]["missing"] == keys
    for lock in ("/search/lock", "/cell"):
        code, answer = tier.api("lock/acquire", session=session, lock=lock)
        assert code == "cross_cell"
        assert f"the session is in cell west, and {lock} is in cell east" in answer["error"]["message"]
    assert tier.api("session/close", session=session)[0] == "west"
    for path, fields in (("session/keepalive", {}), ("lock/acquire", {"lock": "/search/lock"})):
        assert tier.api(path, session=session, **fields)[0] == "session_expired"
    assert tier.api("session/keepalive", session="A" * 32)[0] == "session_expired"


def test_a_stream_ends_when_its_name_becomes_a_tenant_elsewhere(tier):
    async def watch():
        client = asyncio_client([("127.0.0.1", tier.api_port)])
        async with aclosing(client.watch(prefix="/later")) as lines:
            await anext(lines)
            tier.onboard(tier.west, "later")
            with pytest.raises(ApiError, match="tenant_moved"):
                async for _ in lines:
                    pass

    asyncio.run(asyncio.wait_for(watch(), 60))


def test_a_tenant_that_two_cells_claim_is_refused(tier):
    for cell in (tier.east, tier.west):
        tier.onboard(cell, "twice")
    wait_until(lambda: json.loads(tier.admin("/cells")[1])["conflicts"])
    assert tier.api("get", key="/twice")[0] == "placement_unknown"
    with dial(tier.tls_port, "twice.zk.test") as connection:
        assert shake(connection) is None
    assert "cells east and west each have its policy" in tier.log()
    assert "znoded_proxy_tenant_conflicts 1.0" in tier.admin("/metrics")[1]
    Znoded(tier.east.address).ok("tenant", "remove", "twice", "--auth", AUTH)
    assert tier.api("get", key="/twice")[0] == "west"


def test_health_metrics_and_pages_cover_all_cells(tier):
    assert tier.admin("/readyz") == (200, "ready\ncell east: ready\ncell west: ready\n")
    assert tier.admin("/readyz?cell=north")[0] == tier.admin("/cells/north/")[0] == 404
    families = list(text_string_to_metric_families(tier.admin("/metrics")[1]))
    assert len({family.name for family in families}) == len(families)
    serving = next(family for family in families if family.name == "znoded_proxy_serving")
    assert [(each.labels, each.value) for each in serving.samples] == [({"cell": "east"}, 1), ({"cell": "west"}, 1)]
    assert "<html" in tier.admin("/")[1]
    assert "<html" in tier.admin("/cells/west")[1]
    view = json.loads(tier.admin("/cells/west/ui/api/cluster")[1])["proxy"]
    assert (view["cell"], [each["name"] for each in view["cells"]]) == ("west", ["east", "west"])
    assert "billing" in tier.admin("/cells/west/ui/api/tenants")[1]
    assert "which has no /members;" in tier.admin("/cells/west/members")[1]
    assert "serves cell west, cluster " in tier.log()


def test_status_lists_the_cells_unless_it_is_asked_about_one(tier):
    url = f"http://127.0.0.1:{tier.proxy.admin_port}"
    headline, *rows = Znoded().ok("status", "--admin", url).splitlines()
    rows = [row for row in rows if not row.startswith("certificate: ")]  # they last a day
    assert headline.endswith(" serves 2 of 2 cells")
    assert [(row.split()[0], row.split()[-1]) for row in rows] == [("east", "ok"), ("west", "ok")]
    assert "cells" not in json.loads(Znoded().ok("status", "--json", "--admin", f"{url}/cells/west"))


@pytest.mark.parametrize(
    ("auth", "text"), [((), "needs a login (401)"), (("--auth", "digest:super:no"), "refuses these credentials (403)")]
)
def test_a_move_tells_missing_credentials_from_wrong_ones(tier, auth, text):
    east, west = (f"http://127.0.0.1:{cell.admin_port}" for cell in (tier.east, tier.west))
    assert f"{east} {text}" in Znoded().fails("tenant", "move", "search", "--from", east, "--to", west, *auth)


def test_a_move_and_back_behind_the_proxy_keeps_fencing_tokens_growing(tier):
    tier.onboard(tier.east, "moving")
    with connected(tier.east.address) as direct:  # the source is far ahead of the target
        for each in [direct.set_async("/moving", b"") for _ in range(1000)]:
            each.get()
    pem = str(tier.pki.issue("team-moving").pem)
    tls = {"use_ssl": True, "ca": str(tier.pki.ca), "certfile": pem, "keyfile": pem}

    async def moves(holder, idle):
        api = asyncio_client([("127.0.0.1", tier.api_port)])
        tokens = []
        for source, target, name in ((tier.east, tier.west, b"west"), (tier.west, tier.east, b"east")):
            lost = [threading.Event(), threading.Event()]
            for client, event in zip((holder, idle), lost, strict=True):
                client.add_listener(lambda state, event=event: event.set() if state == KazooState.LOST else None)
            lock = holder.Lock("/moving/kazoo")
            lock.acquire()
            tokens.append(holder.exists(f"/moving/kazoo/{lock.node}").czxid)
            session = await api.session(1000, tenant="moving")
            tokens.append((await api.lock(session, "/moving/api")).token)
            async with aclosing(api.watch(prefix="/moving")) as lines:
                revision = (await anext(lines)).revision
                await asyncio.to_thread(tier.move, "moving", source, target)
                with pytest.raises(ApiError, match="tenant_moved"):
                    async for _ in lines:
                        pass
            with pytest.raises(ApiError, match="session_expired"):
                await api.lock(session, "/moving/api")
            with pytest.raises(ApiError, match="compacted"):
                await anext(api.watch(prefix="/moving", after=revision))
            for client, event in zip((holder, idle), lost, strict=True):
                assert event.wait(60)
                wait_until(lambda client=client: client.connected)
                assert client.get("/cell")[0] == name
        async with await api.session(tenant="moving") as session:
            tokens.append((await api.lock(session, "/moving/api")).token)
        api.close()
        return tokens

    with at(tier.tls_port, **tls) as holder, at(tier.tls_port, **tls) as idle:
        tokens = asyncio.run(moves(holder, idle))
    assert tokens == sorted(set(tokens))
    assert "Traceback" not in tier.log()


def test_a_cell_that_is_down_or_hangs_does_not_stop_the_other(tmp_path):
    with Tier(tmp_path) as tier:
        tier.start(tier.west, tier.proxy)  # without the default cell
        tier.onboard(tier.west, "billing")
        assert [tier.admin(f"/readyz?cell={name}")[0] for name in ("east", "west")] == [503, 200]
        assert tier.api("txn", then=put("/billing/a"))[0] == "west"
        assert tier.api("txn", then=put("/maybe"))[0] == "not_leader"
        assert tier.api("session/create")[0] == "not_leader"
        assert tier.api("session/keepalive", session="A" * 32)[0] == "placement_unknown"
        with at(tier.billing_port) as client:
            client.create("/billing/b")
            for ask in (client.create, client.exists):
                with pytest.raises(SystemZookeeperError):
                    ask("/maybe")
            assert "it may be a tenant of cell east, which cannot be reached" in tier.log()
            tier.start(tier.east)
            wait_until(lambda: tier.admin("/readyz?cell=east")[0] == 200)
            assert tier.api("session/create")[0] == "east"
            client.create("/own")
            with paused(tier.east):
                with pytest.raises(SystemZookeeperError):
                    client.create("/maybe")
                client.create("/own/child")
                assert tier.api("session/keepalive", session="A" * 32)[0] == "placement_unknown"
                assert tier.api("txn", then=put("/billing/c"))[0] == "west"
                assert tier.admin("/readyz")[0] == 200
        wait_until(lambda: tier.admin("/readyz?cell=east")[0] == 200)
        tier.west.stop()
        assert tier.api("txn", then=put("/maybe"))[0] == "placement_unknown"
        assert tier.api("session/create")[0] == "east"
        wait_until(lambda: json.loads(tier.admin("/cells")[1])["cells"][1]["fault"])
        done = Znoded()("status", "--json", "--admin", f"http://127.0.0.1:{tier.proxy.admin_port}")
        assert (done.status, [bool(cell["problem"]) for cell in json.loads(done.out)["cells"]]) == (1, [False, True])
        assert tier.proxy.stop() == -signal.SIGTERM
        assert "Traceback" not in tier.log()


def test_cells_share_the_limits_the_balancers_and_the_drain(tmp_path):
    client = 'drain_ms = 500\nproxy_protocol_from = ["127.0.0.1"]'
    with Tier(tmp_path, client, "[limits]\nconnections = 3\nconnections_per_address = 2") as tier:
        tier.start(tier.east, tier.west, tier.proxy)
        wait_until(lambda: tier.admin("/readyz?cell=east&cell=west")[0] == 200)

        def opens(host, port, server_name=None):
            connection = dial(port, server_name, f"PROXY TCP4 {host} 127.0.0.1 1000 2181\r\n".encode())
            tier.enter_context(connection)
            return connection if shake(connection) else None

        held = [opens("127.0.0.2", tier.proxy.port), opens("127.0.0.2", tier.tls_port, "localhost")]
        assert not opens("127.0.0.2", tier.west_port)
        held.append(opens("127.0.0.3", tier.west_port))
        assert not opens("127.0.0.4", tier.proxy.port)
        counts = [each["connections"] for each in json.loads(tier.admin("/cells")[1])["cells"]]
        assert counts == [1 + 1, 2 + 1]  # each with the API's own
        assert tier.proxy.stop() == -signal.SIGTERM
        assert [connection.recv(1) for connection in held] == [b""] * 3
        assert "draining 3 client connections" in tier.log()
        assert "Traceback" not in tier.log()
