"""`znoded apply`: its scope, the ACLs and counters that it gives, and what it reports."""

from pathlib import Path

import pytest
from kazoo.exceptions import BadArgumentsError, ConnectionDropped, NoAuthError, UnimplementedError
from kazoo.handlers.threading import KazooTimeoutError

from tests.cli.in_memory import ALWAYS, WRITES
from tests.cli.running import Znoded
from tests.cli.scene import ANN, dump, entries, facts
from tests.cli.subtree.states import EPHEMERAL, HIDDEN, node, state
from znoded.cli.subtree.dump_format import Entry, parse_dump
from znoded.cli.subtree.footprint import Footprint, only_arguments
from znoded.cli.znodes.exclusions import Exclusions
from znoded.cli.znodes.source import Source, exposing_links, scope_of
from znoded.jute.ops import Op


@pytest.fixture
def scene(scene):
    scene.server.has_admin = False
    return scene


def test_an_exclusion_wins_over_a_deletion_which_wins_over_the_source_and_its_ignored_files():
    paths = "/ /file /gap /gap/file /gap/x /old /old/in /old/in/keep /old/in/keep/x /old/y"
    before = state(dict.fromkeys(paths.split(), "") | {"/e": EPHEMERAL, "/h": HIDDEN})
    files = {path: Entry(path) for path in ("/", "/file", "/gap", "/gap/file")}
    source = Source(files, {}, ignored=["/gap", "/absent"])
    for prune, unwanted, *expected in [
        (False, "", "", "", "/old/y"),
        (True, "", "/old/y /e /h", "/gap", ""),
        (False, "/file /gap/x", "/file /gap/x", "", "/old/y"),
        (True, "/gap", "/gap /gap/file /gap/x /old/y /e /h", "", ""),
        (False, "/old", "/old/y", "/old/in/keep", ""),
        (False, "/old/in/keep/x", "", "/old/in/keep/x", "/old/y"),
    ]:
        given, now, left, extra = scope_of(source, before, Exclusions("/", ["keep"]), unwanted.split(), prune=prune)
        assert [" ".join(each) for each in ([path for path in now if path not in given], left, extra)] == expected
        assert all(entry == files.get(path) and path in now for path, entry in given.items())
        assert not {"/gap/x", "/old/in/keep/x"} & given.keys()


def test_a_link_exposes_a_value_by_the_acls_that_will_hold():
    before = state({"/secret": "", "/kept": node("", "ann"), "/unwritten": ""})
    wanted = state({"/secret": node("", "ann"), "/a": "", "/b": "", "/c": ""})
    source = Source({}, {}, aliases=[{"/a", "/secret", "/unwritten"}, {"/b", "/kept"}, {"/c", "/absent"}])
    assert list(exposing_links(source, before, wanted)) == [("/a", "/secret"), ("/b", "/kept")]


@pytest.mark.parametrize("given", ["", "all:cdrw"])
def test_an_acl_comes_from_the_dump_the_znode_the_option_or_the_parent(scene, given):
    scene.put(old := {"/p": ("top", "ann bob"), "/p/kept": ("old", "ann eve")})
    options = [*(f"--acl={each}" for each in entries(given)), *ANN]
    file = dump({"/kept": "1", "/own": ("2", "auth"), "/own/x": "3", "/e": {"ephemeral": True}})
    scene.znoded.ok("apply", "/p", "-", *options, stdin=file)
    scene.znoded.ok("apply", "/p/new/x", "-", *options, stdin=dump({}))
    new = {"/p/kept": ("1", "ann eve"), "/p/own": ("2", "ann"), "/p/own/x": ("3", given or "ann")}
    assert scene.state() == old | new | dict.fromkeys(("/p/new", "/p/new/x"), ("", given or "ann bob"))


def test_the_report_of_a_dry_run(scene):
    scene.put(was := {"/a/same": "1", "/a/x": "", "/a/y": "", "/a/hidden": ("", "bob"), "/a": ""})
    command, file = ("apply", "/a", "-", "-n"), dump({"/same": "1", "/new": "2"})
    report = {name: [] for name in ("delete", "value", "acl", "counter", "leave")}
    report |= {"path": "/a", "dry_run": True, "changed": True, "atomic": True, "undo": None, "denied": ["/a/hidden"]}
    report["ignored"] = []
    report |= {"create": [{"path": "/a/new", "value": "2", "acl": entries("all")}], "extra": ["/a/x", "/a/y"]}
    assert scene.run(*command, stdin=file) == (0, report, ["/a/hidden"])
    done = scene.znoded(*command, stdin=file)
    assert (facts(done.out), facts(done.err)) == (["/a/new 2", "/a 1 0 0 0"], ["/a/hidden", "2 /a/x"])
    assert ("dry run" in done.out, scene.state()) == (True, was)


def test_options_that_contradict_each_other(scene):
    only = only_arguments(Footprint(chroot="/chroot"))
    for option in "--prune", "--delete=/a/b", "--exclude=b", "--acl=world:anyone:r":
        assert scene.znoded("apply", "/a", "-", *only, option, stdin=dump({})).status == 2
    for outside in "/ab", "/":
        assert scene.znoded("apply", "/a", "-", "--delete=/a/b", "--delete", outside, stdin=dump({})).status == 2


def test_an_empty_source_is_refused_only_if_pruning_would_delete(scene):
    scene.fill("/a", 3)
    assert scene.refusal("apply", "/a", "-", "--prune", stdin=dump({"/": "own", "/d/.gitkeep": ""})) == ["3"]
    for path, option in ("/a/000", "--prune"), ("/a", "--delete=/a/001/"):
        scene.znoded.ok("apply", path, "-", option, stdin=dump({}))
    assert list(scene.state()) == ["/a", "/a/000", "/a/002"]


def test_gaps_near_the_root_are_named_first(scene, monkeypatch):
    monkeypatch.setattr("znoded.cli.znodes.source.MAX_SHOWN_GAPS", 2)
    denied = {"ephemeral": True, "next_sequence": 2**31 - 1}
    gaps = dict.fromkeys(("/a/1", "/a/2", "/a/3", "/z", "/y"), denied)
    assert scene.refusal("apply", "/", "-", stdin=dump(gaps)) == ["/y /z 3"]
    assert scene.refusal("apply", "/", "-", "--prune", stdin=dump(gaps, partial=True)) == ["/ /y 4"]
    assert scene.refusal("apply", "/", "-", "--delete=/a", "--exclude=y", stdin=dump(gaps)) == ["/z"]


def test_counters_come_from_a_dump_and_back_with_an_undo(scene):
    scene.advance("/a/near", 1)
    file = dump({"/near": {"next_sequence": 4}, "/far": {"next_sequence": 5}, "/plain": ""})
    command = "apply", "/a", "-", "--max-sequence-steps", 3
    assert scene.refusal(*command, stdin=file) == ["/a/far 5 5"]
    assert scene.run(*command, "--allow-sequence-reuse", stdin=file).err == ["/a/far 5"]
    scene.run("apply", "/a", "-", "--delete", "/a/near", stdin=dump({}))
    scene.undo()
    assert [scene.counter(path) for path in ("/a/near", "/a/far", "/a/plain")] == [4, 0, 0]


def test_what_is_hidden_or_ephemeral_is_left_with_all_below_it_only_when_asked(scene):
    scene.put({"/hidden": ("", "bob")})
    scene.client.create("/lock", ephemeral=True)
    was, file = scene.state(), dump({"/hidden/x/y": "1", "/lock": "2", "/lock/x": "3"})
    assert scene.refusal("apply", "/", "-", "--skip-denied", stdin=file) == ["/hidden", "/lock"]
    report = scene.run("apply", "/", "-", "--skip-denied", "--exclude=lock", stdin=file).out
    assert ([each["path"] for each in report["leave"]], report["undo"]) == (["/hidden"], None)
    assert scene.state() == was


def test_a_dry_run_checks_what_is_above_the_root(scene):
    scene.put({"/closed": ("", "all:r"), "/hidden": ("", "all:c")})
    assert scene.refusal("apply", "/closed/a", "-", "-n", stdin=dump({})) == ["/closed"]
    assert scene.refusal("apply", "/hidden/a", "-", "-n", stdin=dump({})) == ["/hidden/a"]
    assert facts(Znoded(f"{scene.hosts}/no").fails("apply", "/a", "-", "-n", stdin=dump({}))) == ["/chroot/no"]


def test_a_temporary_acl_needs_a_known_identity(scene):
    scene.server.before(Op.WHO_AM_I, UnimplementedError, times=ALWAYS)
    assert scene.refusal("apply", "/a", "-", stdin=dump({"/b": ("", "bob"), "/b/c": ""})) == ["/a/b"]
    assert scene.run("apply", "/a", "-", stdin=dump({})).status == 0


def test_the_saved_znodes_are_the_changed_ones_and_the_emptied_parents(scene):
    scene.put(dict.fromkeys(("/a/emptied/in/x", "/a/refilled/x", "/a/shared/x", "/a/shared/y", "/a/shared/z"), "old"))
    scene.put({"/a/hashed": ("old", "bob all:rw"), "/a/secret": ("old", "ann"), "/a/leaf": ""})
    options = [f"--delete=/a/{name}/x" for name in ("emptied/in", "refilled", "shared")]
    file = dump({"/refilled/y": "", "/hashed": "new", "/secret": "new", "/leaf/x": ""})
    scene.run("apply", "/a", "-", "--show-values", *options, *ANN, stdin=file)
    _, top, name, _, footprint, *rest = scene.printed[0]
    saved = {each.path: bool(each.acl) for each in parse_dump(Path(name).read_bytes()).entries}
    with_acl = "/emptied", "/emptied/in", "/emptied/in/x", "/refilled/x", "/secret", "/shared/x"
    assert (top, saved, footprint[:2]) == ("/a", dict.fromkeys(with_acl, True) | {"/hashed": False}, "1.")
    assert rest == ["--cluster-id", scene.server.cluster_id, "--hosts", scene.hosts]


@pytest.mark.parametrize(
    ("error", "times", "transactions"),
    [
        (ConnectionDropped, 1, 1),
        (NoAuthError, ALWAYS, 1),
        (ConnectionDropped, ALWAYS, 3),
        (BadArgumentsError, ALWAYS, 3),
    ],
)
def test_only_two_refusals_of_its_size_split_a_change(scene, error, times, transactions):
    scene.server.before(Op.EXISTS, error, containing="\0" * 100, times=times)
    report = scene.run("apply", "/", "-", stdin=dump(files := dict.fromkeys(("/a", "/b", "/c"), "v" * 500))).out
    assert (report["atomic"], sum(len(scene.server.sent(op)) for op in WRITES)) == (transactions == 1, transactions)
    assert scene.state() == files


def test_a_stop_says_what_was_written(scene):
    scene.put({"/a": "", "/b": ""})
    file = dump({"/a": ("", "all bob"), "/b": ("", "all bob"), "/c": ""})
    scene.server.before(WRITES, lambda: scene.put({"/c": "theirs"}))
    assert scene.run("apply", "/", "-", stdin=file) == (1, None, ["0 0 0 2", "", "", "/c"])
    scene.server.before(WRITES, KazooTimeoutError)
    message = scene.znoded("apply", "/", "-", stdin=file).err
    assert (facts(message), message.count("--timeout")) == (["", "/c"], 2)


def test_the_history_serves_for_an_undo_unless_a_deleted_acl_is_hidden(scene):
    scene.server.has_admin = True
    scene.put({"/a/deep/1": "", "/a/deep/2": ("", "bob all:r"), "/a/hidden": ("", "bob")})
    scene.run("apply", "/a", "-", stdin=dump({"/deep/1": "new", "/deep/3": ""}))
    assert (scene.printed[0][:2], scene.printed[0][-1]) == (["revert", "/a/deep"], scene.server.admin_url)
    assert scene.run("apply", "/a", "-", "--delete=/a/deep", *ANN, stdin=dump({})).err == ["/a/hidden", "/a/deep/2"]
    assert scene.refusal(*(undo := scene.printed[-1]), *ANN)[0].startswith("/a/deep/2")
    scene.znoded.ok(*undo, "--narrow-acls", *ANN)
    assert scene.state()["/a/deep/2"] == ("", "all:r ann")


@pytest.mark.parametrize("letter", "az")  # first or last in the plan
def test_the_largest_write_must_fit_into_a_request(scene, letter):
    scene.server.before(Op.EXISTS, BadArgumentsError, containing="\0" * 1300, times=ALWAYS)
    long = "/" + letter * 700
    file = dump({"/null": {"value": None}, "/value": "v" * 1100, long: "v" * 700, "/" + "p" * 900: ""})
    ((path, size),) = map(str.split, scene.refusal("apply", "/", "-", stdin=file))
    assert (path, 1400 < int(size) < 1500) == (long, True)


def test_a_plan_is_in_the_order_of_a_walk(scene):
    report = scene.run("apply", "/", "-", "-n", stdin=dump({"/a-b": "", "/a/b": ""})).out
    assert [each["path"] for each in report["create"]] == ["/a", "/a/b", "/a-b"]
