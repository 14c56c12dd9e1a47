"""GET /sessions and POST /sessions/expire, on a member in memory."""

import pytest

from tests.admin.harness import SUPER, Admin
from tests.api.harness import ApiHarness
from tests.server.harness import auth, create
from znoded.admin.routes import sessions
from znoded.api.reads import LEADER_TIMEOUT_S
from znoded.tree.migration.state import Migration, Phase


@pytest.fixture
def server():
    server = ApiHarness()
    server.admin, server.ids = Admin.of(server), []
    for number, user in enumerate([b"ann", b"bob", b"c" * 300]):
        client = server.client(5000 + number)
        client.send(auth(b"digest", user + b":pw"), *(create(1, b"/e%d%d" % (number, n), flags=1) for n in range(2)))
        server.settle()
        server.ids.append(hex(client.session_id))
    return server


def page(server, query):
    answer = server.admin.json(f"/sessions?{query}")[1]
    return [each["id"] for each in answer["sessions"]], answer["more"]


def test_a_page_begins_behind_a_session_and_ends_at_a_count_or_a_size(server, monkeypatch):
    first, second, third = server.ids
    assert page(server, f"after={first}&limit=1") == ([second], True)
    assert page(server, f"after={first}&limit=2") == ([second, third], False)
    assert page(server, f"after={third}") == ([], False)
    monkeypatch.setattr(sessions, "PATHS_BYTES", len("/e00") * 4)
    assert page(server, f"after={int(first, 16) - 1}") == ([first, second], True)


def test_only_an_operator_learns_who_is_logged_in(server):
    def logins(user):
        rows = server.admin.json("/sessions?identities=1", user=user)[1]["sessions"]
        return {each["id"]: each["identities"] for each in rows if not each["internal"]}

    assert logins("ann:pw") == dict.fromkeys(server.ids)
    ann, bob, long = map(logins(SUPER).get, server.ids)
    assert ("ann" in ann, "bob" in bob, "…" in ann + bob) == (True, True, False)
    assert long[sessions.LOGINS_BYTES :] == "…"


def test_an_expiry_is_reported_only_once_it_is_applied(server, monkeypatch):
    def expire(query, user=SUPER):
        return server.admin.json(f"/sessions/expire?{query}", method="POST", user=user)

    tree, (first, second, _) = server.member.tree, server.ids
    assert [expire("")[0], expire("id=0x7")[0], expire(f"id={first}", "ann:pw")[0]] == [400, 404, 403]
    server.replica.writable = False
    assert expire(f"id={first}")[0] == 503
    server.replica.writable = True
    monkeypatch.setattr(type(server.member.availability), "lacks_link", False)
    tree.migration = Migration(Phase.FOLLOWING)
    assert expire(f"id={first}")[1]["code"] == "migrating"
    tree.migration = None

    client = server.admin.send(f"/sessions/expire?id={second}", method="POST", user=SUPER)
    server.pass_time(1)
    assert client.answer() == (200, {"expired": second, "ephemeral_count": 2})
    assert sorted(path for path in tree.nodes if path.startswith(b"/e")) == [b"/e00", b"/e01", b"/e20", b"/e21"]
    client = server.admin.send(f"/sessions/expire?id={first}", method="POST", user=SUPER)
    server.clock.pump([0, LEADER_TIMEOUT_S, 0])
    assert client.answer()[1]["code"] == "outcome_unknown"


def test_a_session_without_a_connection_is_listed_without_address_and_logins(server):
    client = server.client()
    client.drop()
    server.client()
    *_, dropped, last = server.admin.json("/sessions?identities=1", user=SUPER)[1]["sessions"]
    assert (dropped["id"], dropped["address"], "identities" in dropped) == (hex(client.session_id), None, False)
    assert (last["address"], last["internal"]) == ("127.0.0.1:50000", False)


def test_a_list_has_some_of_a_sessions_ephemerals_and_its_own_page_has_all(server):
    client = server.client()
    client.send(*[create(1, b"/many", flags=3)] * 13)
    server.settle()
    rows = [server.admin.json(f"/sessions?{query}")[1]["sessions"][-1] for query in ("", f"id={client.session_id}")]
    assert [(len(row["ephemerals"]), row["ephemeral_count"]) for row in rows] == [(10, 13), (13, 13)]
