"""An acquire that meets a slow log, a refusal or a rival request leaves no contender behind, or says so."""

from __future__ import annotations

import pytest
from twisted.internet.defer import Deferred

from tests.api.calls import broken, delete, failures, outcome, put, result, send, stall_log, start, unreadable, write
from znoded.api import errors
from znoded.api.locks import locks
from znoded.tree.history.log import HistoryLog
from znoded.tree.moves.state import Phase, Placement


@pytest.fixture
def wish(api):
    return {"lock": "/l", "session": api.session(40_000), "contender": "a" * 32}


def hold(api):
    """Take the lock in another session. Returns the fields of its release."""
    own = {"lock": "/l", "session": api.session(40_000)}
    return own | {"token": api.done("lock/acquire", own)["token"]}


def queued(api):
    return [path.decode() for path in api.member.tree.children.get(b"/l", ())]


def interrupt(api, client):
    client.channel.close_when_answered()
    api.settle()
    return outcome(client.answer())


@pytest.mark.parametrize(("fields", "timeout_s"), [({"timeout_ms": 3000}, 3), ({}, 30)])
def test_the_timeout_counts_from_the_request_however_the_queue_moves(api, wish, fields, timeout_s):
    api.pass_time(1)
    hold(api)
    start(api, "lock/acquire", wish | {"contender": "b" * 32, "timeout_ms": 1000})
    client = start(api, "lock/acquire", wish | fields)
    api.pass_time(timeout_s - 1 / 1024, 1)
    assert not client.is_answered
    api.pass_time(1 / 1024)
    assert outcome(client.answer()) == {"code": "lock_timeout", "lock": "/l"}


def test_a_timeout_that_passes_during_the_write_ends_the_wait_at_once(api, wish):
    hold(api)
    client = send(api, "lock/acquire", wish | {"timeout_ms": 100})
    stall_log(api, 1)
    api.settle()
    assert result(client) == "lock_timeout"


def test_a_timeout_says_that_the_contender_stays_if_a_duplicate_takes_it_over_meanwhile(api, wish):
    hold(api)
    original = start(api, "lock/acquire", wish | {"timeout_ms": 1000})
    send(api, "lock/acquire", wish)
    stall_log(api, 2)
    api.settle()
    error = original.answer()[1]["error"]
    assert (error["code"], error["withdrawn"], len(queued(api))) == ("lock_timeout", False, 2)


@pytest.mark.parametrize("stall_s", [11, 13, 23])
def test_a_contender_that_is_committed_after_its_request_failed_is_removed(api, wish, stall_s):
    client = send(api, "lock/acquire", wish)
    stall_log(api, stall_s)
    assert client.is_answered == (stall_s > 12)
    api.pass_time(2)
    assert (outcome(client.answer()), queued(api)) == ({"code": "outcome_unknown"}, [])


def test_a_contender_that_may_not_be_deleted_is_reported(api, wish):
    acl = [{"scheme": "world", "id": "anyone", "perms": ["read", "create"]}]
    api.put("/l", acl=acl)
    assert "could not release" in api.ask("lock/acquire", wish)[1]["error"]["message"]
    wish |= {"acl": acl}
    api.done("lock/acquire", {"lock": "/l", "session": api.session(40_000), "acl": acl})
    answer = api.ask("lock/acquire", wish | {"timeout_ms": 0})
    assert outcome(answer) == {"code": "lock_timeout", "lock": "/l", "withdrawn": False}
    assert "lock/release" in answer[1]["error"]["action"]
    del wish["contender"]
    assert interrupt(api, start(api, "lock/acquire", wish)) == {"code": "stopping"}
    assert len(queued(api)) == 3


def test_a_waiter_whose_session_has_ended_is_not_told_to_withdraw(api, wish):
    hold(api)
    client = start(api, "lock/acquire", wish)
    api.done("session/close", {"session": wish["session"]})
    assert "withdrawn" not in client.answer()[1]["error"]


def test_a_bug_in_an_acquire_is_logged_as_itself(api, wish, logged, monkeypatch):
    monkeypatch.setattr(locks, "Compare", broken)
    api.done("lock/acquire", wish)
    assert api.ask("lock/acquire", wish)[0] == 500
    assert failures(logged) == [ZeroDivisionError]


def test_a_waiter_leaves_with_its_own_rights(api, wish):
    mine = wish | {"acl": [{"scheme": "auth", "id": "", "perms": ["read", "create", "delete"]}], "timeout_ms": 0}
    key = api.done("lock/acquire", mine, user="ann:pw")["key"]
    assert api.refused("lock/acquire", mine | {"contender": "b" * 32}, user="ann:pw") == "lock_timeout"
    assert queued(api) == [key]


def test_an_interrupted_acquire_claims_a_withdrawal_only_if_nothing_is_left(api, wish):
    assert interrupt(api, send(api, "lock/acquire", wish)) == {"code": "stopping", "withdrawn": True}
    assert queued(api) == []
    key = api.done("lock/acquire", wish)["key"]
    assert interrupt(api, send(api, "lock/acquire", wish)) == {"code": "stopping", "withdrawn": False}
    assert queued(api) == [key]


@pytest.mark.usefixtures("_all_wide")
def test_a_takeover_that_is_interrupted_during_its_look_at_the_queue_is_withdrawn(api, wish):
    hold(api)
    start(api, "lock/acquire", wish)
    api.member.state.invalidate_reads()  # so that no queue is kept
    api.pass_time(1)
    send(api, "lock/acquire", wish).drop()
    api.pass_time(2)
    assert len(queued(api)) == 1


def test_a_withdrawal_spares_a_contender_that_a_retry_has_just_taken_over(api, wish):
    held = hold(api)
    first, retry = start(api, "lock/acquire", wish), send(api, "lock/acquire", wish)
    first.drop()
    api.done("lock/release", held)
    assert [retry.answer()[1]["key"]] == queued(api)


def test_of_retries_that_race_one_gets_the_lock(api, wish):
    held = hold(api)
    clients = [start(api, "lock/acquire", wish), *(send(api, "lock/acquire", wish) for _ in range(2))]
    api.settle()
    api.done("lock/release", held)
    *others, last = (outcome(client.answer()) for client in clients)
    assert (others, [last["key"]]) == ([{"code": "superseded", "lock": "/l"}] * 2, queued(api))


def test_a_retry_keeps_the_first_of_several_contenders_and_a_withdrawal_removes_all(api, wish):
    keys = [f"/l/{'a' * 32}-{9 - number}-lock-{number:010}" for number in range(3)]
    for _ in range(2):
        api.done("lock/release", wish)
        assert queued(api) == []
        tokens = [write(api, put(key, ephemeral=True, parents=True), session=wish["session"]) for key in keys]
    assert (api.done("lock/acquire", wish)["token"], queued(api)) == (tokens[0], keys[:1])


def test_only_a_deletion_of_its_own_name_after_its_arrival_supersedes_an_acquire(api, wish):
    own, other = f"/l/{'a' * 32}-x", f"/l/{'b' * 32}-x"
    for ops, expected in (([other], "ok"), ([own], "superseded"), ([other, own], "superseded")):
        write(api, put("/l"), put(other), put(own), put(own + "y"), delete(own + "y"))
        send(api, "txn", {"then": list(map(delete, ops))})
        answer = outcome(api.ask("lock/acquire", wish))
        assert (answer.get("code", "ok"), answer.get("lock", "/l")) == (expected, "/l")
        api.done("lock/release", wish)


@pytest.mark.parametrize("search", [unreadable, lambda *_arguments: None], ids=["unreadable", "too long"])
def test_a_history_that_cannot_be_searched_stops_neither_an_acquire_nor_info(api, wish, monkeypatch, search):
    monkeypatch.setattr(HistoryLog, "blocks_about", search)
    token = api.done("lock/acquire", wish)["token"]
    api.put("/l/other")
    info = api.done("lock/info?lock=/l")
    assert (info["holder"]["token"], info["held_since_ms"]) == (token, None)


@pytest.mark.parametrize("perm", ["read", "write"])
def test_of_two_releases_at_a_time_one_succeeds(api, wish, perm):
    api.put("/l")
    for field in ("token", "contender"):
        held = api.done("lock/acquire", wish | {"acl": [{"scheme": "ip", "id": "127.0.0.1", "perms": [perm]}]})
        release = {"lock": "/l", "session": wish["session"], field: held[field]}
        clients = [send(api, "lock/release", release), start(api, "lock/release", release)]
        assert [client.answer()[1]["released"] for client in clients] == [True, False]


def test_a_release_deletes_nothing_but_its_contender(api, wish):
    own = {"lock": "/l", "session": wish["session"]}
    held = api.done("lock/acquire", wish)
    plain = write(
        api, put("/l/plain", ephemeral=True), *(put(f"/m/{n}", parents=True) for n in "abc"), session=own["session"]
    )
    for wrong in ({"token": plain}, {"token": held["token"], "lock": "/m"}):
        assert not api.done("lock/release", own | wrong)["released"]
    send(api, "txn", {"then": [delete(held["key"]), put(held["key"])]})
    assert not api.done("lock/release", own | {"token": held["token"]})["released"]
    assert set(queued(api)) == {held["key"], "/l/plain"}


def test_a_withdrawal_is_recorded_although_the_lock_comes_or_goes_meanwhile(api, wish):
    watcher = start(api, "watch?prefix=/l")
    for op in (put("/l"), delete("/l")):
        send(api, "txn", {"then": [op]})
        assert not api.done("lock/release", wish)["released"]
        events = watcher.lines()[-1]["events"]
        assert [each["event"] for each in events if wish["contender"] in each["key"]] == ["created", "deleted"]


def test_a_withdrawal_of_a_queued_contender_is_one_write(api, wish):
    assert api.done("lock/acquire", wish)["revision"] + 1 == api.done("lock/release", wish)["revision"]


def test_a_withdrawal_is_not_confirmed_while_the_tenant_is_frozen(api, wish):
    write(api, put("/l"), put("/zookeeper/tenants/l", "{}", parents=True))
    api.member.tree.moves.put(b"l", Placement(Phase.FROZEN))
    assert api.refused("lock/release", wish) == "tenant_moving"


def test_the_root_can_be_a_lock(api, wish):
    assert api.done("lock/acquire", wish | {"lock": "/"})["key"].startswith(f"/0000000000-{wish['contender']}-")


def test_a_lost_waiter_names_its_lock(api, wish):
    hold(api)
    client = start(api, "lock/acquire", wish)
    write(api, *map(delete, queued(api)))
    assert outcome(client.answer()) == {"code": "lock_lost", "lock": "/l"}


@pytest.mark.parametrize(("stall_s", "waits"), [(2.75, True), (3, False)])
def test_a_stop_waits_three_seconds_for_waiters_to_leave(api, wish, stall_s, waits):
    hold(api)
    api.pass_time(1)
    del wish["contender"]
    client, stream = start(api, "lock/acquire", wish), start(api, "watch?key=/a")
    stopped = Deferred.fromCoroutine(api.site.stop())
    stall_log(api, stall_s)
    assert (stopped.called, outcome(client.answer())) == (not waits, {"code": "stopping"})
    api.settle()
    api.pass_time(0.1)
    assert (stopped.called, stream.transport.disconnecting) == (True, True)
    assert api.site.backend.waiting not in api.member.observers
    assert not any(live.connection for live in map(api.member.sessions.get, api.member.tree.sessions))


@pytest.mark.parametrize("end", ["session", "member"])
def test_a_withdrawal_ends_with_its_session_or_its_member(api, wish, end):
    hold(api)
    client = start(api, "lock/acquire", wish | {"timeout_ms": 1000})
    if end == "session":
        send(api, "session/close", {"session": wish["session"]})
    api.member.availability.serving = end == "session"
    api.replica.writable = False
    api.pass_time(1)
    assert result(client) == {"session": "session_expired", "member": "lock_timeout"}[end]


def test_only_a_bug_in_background_work_is_logged(api, logged):
    async def work(error):
        raise error

    waiting = api.site.backend.waiting
    waiting.spawn(waiting.sleep(1)).cancel()
    for error in (errors.busy(), ZeroDivisionError()):
        waiting.spawn(work(error))
    assert failures(logged) == [ZeroDivisionError]


def test_a_session_with_many_keys_neither_takes_nor_releases_the_contender_of_another(api, wish):
    held, other = api.done("lock/acquire", wish), {"session": api.session()}
    write(api, *(put(f"/{number}", ephemeral=True) for number in range(5)), **other)
    assert api.refused("lock/acquire", wish | other | {"timeout_ms": 0}) == "lock_timeout"
    for field in ("token", "contender"):
        assert not api.done("lock/release", other | {"lock": "/l", field: held[field]})["released"]
    assert queued(api) == [held["key"]]


def test_a_retry_copes_with_a_contender_that_goes_while_it_takes_another_over(api, wish):
    first, second = (f"/l/{'a' * 32}-x-lock-{number:010}" for number in range(2))
    write(api, *(put(key, ephemeral=True, parents=True) for key in (first, second)), session=wish["session"])
    send(api, "txn", {"then": [delete(second)]})
    assert api.done("lock/acquire", wish)["key"] == first


def test_a_waiter_whose_session_is_ending_does_not_wait_again(api, wish):
    session_id = max(api.member.tree.sessions)
    hold(api)
    ahead, client = (start(api, "lock/acquire", wish | {"contender": name * 32}) for name in "ab")
    api.member.tree.moves.ending.add(session_id)
    ahead.drop()
    api.settle()
    assert (result(client), len(queued(api)), api.site.locks.waiting_count) == ("session_expired", 1, 0)


def test_only_a_withdrawal_that_waits_for_its_turn_gets_more_than_two_seconds(api, wish, monkeypatch):
    monkeypatch.setattr(locks, "MAX_WITHDRAWALS", 1)
    hold(api)
    clients = [start(api, "lock/acquire", wish | {"contender": name * 32, "timeout_ms": 1000}) for name in "abc"]
    stall_log(api, 2)
    api.replica.commit()
    stall_log(api, 2.75)
    assert list(map(result, clients)) == ["lock_timeout", None, None]
    stall_log(api, 0.25)
    assert list(map(result, clients[1:])) == ["outcome_unknown"] * 2
