"""What all HTTP reads share: the ACL of a past version, and children in slices."""

import json

import pytest

from tests.admin.harness import Admin, response
from tests.api.harness import ApiHouse, b64
from tests.api.streams import events, watch
from tests.jute.factory import acl, i4, request, string, vector
from znoded.http.reads import SLICE
from znoded.jute.ops import Op
from znoded.tree.acl import digest_id
from znoded.tree.history.rights import STEP_READS

OWNER = "ann:pw"


@pytest.fixture
def house():
    house = ApiHouse()
    house.admin = Admin.of(house)
    return house


def past_reads(house, revision, user):
    """Whether the ways to read the past show the value `secret` of /p/a."""
    stream = watch(house, f"prefix=/p&after={revision - 1}", user=user)
    answers = [
        stream.text(),
        house.ask("get", {"key": "/p/a", "revision": revision}, user=user),
        house.ask("list", {"key": "/p", "revision": revision}, user=user),
        house.ask("range", {"prefix": "/p", "revision": revision}, user=user),
        house.admin.text(f"/znode?path=/p/a&revision={revision}", user=user),
        house.admin.text(f"/znode/subtree?path=/p&revision={revision}", user=user),
        house.admin.text("/znode/history?path=/p/a", user=user),
        house.admin.text("/znode/changes?path=/p&fold=false", user=user),
    ]
    stream.drop()
    return {b64(b"secret") in str(answer) for answer in answers}


OPEN, PROTECTED = vector(acl(31, b"world", b"anyone")), vector(acl(31, b"digest", digest_id(OWNER.encode())))
STEPS = {
    "tighten": (Op.SET_ACL, PROTECTED + i4(-1)),
    "loosen": (Op.SET_ACL, OPEN + i4(-1)),
    "edit": (Op.SET_DATA, string(b"other") + i4(-1)),
    "leak": (Op.SET_DATA, string(b"secret") + i4(-1)),
    "delete": (Op.DELETE, i4(-1)),
    "create": (Op.CREATE, string(b"") + OPEN + i4(0)),
    "create_protected": (Op.CREATE, string(b"") + PROTECTED + i4(0)),
}


def as_owner(house, steps, path=b"/p/a"):
    """Send the steps at once, so that they are applied together."""
    login = request(-4, Op.AUTH, i4(0) + string(b"digest") + string(OWNER.encode()))
    writes = [request(1, op, string(path) + rest) for op, rest in map(STEPS.get, steps.split())]
    house.client().send(b"".join([login, *writes]))
    house.settle()


LIVES = {
    "edit": True,
    "delete": True,
    "delete create": True,
    "tighten edit loosen": True,
    "tighten": False,
    "tighten edit": False,
    "tighten delete": False,
    "tighten edit delete create": False,
    "tighten delete create delete create": False,
    "delete create_protected": False,
    "delete create_protected delete create": False,
}


@pytest.mark.parametrize("steps", LIVES)
def test_the_past_is_never_more_open_than_the_present(house, steps):
    house.put("/p")
    revision = house.put("/p/a", b"secret")
    assert past_reads(house, revision, "") == {True}
    as_owner(house, steps)
    assert past_reads(house, revision, OWNER) == {True}
    assert past_reads(house, revision, "") == {LIVES[steps]}


def test_a_loosened_acl_opens_no_old_value(house):
    house.put("/p")
    as_owner(house, "create_protected leak")
    revision = house.member.tree.zxid
    as_owner(house, "edit loosen")
    assert (past_reads(house, revision, ""), past_reads(house, revision, OWNER)) == ({False}, {True})


def test_a_new_open_znode_has_a_readable_past(house):
    house.put("/p")
    as_owner(house, "create_protected delete create leak")
    revision = house.member.tree.zxid
    as_owner(house, "edit delete")
    assert past_reads(house, revision, "") == {True}


@pytest.mark.parametrize("steps", ["tighten edit", "tighten delete", "delete create_protected"])
def test_an_open_watch_gets_no_value_that_is_protected_by_now(house, steps):
    house.put("/p")
    house.put("/p/a")
    streams = [watch(house, "prefix=/p", user=user) for user in ("", OWNER)]
    as_owner(house, f"leak {steps}")
    assert [b64(b"secret") in stream.text() for stream in streams] == [False, True]


def test_streams_take_turns_with_a_long_search(house):
    house.member.tree.history.log.block_changes = 1
    house.put("/p")
    revision = house.put("/p/a", b"secret")
    as_owner(house, "tighten delete" + " create delete" * 2 * STEP_READS)
    streams = {user: house.dial() for user in ("", "bob:pw", OWNER)}
    for user, stream in streams.items():
        stream.send(f"watch?prefix=/p&after={revision - 1}", user=user)
    house.settle()
    assert [len(events(stream)) - 4 * STEP_READS for stream in streams.values()] == [0, 0, 2]


def test_the_past_children_of_a_protected_znode_are_not_named(house):
    house.put("/p")
    revision = house.put("/p/hidden-name")
    as_owner(house, "delete", b"/p/hidden-name")
    as_owner(house, "tighten delete create", b"/p")
    for user in "", OWNER:
        answers = [
            house.ask("list", {"key": "/p", "revision": revision}, user=user),
            house.admin.text(f"/znode/children?path=/p&revision={revision}", user=user),
            house.admin.text(f"/znode/subtree?path=/&revision={revision}", user=user),
            house.admin.text("/znode/changes?path=/", user=user),
        ]
        assert {"hidden-name" in str(answer) for answer in answers} == {user == OWNER}


def test_only_a_watch_that_has_missed_an_expired_change_starts_over(house):
    for key in "/quiet", "/quiet/a", "/edited", "/edited/a", "/emptied", "/emptied/a":
        after = house.put(key)
    as_owner(house, "edit", b"/edited/a")
    as_owner(house, "delete", b"/emptied/a")
    house.member.tree.history.expire(1 << 62, house.member.tree.zxid)
    revision = house.put("/quiet/a", b"new")
    for query in "prefix=/quiet", "key=/quiet/a":
        assert events(watch(house, f"{query}&after={after}")) == [(revision, "changed", "/quiet/a")]
    for query in "key=/edited", "key=/quiet/absent", "prefix=/quiet/absent/below":
        assert "progress" in watch(house, f"{query}&after={after}").text()
    for query in "prefix=/", "prefix=/edited", "key=/edited/a", "prefix=/emptied", "key=/emptied/a":
        assert watch(house, f"{query}&after={after}").answer()[1]["error"]["code"] == "compacted"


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
