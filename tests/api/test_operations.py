"""Sessions, get, range and txn, as a client of HTTP sees them."""

from __future__ import annotations

from typing import Any

import pytest
from twisted.internet.defer import Deferred

from tests.api.harness import ApiHarness, b64
from tests.server.harness import create, get_data

Fields = dict[str, Any]
ALICE, BOB = "alice:secret", "bob:secret"
ONLY_CREATOR = [{"perms": ["read", "write", "create", "delete", "admin"], "scheme": "auth", "id": ""}]


def keys(answer: Fields) -> list[str]:
    return [item["key"] for item in answer["items"]]


# ---- sessions


def test_a_session_lives_as_long_as_it_is_kept_alive(api: ApiHarness) -> None:
    session = api.session(timeout_ms=4_000)
    for _ in range(4):
        api.pass_time(3)
        assert api.done("session/keepalive", {"session": session})["timeout_ms"] == 4_000
    api.pass_time(8)
    assert api.refused("session/keepalive", {"session": session}) == "session_expired"


def test_a_timeout_is_what_the_limits_allow(api: ApiHarness) -> None:
    assert api.done("session/create", {"timeout_ms": 1})["timeout_ms"] == 4_000
    assert api.done("session/create", {"timeout_ms": 3_600_000})["timeout_ms"] == 40_000


def test_a_closed_session_takes_its_ephemerals_along(api: ApiHarness) -> None:
    session = api.session()
    ephemeral = {"op": "create", "key": "/e", "value": "", "ephemeral": True}
    api.done("txn", {"session": session, "then": [ephemeral]})
    assert api.done("session/close", {"session": session})["closed"] is True
    assert api.refused("get", {"key": "/e"}) == "no_such_key"
    assert api.refused("session/close", {"session": session}) == "session_expired"


def test_a_session_is_known_by_its_secret_only(api: ApiHarness) -> None:
    session = api.session()
    other = session[:-1] + ("A" if session[-1] != "A" else "B")
    assert api.refused("session/keepalive", {"session": other}) == "session_expired"
    assert api.refused("session/close", {"session": other}) == "session_expired"


def test_a_session_can_be_taken_to_a_socket_and_closed_all_the_same(api: ApiHarness) -> None:
    answer = api.done("session/create", {})
    client = api.connect()
    session = api.member.tree.sessions[int(answer["id"], 16)]
    client.resume(session.id, session.password)
    assert client.established() == 10_000
    assert api.done("session/close", {"session": answer["session"]})["closed"] is True
    assert client.is_closed


def test_no_more_sessions_than_the_limit() -> None:
    api = ApiHarness(**{"limits.sessions": 2})
    api.session()  # the member's own is the other
    assert api.refused("session/create", {}) == "busy"


# ---- get and range


def test_a_value_is_base64_of_any_bytes(api: ApiHarness) -> None:
    value = bytes(range(256))
    api.put("/a", value)
    assert api.done("get", {"key": "/a"})["item"]["value"] == b64(value)


def test_zookeeper_clients_see_the_same_tree(api: ApiHarness) -> None:
    api.put("/a", b"by http")
    client = api.client()
    client.send(get_data(1, b"/a"))
    (reply,) = client.frames()
    assert b"by http" in reply


def test_a_key_that_is_not_there_is_named(api: ApiHarness) -> None:
    status, content = api.ask("get", {"key": "/none"})
    assert status == 404
    assert content["error"]["code"] == "no_such_key"
    assert content["error"]["key"] == "/none"
    assert content["error"]["action"]


def test_the_past_can_be_read(api: ApiHarness) -> None:
    first = api.put("/a", b"1")
    api.put("/a", b"2")
    answer = api.done("get", {"key": "/a", "revision": first})
    assert answer["item"]["value"] == b64(b"1")
    assert (answer["revision"], answer["consistency"]) == (first, "past")
    assert api.refused("get", {"key": "/a", "revision": first - 1}) == "no_such_key"


def test_a_read_of_a_future_revision_is_refused(api: ApiHarness) -> None:
    revision = api.put("/a")
    status, content = api.ask("get", {"key": "/a", "revision": revision + 1})
    assert (status, content["error"]["code"], content["error"]["newest"]) == (400, "future_revision", revision)


def test_a_range_has_the_key_and_all_below_and_nothing_beside(api: ApiHarness) -> None:
    for key in ("/a/b/c", "/a/d", "/ab", "/a-b"):
        api.put(key)
    assert keys(api.done("range", {"prefix": "/a"})) == ["/a", "/a/b", "/a/b/c", "/a/d"]
    assert keys(api.done("range", {"prefix": "/none"})) == []


def test_pages_of_a_range_are_of_one_revision(api: ApiHarness) -> None:
    for number in range(7):
        api.put(f"/a/{number}", b"old")
    page = api.done("range", {"prefix": "/a", "limit": 3})
    revision = page["revision"]
    found = page["items"]
    api.put("/a/5", b"new")
    api.done("txn", {"then": [{"op": "delete", "key": "/a/6"}]})
    while page["more"]:
        after = page["items"][-1]["key"]
        page = api.done("range", {"prefix": "/a", "limit": 3, "after": after, "revision": revision})
        found += page["items"]
    assert [item["key"] for item in found] == ["/a", *(f"/a/{number}" for number in range(7))]
    assert {item["value"] for item in found[1:]} == {b64(b"old")}


def test_a_range_goes_on_after_a_key_that_only_a_zookeeper_client_could_create(api: ApiHarness) -> None:
    api.put("/a/z")
    api.client().send(create(1, b"/a/" + b"k" * 100_000))
    api.commit()
    page = api.done("range", {"prefix": "/a", "limit": 2})
    assert keys(api.done("range", {"prefix": "/a", "after": keys(page)[-1]})) == ["/a/z"]


@pytest.mark.tier("ci")
def test_a_large_page_ends_before_its_limit(api: ApiHarness) -> None:
    for number in range(6):
        api.put(f"/a/{number}", bytes(1_000_000))
    page = api.done("range", {"prefix": "/a"})
    assert page["more"]
    rest = api.done("range", {"prefix": "/a", "after": keys(page)[-1]})
    assert len(page["items"]) + len(rest["items"]) == 7


# ---- txn


def test_a_compare_and_set_has_one_winner(api: ApiHarness) -> None:
    revision = api.put("/a", b"0")
    compare = {"target": "mod_revision", "key": "/a", "is": "=", "number": revision}
    ask = {
        "compare": [compare],
        "then": [{"op": "set", "key": "/a", "value": b64(b"1")}],
        "else": [{"op": "get", "key": "/a"}],
    }
    first, second = api.done("txn", ask), api.done("txn", ask)
    assert first["succeeded"]
    assert not second["succeeded"]
    assert second["results"][0]["item"]["value"] == b64(b"1")
    assert second["revision"] == first["revision"] + 1


def test_an_op_that_is_refused_is_named(api: ApiHarness) -> None:
    ops = [{"op": "put", "key": "/a", "value": ""}, {"op": "create", "key": "/zookeeper", "value": ""}]
    status, content = api.ask("txn", {"then": ops})
    assert (status, content["error"]["code"], content["error"]["op"]) == (409, "key_exists", 1)
    assert api.refused("get", {"key": "/a"}) == "no_such_key"


@pytest.mark.parametrize(
    ("op", "code"),
    [
        ({"op": "set", "key": "/none", "value": ""}, "no_such_key"),
        ({"op": "set", "key": "/zookeeper", "value": "", "version": 7}, "bad_version"),
        ({"op": "delete", "key": "/zookeeper"}, "bad_request"),
        ({"op": "delete", "key": "/p"}, "not_empty"),
        ({"op": "put", "key": "/a//b", "value": ""}, "bad_request"),
        ({"op": "put", "key": "/a/../b", "value": "", "parents": True}, "bad_request"),
        ({"op": "create", "key": "/e", "value": "", "ephemeral": True}, "bad_request"),
        ({"op": "put", "key": "/b", "value": "", "acl": ONLY_CREATOR}, "bad_request"),
    ],
)  # fmt: skip
def test_refusals_have_names(api: ApiHarness, op: Fields, code: str) -> None:
    api.put("/p/q")
    assert api.refused("txn", {"then": [op]}) == code


@pytest.mark.parametrize(
    ("path", "fields"),
    [
        ("get", {"key": "/a/"}),
        ("range", {"prefix": "/a/"}),
        ("range", {"prefix": "/", "after": "/a/"}),
        ("watch?prefix=/a/", None),
        ("watch?key=/a/", None),
        ("lock/info", {"lock": "/a/"}),
        ("fence/check", {"lock": "/a/", "token": 1}),
        ("election/observe?election=/a/", None),
    ],
)  # fmt: skip
def test_a_slash_at_the_end_is_refused(api: ApiHarness, path: str, fields: Fields | None) -> None:
    """No znode is called so: who watched it would be told nothing of what is below."""
    api.put("/a/b")
    status, content = api.ask(path, fields)
    assert (status, content["error"]["code"]) == (400, "bad_request")
    assert '"/a/" is invalid: it must be a path without a trailing slash' in content["error"]["message"]


def test_a_sequential_key_may_be_a_number_alone(api: ApiHarness) -> None:
    api.put("/a")
    op = {"op": "create", "key": "/a/", "value": ""}
    assert api.done("txn", {"then": [{**op, "sequential": True}]})["results"][0]["key"] == "/a/0000000000"
    assert api.refused("txn", {"then": [op]}) == "bad_request"


def test_the_response_names_sequential_keys(api: ApiHarness) -> None:
    op = {"op": "create", "key": "/n-", "value": "", "sequential": True}
    results = api.done("txn", {"then": [op, op]})["results"]
    assert [result["key"] for result in results] == ["/n-0000000000", "/n-0000000001"]


def test_nothing_is_done_in_a_session_that_is_over(api: ApiHarness) -> None:
    session = api.session()
    api.done("session/close", {"session": session})
    put = {"op": "put", "key": "/a", "value": ""}
    assert api.refused("txn", {"session": session, "then": [put]}) == "session_expired"


def test_what_does_not_fit_into_a_command_is_refused(api: ApiHarness) -> None:
    put = {"op": "put", "key": "/a", "value": b64(bytes(1_048_576))}
    status, content = api.ask("txn", {"then": [put]})
    assert (status, content["error"]["code"]) == (413, "value_too_large")
    assert api.put("/a", bytes(1_000_000))


def test_a_full_disk_is_named(api: ApiHarness) -> None:
    api.replica.writable = False
    assert api.refused("txn", {"then": []}) == "disk_full"
    assert api.refused("session/create", {}) == "disk_full"


def test_a_quota_is_kept(api: ApiHarness) -> None:
    api.put("/t")
    api.put("/zookeeper/quota/t/zookeeper_limits", b"byteHardLimit=10")
    api.put("/zookeeper/quota/t/zookeeper_stats", b"count=0,bytes=0")
    put = {"op": "put", "key": "/t/a", "value": b64(bytes(100))}
    assert api.refused("txn", {"then": [put]}) == "quota_exceeded"


# ---- who asks


def test_requests_of_several_people_do_not_mix(api: ApiHarness) -> None:
    put = {"op": "put", "key": "/secret", "value": "", "acl": ONLY_CREATOR}
    clients = [api.dial() for _ in range(2)]
    clients[0].send("txn", {"then": [put]}, user=ALICE)
    clients[1].send("txn", {"then": [{"op": "set", "key": "/secret", "value": ""}]}, user=BOB)
    api.settle()
    assert clients[0].answer()[0] == 200
    assert clients[1].answer()[1]["error"]["code"] == "no_auth"


@pytest.mark.parametrize("authorization", ["Bearer x", "Basic %%%", "Basic " + "x" * 12_000])
def test_a_malformed_authorization_is_refused(api: ApiHarness, authorization: str) -> None:
    status, content = api.ask("get", {"key": "/"}, headers={"Authorization": authorization})
    assert (status, content["error"]["code"]) == (401, "auth_failed")


def test_a_transaction_that_is_on_its_way_when_the_member_stops_may_have_been_carried_out(api: ApiHarness) -> None:
    api.put("/queue")
    client = api.dial()
    create = {"op": "create", "key": "/queue/item-", "value": b64(b"x"), "sequential": True}
    client.send("txn", {"then": [create]})
    api.turn()
    assert api.replica.collected
    Deferred.fromCoroutine(api.site.stop())
    api.turn()
    status, content = client.answer()
    assert (status, content["error"]["code"]) == (504, "outcome_unknown")
    api.settle()
    assert len(api.member.tree.children[b"/queue"]) == 1


def test_a_queued_transaction_gets_disk_full_when_the_disk_fills() -> None:
    api = ApiHarness(**{"limits.outstanding_per_connection": 2})
    clients = [api.dial() for _ in range(3)]
    for number, client in enumerate(clients):
        client.send("txn", {"then": [{"op": "put", "key": f"/{number}", "value": ""}]})
    for _ in range(3):
        api.turn()
    api.replica.writable = False
    api.settle()
    answers = [client.answer() for client in clients]
    assert [status for status, _ in answers] == [200, 200, 507]
    assert answers[2][1]["error"]["code"] == "disk_full"


def test_a_put_binds_a_key_to_its_session_from_feature_level_6(api: ApiHarness) -> None:
    put = {"session": api.session(), "then": [{"op": "put", "key": "/here", "text": "", "ephemeral": True}]}
    assert api.done("txn", put)["results"][0]["item"]["session"]
    assert api.refused("txn", put | {"session": api.session()}) == "key_exists"
    api.member.tree.level = 5
    assert "needs feature level 6" in api.ask("txn", put)[1]["error"]["message"]
    api.put("/here")
