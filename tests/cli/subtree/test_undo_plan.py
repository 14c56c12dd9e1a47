"""What an undo takes back, for each thing that another client may have done since; and its footprint."""

from dataclasses import replace
from pathlib import Path
from random import Random
from unittest.mock import Mock

import pytest
from click import BadParameter

from tests.cli.scene import acl
from tests.cli.subtree.states import AS_ANN, EPHEMERAL, HIDDEN, changes, counted, node, state, writes
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree.footprint import Footprint, acl_checksum, only_arguments, parse_footprint, value_checksum
from znoded.cli.subtree.plan import compare, plan_writes
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.undo_plan import undo_difference

REVISION = 50
LEFT = ["leave /a"]


def new(*arguments, **fields):
    """A znode that was created after the command began."""
    return node(*arguments, czxid=REVISION + 1, **fields)


def footprint_of(before, after):
    return Footprint.of(compare(state(after), state(before), skip_denied=False), AS_ANN, Connection(), REVISION)


def undone(before, after, now, *, old=None, root="/", skip_denied=True, **fields):
    footprint, top = replace(footprint_of(before, after), **fields), {"/": ""}
    old = state(top | (before if old is None else old))
    return undo_difference(footprint, root, old, state(top | now), AS_ANN, skip_denied=skip_denied)


def steps(*arguments, **options):
    found = counted(undone(*arguments, **options))
    return writes(plan_writes(found, AS_ANN, "/")) + [f"leave {path}" for path in sorted(found.left)]


def test_a_deleted_znode_replaces_only_a_placeholder():
    for now, expected in [
        (None, ["create /a=old all:rw"]),
        (new(), ["acl /a all:rw", "set /a=old"]),
        (new("old", "all:rw ann"), ["acl /a all:rw"]),
        (new("old", "all:rw"), []),
        (node("never deleted", czxid=REVISION), []),
        *((each, LEFT) for each in (new("theirs"), new("", "ann"), new(version=2), new(aversion=2), HIDDEN)),
        (new(ephemeral_owner=9), LEFT),
    ]:
        assert steps({"/a": node("old", "all:rw")}, {}, {"/a": now}) == expected, now
    assert steps({"/a": ""}, {}, {}, old={}) == steps({"/a": ""}, {}, {}, old={"/a": HIDDEN}) == LEFT
    assert steps({"/a": ""}, {}, {"/a": new()}, old={"/a": EPHEMERAL}) == []


def test_an_old_value_comes_back_if_nobody_has_changed_it_or_gained_access():
    before, after = {"/a": node("old", "ann bob")}, {"/a": node("new", "ann bob")}
    for now, expected in [
        (node("new", "ann bob"), ["set /a=old"]),
        (node("new", "ann bob?"), ["set /a=old"]),
        (node("new", "ann"), ["set /a=old"]),
        (node("old", "ann bob"), []),
        *((each, LEFT) for each in (node("theirs", "ann bob"), node("new", "ann bob eve:r"), None, HIDDEN)),
    ]:
        assert steps(before, after, {"/a": now}) == expected, now
    assert steps(before, after, after, old={}) == steps(before, after, after, old={"/a": HIDDEN}) == LEFT
    assert steps(before, after, after, old={"/a": node("old", "")}) == ["set /a=old"]


def test_an_old_acl_replaces_only_the_final_or_the_temporary_one():
    before, after = {"/a": node("", "here:a bob:cr")}, {"/a": node("", "here:a bob:rw")}
    back = ["acl /a here:a bob:cr"]
    for now, expected in {"here:a bob:rw": back, "here:a bob:r ann": back, "here:a": [], "all": LEFT}.items():
        assert steps(before, after, {"/a": node("", now)}) == expected, now


def test_a_created_znode_is_deleted_only_as_it_was_written():
    theirs = node("1", "bob", czxid=REVISION), new("2", "bob"), new("1"), new("1", "bob", children=1), HIDDEN
    own = new("1", "bob"), new("1", "bob?"), new("1", "bob ann")
    for versions, expected in (theirs, LEFT), (own, ["delete /a"]), ([None], []):
        for now in versions:
            assert steps({}, {"/a": node("1", "bob")}, {"/a": now}) == expected, now


def test_an_empty_new_parent_stays_if_the_acl_above_forbids_its_deletion():
    for above, value, stays in (
        (node("", "all:cr"), "", True),
        (HIDDEN, "", True),
        (HIDDEN, "1", False),
        ("", "", False),
    ):
        after = {"/a": new(value, children=2), "/a/b": new(), "/a/c": new(), "/leaf": new()}
        found = undone({}, after, after | {"/": above})
        assert (found.deleted, list(found.left)) == (list(after)[stays:], ["/a"] * stays)
    after = {"/a": new("", "all:cr", children=1), "/a/b": new(children=1), "/a/b/c": new()}
    assert undone({}, after, after).deleted == list(after)


def test_an_unreadable_znode_is_refused_by_default():
    for before, after in ({"/a": "1"}, {}), ({"/a": "1"}, {"/a": "2"}), ({}, {"/a": "2"}):
        with pytest.raises(Refusal, match=r"^/a: "):
            undone(before, after, {"/a": HIDDEN}, skip_denied=False)


def test_missing_parents_come_back_as_they_were_or_as_the_znode_above():
    old = {"/a": node("1", "ann"), "/a/b/c": "3"}
    assert steps({"/a/b/c": "3"}, {}, {}, old=old) == ["create /a=1 ann", "create /a/b= ann", "create /a/b/c=3 all"]


def test_a_refilled_parent_gets_its_counter_and_only_written_znodes_are_guarded():
    before = {"/q/job": "", "/r/job": "", "/s/acl": "", "/s/value": "1"}
    after = {"/s/acl": node("", "ann"), "/s/new": new(), "/s/value": "2"}
    old = before | {"/q": node(counter=9), "/s": node(counter=5)}
    found = undone(before, after, after | {"/q": new("theirs", counter=2), "/r": "", "/s": new()}, old=old)
    assert (counted(found).counters, sorted(found.replaced)) == ({"/q": range(3, 9)}, ["/q", "/q/job", "/r/job"])
    assert (sorted(found.guarded), found.is_move) == (list(after), False)


def test_an_undo_stays_within_its_root():
    before = {"/a": "", "/a/b": "", "/ab": "", "/v": "1"}
    after = {"/n": new(), "/v": node("2", "ann")}
    assert changes(undone(before, after, after, root="/a")) == {"created": "/a /a/b"}
    assert changes(undone({}, {}, {}, old=before, root="/a", deletes_all=True)) == {"created": "/a /a/b"}


def test_a_landmark_must_be_there_with_its_creation_time():
    for mark in node(ctime=70), HIDDEN:
        assert undone({"/a": ""}, {}, {"/mark": mark}, landmarks={"/mark": 70}).created == ["/a"]
    for mark in node(ctime=71), None:
        with pytest.raises(Refusal, match="/mark"):
            undone({"/a": ""}, {}, {"/mark": mark}, landmarks={"/mark": 70})


def test_a_move_back_loses_no_value_and_opens_nothing():
    before, copy = {"/a": node("1", "ann bob", counter=1)}, new("1", "ann bob")
    back, both = ["create /a=1 ann bob", "step /a 1"], ["leave /a", "leave /b"]
    for at_source, at_target, expected in [
        (None, copy, ["delete /b", *back]),
        (None, new("1", "ann bob?"), ["delete /b", *back]),
        (None, new("1", "ann bob", counter=2), ["delete /b", *back, "step /a 2"]),
        (None, new("1", "ann eve"), ["create /a=1 ann", "step /a 1", "leave /b"]),
        (None, new("1", "eve"), [*back, "leave /b"]),
        (None, new("1", "all"), [*back, "leave /b"]),
        (None, None, LEFT),
        (new(), None, []),
        (None, HIDDEN, both),
        (new("theirs"), copy, both),
        (new("1", ephemeral_owner=9), copy, both),
        (new("1", "ann bob"), copy, ["delete /b"]),
    ]:
        now = {"/a": at_source, "/b": at_target}
        assert steps(before, {"/b": copy}, now, moved=("/a", "/b")) == expected, now
    for old, source in ({}, "1"), ({"/a": HIDDEN}, None):
        assert steps(before, {"/b": copy}, {"/a": source, "/b": copy}, old=old, moved=("/a", "/b")) == both


def test_a_limited_footprint_is_that_of_the_smaller_change():
    def of(*tops):
        before = {f"{top}/{name}": "1" for top in tops for name in ("deleted", "changed")}
        return footprint_of(before, {f"{top}/{name}": node("2", "ann") for top in tops for name in ("new", "changed")})

    assert of("/a", "/b").limited_to(of("/a").paths | {"/other"}) == of("/a")
    part = Footprint(deletes_all=True).limited_to(["/b", "/a"])
    assert (part.deleted, part.deletes_all) == (["/a", "/b"], False)


def test_the_checksums_of_a_printed_command_stay_valid():
    assert [value_checksum(each) for each in (None, b"", b"abc")] == ["null", "e3b0c442", "ba7816bf"]
    assert acl_checksum(acl("all:w ann:r")) == value_checksum(b'[[1, "digest", "ann"], [2, "world", "anyone"]]')


@pytest.mark.parametrize(("is_terminal", "inline_bytes", "file_bytes"), [(True, 1500, 2500), (False, 24_000, 30_000)])
def test_a_long_footprint_goes_into_a_file(tmp_path, monkeypatch, is_terminal, inline_bytes, file_bytes):
    monkeypatch.setattr("sys.stderr", Mock(isatty=lambda: is_terminal))
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    for size_bytes, is_file in (inline_bytes, False), (file_bytes, True):
        footprint = Footprint(revision=5, deleted=[Random(0).randbytes(size_bytes).hex()])
        option, text = only_arguments(footprint)
        assert (option, text.startswith(str(tmp_path)), parse_footprint(text)) == ("--only", is_file, footprint)
    Path(text).write_text("2" + Path(text).read_text()[1:])
    with pytest.raises(BadParameter):
        parse_footprint(text)


def test_a_footprint_names_the_tree_that_it_is_for():
    connection = Connection("127.0.0.1:1,127.0.0.1:2/own", cluster_id="aa")
    same = Footprint("aa", "/own", hosts=["127.0.0.1:2", "127.0.0.1:3"])
    replace(same, cluster_id="").require_same_tree(connection)
    for fields, named in ({"cluster_id": "bb"}, "bb"), ({"chroot": "/x"}, "/x"), ({"hosts": ["h:3"]}, "h:3"):
        with pytest.raises(Refusal, match=named):
            replace(same, **fields).require_same_tree(connection)


def test_a_move_back_names_only_the_copies_that_stay():
    before, after = {"/a": "", "/a/x": "1"}, {"/b": new(children=1), "/b/x": new("1")}
    found = undone(before, after, after | {"/a": new("theirs")}, moved=("/a", "/b"))
    assert (changes(found), found.is_move) == ({"created": "/a/x", "deleted": "/b/x", "left": "/a /b"}, True)
