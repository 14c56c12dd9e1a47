"""Locks and ranges with very many children: the same answers, and nobody else has to wait for them."""

from __future__ import annotations

import gc
import time
from collections.abc import Iterator
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.api.harness import ApiHarness, HttpClient, b64
from tests.api.streams import leaders
from tests.tree.past import range_at
from znoded.api import reads as slices
from znoded.api.locks import lock_operations, queues
from znoded.api.locks.queues import contender_of
from znoded.tree.history.segment import Unreadable
from znoded.tree.proposals import expire_session
from znoded.tree.znode import czxid_of, owner_of

LOCK = "/l"
Fields = dict[str, Any]


@pytest.fixture
def wide(api: ApiHarness, _all_wide: None) -> ApiHarness:
    api.put(LOCK)
    return api


def ask(api: ApiHarness, path: str, fields: Fields) -> HttpClient:
    client = api.dial()
    client.send(path, fields)
    return client


def contend(api: ApiHarness, name: str = "x-lock-") -> str:
    op = {"op": "create", "key": f"{LOCK}/{name}", "value": "", "sequential": True, "ephemeral": True}
    return str(api.done("txn", {"then": [op], "session": api.owner})["results"][0]["key"])


def delete(api: ApiHarness, key: str) -> None:
    api.done("txn", {"then": [{"op": "delete", "key": key}]})


def listed_keys(answer: Fields) -> list[str]:
    first = [] if answer["holder"] is None else [answer["holder"]]
    return [contender["key"] for contender in (*first, *answer["waiters"])]


def line(api: ApiHarness) -> list[str]:
    """Who stands in line, by a plain look."""
    nodes, children = api.member.tree.nodes, api.member.tree.children.get(LOCK.encode(), ())
    found = [contender_of(path, nodes[path]) for path in children]
    return [each.path.decode() for each in sorted(filter(None, found)) if not each.is_extra]


def fence(api: ApiHarness, token: int = 1) -> Fields:
    return api.done("fence/check", {"lock": LOCK, "token": token})


# ---- the same answers


def test_the_line_is_told_as_of_the_revision_of_the_answer(wide: ApiHarness) -> None:
    keys = [contend(wide) for _ in range(9)]
    asking = ask(wide, "lock/info", {"lock": LOCK})
    for _ in range(3):  # the first look is under way
        wide.turn()
    assert not asking.is_answered
    ops: list[Fields] = [{"op": "delete", "key": keys[0]}, {"op": "delete", "key": keys[8]}]
    ops.append({"op": "create", "key": f"{LOCK}/x-lock-", "value": "", "sequential": True, "ephemeral": True})
    ask(wide, "txn", {"then": ops, "session": wide.owner})
    wide.commit()
    wide.settle()
    _, answer = asking.answer()
    assert listed_keys(answer) == [*keys[1:8], f"{LOCK}/x-lock-0000000009"]
    assert answer["revision"] == wide.member.state.zxid


def test_a_look_at_what_did_not_change_needs_no_slices(wide: ApiHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    keys = [contend(wide) for _ in range(9)]
    assert listed_keys(wide.done("lock/info", {"lock": LOCK})) == keys

    def fail(*_: object) -> None:
        raise AssertionError("it is looked through again")

    monkeypatch.setattr(slices.Reads, "sorted_in_slices", fail)
    wide.put("/other")
    assert listed_keys(wide.done("lock/info", {"lock": LOCK})) == keys
    delete(wide, keys[3])
    new = contend(wide)
    assert listed_keys(wide.done("lock/info", {"lock": LOCK})) == [*keys[:3], *keys[4:], new]


def test_a_fence_is_checked_with_one_look_while_the_holder_stays(
    wide: ApiHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    keys = [contend(wide) for _ in range(5)]
    tokens = [czxid_of(wide.member.tree.nodes[key.encode()]) for key in keys]
    assert fence(wide)["holder"] == tokens[0]
    contend(wide)
    bring_up = queues.Queues._refresh
    monkeypatch.setattr(queues.Queues, "_refresh", None)
    assert fence(wide, tokens[0])["valid"]
    monkeypatch.setattr(queues.Queues, "_refresh", bring_up)
    delete(wide, keys[0])
    assert (fence(wide, tokens[0])["valid"], fence(wide)["holder"]) == (False, tokens[1])


def test_other_writes_during_the_look_do_not_cost_another_one(
    wide: ApiHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    keys = [contend(wide) for _ in range(9)]
    ask(wide, "lock/info", {"lock": LOCK})
    for _ in range(3):
        wide.turn()
    ask(wide, "txn", {"then": [{"op": "put", "key": "/other", "value": ""}]})
    wide.commit()
    wide.settle()
    contend(wide)
    monkeypatch.setattr(queues.Queues, "_refresh", None)
    assert fence(wide)["holder"] == czxid_of(wide.member.tree.nodes[keys[0].encode()])


@pytest.mark.parametrize("turns", range(8))
def test_no_waiter_seems_first_when_a_lock_delay_renames_the_holder_during_a_look(wide: ApiHarness, turns: int) -> None:
    wide.put(f"/zookeeper/lock_delay{LOCK}", b"30000")
    for number in range(8):  # these are looked at before the holder
        wide.put(f"{LOCK}/{number}-is-no-contender")
    op = {"op": "create", "key": f"{LOCK}/x-lock-", "value": "", "sequential": True, "ephemeral": True}
    held = wide.done("txn", {"session": wide.session(), "then": [op]})["revision"]
    contend(wide)
    ask(wide, "lock/info", {"lock": LOCK})
    for _ in range(turns):
        wide.turn()
    others = [{"op": "put", "key": f"/other-{number}", "value": ""} for number in range(queues.BATCH_CHANGES)]
    ask(wide, "txn", {"then": others})  # so that catching up takes more than one turn
    wide.commit()
    tree = wide.member.tree
    session = tree.sessions[owner_of(tree.nodes[f"{LOCK}/x-lock-0000000008".encode()])]
    wide.member.backend.propose([expire_session(tree.time_ms, session.id, session.attach, tree.term)])
    wide.commit()
    firsts = []
    for _ in range(20):
        firsts.append(wide.site.locks.queues.holder_now(LOCK.encode()))
        wide.turn()
    assert tree.kept
    assert {first.token for first in firsts if first is not None} <= {held}


def test_a_line_is_looked_through_again_when_that_is_less_to_do(wide: ApiHarness) -> None:
    keys = [contend(wide) for _ in range(3)]
    assert listed_keys(wide.done("lock/info", {"lock": LOCK})) == keys
    for _ in range(9):
        wide.put("/other")
    keys.append(contend(wide))
    assert listed_keys(wide.done("lock/info", {"lock": LOCK})) == keys


def test_a_line_is_looked_through_again_after_another_members_state_came(wide: ApiHarness) -> None:
    keys = [contend(wide) for _ in range(9)]
    assert listed_keys(wide.done("lock/info", {"lock": LOCK})) == keys
    keys.append(contend(wide))
    wide.member.tree.history.log.oldest = wide.member.state.zxid
    assert listed_keys(wide.done("lock/info", {"lock": LOCK})) == keys


def test_a_history_that_cannot_be_read_for_now_is_busy(wide: ApiHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    for _ in range(9):
        contend(wide)
    wide.done("lock/info", {"lock": LOCK})
    contend(wide)

    def fail(*_: object) -> None:
        raise Unreadable("for now")

    monkeypatch.setattr(type(wide.member.tree.history), "changes", staticmethod(fail))
    assert wide.refused("lock/info", {"lock": LOCK}) == "busy"


def test_who_has_two_znodes_in_line_counts_once(wide: ApiHarness) -> None:
    contend(wide, "x__lock__")
    second = contend(wide, "x__lock__lock-")
    assert wide.done("lock/info", {"lock": LOCK})["waiting"] == 0
    contend(wide, "y__lock__lock-")
    delete(wide, second)
    contend(wide, "y__lock__")
    assert wide.done("lock/info", {"lock": LOCK})["waiting"] == 1


def test_of_waiters_with_large_values_fewer_are_told(api: ApiHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lock_operations, "MAX_LISTED_BYTES", 1_000)
    for number in range(5):
        api.put_contender(f"{LOCK}/x-000000000{number}", bytes(400))
    answer = api.done("lock/info", {"lock": LOCK})
    assert (len(listed_keys(answer)), answer["waiting"]) == (2, 4)


def test_observers_of_a_wide_election_hear_of_each_leader(wide: ApiHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    for key in [f"{LOCK}/x-000000000{number}" for number in range(4)]:
        wide.put_contender(key, key.encode())
    observer = wide.dial()
    observer.send(f"election/observe?election={LOCK}")
    wide.settle()
    delete(wide, f"{LOCK}/x-0000000002")
    delete(wide, f"{LOCK}/x-0000000000")
    delete(wide, f"{LOCK}/x-0000000001")
    assert leaders(observer) == [b64(f"{LOCK}/x-000000000{number}".encode()) for number in (0, 1, 3)]
    unreadable = True
    changes = wide.member.tree.history.changes

    def fail_once(*arguments: Any) -> Any:
        nonlocal unreadable
        if unreadable:
            unreadable = False
            raise Unreadable("for now")
        return changes(*arguments)

    observing = wide.site.feed
    monkeypatch.setattr(type(wide.member.tree.history), "changes", staticmethod(fail_once))
    delete(wide, f"{LOCK}/x-0000000003")
    wide.pass_time(1)
    assert leaders(observer) == [None]
    assert len(observing) == 1


@pytest.mark.tier("ci")
@settings(max_examples=60, deadline=None)
@given(
    steps=st.lists(st.sampled_from(["contend", "delete", "other", "info", "fence", "turn"]), max_size=40),
    choose=st.randoms(use_true_random=False),
)
def test_whatever_happens_in_between_the_line_is_right(steps: list[str], choose: Any) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(queues, "MAX_UNCACHED", 1)
        patch.setattr(queues, "MAX_SCAN_AT_ONCE", choose.choice([1, 3, 100]))
        patch.setattr(queues, "BATCH_CHANGES", 1)
        patch.setattr(slices, "SLICE", 2)
        api = ApiHarness()
        api.put(LOCK)
        session = api.owner
        for step in steps:
            keys = line(api)
            if step == "contend":
                op = {"op": "create", "key": f"{LOCK}/x-", "value": "", "sequential": True}
                ask(api, "txn", {"then": [op | {"ephemeral": choose.random() < 0.8}], "session": session})
                api.commit()
            elif step == "delete" and keys:
                ask(api, "txn", {"then": [{"op": "delete", "key": choose.choice(keys)}]})
                api.commit()
            elif step == "other":
                api.put("/other")
            elif step == "info":
                ask(api, "lock/info", {"lock": LOCK})
            elif step == "turn":
                api.turn()
            elif step == "fence":
                holder = fence(api)["holder"]
                nodes = api.member.tree.nodes
                assert holder == next((czxid_of(nodes[key.encode()]) for key in line(api)), None)
        assert listed_keys(api.done("lock/info", {"lock": LOCK})) == line(api)


# ---- ranges


def page(api: ApiHarness, revision: int, after: str = "", **fields: Any) -> HttpClient:
    request = {"prefix": "/r", "limit": 5, "revision": revision, **fields}
    return ask(api, "range", {**request, "after": after} if after else request)


def test_a_range_is_of_one_revision_whatever_happens_between_its_slices(wide: ApiHarness) -> None:
    for name in ("b", "b-1", "b-2", "b/x", "b/y", "c", "c/z", "a", "d", "d/q", "d/r", "e"):
        wide.put(f"/r/{name}")
    revision = wide.member.state.zxid
    expected = [path.decode() for path, _ in range_at(wide.member.tree.history, b"/r", revision, b"", 100)]
    keys: list[str] = []
    turns = 0
    while True:
        asking = page(wide, revision, keys[-1] if keys else "")
        while not asking.is_answered:
            turns += 1
            if turns % 3 == 0:
                ask(wide, "txn", {"then": [{"op": "put", "key": f"/r/b/n{turns}", "value": "", "parents": True}]})
            if turns == 10:
                ask(wide, "txn", {"then": [{"op": "delete", "key": "/r/d/q"}, {"op": "delete", "key": "/r/e"}]})
            wide.commit()
            wide.turn()
        _, answer = asking.answer()
        keys += [item["key"] for item in answer["items"]]
        if not answer["more"]:
            break
    assert b"/r/e" not in wide.member.tree.nodes
    assert keys == expected == sorted(expected)


def test_children_are_sorted_once_for_all_pages_of_a_revision(
    wide: ApiHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    for number in range(20):
        wide.put(f"/r/{number}")
    first = wide.done("range", {"prefix": "/r", "limit": 5})
    monkeypatch.setattr(slices.Reads, "sorted_in_slices", None)
    wide.put("/r/new")
    rest = wide.done("range", {"prefix": "/r", "after": first["items"][-1]["key"], "revision": first["revision"]})
    assert len(first["items"]) + len(rest["items"]) == 21


def test_only_of_some_parents_the_children_are_kept(wide: ApiHarness) -> None:
    for number in range(slices.MAX_CACHED_PARENTS + 2):
        wide.put(f"/r/{number}/x")
    assert len(wide.done("range", {"prefix": "/r"})["items"]) == 2 * slices.MAX_CACHED_PARENTS + 5


# ---- and nobody waits

MANY = 200_000
LONGEST_S = 0.1


@pytest.fixture(scope="module")
def crowded() -> Iterator[ApiHarness]:
    """A member with very many contenders for one lock, in no order."""
    api = ApiHarness()
    api.put(LOCK)
    path = contend(api).encode()
    tree = api.member.tree
    node = tree.nodes[path]
    for number in range(MANY):
        path = b"%s/%08x-lock-%010d" % (LOCK.encode(), number * 0x9E3779B1 & 0xFFFFFFFF, number)
        tree.nodes[path] = node
        tree.link(path, LOCK.encode(), 0)
    return api


def longest_turn_s(api: ApiHarness, path: str, fields: Fields) -> float:
    """The longest turn of the reactor until a request is answered."""
    gc.collect()
    gc.disable()  # as in the server, which collects when it is idle
    begin_s = time.thread_time()
    client = ask(api, path, fields)
    longest_s = time.thread_time() - begin_s
    while not client.is_answered:
        begin_s = time.thread_time()
        api.turn()
        longest_s = max(longest_s, time.thread_time() - begin_s)
    gc.enable()
    return longest_s


@pytest.mark.tier("units")
@pytest.mark.parametrize(
    ("path", "fields"),
    [
        ("lock/info", {"lock": LOCK}),
        ("fence/check", {"lock": LOCK, "token": 5}),
        ("range", {"prefix": LOCK, "limit": 1000}),
        ("range", {"prefix": LOCK, "limit": 1000, "after": f"{LOCK}/80000000"}),
    ],
)
def test_a_request_about_very_many_children_holds_nobody_up(crowded: ApiHarness, path: str, fields: Fields) -> None:
    for _ in range(2):  # the first time, and when something is known
        assert longest_turn_s(crowded, path, fields) < LONGEST_S
