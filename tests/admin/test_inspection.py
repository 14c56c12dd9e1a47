"""/sessions, /leader and /znode of real members."""

import base64
import threading
from contextlib import contextmanager

import pytest
from kazoo.client import KazooClient, KazooState
from kazoo.security import make_acl, make_digest_acl

from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ServerProcess
from znoded.admin.responses.endpoint import Endpoint
from znoded.cli.connection.admin_client import AdminError, admin_client


@contextmanager
def connected(address, **options):
    client = KazooClient(address, timeout=40, **options)
    client.start(60)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def ask(server, path, method="GET", auth=None, operator=False):
    client = admin_client(f"127.0.0.1:{server.admin_port}", auth, str(server.data_dir) if operator else None)
    return client.json(Endpoint(method, path), timeout_s=60)


def status_of(*arguments, **options):
    with pytest.raises(AdminError) as raised:
        ask(*arguments, **options)
    return raised.value.status


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("inspection")) as process:
        yield process


@pytest.fixture
def client(server):
    with connected(server.address, auth_data=[("digest", "ann:pw")]) as connection:
        yield connection


@pytest.mark.tier("test", page="develop/history.md")
def test_past_values_children_and_pages_of_history(server, client):
    client.create("/past/b", makepath=True)
    client.create("/past/a")
    then = client.set("/past", None).mzxid
    client.delete("/past/a")
    client.create("/past/c")
    for number in range(5):
        client.set("/past", b"%d" % number)
    assert ask(server, f"/znode?path=/past&revision={then}")["value_base64"] is None
    assert ask(server, f"/znode/children?path=/past&revision={then}")["children"] == ["a", "b"]
    assert ask(server, "/znode/children?path=/past&after=b")["children"] == ["c"]
    first = ask(server, "/znode/history?path=/past&limit=4")
    rest = ask(server, f"/znode/history?path=/past&before={first['next_before']}")
    assert base64.b64decode(first["changes"][0]["current"]["value_base64"]) == b"4"
    assert [each["kind"] for each in first["changes"] + rest["changes"]] == ["data_changed"] * 6 + ["created"]
    assert rest["next_before"] is None


@pytest.mark.tier("test", page="operate/web-page.md")
def test_acls_hold_for_values_history_and_the_paths_of_sessions(server, client):
    client.create("/secret", b"x", acl=[make_digest_acl("ann", "pw", all=True)])
    client.create("/secret/e", ephemeral=True)
    client.create("/shown", acl=[make_digest_acl("ann", "pw", all=True), make_acl("world", "anyone", read=True)])
    for route in "/znode", "/znode/children":
        assert status_of(server, f"{route}?path=/secret") == 403
        assert status_of(server, f"{route}?path=/secret", auth="digest:ann:wrong") == 403
        assert ask(server, f"{route}?path=/secret", auth="digest:ann:pw")["path"] == "/secret"
    assert ask(server, "/znode/history?path=/secret")["changes"] == []
    assert len(ask(server, "/znode/history?path=/secret", operator=True)["changes"]) == 1
    assert ask(server, "/znode?path=/shown")["acl"][0]["id"] == "ann:x"
    route = f"/sessions?id={client.client_id[0]}"
    assert ask(server, route)["sessions"][0]["ephemerals"] == []
    assert ask(server, route, auth="digest:ann:pw")["sessions"][0]["ephemerals"] == ["/secret/e"]


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("GET", "/znode", 400),
        ("GET", "/znode?path=/a/", 400),
        ("GET", "/znode?path=/%ff", 400),
        ("GET", "/znode?path=/&revision=x", 400),
        ("GET", "/znode?path=/&revision=99999999", 400),
        ("GET", "/znode?path=/absent", 404),
        ("GET", "/sessions/expire?id=1", 405),
        ("POST", "/sessions/expire?id=1", 401),
        ("POST", "/leader/transfer", 401),
    ],
)
def test_refusals(server, method, path, status):
    assert status_of(server, path, method) == status


@pytest.mark.tier("servers")
def test_a_follower_expires_a_session_and_transfers_leadership(tmp_path):
    with CellProcesses(tmp_path, lambda _number: "") as cell, connected(cell.leader().address) as client:
        follower = next(member for member in cell if member is not cell.leader())
        lost = threading.Event()
        client.add_listener(lambda state: lost.set() if state == KazooState.LOST else None)
        client.create("/e", ephemeral=True)
        (session,) = ask(follower, "/sessions")["sessions"]
        assert (session["member"], session["ephemerals"]) == (list(cell).index(cell.leader()) + 1, ["/e"])
        ask(follower, f"/sessions/expire?id={session['id']}", "POST", operator=True)
        assert lost.wait(60)
        assert status_of(follower, "/znode?path=/e") == 404
        number = list(cell).index(follower) + 1
        assert status_of(follower, "/leader/transfer?to=9", "POST", operator=True) == 409
        assert ask(follower, f"/leader/transfer?to={number}", "POST", operator=True)["leader"] == number
        assert ask(follower, "/leader/transfer", "POST", operator=True)["leader"] != number
