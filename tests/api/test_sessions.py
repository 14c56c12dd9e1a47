"""The responses about sessions, what keeps one alive, and what its secret proves."""

from __future__ import annotations

from twisted.logger import formatEvent

from tests.api.calls import put, result, send, start
from tests.api.harness import ApiHarness
from znoded.api.items import session_id_of
from znoded.api.sessions import has_ended, is_issued, is_open


def test_the_responses_name_the_session_and_its_timeout(api):
    def moment():
        return {"revision": api.member.tree.zxid, "consistency": "linearizable"}

    created = api.done("session/create", {"timeout_ms": 7_000})
    session = {"session": created["session"]}
    granted = {"id": hex(max(api.member.tree.sessions)), "timeout_ms": 7_000}
    assert created == session | granted | moment()
    assert api.done("session/keepalive", session) == granted | moment()
    many = {"sessions": ["A" * 32, created["session"]], "keys": ["/"]}
    assert api.done("session/keepalives", many) == {"alive": [False, True], "missing": ["/"]} | moment()
    key = api.done("lock/acquire", session | {"lock": "/l"})["key"]
    assert api.done(f"get?key={key}")["item"]["session"] == granted["id"]
    assert api.done("lock/info?lock=/l")["holder"]["session"] == granted["id"]
    assert api.done("session/close", session) == {"closed": True} | moment()


def test_an_id_is_unsigned():
    assert [session_id_of(each) for each in (0, 255, -1)] == [None, "0xff", "0x" + "f" * 16]


def test_every_call_that_names_a_session_keeps_it_alive(api, logged):
    first, second, third, fourth = sessions = [api.session(4_000) for _ in range(4)]
    silent = start(api, "session/create", {"timeout_ms": 4_000}, host="10.0.0.7").answer()[1]
    for _ in range(3):
        api.pass_time(3)
        api.done("session/keepalives", {"sessions": [first, second]})
        api.done("txn", {"session": third})
        api.done("lock/release", {"session": fourth, "lock": "/l", "token": 1})
    alive = api.done("session/keepalives", {"sessions": [*sessions, silent["session"]]})["alive"]
    assert alive == [True] * 4 + [False]
    assert any(silent["id"] in text and "10.0.0.7" in text for text in map(formatEvent, logged))


def test_a_secret_shows_its_cluster_even_after_its_session(api):
    def facts(secret):
        return [fact(api.member.tree, secret) for fact in (is_issued, is_open, has_ended)]

    closed, moved, live = (api.done("session/create", {}) for _ in range(3))
    api.done("session/close", {"session": closed["session"]})
    api.member.tree.moves.ending.add(int(moved["id"], 16))
    assert facts(live["session"]) == [True, True, False]
    assert facts(closed["session"]) == [True, False, True]
    assert facts(moved["session"]) == [True, True, True]
    assert facts(ApiHarness().session())[:2] == [False, False]
    assert api.refused("txn", {"session": moved["session"]}) == "session_expired"


def test_a_close_is_confirmed_only_if_it_has_ended_the_session(api):
    created = api.done("session/create", {})
    fields, session = {"session": created["session"]}, api.member.tree.sessions[int(created["id"], 16)]
    api.replica.writable = False
    assert api.refused("session/close", fields) == "disk_full"
    api.replica.writable = True
    api.connect().shake(session.id, session.password)
    assert api.refused("session/close", fields) == "outcome_unknown"
    assert api.done("session/close", fields)["closed"]


def test_a_write_behind_the_close_of_its_session_is_refused(api):
    for path, fields in (("txn", {"then": [put("/a")]}), ("lock/acquire", {"lock": "/a"})):
        session = {"session": api.session()}
        send(api, "session/close", session)
        assert api.refused(path, session | fields) == "session_expired"
    assert api.refused("get?key=/a") == "no_such_key"


def test_a_session_whose_id_comes_late_or_never(api):
    """As at a proxy, which gets its ids from a member."""
    known, assigned = api.done("session/create", {}), []
    api.site.backend.sessions.open = lambda _timeout_ms, assign: not assigned.append(assign)
    refused, renumbered = (start(api, "session/create", {}) for _ in range(2))
    for assign, session_id in zip(assigned, (0, int(known["id"], 16)), strict=True):
        assign(77)
        assign(session_id)
    api.put("/a")
    assert (result(refused), renumbered.answer()[1]["id"]) == ("busy", known["id"])
