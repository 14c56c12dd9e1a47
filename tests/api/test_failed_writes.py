"""A write that fails says whether it may have taken effect, and why it failed."""

from __future__ import annotations

import pytest
from twisted.internet.defer import succeed

from tests.api.calls import SUPER, outcome, put, result, send, stall_log, write
from tests.api.harness import ApiHarness
from znoded.jute.errors import ErrorCode
from znoded.server.availability import Availability
from znoded.server.sessions import local_session


def test_a_write_that_is_not_committed_in_ten_seconds_has_an_unknown_outcome(api):
    api.put("/a")
    calls = [("session/create", {}), ("session/close", {"session": api.session(40_000)}), ("txn", {})]
    clients = [send(api, *call) for call in (*calls, ("delete", {"key": "/a", "recursive": True}))]
    stall_log(api, 9.75)
    assert list(map(result, clients)) == [None] * 4
    stall_log(api, 0.25)
    assert list(map(result, clients)) == ["outcome_unknown"] * 4


def test_a_write_that_was_never_sent_is_safe_to_repeat(monkeypatch):
    monkeypatch.setattr(local_session, "MAX_WAITING_WRITES", 1)
    api = ApiHarness(**{"limits.outstanding_per_connection": 2})
    clients = {key: send(api, "txn", {"then": [put(key)]}) for key in (f"/{number}" for number in range(6))}
    stall_log(api, 10)
    api.settle()
    results = {(result(client), key.encode() in api.member.tree.nodes) for key, client in clients.items()}
    assert results == {("outcome_unknown", True), ("not_leader", False), ("busy", False)}


def test_a_closed_log_is_not_taken_for_a_full_disk(api):
    api.replica.writable = api.member.availability.serving = False
    assert api.refused("txn", {}) == "stopping"


def test_no_write_is_taken_while_zookeeper_orders_them(api, monkeypatch):
    monkeypatch.setattr(Availability, "follows", True)
    assert (result(send(api, "txn", {})), api.replica.collected) == ("not_leader", [])


@pytest.mark.parametrize(
    ("follows", "error", "code"),
    [
        (True, ErrorCode.UNIMPLEMENTED, "not_leader"),
        (False, ErrorCode.UNIMPLEMENTED, "internal"),
        (True, ErrorCode.SESSION_EXPIRED, "session_expired"),
    ],
)
def test_a_migration_that_begins_during_a_write(api, monkeypatch, follows, error, code):
    def refuse(*_arguments):
        monkeypatch.setattr(Availability, "follows", follows)
        return succeed(local_session.Written(error, b"", 0))

    monkeypatch.setattr(local_session.LocalSession, "write", refuse)
    assert api.refused("txn", {}) == code


def test_the_largest_write_that_is_taken_succeeds():
    api = ApiHarness(**{"limits.frame_bytes": 4096})
    answers = [outcome(api.ask("txn", {"then": [put("/a", "x" * size)]})) for size in (*range(3950, 4040, 8), 13_000)]
    refused = [each for each in answers if "code" in each]
    assert 2 < len(refused) < 12
    assert refused == answers[-len(refused) :] == [{"code": "value_too_large", "limit_bytes": 4032}] * len(refused)


def test_only_a_refused_value_is_explained(api):
    policy = "/zookeeper/tenants/t"
    write(api, put(policy, "{}", parents=True))
    ops = [put("/a"), put("/b"), put(policy, '{"max_nodes": 1}')]
    answer = api.ask("txn", {"then": ops}, user=SUPER)
    assert outcome(answer) == {"code": "bad_request", "field": policy, "op": 2}
    assert "max_nodes" in answer[1]["error"]["message"]
    assert api.refused("txn", {"then": ops}) == "no_auth"


def test_an_ephemeral_put_needs_level_6_in_either_branch(api):
    session, op = {"session": api.session()}, put("/a", ephemeral=True)
    api.member.tree.level = 5
    for branch in ("then", "else"):
        error = api.ask("txn", session | {branch: [put("/b"), op]})[1]["error"]
        assert (error["field"], list(filter(str.isdigit, error["message"]))) == ("ephemeral", ["6", "5"])
    write(api, op | {"op": "create"}, **session)
    api.member.tree.level = 6
    write(api, op, **session)


def test_parents_are_created_only_on_request(api):
    for kind in ("put", "create"):
        answer = api.ask("txn", {"then": [put("/b"), put("/a/b", op=kind)]})
        assert outcome(answer) == {"code": "no_such_key", "key": "/a/b", "op": 1}
