"""A name that getChildren hides is in no range, no event of the HTTP API and no replayed event."""

import json

import pytest

from tests.admin.harness import Admin
from tests.api.calls import put, write
from tests.api.harness import ApiHarness
from tests.api.streams import events, watch
from tests.jute.factory import acl, i4, i8, request, string, strings, vector
from tests.server.harness import auth
from tests.tree.world import only
from znoded.api import reads
from znoded.api.watches.lines import MAX_LIVE_LEVELS
from znoded.jute.ops import Op
from znoded.server.delivery import set_watches
from znoded.tree.acl import digest_id
from znoded.tree.history import history
from znoded.tree.history.block import MAX_ACL_BYTES

OWNER = "ann:pw"
ANYONE, ANN = acl(31, b"world", b"anyone"), acl(31, b"digest", digest_id(OWNER.encode()))
STEPS = {
    "create": (Op.CREATE, string(b"") + vector(ANYONE) + i4(0)),
    "create_closed": (Op.CREATE, string(b"") + vector(ANN) + i4(0)),
    "create_local": (Op.CREATE, string(b"") + vector(ANN, acl(1, b"ip", b"10.0.0.1")) + i4(0)),
    "create_long": (Op.CREATE, string(b"") + vector(ANN, acl(1, b"digest", b"u:" + b"h" * MAX_ACL_BYTES)) + i4(0)),
    "close": (Op.SET_ACL, vector(ANN) + i4(-1)),
    "open": (Op.SET_ACL, vector(ANYONE) + i4(-1)),
    "delete": (Op.DELETE, i4(-1)),
}


@pytest.fixture
def api():
    api = ApiHarness()
    api.admin = Admin.of(api)
    api.put("/t")
    return api


def as_owner(api, steps):
    """Send steps such as `create /a, delete /a` at once, so that they are applied together."""
    pairs = [step.split() for step in steps.split(",")]
    writes = [request(1, STEPS[name][0], string(path.encode()) + STEPS[name][1]) for name, path in pairs]
    api.client().send(auth(b"digest", OWNER.encode()), *writes)
    api.settle()
    return api.member.tree.zxid


def restored(api, user, zxid, *recursive):
    """All that a new session receives when it restores recursive watches."""
    client = api.client()
    client.send(*[auth(b"digest", user.encode())] * bool(user))
    client.send(request(-8, Op.SET_WATCHES2, i8(zxid), i4(0) * 4, strings(*recursive)))
    return b"".join(client.frames())


def keys(api, user="", **fields):
    page = api.done("range", fields, user=user)
    return [item["key"] for item in page["items"]], page["more"]


#: What happens to /t/p and its child, and whether a stranger may learn the child's name afterwards.
LIVES = {
    "create /t/p, create /t/p/secret": True,
    "create /t/p, create /t/p/secret, delete /t/p/secret, delete /t/p": True,
    "create /t/p, create /t/p/secret, delete /t/p/secret, close /t/p, open /t/p": True,
    "create_closed /t/p, create /t/p/secret": False,
    "create_closed /t/p, create /t/p/q, create /t/p/q/secret": False,
    "create /t/p, create /t/p/secret, close /t/p": False,
    "create /t/p, create /t/p/secret, delete /t/p/secret, close /t/p": False,
    "create_closed /t/p, create /t/p/secret, delete /t/p/secret, open /t/p": False,
    "create_closed /t/p, create /t/p/secret, delete /t/p/secret, delete /t/p": False,
    "create_closed /t/p, create /t/p/secret, delete /t/p/secret, delete /t/p, create /t/p": False,
}


@pytest.mark.tier("ci")
@pytest.mark.parametrize("steps", LIVES)
def test_every_route_shows_a_name_only_to_whoever_may_list_its_parents(api, steps):
    before = api.member.tree.zxid
    live = {user: watch(api, "prefix=/t", user=user) for user in ("", "bob:pw", OWNER)}
    as_owner(api, steps)
    changes = api.member.tree.history.changes(before, api.member.tree.zxid, 100)
    revision = next(each.revision for each in changes if b"secret" in each.path)
    for user, stream in live.items():
        answers = [
            stream.text(),
            watch(api, f"prefix=/t&after={before}", user=user).text(),
            restored(api, user, before, b"/t"),
            api.done("range", {"prefix": "/", "revision": revision, "keys_only": True}, user=user),
            api.admin.text(f"/znode/subtree?path=/t&revision={revision}", user=user),
            api.admin.text("/znode/changes?path=/t", user=user),
        ]
        assert ["secret" in str(each) for each in answers] == [LIVES[steps] or user == OWNER] * len(answers), user


@pytest.mark.parametrize("has_history", [True, False])
def test_a_restored_watch_sees_below_a_hidden_znode_only_if_it_names_it(api, monkeypatch, has_history):
    monkeypatch.setattr(set_watches, "CHECKED_CHANGES", 2)
    before = api.member.tree.zxid
    as_owner(api, "create_closed /t/p, create /t/p/secret, create /t/p/known, create /t/p/known/child")
    if not has_history:
        api.member.tree.history.log.drop_all(api.member.tree.zxid)
    for user, tops, expected in [
        ("", [b"/t"], [False, False]),
        ("", [b"/t", b"/t/p"], [False, False]),
        ("", [b"/t", b"/t/p/known"], [False, True]),
        (OWNER, [b"/t"], [True, True]),
    ]:
        assert [name in restored(api, user, before, *tops) for name in (b"secret", b"child")] == expected, tops


def test_a_restored_watch_gets_the_present_state_if_a_parents_acl_was_too_long_to_record(api):
    before = api.member.tree.zxid
    as_owner(api, "create_long /t/p, open /t/p, create /t/new")
    as_owner(api, "delete /t/p, create_long /t/p, create /t/p/gone, delete /t/p/gone, close /t/p")
    received = restored(api, OWNER, before, b"/t")
    assert (b"/t/p" in received, b"/t/new" in received, b"gone" in received) == (True, True, False)


def test_a_caller_who_knows_a_name_reads_and_watches_below_it(api):
    before = as_owner(api, "create_closed /t/p, create /t/p/known")
    streams = [watch(api, query) for query in ("prefix=/t/p/known", "key=/t/p/known/child")]
    as_owner(api, "create /t/p/known/child")
    streams.append(watch(api, f"prefix=/t/p/known&after={before}"))
    assert [[key for *_, key in events(each)] for each in streams] == [["/t/p/known/child"]] * 3
    assert keys(api, prefix="/t/p/known") == (["/t/p/known", "/t/p/known/child"], False)
    assert keys(api, prefix="/t/p") == ([], False)


@pytest.mark.parametrize("is_wide", [False, True])
def test_pages_tell_nothing_of_a_hidden_subtree_and_skip_it(api, monkeypatch, is_wide):
    below = ", ".join(f"create /t/p/{number}" for number in range(30))
    as_owner(api, f"create_closed /t/p, {below}, create /t/p-, create /t/p-/x")
    monkeypatch.setattr(reads, "SLICE_ZNODES", 2)
    monkeypatch.setattr(history, "MAX_SORTED_CHILDREN", 5 if is_wide else 100)
    slices, range_slice = [], history.History.range_slice
    monkeypatch.setattr(history.History, "range_slice", lambda *of: slices.append(of) or range_slice(*of))
    assert keys(api, prefix="/t", limit=3) == (["/t", "/t/p-", "/t/p-/x"], False)
    assert len(slices) <= 6
    assert keys(api, prefix="/t", after="/t/p/1", limit=1) == ([], False)
    assert keys(api, OWNER, prefix="/t", after="/t/p/1", limit=1) == (["/t/p/10"], True)
    as_owner(api, "create /t/q")
    assert keys(api, prefix="/t", after="/t/p-/x") == (["/t/q"], False)


def test_a_parents_address_entry_is_checked_for_each_stream(api):
    as_owner(api, "create_local /t/p")
    streams = [api.dial(host) for host in ("10.0.0.1", "10.0.0.2")]
    for stream in streams:
        stream.send("watch?prefix=/t")
    api.settle()
    as_owner(api, "create /t/p/secret")
    assert ["secret" in stream.text() for stream in streams] == [True, False]


def test_a_role_for_a_prefix_does_not_show_it_to_a_range_or_a_watch_from_above(api):
    inner = {"/t/p": {"roles": {"reader": ["ip:10.0.0.0/8"]}}}
    policy = json.dumps({"roles": {"reader": ["ip:10.0.0.1"]}, "prefixes": inner})
    write(api, put("/zookeeper/tenants/t", policy, parents=True))
    streams = [api.dial(host) for host in ("10.0.0.1", "10.0.0.2")]
    for stream in streams:
        stream.send("watch?prefix=/")
    api.settle()
    write(api, put("/t/p/secret", parents=True))
    assert ["secret" in stream.text() for stream in streams] == [True, False]
    for prefix, is_shown in ("/", False), ("/t/p", True):
        (client := api.dial("10.0.0.2")).send(f"range?prefix={prefix}")
        api.settle()
        assert ("secret" in str(client.answer())) == is_shown


def test_a_change_far_below_the_prefix_is_checked_too(api):
    streams = [watch(api, "prefix=/t", user=user) for user in ("", OWNER)]
    as_owner(api, "create_closed /t/p")
    for top in "/t/p", "/t/q":
        api.done("txn", {"then": [put(top + "/d" * MAX_LIVE_LEVELS + "/leaf", parents=True)]}, user=OWNER)
    assert [[key[:4] for *_, key in events(each) if "leaf" in key] for each in streams] == [["/t/q"], ["/t/p", "/t/q"]]


def test_the_page_lists_a_tenant_only_if_its_name_can_be_learned(api):
    write(api, put("/zookeeper/tenants/t", "{}", parents=True))
    for path in b"/", b"/zookeeper/tenants":
        assert api.admin.json("/ui/api/tenants")[1]["tenants"]
        api.member.tree.replace_acl(path, only(b"digest", digest_id(OWNER.encode())))
    assert [len(api.admin.json("/ui/api/tenants", user=user)[1]["tenants"]) for user in ("", OWNER)] == [0, 1]
