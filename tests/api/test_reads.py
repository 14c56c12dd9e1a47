"""What all HTTP reads share: the ACL of a past version, and children in slices."""

import json

import pytest

from tests.admin.harness import Admin, response
from tests.api.harness import ApiHarness, b64
from tests.api.streams import events, watch
from tests.jute.factory import acl, i4, request, string, vector
from znoded.api.reads import SLICE
from znoded.jute.ops import Op
from znoded.tree.acl import digest_id
from znoded.tree.history.rights import STEP_READS

OWNER = "ann:pw"


@pytest.fixture
def api():
    api = ApiHarness()
    api.admin = Admin.of(api)
    return api


def past_reads(api, revision, user):
    """Whether the ways to read the past show the value `secret` of /p/a."""
    stream = watch(api, f"prefix=/p&after={revision - 1}", user=user)
    answers = [
        stream.text(),
        api.ask("get", {"key": "/p/a", "revision": revision}, user=user),
        api.ask("list", {"key": "/p", "revision": revision}, user=user),
        api.ask("range", {"prefix": "/p", "revision": revision}, user=user),
        api.admin.text(f"/znode?path=/p/a&revision={revision}", user=user),
        api.admin.text(f"/znode/subtree?path=/p&revision={revision}", user=user),
        api.admin.text("/znode/history?path=/p/a", user=user),
        api.admin.text("/znode/changes?path=/p&fold=false", user=user),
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


def as_owner(api, steps, path=b"/p/a"):
    """Send the steps at once, so that they are applied together."""
    login = request(-4, Op.AUTH, i4(0) + string(b"digest") + string(OWNER.encode()))
    writes = [request(1, op, string(path) + rest) for op, rest in map(STEPS.get, steps.split())]
    api.client().send(b"".join([login, *writes]))
    api.settle()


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


@pytest.mark.tier("ci")
@pytest.mark.parametrize("steps", LIVES)
def test_the_past_is_never_more_open_than_the_present(api, steps):
    api.put("/p")
    revision = api.put("/p/a", b"secret")
    assert past_reads(api, revision, "") == {True}
    as_owner(api, steps)
    assert past_reads(api, revision, OWNER) == {True}
    assert past_reads(api, revision, "") == {LIVES[steps]}


def test_a_loosened_acl_opens_no_old_value(api):
    api.put("/p")
    as_owner(api, "create_protected leak")
    revision = api.member.tree.zxid
    as_owner(api, "edit loosen")
    assert (past_reads(api, revision, ""), past_reads(api, revision, OWNER)) == ({False}, {True})


def test_a_new_open_znode_has_a_readable_past(api):
    api.put("/p")
    as_owner(api, "create_protected delete create leak")
    revision = api.member.tree.zxid
    as_owner(api, "edit delete")
    assert past_reads(api, revision, "") == {True}


@pytest.mark.parametrize("steps", ["tighten edit", "tighten delete", "delete create_protected"])
def test_an_open_watch_gets_no_value_that_is_protected_by_now(api, steps):
    api.put("/p")
    api.put("/p/a")
    streams = [watch(api, "prefix=/p", user=user) for user in ("", OWNER)]
    as_owner(api, f"leak {steps}")
    assert [b64(b"secret") in stream.text() for stream in streams] == [False, True]


def test_streams_take_turns_with_a_long_search(api):
    api.member.tree.history.log.block_changes = 1
    api.put("/p")
    revision = api.put("/p/a", b"secret")
    as_owner(api, "tighten delete" + " create delete" * 2 * STEP_READS)
    streams = {user: api.dial() for user in ("", "bob:pw", OWNER)}
    for user, stream in streams.items():
        stream.send(f"watch?prefix=/p&after={revision - 1}", user=user)
    api.settle()
    assert [len(events(stream)) - 4 * STEP_READS for stream in streams.values()] == [0, 0, 2]


def test_the_past_children_of_a_protected_znode_are_not_named(api):
    api.put("/p")
    revision = api.put("/p/hidden-name")
    as_owner(api, "delete", b"/p/hidden-name")
    as_owner(api, "tighten delete create", b"/p")
    for user in "", OWNER:
        answers = [
            api.ask("list", {"key": "/p", "revision": revision}, user=user),
            api.admin.text(f"/znode/children?path=/p&revision={revision}", user=user),
            api.admin.text(f"/znode/subtree?path=/&revision={revision}", user=user),
            api.admin.text("/znode/changes?path=/", user=user),
        ]
        assert {"hidden-name" in str(answer) for answer in answers} == {user == OWNER}


def test_only_a_watch_that_has_missed_an_expired_change_starts_over(api):
    for key in "/quiet", "/quiet/a", "/edited", "/edited/a", "/emptied", "/emptied/a":
        after = api.put(key)
    as_owner(api, "edit", b"/edited/a")
    as_owner(api, "delete", b"/emptied/a")
    api.member.tree.history.expire(1 << 62, api.member.tree.zxid)
    revision = api.put("/quiet/a", b"new")
    for query in "prefix=/quiet", "key=/quiet/a":
        assert events(watch(api, f"{query}&after={after}")) == [(revision, "changed", "/quiet/a")]
    for query in "key=/edited", "key=/quiet/absent", "prefix=/quiet/absent/below":
        assert "progress" in watch(api, f"{query}&after={after}").text()
    for query in "prefix=/", "prefix=/edited", "key=/edited/a", "prefix=/emptied", "key=/emptied/a":
        assert watch(api, f"{query}&after={after}").answer()[1]["error"]["code"] == "compacted"


@pytest.mark.tier("ci")
def test_one_child_of_a_wide_znode_is_found_in_slices(api):
    api.put("/wide")
    names = [f"{number * 7919 % 10007:05}" for number in range(3 * SLICE)]
    for first in range(0, len(names), 100):
        api.done("txn", {"then": [{"op": "create", "key": f"/wide/{n}", "value": ""} for n in names[first:][:100]]})
    client, turns = api.admin.send("/znode/children?path=/wide&limit=1"), 0
    while not client.is_answered:
        api.turn()
        turns += 1
    answer = json.load(response(client))
    assert (answer["children"], answer["count"], answer["more"]) == ([min(names)], len(names), True)
    assert turns >= 6


def test_pages_of_past_children_have_no_descendants_and_no_gaps(api):
    for path in "a/x/y", "a-1", "b/z", "c", "d":
        revision = api.put(f"/p/{path}")
    api.done("delete", {"key": "/p/c"})
    api.put("/p/new")
    names = [""]
    while True:
        _, page = api.admin.json(f"/znode/children?path=/p&revision={revision}&limit=2&after={names[-1]}")
        names += page["children"]
        if not page["more"]:
            break
    assert (names[1:], page["count"]) == (["a", "a-1", "b", "c", "d"], 5)


def test_a_reader_that_leaves_does_not_keep_others_from_their_sort(api):
    api.put("/wide")
    for first in range(0, SLICE + 100, 100):
        api.done("txn", {"then": [{"op": "create", "key": f"/wide/{first + n}", "value": ""} for n in range(100)]})
    clients = [api.admin.send("/znode/children?path=/wide&limit=1") for _ in range(3)]
    clients[1].drop()
    clients[0].drop()
    api.settle()
    assert json.load(response(clients[2]))["children"] == ["0"]
