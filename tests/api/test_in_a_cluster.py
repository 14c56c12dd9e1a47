"""The API of a member that follows a leader, which may be out of reach."""

from __future__ import annotations

from typing import Any

import pytest

from tests.api.follower import FollowersApi
from tests.api.streams import ALICE, ONLY_CREATOR
from znoded.api.waiting import WAIT_TIMEOUT_S
from znoded.tree.history.history import Compacted
from znoded.tree.history.segment import Unreadable


@pytest.fixture
def api() -> FollowersApi:
    return FollowersApi()


def cut_off(api: FollowersApi) -> None:
    api.replica.reaches_leader = False
    api.pass_time(8)
    assert api.member.availability.rejects_clients


def test_a_read_that_nobody_confirms_ends_with_a_name(api: FollowersApi) -> None:
    for answers in (False, None):
        api.replica.answers = answers
        client = api.dial()
        client.send("get", {"key": "/"})
        api.pass_time(WAIT_TIMEOUT_S + 1)
        assert client.answer()[1]["error"]["code"] == "not_leader"
    for then in api.replica.read_requests:
        then(True)  # too late, and no harm


def test_a_read_is_asked_for_again_while_there_is_no_leader(api: FollowersApi) -> None:
    api.replica.answers = False
    client = api.dial()
    client.send("get", {"key": "/"})
    api.settle()
    api.replica.answers = True
    api.pass_time(0.5)
    assert client.answer()[0] == 200


def test_a_member_that_is_cut_off_says_so(api: FollowersApi) -> None:
    stream = api.dial()
    stream.send("watch?key=/a")
    api.settle()
    stream.lines()
    cut_off(api)
    assert stream.lines()[-1]["error"]["code"] == "not_leader"
    assert api.refused("get", {"key": "/"}) == "not_leader"
    assert api.refused("session/create", {}) == "not_leader"
    assert api.refused("watch?key=/a") == "not_leader"
    assert api.done("get", {"key": "/", "consistency": "serializable"})


def test_a_lock_is_refused_at_once_by_a_member_that_is_cut_off(api: FollowersApi) -> None:
    """Nothing was put in line, so there is nothing to take out of it."""
    session = api.session(40_000)
    cut_off(api)
    assert api.refused("lock/acquire", {"session": session, "lock": "/lock", "timeout_ms": 1000}) == "not_leader"


def test_the_leader_hears_of_a_session_before_it_is_asked_to_confirm(api: FollowersApi) -> None:
    answer = api.done("session/create", {})
    number = int(answer["id"], 16).to_bytes(8)
    api.replica.sent_to_leader.clear()
    api.replica.answers = None
    client = api.dial()
    client.send("session/keepalive", {"session": answer["session"]})
    assert any(number in report for report in api.replica.sent_to_leader)
    api.settle()
    assert not client.is_answered
    api.replica.read_requests.pop()(True)
    assert client.answer()[0] == 200


def test_what_was_heard_without_a_leader_is_told_to_the_next(api: FollowersApi) -> None:
    answer = api.done("session/create", {})
    number = int(answer["id"], 16).to_bytes(8)
    api.replica.sent_to_leader.clear()
    api.replica.reaches_leader = False
    api.done("session/keepalive", {"session": answer["session"]})
    api.replica.sent_to_leader.clear()
    api.replica.reaches_leader = True
    api.member.leader_reached()
    assert any(number in report for report in api.replica.sent_to_leader)


def test_another_state_ends_the_own_session_and_another_follows(api: FollowersApi) -> None:
    api.put("/a")
    api.member.load(lambda _table: ())
    api.pass_time(1)
    assert api.put("/b")


def jump_once(api: FollowersApi, monkeypatch: pytest.MonkeyPatch) -> None:
    """Whoever asks for changes next finds that the state was replaced by a newer one, with a shorter history."""
    history = api.member.tree.history
    changes = history.changes
    jumped: list[int] = []

    def fail_once(*arguments: int) -> Any:
        if not jumped:
            jumped.append(1)
            raise Compacted(1)
        return changes(*arguments)

    monkeypatch.setattr(type(history), "changes", staticmethod(fail_once))


def test_streams_look_for_what_a_jump_of_the_state_left_out(api: FollowersApi, monkeypatch: pytest.MonkeyPatch) -> None:
    stream = api.dial()
    stream.send("watch?prefix=/a")
    api.settle()
    stream.lines()
    jump_once(api, monkeypatch)
    revision = api.put("/a")
    api.settle()
    assert [line["revision"] for line in stream.lines()] == [revision, revision]


def test_streams_that_a_jump_of_the_state_ends_keep_nothing_from_others(
    api: FollowersApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As those of an observer who may not read the leader's key any more."""
    observer, stream = api.dial(), api.dial()
    observer.send("election/observe?election=/leader")
    api.settle()
    stream.send("watch?prefix=/a")
    api.settle()
    stream.lines()
    jump_once(api, monkeypatch)
    leader = {"op": "put", "key": "/leader", "value": "", "acl": ONLY_CREATOR}
    api.done("txn", {"then": [leader, {"op": "put", "key": "/a", "value": ""}]}, user=ALICE)
    api.settle()
    api.pass_time(1)
    assert [line["type"] for line in stream.lines()] == ["events", "progress"]
    assert observer.lines()[-1]["error"]["code"] == "no_auth"


def test_streams_wait_while_the_history_cannot_be_read(api: FollowersApi, monkeypatch: pytest.MonkeyPatch) -> None:
    stream = api.dial()
    stream.send("watch?prefix=/a")
    api.settle()
    stream.lines()
    history = api.member.tree.history
    changes = history.changes

    def fail(*_: int) -> Any:
        raise Unreadable

    monkeypatch.setattr(type(history), "changes", staticmethod(fail))
    revision = api.put("/a")
    late = api.dial()
    late.send(f"watch?prefix=/a&after={revision}")
    api.settle()
    assert not stream.is_answered
    monkeypatch.setattr(type(history), "changes", staticmethod(changes))
    api.pass_time(0.5)
    assert [line["revision"] for line in stream.lines()] == [revision]
    assert [line["type"] for line in late.lines()] == ["progress"]


def test_a_stream_whose_past_is_gone_is_ended_with_the_oldest_there_is(
    api: FollowersApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    stream = api.dial()
    stream.send("watch?prefix=/a")
    api.settle()
    stream.lines()

    def fail(*_: int) -> Any:
        raise Compacted(api.member.state.zxid)

    monkeypatch.setattr(type(api.member.tree.history), "changes", staticmethod(fail))
    api.put("/a")
    api.settle()
    error = stream.lines()[-1]["error"]
    assert (error["code"], error["oldest"]) == ("compacted", api.member.state.zxid)
