"""Locks and elections: one holder, a line behind it, and nobody in it who does not want the lock any more."""

from __future__ import annotations

import re
from typing import Any

import pytest
from twisted.internet.defer import Deferred

from tests.admin.harness import Admin
from tests.api.calls import WallClock
from tests.api.harness import ApiHarness, HttpClient, b64
from tests.jute.factory import i4, request, string
from tests.server.harness import OPEN_ACL, Client, create
from znoded.api.backend import Backend
from znoded.api.locks import locks
from znoded.api.locks.locks import WITHDRAW_RETRY_S, WITHDRAW_TIMEOUT_S, Locks
from znoded.common.feature_level import Level
from znoded.jute.ops import Op
from znoded.tree.history import history

Fields = dict[str, Any]
LOCK = "/locks/a"


def contender(number: int) -> str:
    return f"{number:032x}"


def acquire(api: ApiHarness, session: str, timeout_ms: int = 60_000, **fields: Any) -> HttpClient:
    """A request for the lock, which may wait."""
    client = api.dial()
    client.send("lock/acquire", {"session": session, "lock": LOCK, "timeout_ms": timeout_ms, **fields})
    api.settle()
    return client


def token(client: HttpClient) -> int:
    status, content = client.answer()
    assert status == 200, content
    return int(content["token"])


def children(api: ApiHarness) -> list[bytes]:
    return sorted(api.member.tree.children.get(LOCK.encode(), ()))


def info(api: ApiHarness) -> Fields:
    return api.done("lock/info", {"lock": LOCK})


def holds(api: ApiHarness) -> list[str]:
    """How each hold in the lock's history ended, latest first."""
    return [each["outcome"] for each in Admin.of(api).json(f"/locks/history?path={LOCK}")[1]["holders"]]


def release(api: ApiHarness, session: str, held: int) -> bool:
    return bool(api.done("lock/release", {"session": session, "lock": LOCK, "token": held})["released"])


@pytest.fixture
def session(api: ApiHarness) -> str:
    return api.session(40_000)


@pytest.fixture
def other(api: ApiHarness) -> str:
    return api.session(40_000)


def test_waiters_get_the_lock_in_order(api: ApiHarness, session: str, other: str) -> None:
    first, second, third = acquire(api, session), acquire(api, other), acquire(api, session)
    tokens = [token(first)]
    assert not second.is_answered
    lock = info(api)
    assert (lock["holder"]["token"], lock["waiting"], len(lock["waiters"])) == (tokens[0], 2, 2)
    assert release(api, session, tokens[0])
    tokens.append(token(second))
    assert not third.is_answered
    assert release(api, other, tokens[1])
    tokens.append(token(third))
    assert tokens == sorted(tokens)


def test_a_release_may_be_repeated(api: ApiHarness, session: str) -> None:
    held = token(acquire(api, session))
    assert release(api, session, held)
    assert not release(api, session, held)


def test_nobody_releases_the_lock_of_another_session(api: ApiHarness, session: str, other: str) -> None:
    held = token(acquire(api, session))
    assert not release(api, other, held)
    assert info(api)["holder"]["token"] == held


def test_a_waiter_that_times_out_leaves_the_queue(api: ApiHarness, session: str, other: str) -> None:
    token(acquire(api, session))
    waiting = acquire(api, other, timeout_ms=5_000)
    api.pass_time(6)
    status, content = waiting.answer()
    assert (status, content["error"]["code"]) == (409, "lock_timeout")
    assert len(children(api)) == 1


def test_an_attempt_with_timeout_0_is_answered_at_once(api: ApiHarness, session: str, other: str) -> None:
    token(acquire(api, session))
    waiting = acquire(api, other, timeout_ms=0)
    api.settle()
    assert waiting.answer()[1]["error"]["code"] == "lock_timeout"
    assert len(children(api)) == 1


def test_a_client_that_disconnects_leaves_the_queue(api: ApiHarness, session: str, other: str) -> None:
    held = token(acquire(api, session))
    waiting, last = acquire(api, other), acquire(api, other)
    waiting.drop()
    api.settle()
    assert len(children(api)) == 2
    release(api, session, held)
    assert last.is_answered


def test_a_client_that_disconnects_early_is_never_queued(api: ApiHarness, session: str) -> None:
    client = api.dial()
    client.send("lock/acquire", {"session": session, "lock": LOCK})
    client.drop()
    api.settle()
    assert children(api) == []


def test_a_session_that_ends_frees_its_locks_and_places(api: ApiHarness, session: str, other: str) -> None:
    token(acquire(api, session))
    waiting, mine = acquire(api, other), acquire(api, session)
    api.done("session/close", {"session": session})
    assert token(waiting)
    assert mine.answer()[1]["error"]["code"] == "session_expired"
    assert len(children(api)) == 1


def test_a_repeated_attempt_keeps_its_place(api: ApiHarness, session: str, other: str) -> None:
    held = token(acquire(api, session, contender=contender(1)))
    assert token(acquire(api, session, contender=contender(1))) == held
    assert not acquire(api, session, contender=contender(2)).is_answered
    assert not acquire(api, other, contender=contender(1)).is_answered


def test_a_repeated_attempt_takes_the_place_over(api: ApiHarness, session: str, other: str) -> None:
    held = token(acquire(api, other))
    first = acquire(api, session, contender=contender(1))
    second = acquire(api, session, contender=contender(1))
    first.drop()  # which the member learns only now
    api.settle()
    assert len(children(api)) == 2
    release(api, other, held)
    assert token(second)
    assert len(children(api)) == 1


def test_an_attempt_that_was_taken_over_hears_of_it(api: ApiHarness, session: str, other: str) -> None:
    held = token(acquire(api, other))
    first = acquire(api, session, contender=contender(1))
    second = acquire(api, session, contender=contender(1))
    release(api, other, held)
    assert first.answer()[1]["error"]["code"] == "superseded"
    assert token(second)


def test_a_superseded_attempt_is_not_reported_as_having_left_the_queue(
    api: ApiHarness, session: str, other: str
) -> None:
    token(acquire(api, other))
    first = acquire(api, session, timeout_ms=1_000, contender=contender(1))
    acquire(api, session, contender=contender(1))
    api.pass_time(1.5)
    assert first.answer()[1]["error"]["code"] == "superseded"


def break_off_while_taking_over(api: ApiHarness, session: str, **fields: Any) -> None:
    client = api.dial()
    client.send("lock/acquire", {"session": session, "lock": LOCK, "contender": contender(1), **fields})
    assert api.replica.collected
    client.drop()
    api.settle()


def test_a_client_that_disconnects_during_a_takeover_leaves_the_queue(
    api: ApiHarness, session: str, other: str
) -> None:
    token(acquire(api, other))
    first = acquire(api, session, contender=contender(1))
    break_off_while_taking_over(api, session)
    first.drop()
    api.settle()
    assert len(children(api)) == 1


def test_a_request_that_comes_late_never_takes_the_lock_from_its_holder(
    api: ApiHarness, session: str, other: str
) -> None:
    held = token(acquire(api, session, contender=contender(1)))
    waiting = acquire(api, other)
    break_off_while_taking_over(api, session)
    assert not waiting.is_answered
    assert release(api, session, held)
    assert token(waiting)


def test_a_request_that_was_held_up_until_the_release_does_not_take_the_lock_anew(
    api: ApiHarness, session: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader_is_back: Deferred[None] = Deferred()
    monkeypatch.setattr(Backend, "read_barrier", lambda _backend: leader_is_back)
    late = acquire(api, session, contender=contender(1))
    monkeypatch.undo()
    assert release(api, session, token(acquire(api, session, contender=contender(1))))
    leader_is_back.callback(None)
    api.settle()
    assert late.answer()[1]["error"]["code"] == "superseded"
    assert children(api) == []
    assert token(acquire(api, session, contender=contender(1)))
    assert holds(api) == ["holds", "released"]


def test_a_request_that_came_in_line_late_does_not_inherit_the_lock(api: ApiHarness, session: str) -> None:
    fields = {"session": session, "lock": LOCK, "contender": contender(1)}
    repeated, late = api.dial(), api.dial()
    repeated.send("lock/acquire", fields)
    late.send("lock/acquire", fields)  # which does not see what the other is about to create
    api.replica.commit(1)
    repeated_key, held = (answer := repeated.answer()[1])["key"], answer["token"]
    api.dial().send("lock/release", {"session": session, "lock": LOCK, "token": held})
    api.replica.commit(1)
    assert len(children(api)) == 2
    api.settle()
    assert repeated_key.encode() not in children(api)
    assert late.answer()[1]["error"]["code"] == "superseded"
    assert (children(api), holds(api)) == ([], ["released"])


def test_a_client_that_may_not_read_its_own_contender_can_still_leave(
    api: ApiHarness, session: str, other: str
) -> None:
    held = token(acquire(api, other))
    acl = [{"scheme": "world", "id": "anyone", "perms": ["write"]}]
    assert acquire(api, session, timeout_ms=0, acl=acl).answer()[1]["error"]["code"] == "lock_timeout"
    release(api, other, held)
    assert release(api, session, token(acquire(api, session, acl=acl)))
    assert children(api) == []


def test_the_path_of_a_lock_hides_no_holder(api: ApiHarness, session: str) -> None:
    held = token(acquire(api, session, lock="/a__lock-b"))
    assert api.done("lock/info", {"lock": "/a__lock-b"})["holder"]["token"] == held


def test_what_an_earlier_request_creates_late_is_taken_over_as_well(api: ApiHarness, session: str, other: str) -> None:
    held = token(acquire(api, other))
    first = api.dial()
    first.send("lock/acquire", {"session": session, "lock": LOCK, "contender": contender(1)})
    second = api.dial()  # which does not see what the first is about to create
    second.send("lock/acquire", {"session": session, "lock": LOCK, "contender": contender(1)})
    api.settle()
    release(api, other, held)
    api.settle()
    answers = [client.answer() for client in (first, second)]
    assert sorted(status for status, _ in answers) == [200, 409]
    assert len(children(api)) == 1


def test_an_internal_error_leaves_no_contender_in_the_queue(
    api: ApiHarness, session: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(*_: object) -> None:
        raise KeyError

    monkeypatch.setattr(Locks, "_wait", fail)
    assert acquire(api, session).answer()[1]["error"]["code"] == "internal"
    assert children(api) == []


def test_a_full_disk_is_reported_at_once(api: ApiHarness, session: str) -> None:
    api.replica.writable = False
    assert acquire(api, session).answer()[1]["error"]["code"] == "disk_full"


def test_a_waiter_is_answered_in_time_although_it_cannot_leave_the_queue_yet(
    api: ApiHarness, session: str, other: str
) -> None:
    token(acquire(api, session))
    waiting = acquire(api, other, timeout_ms=1000)
    api.replica.writable = False
    api.pass_time(1 + WITHDRAW_TIMEOUT_S)
    assert waiting.answer()[1]["error"]["code"] == "outcome_unknown"  # this member may end before it can
    assert len(children(api)) == 2
    api.replica.writable = True
    api.pass_time(1 + WITHDRAW_RETRY_S)
    assert len(children(api)) == 1


def test_one_half_of_a_contender_of_the_recipes_is_none(api: ApiHarness) -> None:
    """They remove its two znodes one after the other where they cannot do it at once."""
    pair = [f"{LOCK}/fenced-x__lock__0000000000", f"{LOCK}/fenced-x__lock__lock-0000000001"]
    api.put(LOCK)
    api.done("txn", {"then": [{"op": "put", "key": key, "value": ""} for key in pair]})
    api.done("txn", {"then": [{"op": "delete", "key": pair[0]}]})
    info = api.done("lock/info", {"lock": LOCK})
    assert (info["holder"], info["waiters"]) == (None, [])


def test_what_a_lock_delay_keeps_is_no_holder(api: ApiHarness, other: str) -> None:
    api.put(f"/zookeeper/lock_delay{LOCK}", b"30000")
    session = api.session(4_000)
    held = token(acquire(api, session))
    observer = api.dial()
    observer.send(f"election/observe?election={LOCK}")
    api.settle()
    waiting = acquire(api, other)
    for _ in range(8):
        api.pass_time(1)
        api.done("session/keepalive", {"session": other})
    lock = info(api)
    assert (lock["holder"], lock["waiting"]) == (None, 1)
    checked = api.done("fence/check", {"lock": LOCK, "token": held})
    assert (checked["valid"], checked["holder"]) == (False, None)
    assert [line["leader"] and line["leader"]["token"] for line in observer.lines()] == [held, None]
    assert not waiting.is_answered


def test_a_contender_that_somebody_deletes_hears_of_it(api: ApiHarness, session: str, other: str) -> None:
    token(acquire(api, session))
    waiting = acquire(api, other)
    api.done("txn", {"then": [{"op": "delete", "key": info(api)["waiters"][0]["key"]}]})
    api.settle()
    assert waiting.answer()[1]["error"]["code"] == "lock_lost"


def test_a_fence_is_valid_while_its_holder_holds(api: ApiHarness, session: str, other: str) -> None:
    first = token(acquire(api, session))
    waiting = acquire(api, other)
    assert api.done("fence/check", {"lock": LOCK, "token": first})["valid"]
    release(api, session, first)
    second = token(waiting)
    answer = api.done("fence/check", {"lock": LOCK, "token": first})
    assert (answer["valid"], answer["holder"]) == (False, second)
    release(api, other, second)
    assert api.done("fence/check", {"lock": LOCK, "token": second})["holder"] is None


def test_a_guarded_write_fails_without_the_lock(api: ApiHarness, session: str) -> None:
    held = acquire(api, session).answer()[1]
    compare = {"target": "create_revision", "key": held["key"], "is": "=", "number": held["token"]}
    write = {"compare": [compare], "then": [{"op": "put", "key": "/guarded", "value": ""}]}
    assert api.done("txn", write)["succeeded"]
    release(api, session, held["token"])
    assert not api.done("txn", write)["succeeded"]


def test_info_names_the_holder_and_when_it_got_the_lock(api: ApiHarness, session: str) -> None:
    acquire(api, session, value=b64(b"host-1"))
    holder = info(api)["holder"]
    assert holder["value"] == b64(b"host-1")
    assert holder["since_ms"] > 0
    assert holder["session"].startswith("0x")


def test_one_that_waited_holds_since_the_last_one_before_it_went(api: ApiHarness, wall: WallClock) -> None:
    first, second, third, fourth = sessions = [api.session(40_000) for _ in range(4)]
    came_ms = wall.step()
    held, *_waiters = [acquire(api, each) for each in sessions]
    wall.step()
    api.done("session/close", {"session": second})
    assert info(api)["held_since_ms"] == came_ms, "one behind it went"
    api.member.tree.history.log._close_newest()
    went_ms = wall.step()
    release(api, first, token(held))
    wall.step()
    api.done("session/close", {"session": fourth})
    lock = info(api)
    assert (lock["holder"]["since_ms"], lock["held_since_ms"]) == (came_ms, went_ms)
    api.done("session/close", {"session": third})
    assert info(api)["held_since_ms"] is None


def test_since_when_is_not_guessed_where_the_history_is_gone(api: ApiHarness, session: str, other: str) -> None:
    holder_token = token(acquire(api, session))
    came_ms = info(api)["holder"]["since_ms"]
    api.member.tree.history.log.oldest = holder_token + 1
    assert info(api)["held_since_ms"] == came_ms, "nobody came or went since"
    acquire(api, other)
    assert info(api)["held_since_ms"] is None
    api.member.tree.history.log.oldest = holder_token
    assert info(api)["held_since_ms"] == came_ms


def test_since_when_is_not_looked_for_behind_too_many_changes(
    api: ApiHarness, session: str, other: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    acquire(api, session)
    acquire(api, other)
    api.member.tree.history.log._close_newest()
    assert info(api)["held_since_ms"] is not None
    monkeypatch.setattr(history, "DELETION_SCAN_BYTES", 1)
    assert info(api)["held_since_ms"] is None


def test_since_when_is_not_looked_for_behind_too_many_who_left(
    api: ApiHarness, session: str, other: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(locks, "MAX_DELETIONS_SCANNED", 2)
    acquire(api, session)
    for is_known in (True, True, False):
        assert acquire(api, other, timeout_ms=0).answer()[1]["error"]["code"] == "lock_timeout"
        assert (info(api)["held_since_ms"] is not None) is is_known


def test_a_reader_has_not_waited_for_the_reader_before_it(api: ApiHarness, wall: WallClock) -> None:
    first, _ = zookeeper_contender(api, b"x__rlock__")
    came_ms = wall.step()
    zookeeper_contender(api, b"y__rlock__")
    wall.step()
    first.send(request(4, Op.CLOSE_SESSION))
    api.settle()
    assert info(api)["held_since_ms"] == came_ms


# ---- other recipes on the same path


def zookeeper_contender(api: ApiHarness, name: bytes) -> tuple[Client, bytes]:
    """A client of the wire that stands in line with a name of its recipe, and the path that it got."""
    client = api.client(timeout_ms=40_000)
    if b"/locks" not in api.member.tree.nodes:
        client.send(create(1, b"/locks"), create(2, LOCK.encode()))
        api.settle()
        client.replies()
    client.send(request(3, Op.CREATE, string(LOCK.encode() + b"/" + name), string(b""), OPEN_ACL, i4(3)))
    api.settle()
    (reply,) = client.frames()
    return client, reply[20:]


@pytest.mark.parametrize("name", [b"0123456789abcdef__lock__", b"_c_01234567-89ab-lock-", b"x__rlock__"])
def test_a_lock_of_another_recipe_is_waited_for(api: ApiHarness, session: str, name: bytes) -> None:
    holder, _ = zookeeper_contender(api, name)
    waiting = acquire(api, session)
    assert not waiting.is_answered
    holder.send(request(4, Op.CLOSE_SESSION))
    api.settle()
    assert token(waiting)


@pytest.mark.parametrize("count", [2**31 - 1, -1])
def test_a_lock_whose_numbers_are_used_up_has_one_holder_and_names_the_way_on(
    api: ApiHarness, session: str, other: str, count: int
) -> None:
    api.put(LOCK)
    api.member.tree.created[LOCK.encode()] = count
    assert token(acquire(api, other))
    (holder,) = api.member.tree.children[LOCK.encode()]
    assert holder.count(b"2147483647") == 3
    answer = acquire(api, session).answer()[1]["error"]
    assert (answer["code"], answer["limit"]) == ("quota_exceeded", "sequence_number")
    assert "create it again" in str(answer)


def test_numbers_below_0_are_in_line_too(api: ApiHarness, session: str, other: str) -> None:
    """Below level 7, the server counts on from 2147483647 to -2147483648, and comes to shorter numbers in the end."""
    api.put(LOCK)
    api.member.tree.level = Level.LINEAGE
    api.member.tree.created[LOCK.encode()] = -2
    holder = acquire(api, session)
    waiting = acquire(api, other)
    first = token(holder)
    assert not waiting.is_answered
    release(api, session, first)
    assert token(waiting) > first


def test_the_nodes_of_one_revision_are_in_line_by_their_numbers(api: ApiHarness) -> None:
    """A dash in front of a number is the end of the name, and no sign."""
    api.put(LOCK)
    ops = [{"op": "create", "key": f"{LOCK}/x-lock-", "value": "", "sequential": True, "ephemeral": True}] * 2
    results = api.done("txn", {"session": api.session(), "then": ops})["results"]
    line = info(api)
    assert [each["key"] for each in (line["holder"], *line["waiters"])] == [result["key"] for result in results]


def test_kazoo_and_curator_wait_for_a_lock_taken_here(api: ApiHarness, session: str) -> None:
    """As their recipes order: by what matches Kazoo's pattern, and by what follows Curator's last `lock-`."""
    token(acquire(api, session))
    for name, order in ((b"ff__lock__", kazoo_order), (b"_c_0-lock-", curator_order), (b"00__lock__", kazoo_order)):
        _, path = zookeeper_contender(api, name)
        names = [child.rpartition(b"/")[2].decode() for child in children(api)]
        own = path.rpartition(b"/")[2].decode()
        ours = next(each for each in names if "lock__0000000000" in each)
        in_line = order(names)
        assert in_line.index(ours) < in_line.index(own)


def test_below_level_7_a_contender_has_the_old_name_and_keeps_its_place_when_the_level_rises(
    api: ApiHarness, session: str, other: str
) -> None:
    api.member.tree.level = Level.LINEAGE
    first = token(acquire(api, session))
    acquire(api, other, contender=contender(1))
    (key,) = (each.decode() for each in children(api) if each.endswith(b"1"))
    assert re.fullmatch(rf"{LOCK}/{contender(1)}-[0-9a-f]{{8}}-lock-0000000001__lock__0000000001", key)
    api.member.tree.level = Level.NUMBERED_CONTENDERS
    retry = acquire(api, other, contender=contender(1))
    assert release(api, session, first)
    assert (retry.answer()[1]["key"], children(api)) == (key, [key.encode()])


@pytest.mark.parametrize(("shared", "ending"), [(False, "__WRIT__{0}__lock__{0}"), (True, "__READ__{0}__rlock__{0}")])
def test_a_name_has_its_number_wherever_a_library_looks(api: ApiHarness, session: str, shared, ending) -> None:
    key = acquire(api, session, contender=contender(1), shared=shared).answer()[1]["key"]
    assert re.fullmatch(f"{LOCK}/0000000000-{contender(1)}-[0-9a-f]{{8}}" + ending.format("0" * 10), key)


def kazoo_order(names: list[str]) -> list[str]:
    matches = [match for match in (re.search(r"(?:__lock__)(-?\d{10})$", name) for name in names) if match]
    return [match.string for match in sorted(matches, key=lambda match: match.groups())]


def curator_order(names: list[str]) -> list[str]:
    def key(name: str) -> str:
        at = name.rfind("lock-")
        return name[at + len("lock-") :] if at >= 0 else name

    return sorted(names, key=key)


# ---- elections


def test_an_election_is_a_lock_with_an_epoch(api: ApiHarness, session: str, other: str) -> None:
    ask = {"session": session, "election": "/leader", "value": b64(b"first")}
    first = api.done("election/campaign", ask)
    client = api.dial()
    client.send("election/campaign", {"session": other, "election": "/leader"})
    api.settle()
    assert not client.is_answered
    resign = {"session": session, "lock": "/leader", "token": first["epoch"]}
    assert api.done("lock/release", resign)["released"]
    assert client.answer()[1]["epoch"] > first["epoch"]


# ---- the end of the member


def test_a_member_that_stops_withdraws_a_waiter_that_cannot_retry(api: ApiHarness, session: str, other: str) -> None:
    token(acquire(api, session))
    waiting = acquire(api, other)
    stopped: Deferred[None] = Deferred.fromCoroutine(api.site.stop())
    api.settle()
    assert waiting.answer()[1]["error"]["code"] == "stopping"
    assert len(children(api)) == 1
    api.pass_time(1)
    assert stopped.called


def pair_in_line(api: ApiHarness) -> tuple[list[str], int]:
    """The two znodes of a FencedLock that holds, and its token."""
    pair = [f"{LOCK}/fenced-x__lock__0000000000", f"{LOCK}/fenced-x__lock__lock-0000000001"]
    api.put(LOCK)
    creates = [{"op": "create", "key": key, "value": "", "ephemeral": True} for key in pair]
    return pair, api.done("txn", {"session": api.session(40_000), "then": creates})["revision"]


def test_a_contender_with_two_znodes_is_reported_once(api: ApiHarness) -> None:
    pair, held = pair_in_line(api)
    lock = info(api)
    assert (lock["holder"]["key"], lock["holder"]["token"], lock["waiting"]) == (pair[0], held, 0)


def test_half_a_contender_holds_nothing_and_is_waited_for(api: ApiHarness, other: str) -> None:
    pair, held = pair_in_line(api)
    waiting = acquire(api, other)
    api.done("txn", {"then": [{"op": "delete", "key": pair[0]}]})
    assert not waiting.is_answered, "the second one is in line all the same"
    lock = info(api)
    assert (lock["holder"], lock["held_since_ms"], len(lock["waiters"]), lock["waiting"]) == (None, None, 1, 1)
    checked = api.done("fence/check", {"lock": LOCK, "token": held})
    assert (checked["valid"], checked["holder"]) == (False, None)
    observer = api.dial()
    observer.send(f"election/observe?election={LOCK}")
    api.settle()
    assert [line["leader"] for line in observer.lines()] == [None]
    api.done("txn", {"then": [{"op": "delete", "key": pair[1]}]})
    assert token(waiting) > held


# ---- shared locks


def test_readers_share_a_lock_and_do_not_pass_a_waiting_writer(api: ApiHarness, session: str, other: str) -> None:
    readers = [token(acquire(api, session, shared=True)) for _ in range(2)]
    writer, late = acquire(api, other), [acquire(api, session, shared=True) for _ in range(2)]
    assert [each["token"] for each in info(api)["readers"]] == readers
    for reader in reversed(readers):
        assert not writer.is_answered
        assert api.done("fence/check", {"lock": LOCK, "token": reader})["valid"]
        release(api, session, reader)
    assert not any(each.is_answered for each in late)
    release(api, other, token(writer))
    assert all(map(token, late))


@pytest.mark.parametrize("name", [b"x__rlock__", b"_c_0-__READ__", b"x__lock__", b"_c_0-__WRIT__", b"_c_0-lock-"])
def test_a_reader_waits_only_for_the_writers_of_other_recipes(api: ApiHarness, session: str, name: bytes) -> None:
    zookeeper_contender(api, name)
    assert acquire(api, session, shared=True).is_answered == name.endswith((b"__rlock__", b"__READ__"))


@pytest.mark.parametrize("shared", [False, True])
def test_a_retry_cannot_change_between_reader_and_writer(api: ApiHarness, session: str, shared: bool) -> None:
    held = token(acquire(api, session, contender=contender(1), shared=shared))
    assert acquire(api, session, contender=contender(1), shared=not shared).answer()[1]["error"]["field"] == "shared"
    assert token(acquire(api, session, contender=contender(1), shared=shared)) == held


def test_a_late_request_never_takes_the_lock_from_a_second_reader(api: ApiHarness, session: str, other: str) -> None:
    token(acquire(api, other, shared=True))
    held = token(acquire(api, session, contender=contender(1), shared=True))
    break_off_while_taking_over(api, session, shared=True)
    assert release(api, session, held)


def test_the_lock_delay_of_a_reader_blocks_only_writers(api: ApiHarness, session: str) -> None:
    api.put(f"/zookeeper/lock_delay{LOCK}", b"10000")
    first = token(acquire(api, session, shared=True))
    token(acquire(api, api.session(4_000), shared=True))
    api.pass_time(8)
    release(api, session, first)
    release(api, session, token(acquire(api, session, shared=True)))
    writer = acquire(api, session)
    assert not writer.is_answered
    api.pass_time(12)
    assert token(writer)


def test_the_token_of_a_znode_without_a_session_is_not_valid(api: ApiHarness, session: str) -> None:
    held = token(acquire(api, session))
    api.member.tree.kept[children(api)[0]] = 1
    assert not api.done("fence/check", {"lock": LOCK, "token": held})["valid"]


@pytest.mark.usefixtures("_all_wide")
class TestLocksAreTheSame:
    """Locks behave the same when their parent counts as wide."""

    test_served = staticmethod(test_waiters_get_the_lock_in_order)
    test_given_up = staticmethod(test_a_waiter_that_times_out_leaves_the_queue)
    test_expired = staticmethod(test_a_session_that_ends_frees_its_locks_and_places)
    test_taken_over = staticmethod(test_a_repeated_attempt_takes_the_place_over)
    test_deleted = staticmethod(test_a_contender_that_somebody_deletes_hears_of_it)
    test_recipes = staticmethod(test_kazoo_and_curator_wait_for_a_lock_taken_here)
    test_shared = staticmethod(test_readers_share_a_lock_and_do_not_pass_a_waiting_writer)
    test_two_znodes = staticmethod(test_a_contender_with_two_znodes_is_reported_once)


# ---- withdrawals, and the keys of a keep-alive


def withdraw(api: ApiHarness, session: str, number: int = 1) -> bool:
    return api.done("lock/release", {"session": session, "lock": LOCK, "contender": contender(number)})["released"]


def test_a_withdrawal_removes_only_the_named_contender_of_its_session(
    api: ApiHarness, session: str, other: str
) -> None:
    token(acquire(api, session, contender=contender(1)))
    waiting, last = acquire(api, session, contender=contender(2)), acquire(api, other, contender=contender(1))
    assert withdraw(api, session, 2)
    assert waiting.answer()[1]["error"]["code"] == "lock_lost"
    assert not last.is_answered
    assert withdraw(api, session)
    assert not withdraw(api, session)
    assert token(last) == info(api)["holder"]["token"]


@pytest.mark.parametrize("fields", [{}, {"token": 1, "contender": contender(1)}])
def test_a_release_takes_either_a_token_or_a_contender(api: ApiHarness, session: str, fields: Fields) -> None:
    assert api.refused("lock/release", {"session": session, "lock": LOCK, **fields}) == "bad_request"


@pytest.mark.parametrize("existing", ["/other", LOCK])
def test_an_acquire_that_its_withdrawal_overtook_gives_up(
    api: ApiHarness, session: str, monkeypatch: pytest.MonkeyPatch, existing: str
) -> None:
    api.put(existing)
    before = set(api.member.tree.nodes)
    leader_is_back: Deferred[None] = Deferred()
    with monkeypatch.context() as patch:
        patch.setattr(Backend, "read_barrier", lambda _backend: leader_is_back)
        late = acquire(api, session, contender=contender(1))
    assert not withdraw(api, session)
    assert set(api.member.tree.nodes) == before
    leader_is_back.callback(None)
    api.settle()
    assert late.answer()[1]["error"]["code"] == "superseded"
    assert (children(api), holds(api)) == ([], [])


def test_the_history_tells_a_release_from_a_deletion_by_a_client_at_the_same_address(
    api: ApiHarness, session: str
) -> None:
    assert release(api, session, token(acquire(api, session)))
    token(acquire(api, session, contender=contender(1)))
    assert withdraw(api, session)
    api.done("delete", {"key": acquire(api, session).answer()[1]["key"]})
    assert holds(api) == ["deleted", "released", "released"]


def test_a_withdrawal_removes_a_contender_that_is_being_written(api: ApiHarness, session: str) -> None:
    api.dial().send("lock/acquire", {"session": session, "lock": LOCK, "contender": contender(1)})
    assert withdraw(api, session)
    assert children(api) == []


def test_no_quota_refuses_a_withdrawal(api: ApiHarness, session: str) -> None:
    token(acquire(api, session, contender=contender(1)))
    api.member.tree.keyspace_limit_bytes = 1
    assert acquire(api, session).answer()[1]["error"]["code"] == "quota_exceeded"
    assert withdraw(api, session)
    assert not withdraw(api, session)


def test_a_withdrawal_that_cannot_be_written_is_not_confirmed(api: ApiHarness, session: str) -> None:
    api.replica.writable = False
    assert api.refused("lock/release", {"session": session, "lock": LOCK, "contender": contender(1)}) == "disk_full"


def test_a_keep_alive_reports_the_keys_that_are_not_its_own(api: ApiHarness, session: str, other: str) -> None:
    acl = [{"scheme": "world", "id": "anyone", "perms": ["create"]}]
    own = acquire(api, session, acl=acl).answer()[1]["key"]
    keys = [own, acquire(api, other, lock="/b").answer()[1]["key"], LOCK, "/absent"]
    assert "missing" not in api.done("session/keepalive", {"session": session})
    assert api.done("session/keepalive", {"session": session, "keys": keys})["missing"] == keys[1:]
    assert api.done("session/keepalives", {"sessions": [session, other], "keys": keys})["missing"] == keys[2:]
    api.done("session/close", {"session": other})
    assert api.done("session/keepalives", {"sessions": [session, other], "keys": keys})["missing"] == keys[1:]


@pytest.mark.parametrize("how", ["drain", "stop"])
def test_a_named_waiter_keeps_its_place_when_its_member_stops(
    api: ApiHarness, session: str, other: str, how: str
) -> None:
    token(acquire(api, session))
    named, gone = (acquire(api, other, contender=contender(number)) for number in (1, 2))
    gone.drop()
    api.settle()
    queue = children(api)
    if how == "stop":
        Deferred.fromCoroutine(api.site.stop())
    else:
        named.channel.close_when_answered()
    api.settle()
    error = named.answer()[1]["error"]
    assert (error["code"], error["withdrawn"], children(api), len(queue)) == ("stopping", False, queue, 2)


@pytest.mark.parametrize("name", ["4155550123", "kept-0000000000", "latch-0000000000"])
def test_a_persistent_child_is_no_contender(api: ApiHarness, session: str, name: str) -> None:
    api.put(f"{LOCK}/{name}")
    assert info(api)["holder"] is None
    held = token(acquire(api, session))
    assert (info(api)["holder"]["token"], info(api)["waiting"]) == (held, 0)


def test_a_path_with_a_latch_is_refused_and_a_retry_leaves_its_watch_alone(
    api: ApiHarness, session: str, other: str
) -> None:
    token(acquire(api, session))
    acquire(api, other, contender=contender(1))
    latch = {"op": "create", "key": f"{LOCK}/_c_1-latch-", "value": "", "ephemeral": True, "sequential": True}
    api.done("txn", {"session": session, "then": [latch]})
    before = {path: api.member.tree.nodes[path] for path in children(api)}
    new, retry = (acquire(api, other, contender=contender(number)).answer()[1]["error"] for number in (2, 1))
    assert (new["code"], new.get("withdrawn")) == ("latch_conflict", None)
    assert (retry["code"], retry["withdrawn"]) == ("latch_conflict", False)
    assert {path: api.member.tree.nodes[path] for path in children(api)} == before
