"""The difference between two states, and the order of the writes that remove it."""

import re

import pytest
from kazoo.exceptions import NoNodeError

from tests.cli.scene import facts
from tests.cli.subtree.states import AS_ANN, CONTAINER, EPHEMERAL, HIDDEN, TTL_MS, changes, counted, node, state, writes
from znoded.cli.subtree.plan import compare, plan_writes, with_counters
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.undo_plan import is_unfinished, only_deleted


def difference(then, now, skip_denied=False):
    return compare(state(then), state(now), skip_denied=skip_denied)


def plan(then, now, root="/", above="all", **options):
    return plan_writes(counted(difference(then, now)), AS_ANN, root, node("", above)._replace(path="/"), **options)


def test_each_pair_of_versions_of_a_znode():
    hashed = node("1", "bob? all:rw")
    for then, now, expected in [
        ("1", "1", ""),
        ("1", None, "created"),
        (None, "1", "deleted"),
        ("", node()._replace(value=None), "values"),
        (node("1", "ann bob"), node("1", "bob ann", czxid=8), ""),
        (node("1", "ann"), "2", "values acls"),
        (EPHEMERAL, None, ""),
        (EPHEMERAL, "1", "deleted"),
        (None, EPHEMERAL, ""),
        ("1", EPHEMERAL, "left"),
        (None, hashed, "deleted"),
        (node("2", "bob all:rw"), hashed, "values"),
        (hashed, node("2", "bob all:rw"), "values"),
        (node("", "bob?", ephemeral_owner=9), None, ""),
        (hashed, EPHEMERAL, "left"),
    ]:
        assert " ".join(changes(difference({"/a": then}, {"/a": now}))) == expected, (then, now)


def test_what_cannot_be_read_whole_is_refused_or_left_with_its_subtree():
    hashed = node("", "bob? all:r")
    others = [node("", "bob? all:r", **{name: 8}) for name in ("czxid", "ctime", "aversion")]
    pairs = [(HIDDEN, "1"), ("1", HIDDEN), (HIDDEN, None), (None, HIDDEN), (hashed, None), (hashed, ""), ("", hashed)]
    for old, new in [*pairs, *((hashed, each) for each in others)]:
        then = {"/a": old, "/a/old": old and "", "/a/old/deep": old and "", "/ab": "1"}
        now = {"/a": new, "/a/new": new and "", "/ab": "2"}
        with pytest.raises(Refusal, match=r"^/a: .*--skip-denied"):
            difference(then, now)
        assert changes(difference(then, now, skip_denied=True)) == {"values": "/ab", "left": "/a"}


def test_the_ancestors_of_what_stays_are_not_deleted():
    for held, named in (EPHEMERAL, []), (HIDDEN, ["/a/b/c/held"]):
        now = {"/": "", "/a": "", "/a/b": "", "/a/b/c": "", "/a/b/c/held": held, "/a/b/d": ""}
        found = difference({"/a": ""}, now, skip_denied=True)
        assert (found.deleted, sorted(found.left)) == (["/a/b/d"], ["/a/b", "/a/b/c", *named])
    assert changes(difference({}, {"/a/b": "", "/a/b/held": EPHEMERAL})) == {"left": "/a/b"}


def test_an_acl_that_the_history_has_lost_is_not_written():
    for now in None, "":
        with pytest.raises(Refusal, match=r"/a .*--from-backup"):
            difference({"/a": node("", "")}, {"/a": now})


def test_a_znode_is_replaced_if_it_is_missing_or_another_incarnation():
    now = {"/same": "2", "/zxid": node(czxid=8), "/time": node(ctime=8), "/gone": None}
    found = difference(dict.fromkeys(now, "1"), now)
    assert (found.replaced, found.guarded) == (["/zxid", "/time", "/gone"], ["/same", "/zxid", "/time"])


def test_a_counter_passes_every_number_that_was_given_out():
    for old, now, child, highest, expected in [
        (node(counter=9), None, "", 0, (0, 9)),
        (node(counter=9), node(counter=3), "x", 5, (4, 9)),
        (node(counter=9), node(counter=3), "x", 30, (4, 30)),
        (node(counter=9), node(counter=8), "x", 0, None),
        (node(counter=9), None, "n-0000000004", 0, (1, 9)),
        (node(counter=9), None, "n-0000000009", 0, (1, 10)),
        (node(), node(counter=3), "n-0000000023", 0, (4, 24)),
        (node(), node(counter=3), "n-0000000024", 0, None),
        (node(counter=21, kind=CONTAINER), None, "", 0, None),
        (node(counter=23), node(counter=3, kind=CONTAINER), "", 0, (3, 23)),
        (node(counter=24), node(counter=3, kind=CONTAINER), "", 0, None),
        (node(counter=24, kind=CONTAINER), node(), "", 0, (0, 24)),
        (node(counter=24, kind=CONTAINER), None, "x", 0, (1, 24)),
        (node(counter=24, kind=TTL_MS), None, "", 0, (0, 24)),
        (None, None, "n-0000000004", 0, None),
    ]:
        found = difference({"/q": old, f"/q/{child}": "" if child else None}, {"/q": now})
        found, far = with_counters(found, {"/q": highest}, 20)
        numbers = range(*expected or (0,))
        assert found.counters == ({"/q": numbers} if 0 < len(numbers) <= 20 else {}), (old, now, child)
        assert far == ({"/q": len(numbers)} if len(numbers) > 20 else {})


def test_what_frees_quota_comes_first_and_a_container_is_advanced_when_it_has_a_child():
    then = {"/a": node(counter=7), "/a/box": node(counter=3, kind=CONTAINER), "/a/box/in": "i"}
    then |= {"/a/grows": "12", "/a/q": node(counter=2), "/a/q/in": "j", "/a/shrinks": "123"}
    now = {"/a": node(counter=3), "/a/grows": "1", "/a/shrinks": "1234", "/a/x": node(kind=TTL_MS), "/a/x/y": ""}
    deletions = ["delete /a/x/y", "delete /a/x"]
    rest = [
        *("set /a/shrinks=123", "set /a/grows=12", "step /a 4", "step /a 5"),
        *("create /a/box= all", "create /a/box/in=i all", "create /a/q= all", "step /a/q 1", "create /a/q/in=j all"),
        *("step /a/box 2", "step /a/box 3"),
    ]
    assert writes(made := plan(then, now)) == deletions + rest
    assert [each.znode.path for each in made.writes if each.skips] == ["/a/x", "/a/box"]
    assert writes(plan(then, now, deletes_last=True)) == rest + deletions


def test_a_znode_that_is_created_empty_admits_the_caller_until_it_has_its_value():
    made = plan({"/a": node("1", "bob"), "/b": "2"}, {}, created_empty={"/a", "/b"})
    assert writes(made) == ["create /a= bob ann", "set /a=1", "create /b= all", "set /b=2", "acl /a bob"]


def test_an_acl_is_set_when_it_allows_the_other_writes_and_exposes_no_value():
    for old, new, write, first, last in [
        ("all", "ann", "set /a=2", "ann", ""),
        ("ann", "all", "set /a=2", "", "all"),
        ("ann", "ann:r", "set /a=2", "", "ann:r"),
        ("all", "bob", "set /a=2", "bob ann", "bob"),
        ("ann:ra", "all", "set /a=2", "ann:ra ann", "all"),
        ("ann:wa bob", "ann:w eve", "set /a=2", "ann:w ann", "ann:w eve"),
        ("ann", "all", "delete /a/b", "all", ""),
        ("all", "bob", "delete /a/b", "", "bob"),
        ("all:ra", "bob", "delete /a/b", "bob:ra ann", "bob"),
        ("ann:a", "bob", "", "bob", ""),
    ]:
        now = {"/a": node("1", old), "/a/b": "" if "delete" in write else None}
        made = plan({"/a": node("2" if "set" in write else "1", new)}, now)
        assert writes(made) == list(filter(None, [first and f"acl /a {first}", write, last and f"acl /a {last}"]))
        assert made.temporary == ("/a",) * bool(first and last)


def test_a_new_parent_admits_the_caller_until_its_children_are_there():
    then = {"/a": node("", "bob", kind=CONTAINER), "/a/b": node("", "all:c"), "/a/b/c": node("", "eve")}
    made = plan(then, {}, root="/a")
    assert (writes(plan(then, {})), plan(then, {}).temporary) == (writes(made), ("/a",))
    assert writes(made) == ["create /a= bob ann", "create /a/b= all:c", "create /a/b/c= eve", "acl /a bob"]
    assert (made.temporary, made.writes[-1].skips) == (("/a",), (NoNodeError,))
    with pytest.raises(Refusal, match=r"^/a: .*create"):
        plan(then, {}, root="/a/b")


def test_a_refusal_names_the_znode_and_the_permissions_that_it_lacks():
    closed = node("", "all:r")
    for then, now, *expected in [
        ({"/a": ""}, {}, "/", "create"),
        ({}, {"/a": ""}, "/", "delete"),
        ({"/a": ""}, {"/a": node("", "all:cdrw")}, "/a", "admin"),
        ({"/a": node("2", "all:r"), "/a/b": ""}, {"/a": closed}, "/a", "create", "write"),
        ({"/a": node("", "all:r", counter=2)}, {"/a": closed}, "/a", "create", "delete"),
        ({"/a": ""}, {"/a": "", "/a/b": closed, "/a/b/c": ""}, "/a/b", "delete"),
    ]:
        with pytest.raises(Refusal, match="--auth") as refusal:
            plan(then, now, above="all:r")
        assert facts(refusal.value) + re.findall("create|delete|write|admin", str(refusal.value)) == expected


def test_only_an_untouched_znode_with_the_temporary_acl_is_unfinished():
    for final in "all:c", "all:d":
        assert is_unfinished(node("1", f"{final} ann"), node("1", final), AS_ANN)
    touched = node("1", "bob ann", version=2), node("1", "bob ann", aversion=2), node("2", "bob ann")
    for now in *touched, node("1", "bob eve ann"), HIDDEN:
        assert not is_unfinished(now, node("1", "bob"), AS_ANN)
    assert not is_unfinished(node("1", "ann"), node("1", "bob"), AS_ANN)
    assert not is_unfinished(node("1", "all:cd ann"), node("1", "all:cd"), AS_ANN)


def test_deleted_only_creates_what_is_missing_and_names_what_differs():
    old = {"/a/q/job": "j", "/a/q": node("q", counter=9, children=4), "/a/kept/x/y": "y", "/a/lock": EPHEMERAL}
    old |= dict.fromkeys(("/a/acl", "/a/edited", "/a/equal", "/a/hidden", "/a/owner", "/a/value"), "")
    now = {"/a": "", "/a/q": node("q", czxid=8, counter=2), "/a/kept": "k", "/a/kept/x": "", "/a/other": HIDDEN}
    now |= {"/a/acl": node("", "ann", czxid=8), "/a/edited": "2", "/a/equal": node(czxid=8), "/a/hidden": HIDDEN}
    now |= {"/a/owner": node(czxid=8, ephemeral_owner=9), "/a/value": node("2", czxid=8)}
    old["/a/half"], now["/a/half"] = node("", "bob"), node("", "bob ann", czxid=8)
    found = only_deleted(state(old), state(now), "/a", AS_ANN, skip_denied=False)
    left = "/a/acl /a/hidden /a/owner /a/value"
    assert changes(found) == {"created": "/a/kept/x/y /a/q/job", "acls": "/a/half", "left": left}
    assert (found.guarded, sorted(found.replaced)) == (["/a/half"], ["/a/half", "/a/kept/x/y", "/a/q", "/a/q/job"])
    assert counted(found).counters == {"/a/q": range(3, 9)}


def test_deleted_only_creates_nothing_below_a_hidden_parent():
    for old, now in (None, None), ("", HIDDEN):
        arguments = state({"/a/b": old, "/a/b/c": ""}), state({"/a": "", "/a/b": now}), "/a", AS_ANN
        with pytest.raises(Refusal, match=r"^/a/b: "):
            only_deleted(*arguments, skip_denied=False)
        found = only_deleted(*arguments, skip_denied=True)
        assert (changes(found), found.replaced) == ({"left": "/a/b"}, [])
