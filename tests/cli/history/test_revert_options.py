"""What `znoded revert` reports, and how it passes its options on."""

import re
import sys
from pathlib import Path
from unittest.mock import ANY

import pytest
from kazoo.exceptions import BadArgumentsError, NoAuthError
from kazoo.handlers.threading import KazooTimeoutError

from tests.cli.history.reverting import backup_of, forget
from tests.cli.in_memory import ALWAYS, WRITES
from tests.cli.running import Znoded, connected
from tests.cli.scene import ANN, commands, facts
from znoded.cli.backup.source import BackupSource
from znoded.cli.history import revert
from znoded.cli.subtree import writer
from znoded.cli.subtree.dump_format import parse_dump
from znoded.jute.ops import Op

pytestmark = pytest.mark.tier("ci")


def during_the_question(scene, action):
    pending = [action]
    scene.server.clear_hooks()
    scene.server.before(Op.SYNC, lambda: sys.stdin.buffer.tell() and pending and pending.pop()(), times=ALWAYS)


@pytest.fixture
def backed_up(scene):
    """Another cluster, which has /q/job."""
    with connected((server := scene.server.network.start()).address) as client:
        client.create("/chroot/q/job", b"saved", makepath=True)
    return server


def test_options_that_contradict_each_other(scene):
    for options in (
        "",
        "--to=1 --from-backup=x",
        f"--to=1 --identity={__file__}",
        "--to=1 --s3-endpoint=x",
        "--to=1 --json",
    ):
        assert scene.znoded("revert", "/a", *options.split()).status == 2


def test_the_report_has_the_options_and_an_undo_only_after_a_change(scene):
    then = scene.put({"/a/b": "1"})
    time_ms = scene.clock.now_ms
    scene.delete("/a/b")
    common = dict.fromkeys(("delete", "create", "value", "acl", "counter", "leave"), ANY)
    common |= {
        "path": "/a",
        "revision": then,
        "time_ms": time_ms,
        "dry_run": False,
        "deleted_only": False,
        "undo": None,
    }
    command = "revert", "/a", "--to", then, "-y"
    assert (scene.run(*command, "-n"), list(scene.state())) == ((0, common | {"dry_run": True}, []), ["/a"])
    outcome = scene.run(*command, "--deleted-only")
    assert outcome == (0, common | {"deleted_only": True, "undo": " ".join(["znoded", *scene.printed[0]])}, [])
    assert (scene.printed[0][1], "--skip-denied" in scene.printed[0]) == ("/a/b", False)
    assert scene.run(*command) == (0, common, [])


@pytest.mark.parametrize("kind", ["whole", "deleted-only", "undo"])
def test_the_plan_and_the_outcome_have_their_counts(scene, kind):
    scene.fill("/a", 3)
    scene.run("find", "/a", "--delete")
    left = "/a/lock" if kind == "whole" else "/a/000"
    if kind == "whole":  # it refuses a path that an ephemeral occupies
        scene.client.create("/a/000")
    scene.client.create("/a/lock/holder" if kind == "whole" else left, ephemeral=True, makepath=True)
    undo, then = scene.printed[0], scene.printed[0][3]
    command = {"whole": undo[:4], "deleted-only": [*undo[:4], "--deleted-only"], "undo": undo}[kind]
    dry, done, again = (scene.znoded.ok(*command, flag) for flag in ("-n", "-y", "-y"))
    plan = ["/a/001", "/a/002", left, f"/a {then} 2 0 0 0 1"]
    outcome = {"whole": f"/a {then} 1", "deleted-only": f"/a 2 {then} 1", "undo": "/a 1"}[kind]
    assert (facts(dry), facts(done)) == (plan, [*plan, outcome])
    assert facts(again) == [left, "/a" if kind == "undo" else f"/a {then}"]
    assert ("dry run" in dry, "dry run" in done, "znoded revert /a " in done) == (True, False, True)


def test_a_mistyped_path_gets_a_hint_from_then_or_from_since(scene):
    then = scene.put({"/app/orders": ""})
    scene.put({"/invoices": ""})
    scene.delete("/app", "/invoices")
    for path, meant in ("/App/orders", "/app/orders"), ("/invoice", "/invoices"):
        assert scene.run("revert", path, "--to", then, "-n").err == [f"{path} {meant}"]


def test_the_question_names_the_cluster(scene, tmp_path):
    then, server = scene.put({"/a": ""}) - 1, scene.server
    (profile := tmp_path / "p.toml").write_text(f"hosts = '{scene.hosts}'")
    for path, options, *expected in [
        ("/a", ["--profile", profile], scene.hosts, True),
        ("/a", ["--profile", profile, "--hosts", scene.hosts], scene.hosts, False),
        ("/chroot/a", ["--admin", server.admin_url], server.admin_url, False),
    ]:
        prompt = Znoded()("revert", path, "--to", then, *options, stdin=b"yep\n").err
        assert (f"{server.cluster_id} at {expected[0]}" in prompt, "profile" in prompt) == (True, expected[1])
    assert scene.state() == {"/a": ""}


def test_only_ephemerals_may_change_during_the_question(scene):
    then = scene.put({"/a/kept": ""})
    scene.put({"/a/new": ""})
    command = "revert", "/a", "--to", then
    during_the_question(scene, lambda: scene.client.set_acls("/a/kept", scene.client.get_acls("/a")[0]))
    assert facts(scene.znoded(*command, stdin=b"y\n").err)[-1] == "/a/kept"
    during_the_question(scene, lambda: scene.server.refuse("/znode", 500))
    message = scene.znoded(*command, stdin=b"y\n").err
    assert ("500" in message, "--from-backup" in message) == (True, False)
    during_the_question(scene, lambda: scene.client.create("/a/lock", ephemeral=True))
    (undo,) = commands(scene.znoded(*command, stdin=b" YES \n").err)
    assert (list(scene.state()), int(undo[3])) == (["/a", "/a/kept", "/a/lock"], scene.client.exists("/a/lock").czxid)
    during_the_question(scene, lambda: scene.put({"/a": "theirs"}))
    assert (scene.znoded(*undo, stdin=b"y\n").status, "/a/new" in scene.state()) == (0, True)


def test_deleted_only_beside_an_undo_and_beside_later_deletions(scene):
    scene.put(dict.fromkeys(("/a/1", "/a/2", "/a/3", "/a/4"), ""))
    scene.run("find", "/a", "--name", "[12]", "--delete")
    undo = scene.printed[0]
    scene.delete("/a/3")

    def created(*words):
        return [each["path"] for each in scene.run(*words, "--deleted-only", "-n").out["create"]]

    assert created(*undo) == ["/a/1", "/a/2"]
    scene.server.before("/znode/changes", lambda: scene.advance("/a", 1))
    assert created(*undo[:4]) == ["/a/1", "/a/2", "/a/3"]
    scene.run("rm", "-r", "/a")
    assert created(*scene.printed[0]) == ["/a", "/a/4"]


@pytest.mark.parametrize("flags", [[], ["--deleted-only"]])
def test_a_chroot_comes_back_but_no_parent_that_is_hidden(scene, flags):
    then = scene.put(was := {"/p": ("1", "ann"), "/p/q": "2", "/p/q/a": "3"})
    scene.delete("/")
    command = "revert", "/p/q/a", "--to", then, "-y", *flags
    assert scene.refusal(*command, "--skip-denied")[-1] in ("/p", "/p/q")
    assert (scene.run(*command, *ANN).status, scene.state()) == (0, was)


def test_deleted_only_leaves_the_servers_subtree_alone(scene):
    then, scene.client.chroot = scene.revision, ""
    scene.advance("/zookeeper/quota", 1)
    assert Znoded(scene.server.address).json("revert", "/", "--to", then, "--deleted-only", "-n")["create"] == []


@pytest.mark.parametrize("route", ["/znode/changes", "/znode/counters"])
def test_a_history_that_is_compacted_meanwhile_changes_nothing(scene, route):
    then = scene.put({"/a": ""})
    forget(scene.server)
    scene.delete("/a")
    command = "revert", "/a", "--to", then, "--deleted-only"
    assert scene.run(*command, "-n")[::2] == (0, [])
    scene.server.rewrite(route, lambda answer: answer | {"oldest_revision": then + 1})
    assert re.search(f" {then};.*--from-backup", scene.znoded.fails(*command, "-y"))


def test_counters_since_the_revision_are_asked_for_in_parts(scene, monkeypatch):
    monkeypatch.setattr(revert, "PATHS_BYTES", 39)
    scene.advance("/a", 6)
    scene.delete("/a")
    then = scene.put(dict.fromkeys(counters := {"/a": 1, "/b": 2, "/c": 4, "/d": 3, "/e": 1}, ""))
    for path, count in counters.items():
        scene.advance(path, count)
    scene.delete(*counters)
    options = "--max-sequence-steps", 3, "--allow-sequence-reuse"
    assert scene.run("revert", "/", "--to", then, "-y", *options).err == ["/c 4"]
    assert {path: scene.counter(path) for path in counters} == counters | {"/c": 0}
    assert [body.count(b"/chroot") for body in scene.server.sent("/znode/counters")] == [3, 2]


@pytest.mark.parametrize("is_emptied", [False, True])
def test_a_queue_from_a_backup_before_the_history_may_not_repeat_numbers_unasked(scene, backed_up, is_emptied):
    with connected(backed_up.address) as client:
        path = client.create("/chroot/q/jobs/job-", sequence=True, makepath=True)
        if is_emptied:
            client.delete(path)
    scene.advance("/other", 5)
    forget(scene.server)
    command = "revert", "/q", "--from-backup", "folder", "-y"
    with backup_of(backed_up, scene.server.cluster_id):
        assert scene.refusal(*command)[0].startswith("/q/jobs ")
        assert scene.run(*command, "--allow-sequence-reuse").status == 0


def test_a_backup_gets_the_counters_of_the_whole_history_and_names_what_is_unknown(scene, backed_up):
    scene.advance("/q", 3)
    scene.delete("/q")
    command = "revert", "/q", "--from-backup", "folder", "-n"
    with backup_of(backed_up, scene.server.cluster_id):
        _, report, warnings = scene.run(*command)
        assert (report["revision"], report["counter"], warnings) == (backed_up.tree.zxid, [{"path": "/q", "to": 3}], [])
        assert re.search(rf"yesterday.* {backed_up.tree.zxid}\)", scene.znoded.ok(*command))
        forget(scene.server)
        assert [str(scene.revision), ""] == scene.run(*command, "--deleted-only").err
    scene.put({"/q/job": "newer"})
    with backup_of(backed_up, backed_up.cluster_id):
        assert re.fullmatch(f".*{backed_up.cluster_id}.*{scene.server.cluster_id}.*\n", scene.znoded(*command).err)


@pytest.mark.parametrize(("place", "repeated"), [("folder", "newest.backup"), ("-", "-")])
def test_the_command_for_the_rest_has_the_same_backup_and_options(scene, backed_up, monkeypatch, place, repeated):
    monkeypatch.setattr(writer, "FIRST_BATCH_WRITES", 1)
    options = ["--identity", __file__, "--s3-endpoint", "http://127.0.0.1:1", "--deleted-only", "--skip-denied"]
    options += ["--max-sequence-steps", "7", "--allow-sequence-reuse"]
    scene.advance("/other", 3)
    forget(scene.server)
    scene.server.before(WRITES, lambda: scene.put({"/q/job": "theirs"}), skip=1)
    with backup_of(backed_up) as read:
        assert scene.run("revert", "/q", "--from-backup", place, *options, "-y").status == 1
    assert read.call_args.args[0] == BackupSource(place, *options[1:4:2])
    _undo, corrected, rest = scene.printed
    assert (rest[:-6], "--skip-denied" in corrected) == (["revert", "/q", "--from-backup", repeated, *options], True)
    assert len(list(scene.server.network.directory.glob("znoded-revert-*"))) == (place == "-")


def test_a_value_that_is_too_large_is_refused_before_any_change(scene):
    then = scene.put({"/a/1": "small", "/a/2": "v" * 3000})
    scene.delete("/a")
    scene.server.before(Op.EXISTS, BadArgumentsError, containing="\0" * 100, times=ALWAYS)
    scene.server.before(WRITES, BadArgumentsError, containing="vvv", times=ALWAYS)
    for option in "-n", "-y":
        assert scene.refusal("revert", "/a", "--to", then, option)[0].split()[0] == "/a/2"
    assert (scene.run("revert", "/a/1", "--to", then, "-y").status, scene.state()) == (0, {"/a": "", "/a/1": "small"})


def test_an_undo_that_stops_is_repeated_as_it_was(scene):
    scene.put({"/a": ""})
    scene.run("rm", "-r", "/a")
    (undo,) = scene.printed
    operator = "--data-dir", scene.server.data_dir
    for error, login, nothing_to_undo in (NoAuthError, operator, [""]), (KazooTimeoutError, (), []):
        scene.server.before(WRITES, error)
        message = scene.znoded(*undo, "-y", *login).err
        assert (facts(message), "--data-dir" in message.splitlines()[-1]) == (
            ["0 0 0 0", *nothing_to_undo, "/a"],
            False,
        )
    assert commands(message)[-1] == undo


def test_a_stop_saves_only_what_was_to_be_written_for_a_load_at_the_reverted_path(scene):
    then = scene.put(dict.fromkeys(("/a/acl", "/a/gone", "/a/same", "/a/value"), "old"))
    scene.put({"/a/acl": ("old", "all bob"), "/a/value": "new"})
    scene.delete("/a/gone")
    scene.server.before(WRITES, KeyboardInterrupt)
    root, name = scene.run("revert", "/", "--to", then, "-y").err[-1].split()
    saved = {each.path: (each.value, len(each.acl)) for each in parse_dump(Path(name).read_bytes()).entries}
    assert (root, saved) == ("/", {"/a/acl": (b"old", 1), "/a/gone": (b"old", 1), "/a/value": (b"old", 0)})


def test_a_revert_needs_no_temporary_directory(scene, monkeypatch):
    then = scene.put({"/a": "old"})
    scene.put({"/a": "new"})
    monkeypatch.setattr("tempfile.tempdir", str(scene.server.directory / "missing"))
    scene.server.rewrite("/znode/revision", lambda answer: answer | {"history_limit_bytes": 100})
    assert "No such file" in scene.znoded("revert", "/a", "--to", then, "-y").err
    assert scene.state() == {"/a": "old"}


def test_it_stops_at_a_change_since_its_read_but_not_for_a_swept_container(scene):
    then = scene.put({"/a": "old"})
    scene.container("/box")
    scene.put({"/a": "new"})
    scene.server.before(WRITES, lambda: scene.put({"/a": "theirs"}))
    assert scene.run("revert", "/", "--to", then, "-y") == (1, None, ["0 0 0 0", "", "/a"])
    scene.server.before(WRITES, lambda: scene.delete("/box"))
    done = scene.znoded("revert", "/", "--to", then, "-y", terminal=True)
    assert (done.status, scene.state(), "znoded revert" in done.out) == (0, {"/a": "old"}, False)


def test_deleted_only_gives_an_undo_the_last_value(scene):
    scene.put({"/a": "first"})
    scene.run("rm", "-r", "/a")
    scene.put({"/a": "last"})
    scene.delete("/a")
    assert (scene.undo("--deleted-only").status, scene.state()) == (0, {"/a": "last"})


def test_a_subtree_that_did_not_exist_is_deleted_if_its_parent_allows_that(scene):
    then = scene.put({"/p": ("", "all:r ann")})
    scene.put({"/p/new": ""})
    command = "revert", "/p/new", "--to", then, "-y"
    assert scene.refusal(*command, "-n") == ["/p"]
    assert (scene.run(*command, *ANN).err, list(scene.state())) == ([], ["/p"])
    assert facts(scene.znoded.ok(*command)) == [f"/p/new {then}"]


@pytest.mark.parametrize("kind", ["whole", "deleted-only", "undo"])
def test_a_hidden_znode_is_skipped_only_when_asked(scene, kind):
    scene.put({"/a/h/x": "", "/a/y": ""})
    scene.run("find", "/a", "--delete")
    undo = scene.printed[0]
    scene.put({"/a/h": ("", "bob"), "/a/h/x": ("", "bob")})
    command = {"whole": undo[:4], "deleted-only": [*undo[:4], "--deleted-only"], "undo": undo}[kind]
    assert scene.refusal(*command, "-y", "-n")
    assert (scene.run(*command, "-y", "--skip-denied").status, "/a/y" in scene.state()) == (0, True)


def test_a_move_back_frees_its_quota_first_and_any_other_revert_has_batches(scene, monkeypatch):
    monkeypatch.setattr(writer, "FIRST_BATCH_WRITES", 1)
    scene.put({"/old": ""})
    scene.run("mv", "/old", "/new")
    for _ in range(2):
        scene.undo()
    named = [b" ".join(re.findall(b"old|new", body)) for op, body in scene.server.requests if op in WRITES]
    assert named == [b"old new", b"new old", b"old", b"new"]
