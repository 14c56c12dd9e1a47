"""What all HTTP reads share: the ACL of a past version, and children in slices."""

import json

import pytest

from tests.admin.harness import Admin, response
from tests.api.harness import ApiHouse, b64
from tests.jute.factory import acl, i4, request, string, vector
from znoded.api.feed import TICK_S
from znoded.http.reads import SLICE
from znoded.jute.ops import Op
from znoded.tree.acl import digest_id

OWNER = "ann:pw"


@pytest.fixture
def house():
    house = ApiHouse()
    house.admin = Admin.of(house)
    return house


def past_reads(house, revision, user):
    """Whether each way to read the past shows the value `secret` of /p/a."""
    stream = house.dial()
    stream.send(f"watch?prefix=/p&after={revision - 1}", user=user)
    house.settle()
    answers = [
        stream.text(),
        house.ask("get", {"key": "/p/a", "revision": revision}, user=user),
        house.ask("list", {"key": "/p", "revision": revision}, user=user),
        house.ask("range", {"prefix": "/p", "revision": revision}, user=user),
        house.admin.text(f"/znode?path=/p/a&revision={revision}", user=user),
        house.admin.text("/znode/history?path=/p/a", user=user),
    ]
    stream.drop()
    return [b64(b"secret") in str(answer) for answer in answers]


def test_a_current_value_needs_the_present_acl_at_past_revisions(house):
    house.put("/p")
    revision = house.put("/p/a", b"secret")
    assert all(past_reads(house, revision, ""))
    client = house.client()
    client.send(
        request(1, Op.SET_ACL, string(b"/p/a") + vector(acl(31, b"digest", digest_id(OWNER.encode()))) + i4(-1))
    )
    house.settle()
    for value, is_hidden in (None, True), (b"secret", True), (b"changed", False):
        if value:
            house.done("txn", {"then": [{"op": "set", "key": "/p/a", "value": b64(value)}]}, user=OWNER)
            house.pass_time(3 * TICK_S)  # replayed events are cached for so long
        assert past_reads(house, revision, "") == [not is_hidden] * 6
        assert all(past_reads(house, revision, OWNER))


def test_one_child_of_a_wide_znode_is_found_in_slices(house):
    house.put("/wide")
    names = [f"{number * 7919 % 10007:05}" for number in range(3 * SLICE)]
    for first in range(0, len(names), 100):
        house.done("txn", {"then": [{"op": "create", "key": f"/wide/{n}", "value": ""} for n in names[first:][:100]]})
    client, turns = house.admin.send("/znode/children?path=/wide&limit=1"), 0
    while not client.is_answered:
        house.turn()
        turns += 1
    answer = json.load(response(client))
    assert (answer["children"], answer["count"], answer["more"]) == ([min(names)], len(names), True)
    assert turns >= 6


def test_pages_of_past_children_have_no_descendants_and_no_gaps(house):
    for path in "a/x/y", "a-1", "b/z", "c", "d":
        revision = house.put(f"/p/{path}")
    house.done("delete", {"key": "/p/c"})
    house.put("/p/new")
    names = [""]
    while True:
        _, page = house.admin.json(f"/znode/children?path=/p&revision={revision}&limit=2&after={names[-1]}")
        names += page["children"]
        if not page["more"]:
            break
    assert (names[1:], page["count"]) == (["a", "a-1", "b", "c", "d"], 5)


def test_a_reader_that_leaves_does_not_keep_others_from_their_sort(house):
    house.put("/wide")
    for first in range(0, SLICE + 100, 100):
        house.done("txn", {"then": [{"op": "create", "key": f"/wide/{first + n}", "value": ""} for n in range(100)]})
    clients = [house.admin.send("/znode/children?path=/wide&limit=1") for _ in range(3)]
    clients[1].drop()
    clients[0].drop()
    house.settle()
    assert json.load(response(clients[2]))["children"] == ["0"]
