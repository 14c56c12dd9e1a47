"""No way in gives more than the members' client ports: every listener and route, under every protection.

Each is tried by strangers and by a rightful caller, at a member and at a proxy. The client ports are also tried at
their workers, which have no other listener. A listener or a route that the tables here lack fails the test.
tests/admin/listener/test_every_route.py has the rules for operators and the routes of several cells.
"""

import json
import re
from contextlib import ExitStack
from dataclasses import fields

import pytest

from tests.access.ways_in import NAME, SECRET, TENANT, VALUE, Caller, Protection, Site
from tests.jute.factory import acl, string
from tests.support.codec import path_body, set_data_body, set_watches_body
from znoded.api.schema import DOCUMENT
from znoded.common import multiplex
from znoded.config import Config
from znoded.daemon.admin_routes import CELLS_ROUTES, ROUTES
from znoded.jute.ops import Op
from znoded.tree.acl import digest_id

ANONYMOUS, GUESSER, OWNER = Caller(), Caller(scheme="digest", credentials="app:guess"), Caller("", "digest", "owner:pw")
OWNER_ID = digest_id(b"owner:pw")
PROTECTIONS = {
    "login": Protection(Caller("", "sasl", "app:pw"), (ANONYMOUS, GUESSER), auth='auth.require = ["sasl"]'),
    # All listeners trust the partner's CA, except the members' client ports.
    "certificate": Protection(Caller("app"), (ANONYMOUS, GUESSER, Caller("partner")), "tls", "either"),
    "socket": Protection(Caller(has_sockets=True), (ANONYMOUS,), "socket", "socket"),
    "socket beside HTTP on TCP": Protection(Caller(has_sockets=True), (ANONYMOUS, GUESSER), "socket", "plain"),
    "ACL": Protection(OWNER, (ANONYMOUS, GUESSER), acl=acl(31, b"digest", OWNER_ID)),
    "tenant role": Protection(OWNER, (ANONYMOUS, GUESSER), roles={"admin": [f"digest:{OWNER_ID.decode()}"]}),
}
OPERATOR = Caller("", "digest", "super:pw")

#: What a rightful caller gets: the name of the child or a value; any answer but a refusal; or, as no operator, either.
SHOWN, ANSWERED, ANYTHING = "shown", "answered", "anything"
PUT = {"then": [{"op": "put", "key": TENANT, "value": "c2VzYW1l"}, {"op": "get", "key": TENANT}]}
LOCK = {"lock": TENANT, "session": "SESSION"}


def rows(result, method, paths, request):
    return {(method, path): (result, request) for path in paths.split()}


#: By method and path: the result, and the query or the body.
API = {
    **rows(SHOWN, "GET", "/v1/get /v1/list", f"key={TENANT}"),
    **rows(SHOWN, "POST", "/v1/get /v1/list", {"key": TENANT}),
    ("GET", "/v1/range"): (SHOWN, "prefix=/"),
    ("POST", "/v1/range"): (SHOWN, {"prefix": "/"}),
    ("GET", "/v1/watch"): (SHOWN, "prefix=/&after=REVISION"),
    ("POST", "/v1/txn"): (SHOWN, PUT),
    ("POST", "/v1/delete"): (ANSWERED, {"key": TENANT}),  # it has a child
    ("GET", "/v1/lock/info"): (SHOWN, f"lock={TENANT}"),
    ("POST", "/v1/lock/info"): (SHOWN, {"lock": TENANT}),
    ("GET", "/v1/election/observe"): (SHOWN, f"election={TENANT}"),
    ("GET", "/v1/fence/check"): (ANSWERED, f"lock={TENANT}&token=1"),
    ("POST", "/v1/fence/check"): (ANSWERED, {"lock": TENANT, "token": 1}),
    ("POST", "/v1/lock/acquire"): (ANSWERED, LOCK | {"timeout_ms": 0}),
    ("POST", "/v1/lock/release"): (ANSWERED, LOCK),
    ("POST", "/v1/election/campaign"): (ANSWERED, {"election": TENANT, "session": "SESSION", "timeout_ms": 0}),
    ("POST", "/v1/session/create"): (ANSWERED, {}),
    ("POST", "/v1/session/keepalives"): (ANSWERED, {"sessions": ["SESSION"]}),
    **rows(ANSWERED, "POST", "/v1/session/keepalive /v1/session/close", {"session": "SESSION"}),
    ("GET", "/v1/multiplex"): (ANSWERED, ""),
    ("GET", "/v1/openapi.json"): (ANYTHING, ""),
}
STEPS = "cutover retreat follow finish freeze thaw in-place/look in-place/board in-place/take-ports"
STEPS += " in-place/release-ports in-place/stop"
MOVES = "status survey piece drain freeze thaw receive load release activate purge forget"
ADMIN = {
    **rows(SHOWN, "GET", "/znode /znode/children /znode/history", f"path={TENANT}"),
    **rows(SHOWN, "GET", "/znode/subtree /znode/changes", "path=/"),
    ("GET", "/locks/history"): (ANSWERED, "path=/"),
    ("GET", "/sessions/ended"): (ANSWERED, "id=1"),
    ("GET", "/znode/sizes"): (ANSWERED, "path=/&depth=3"),
    **rows(SHOWN, "GET", "/ui/api/znode /ui/api/children /ui/api/lock", f"path={TENANT}"),
    **rows(ANSWERED, "GET", "/ui/api/locks /ui/api/tenants /ui/api/cluster /whoami /sessions", ""),
    ("POST", "/ui/api/txn"): (SHOWN, PUT),
    ("GET", "/load"): (ANSWERED, "interval_ms=1"),
    ("GET", "/znode/revision"): (ANSWERED, "age_ms=0"),
    ("POST", "/znode/counters"): (ANSWERED, {"paths": [TENANT], "after": 0}),
    **rows(ANSWERED, "GET", "/commands/dump /commands/watches /commands/wchc", ""),
    **rows(ANSWERED, "GET", "/commands/watches_by_path /commands/wchp /migration/verify", ""),
    ("POST", "/backup"): (ANSWERED, {}),
    **rows(ANYTHING, "GET", "/healthz /readyz /cluster/id /cluster/listeners /cluster /members /proxies /alarms", ""),
    **rows(ANYTHING, "GET", "/metrics /commands /commands/* /migration / /ui /ui/ /ui/* /cells /cells/*", ""),
    **rows(ANYTHING, "GET", "/backup /migration/snapshot", ""),
    **rows(ANYTHING, "POST", "/sessions/expire /members /leader/transfer /alarms/clear", {"unknown": 1}),
    **rows(ANYTHING, "POST", "/rebalance/count /rebalance/move", {"unknown": 1}),
    **rows(ANYTHING, "POST", " ".join(f"/migration/{step}" for step in STEPS.split()), {"unknown": 1}),
    **rows(ANYTHING, "POST", " ".join(f"/tenant-move/{step}" for step in MOVES.split()), {"unknown": 1}),
}
REFUSAL = re.compile(b'"code": "(auth_failed|no_auth)"')
UPGRADE = {"Connection": "Upgrade", "Upgrade": multiplex.PROTOCOL}


def shows(data):
    return any(each in data for each in (NAME.encode(), VALUE, b"c2VzYW1l"))


def try_client_port(site, server):
    for caller in *site.protection.strangers, site.protection.rightful:
        with ExitStack() as stack:
            clients = site.sessions(server, caller, stack)
            is_rightful = caller == site.protection.rightful
            assert clients or not is_rightful
            for client in clients:
                requests = (Op.GET_DATA, path_body(TENANT.encode())), (Op.GET_CHILDREN, path_body(TENANT.encode()))
                replies = [client.call(*each) for each in requests]
                written = client.call(Op.SET_DATA, set_data_body(TENANT.encode(), VALUE))
                client.call(Op.SET_WATCHES2, set_watches_body(site.revision, [], [b"/"]), xid=-8)
                client.call(Op.SYNC, string(b"/"))
                found = [*(bool(each) and shows(each.body) for each in replies), NAME in str(client.events)]
                assert [*found, bool(written) and not written.error] == [is_rightful] * 4, caller


def try_routes(site, server, table, routes, rightful):
    """`rightful` is None for a listener that must serve nobody."""
    for caller in *site.protection.strangers, *filter(None, [rightful]):
        session = site.ask(server, table, caller, "/v1/session/create", {}) if table == "api" else b""
        session = json.loads(session or "{}").get("session", "0" * 48)
        for (method, path), (result, request) in routes.items():
            request = json.loads(
                json.dumps(request).replace("SESSION", session).replace("REVISION", str(site.revision))
            )
            target = path.replace("*", "mntr") + (f"?{request}" if method == "GET" and request else "")
            more = UPGRADE if path == multiplex.PATH else None
            answer = site.ask(server, table, caller, target, None if method == "GET" else request, more)
            case = table, caller, method, target, answer[:300]
            if caller != rightful:
                assert not shows(answer), case
                is_for_members = b"not_a_member" in answer
                if site.protection.is_at_the_door and result is not ANYTHING and answer and not is_for_members:
                    assert b"auth_failed" in answer, case
            elif result is not ANYTHING and (caller, path) != (OPERATOR, "/ui/api/txn"):  # its edits are a client's
                assert answer, case
                assert not REFUSAL.search(answer), case
                assert shows(answer) or result is ANSWERED, case


def try_api(site, server):
    is_closed = site.protection.client == "socket" != site.protection.http
    try_routes(site, server, "api", API, None if is_closed else site.protection.rightful)
    assert ("the HTTP API refuses its callers" in server.process.log()) == is_closed


def try_admin(site, server):
    is_closed = site.protection.client == "socket" != site.protection.http
    try_routes(site, server, "admin", ADMIN, OPERATOR if is_closed else site.protection.rightful)


def try_metrics(site, server):
    for caller in *site.protection.strangers, site.protection.rightful:
        answer = site.ask(server, "metrics", caller)
        assert b"znoded_" in answer
        assert not shows(answer)
        assert not (site.protection.is_at_the_door and TENANT[1:].encode() in answer)


def try_stream(table):
    def attempt(site, server):
        assert [site.follows(server, table, secret.encode()) for secret in ("", "wrong" * 8, SECRET)] == [0, 0, 1]
        if server is site.member:
            assert site.follows(site.secretless, table, b"") != site.protection.is_at_the_door

    return attempt


#: By the table that configures the listener.
LISTENERS = {
    "client": try_client_port,
    "api": try_api,
    "admin": try_admin,
    "metrics": try_metrics,
    "cluster": try_stream("cluster"),
    "proxy": try_stream("proxy"),
}


def test_the_tables_have_every_listener_and_route():
    tables = {each.name: each.metadata.get("kind") for each in fields(Config)}
    listening = {name for name, kind in tables.items() if kind and any("listen" in each.name for each in fields(kind))}
    assert listening == LISTENERS.keys()
    assert {(method.upper(), path) for path, methods in DOCUMENT["paths"].items() for method in methods} == API.keys()
    assert {(route.method, route.path) for route in (*ROUTES, *CELLS_ROUTES)} == ADMIN.keys()


@pytest.mark.tier("servers")
@pytest.mark.tier("ci", only=["certificate"])
@pytest.mark.parametrize("protection", PROTECTIONS)
def test_every_way_in_refuses_strangers_and_serves_the_rightful(tmp_path_factory, protection):
    with Site(tmp_path_factory.mktemp("ways"), PROTECTIONS[protection]) as site:
        site.start()
        assert site.member.listeners == site.proxy.listeners | {"cluster"} == LISTENERS.keys()
        for server in site.member, site.proxy:
            for table in sorted(server.listeners):
                LISTENERS[table](site, server)
            assert "Traceback" not in server.process.log()
