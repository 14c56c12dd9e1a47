"""`dump --directory`: what it writes, keeps, deletes and refuses, and that `apply` of the result changes nothing."""

import errno
import fcntl
import itertools
import json
import os
import random
import shutil
import stat
import struct
from hashlib import sha256
from unittest.mock import patch

import pytest

from tests.cli.running import Znoded, connected
from tests.cli.scene import ANN, acl, entries
from tests.cli.znodes.subtree_commands import write_files
from znoded.cli.znodes import dump_directory

pytestmark = pytest.mark.tier("ci")


RECORD = ".znoded-dump"
LFS_POINTER = "version https://git-lfs.github.com/spec/v1\noid sha256:ab\nsize 1\n"


@pytest.fixture(autouse=True)
def plain_surroundings(monkeypatch):
    monkeypatch.setenv("PATH", "")
    monkeypatch.setattr(os, "fsync", lambda _: None)
    before = os.umask(0o022)
    yield
    os.umask(before)


@pytest.fixture
def top(tmp_path):
    return tmp_path / "top"


@pytest.fixture
def dump(scene, top):
    def run(*options, path="/p"):
        outcome = scene.run("dump", path, "--directory", top, *options)
        assert outcome.status == 0, outcome
        return outcome.out

    return run


@pytest.fixture
def refusal(scene, top):
    def run(*options, path="/p"):
        before = stamps(top.parent)
        message = scene.znoded.fails("dump", path, "--directory", top, *options)
        assert stamps(top.parent) == before
        return message

    return run


def files(top):
    """Return each file's text, and None for each directory, without the record."""
    paths = (path for path in top.rglob("*") if path != top / RECORD)
    return {str(path.relative_to(top)): None if path.is_dir() else path.read_text() for path in paths}


def stamps(top):
    return {path: (each.st_ino, each.st_ctime_ns, each.st_mode) for path in top.rglob("*") for each in [path.lstat()]}


def left(outcome):
    return [each["path"] for each in outcome["leave"]]


def mode(path):
    return stat.S_IMODE(path.stat().st_mode)


def assert_apply_changes_nothing(scene, top, *options):
    for pruning in (), ("--prune",):
        outcome = scene.run("apply", "/p", top, *pruning, *options)
        assert (outcome.status, outcome.out["changed"]) == (0, False), outcome


def test_a_second_dump_touches_only_what_has_changed(scene, dump, top):
    scene.put({"/p/a": "1", "/p/d/é b": "2\r\n", "/p/empty": "", "/p/big": LFS_POINTER})
    assert dump()["write"] == ["a", "big", "d", "d/é b", "empty"]
    assert (top / "d/é b").read_bytes() == b"2\r\n"
    assert_apply_changes_nothing(scene, top, "--assume-complete")  # for the LFS pointer
    before = stamps(top)
    assert (dump("--prune")["changed"], stamps(top)) == (False, before)
    scene.put({"/p/a": "3"})
    with (top / "a").open() as reader:
        assert scene.znoded.ok("dump", "/p", "--directory", top) == f"write\t{top}/a\n"
        assert (reader.read(), (top / "a").read_text()) == ("1", "3")
    assert {path.name for path, stamp in stamps(top).items() if stamp != before[path]} == {"a", RECORD}


def test_a_dry_run_lists_the_steps_and_changes_nothing(scene, dump, top):
    scene.put({"/p/a": "1", "/p/d/b": "2"})
    assert (dump("-n")["write"], top.exists()) == (["a", "d", "d/b"], False)
    dump()
    scene.delete("/p/d")
    before, planned = stamps(top), dump("--prune", "--dry-run")
    assert (planned["delete"], stamps(top)) == (["d/b", "d"], before)
    assert dump("--prune") == planned | {"dry_run": False}


@pytest.mark.parametrize(
    "options",
    [["--prune"], ["-n"], ["--exclude", "x"], ["--directory", ""], ["--directory", "d", "-o", "f"]],
    ids=" ".join,
)
def test_options_that_do_not_belong_together(scene, options, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert (scene.znoded("dump", "/", *options).status, os.listdir()) == (2, [])


def test_the_past_shares_its_record_with_the_present(scene, dump, top):
    revision = scene.put({"/p/a": "old"})
    scene.put({"/p/a": "new", "/p/b": "later"})
    dump()
    dump("--at", revision, "--prune")
    assert files(top) == {"a": "old"}


def test_null_is_an_empty_file_that_stays_null_until_it_is_edited(scene, dump, top, tmp_path):
    scene.put({"/p/d/empty": ""})
    scene.client.create("/p/d/null", None)
    dump()
    assert files(top) == {"d": None, "d/empty": "", "d/null": ""}
    assert_apply_changes_nothing(scene, top)
    scene.znoded.ok("apply", "/copy", tmp_path)
    assert [scene.client.get(f"/copy/top/d/{name}")[0] for name in ("null", "empty")] == [None, b""]
    assert scene.client.get_children("/copy/top") == ["d"]
    scene.client.set("/p/d/null", b"")
    scene.client.set("/p/d/empty", None)
    assert dump()["write"] == []
    assert_apply_changes_nothing(scene, top)
    (top / "d/empty").write_text("text")
    scene.znoded.ok("apply", "/p", top)
    assert scene.client.get("/p/d/empty")[0] == b"text"


def test_a_file_of_the_records_name_that_is_the_users_is_applied_and_never_replaced(scene, refusal, top):
    scene.put({"/p/a": "1"})
    write_files(top, {RECORD: b"mine\n"})
    assert RECORD in refusal()
    scene.znoded.ok("apply", "/q", top)
    assert scene.client.get(f"/q/{RECORD}")[0] == b"mine\n"


def test_the_record_is_no_key_of_a_mounted_volume_and_may_have_other_line_ends(scene, dump, top, tmp_path):
    scene.put({"/p/a": "1"})
    dump()
    (top / RECORD).write_bytes((top / RECORD).read_bytes().replace(b"\n", b"\r\n"))
    volume = tmp_path / "volume"
    shutil.copytree(top, volume / "..2026_01")
    for name, target in {"..data": "..2026_01", "a": "..data/a", RECORD: f"..data/{RECORD}"}.items():
        (volume / name).symlink_to(target)
    assert_apply_changes_nothing(scene, volume)
    scene.delete("/p/a")
    assert dump("--prune")["delete"] == ["a"]


def test_what_has_no_file_is_named(scene, dump, refusal, top):
    scene.put({"/p": "root", "/p/d": "value", "/p/d/a": "1", "/p/locked": "2", "/p/members": ""})
    for path in "/p/locked/me", "/p/members/me":
        scene.client.create(path, ephemeral=True)
    named = ["/p", "/p/d", "/p/locked/me", "/p/members/me"]
    assert "--allow-loss" in refusal()
    assert scene.run("dump", "/p", "--directory", top, "--allow-loss").err == left(dump("--allow-loss")) == named
    assert files(top) == {"d": None, "d/a": "1", "locked": "2", "members": None}
    assert_apply_changes_nothing(scene, top)


def test_a_leaf_gives_an_empty_directory_and_a_message(scene, dump, top):
    scene.put({"/p": "value"})
    assert (left(dump("--allow-loss")), os.listdir(top)) == (["/p"], [])
    assert_apply_changes_nothing(scene, top)


def test_the_root_of_a_server_has_no_zookeeper_directory(scene, top):
    scene.put({"/a": "1"})
    Znoded(scene.server.address).ok("dump", "/", "--directory", top)
    assert files(top) == {"chroot": None, "chroot/a": "1"}


@pytest.mark.parametrize("name", [".git", ".GIT", "..data", RECORD, f"{RECORD}.partial", "é" * 128])
def test_a_name_that_would_not_come_back_is_refused_unless_it_is_excluded(scene, dump, refusal, top, name):
    scene.put({"/p/a": "1", f"/p/{name}/config": "2", "/p/.gitignore": "3", f"/p/{'x' * 255}": "4"})
    assert f"/p/{name}:" in refusal()
    dump("--exclude", name)
    assert sorted(files(top)) == [".gitignore", "a", "x" * 255]
    assert_apply_changes_nothing(scene, top, "--exclude", name)


def test_too_long_a_path_is_refused(scene, refusal):
    scene.put({"/p" + f"/{'x' * 200}" * 21: "1"})
    assert "too long" in refusal()


@pytest.mark.parametrize("name", ["..\\up", "c:", "a:stream", "NUL", "com1.txt", "dot.", "why?"])
def test_names_that_only_windows_refuses(scene, dump, refusal, top, name):
    scene.put({f"/p/{name}": "1", "/p/console": "2"})
    with patch.object(dump_directory, "IS_POSIX", False):
        assert f"/p/{name}:" in refusal()
        assert dump("--exclude", "*[!e]")["write"] == ["console"]
    assert dump()["write"] == [name]


@pytest.mark.parametrize(("one", "other"), [("Read", "read"), ("e\u0301", "\xe9")])
def test_similar_names_are_refused_only_where_the_file_system_confuses_them(scene, dump, refusal, top, one, other):
    scene.put({f"/p/{one}/x": "1", f"/p/{other}/x": "2"})
    exists = os.path.exists
    with patch.object(os.path, "exists", lambda path: exists(str(path).replace(one, other))):
        message = refusal()
        assert (f"/p/{other} " in message, f" {one};" in message) == (True, True)
        write_files(top, {f"{one}/x": b"the user's"})
        scene.znoded.fails("dump", "/p", "--directory", top, "--exclude", one)
    dump()
    assert files(top) == {one: None, other: None, f"{one}/x": "1", f"{other}/x": "2"}


def test_a_missing_or_unreadable_znode_prunes_nothing(scene, dump, refusal, top):
    assert "no such znode" in refusal()
    scene.put({"/p/a": "1", "/p/d/b": "2", "/p/gone": "3"})
    dump()
    scene.put({"/p/d": ("", "ann")})
    scene.delete("/p/gone")
    assert "/p/d:" in refusal("--prune")
    assert dump("--prune", "--exclude", "d", "-n")["delete"] == ["gone"]
    assert left(dump("--prune", "--skip-denied")) == ["/p/d"]
    assert files(top) == {"a": "1", "d": None, "d/b": "2"}
    scene.put({"/p": ("", "ann")})
    assert "/p:" in refusal("--prune", "--skip-denied")
    scene.delete("/p")
    assert "no such znode" in refusal("--prune")


def test_prune_deletes_only_what_dumps_of_this_path_and_cluster_wrote(scene, dump, top, memory_network):
    names = ["gone", "edited", "excluded", "same", "full/a", "emptied/d/a", "theirs/a"]
    scene.put({f"/p/{name}": "1" for name in names} | {"/q/sibling": "1"})
    write_files(top, {"same": b"1", "theirs/a": b"0"})
    dump()
    dump(path="/q")
    other = memory_network.start().address
    with connected(other) as client:
        client.create("/chroot/p/foreign", b"1", makepath=True)
    Znoded(f"{other}/chroot").ok("dump", "/p", "--directory", top, "--prune")
    write_files(top, {"edited": b"2", "full/added": b"3"})
    scene.delete("/p")
    scene.put({"/p": ""})
    assert dump()["changed"] is False
    outcome = dump("--prune", "--exclude", "excluded")
    assert outcome["delete"] == ["theirs/a", "gone", "full/a", "emptied/d/a", "emptied/d", "emptied"]
    assert left(outcome) == ["/p/foreign", "/p/full", "/p/sibling"]
    assert sorted(files(top)) == ["edited", "excluded", "foreign", "full", "full/added", "same", "sibling", "theirs"]
    assert dump("--prune")["delete"] == ["excluded"]


def test_a_file_becomes_a_directory_and_a_file_again(scene, dump, refusal, top):
    scene.put({"/p/a": "1"})
    dump()
    scene.put({"/p/a/b": "2"})
    assert "--prune" in refusal()
    dump("--prune", "--allow-loss")
    assert files(top) == {"a": None, "a/b": "2"}
    scene.delete("/p/a/b")
    assert "--prune" in refusal()
    write_files(top, {"a/mine": b""})
    assert "/p/a:" in refusal("--prune")
    (top / "a/mine").unlink()
    dump("--prune")
    assert files(top) == {"a": "1"}
    (top / "a").write_text("edited")
    scene.put({"/p/a/b": "2"})
    assert "/p/a:" in refusal("--prune")


def test_a_directory_stays_one_without_children_and_goes_with_its_znode(scene, dump, top):
    scene.put({"/p/d/a": "1"})
    dump()
    scene.delete("/p/d/a")
    dump("--prune")
    assert files(top) == {"d": None}
    scene.delete("/p/d")
    dump("--prune")
    assert files(top) == {}


@pytest.mark.parametrize(
    ("name", "target"), [("d", "."), ("d/a", "a"), ("d/a", "new"), (RECORD, RECORD), (RECORD, "new")]
)
def test_no_link_is_followed(scene, dump, refusal, top, tmp_path, name, target):
    scene.put({"/p/d/a": "1"})
    dump()
    outside = write_files(tmp_path / "outside", {"a": b"1", RECORD: (top / RECORD).read_bytes()})
    (shutil.rmtree if name == "d" else os.unlink)(top / name)
    (top / name).symlink_to(outside / target)
    scene.put({"/p/d/a": ("2", "ann")})
    assert name in refusal(*ANN)
    before = stamps(outside)
    scene.delete("/p/d")
    scene.run("dump", "/p", "--directory", top, "--prune")
    assert (stamps(outside), (top / name).is_symlink()) == (before, True)


def test_the_directory_may_be_a_link_and_a_hard_link_keeps_its_content_and_mode(scene, dump, top, tmp_path):
    outside = write_files(tmp_path / "outside", {"a": b"0", "b": b"2", "c": b"0"})
    (tmp_path / "real").mkdir()
    top.symlink_to("real")
    for name in "ab":
        os.link(outside / name, top / name)
    (top / f"{RECORD}.partial").symlink_to(outside / "c")
    scene.put({"/p/a": "1", "/p/b": ("2", "ann")})
    dump(*ANN)
    assert (files(tmp_path / "real"), mode(top / "b")) == ({"a": "1", "b": "2"}, 0o600)
    assert (files(outside), mode(outside / "b")) == ({"a": "0", "b": "2", "c": "0"}, 0o644)


def test_no_name_in_the_record_leads_outside(scene, dump, top, tmp_path):
    scene.put({"/p/a": "1"})
    dump()
    victim = write_files(tmp_path, {"victim": b"1"}) / "victim"
    (top / "link").symlink_to(tmp_path)
    header, line = (top / RECORD).read_text().splitlines()
    assert line.endswith(f" {sha256(b'1').hexdigest()} /a")
    names = ["/../victim", "../victim", victim, f"/{victim}", "/link/victim", "/\0", "/", "//", "/a/../../victim"]
    (top / RECORD).write_text("\n".join([header, "?", *(f"{line.removesuffix('/a')}{name}" for name in names)]))
    assert (dump("--prune")["delete"], victim.exists()) == ([], True)


def test_a_protected_znode_is_private_from_its_first_byte(scene, dump, top):
    scene.put({"/p/open": ("1", "ann all:r"), "/p/secret": ("2", "ann all:w"), "/p/d": ("", "ann"), "/p/d/a": "3"})
    created, real = [], os.open
    with patch.object(os, "open", lambda *given: (created.append(given[2:]), real(*given))[1]):
        dump(*ANN)
    assert created.count((0o666,)) == 1
    modes = {"": 0o755, "open": 0o644, "secret": 0o600, "d": 0o700, "d/a": 0o600, RECORD: 0o600}
    assert {name: mode(top / name) for name in modes} == modes
    scene.put({"/p/open": ("1", "ann"), "/p/secret": ("4", "all")})
    assert dump(*ANN)["write"] == ["open", "secret"]
    assert (mode(top / "open"), mode(top / "secret"), dump(*ANN)["changed"]) == (0o600, 0o600, False)


@pytest.mark.parametrize("at", [False, True])
@pytest.mark.parametrize("sees_policy", [False, True])
def test_all_of_a_tenant_with_roles_is_private(scene, top, at, sees_policy):
    scene.put({"/p/a": "1"})
    for name, roles, expected in (
        ("open", {}, 0o644),
        ("closed", {"roles": {"reader": [entries("ann")[0].rpartition(":")[0]]}}, 0o600),
    ):
        operator = "--data-dir", scene.server.data_dir
        Znoded(scene.server.address).ok(
            "tenant", "set", "chroot", "--file=-", *operator, stdin=json.dumps(roles).encode()
        )
        scene.znoded.ok(
            "dump", "/p", "--directory", top / name, *(operator if sees_policy else ANN), *["--at", scene.revision] * at
        )
        assert mode(top / name / "a") == expected


def test_another_tenant_makes_no_file_private(scene, dump, top):
    scene.put({"/p/a": "1"})
    Znoded(scene.server.address).ok("tenant", "set", "other", "--max-znodes=9", "--data-dir", scene.server.data_dir)
    for options in [], ["--at", scene.revision]:
        dump(*options)
        assert mode(top / "a") == 0o644


def test_a_file_that_was_edited_and_applied_is_pruned_with_its_znode(scene, dump, top):
    scene.put({"/p/a": "1", "/p/b": "1"})
    dump()
    (top / "a").write_text("2")
    scene.znoded.ok("apply", "/p", top)
    assert not dump()["changed"]
    scene.delete("/p/a")
    assert dump("--prune")["delete"] == ["a"]


def test_apply_does_not_prune_what_the_dump_could_not_read(scene, dump, top):
    scene.put({"/p/open": "1", "/p/s": ("", "ann"), "/p/s/k": "2"})
    dump("--skip-denied")
    assert scene.refusal("apply", "/p", top, "--prune", *ANN) == [f"{top} /p/s"]
    assert not scene.run("apply", "/p", top, "--prune", "--exclude=s", *ANN).out["changed"]
    dump(*ANN)
    shutil.rmtree(top / "s")
    assert len(scene.run("apply", "/p", top, "--prune", *ANN).out["delete"]) == 2


@pytest.mark.parametrize("glob", ["d", "d/*", "b", "*"])
def test_apply_does_not_prune_what_the_dump_excluded(scene, dump, top, glob):
    def pruned(*options):
        return scene.run("apply", "/p", top, "--prune", "--allow-empty", "--dry-run", *options).out["delete"]

    scene.put({"/p/a": "1", "/p/d/b": "2"})
    dump("--exclude", glob)
    assert "left out by dump --exclude" in scene.znoded.fails("apply", "/p", top, "--prune", "--allow-empty")
    assert (pruned("--exclude", glob), bool(pruned("--assume-complete"))) == ([], True)
    dump()
    shutil.rmtree(top / "d")
    assert len(pruned()) == 2


def test_apply_prunes_beside_what_the_dump_excluded_only_with_the_pattern(scene, dump, top):
    scene.put({"/p/a": "1", "/p/b": "2", "/p/locks/1": ""})
    dump("--exclude", "locks/*")
    scene.put({"/p/locks/2": ""})
    before = stamps(top)
    dump("--exclude", "locks/*")
    assert stamps(top) == before
    (top / "b").unlink()
    assert "/p/locks (left out by dump --exclude)" in scene.znoded.fails("apply", "/p", top, "--prune")
    done = scene.znoded("apply", "/p", top, "--prune", "--exclude", "locks/*")
    assert ("warning" in done.err, "/p/b" in done.out) == (False, True)
    assert scene.znoded.ok("ls", "/p/locks").split() == ["1", "2"]


def test_an_unsupported_pattern_is_refused(scene, top):
    scene.put({"/p/job-7": "1"})
    error = scene.znoded.fails("dump", "/p", "--directory", top, "--exclude", "job-[[:digit:]]")
    assert ("not a supported pattern" in error, top.exists()) == (True, False)


def test_an_excluded_subtree_is_not_read_and_a_mistyped_pattern_is_named(scene, top):
    scene.put({"/p/a\u200db": "1", "/p/huge/x": ""})
    done = scene.znoded("dump", "/p", "--directory", top.name, "--exclude", "huge", "--exclude", "tpyo", "-n")
    assert (done.out, done.err.split()[-2:]) == ("write\ttop/a\u200db\n", ["znode:", "tpyo"])
    assert not any(b"huge" in body for _, body in scene.server.requests)


def test_a_replaced_file_keeps_its_posix_acl_unless_it_becomes_private(scene, dump, top):
    file, name = write_files(top, {"a": b"0"}) / "a", "system.posix_acl_access"
    owner, user, group, mask, others = (1, 6, -1), (2, 6, 12), (4, 4, -1), (16, 6, -1), (32, 0, -1)
    stored = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *each) for each in (owner, user, group, mask, others))
    os.setxattr(file, name, stored)
    os.utime(file, (1, 1))
    scene.put({"/p/a": ""})
    dump()
    assert (os.getxattr(file, name), file.stat().st_mtime > 1) == (stored, True)
    scene.put({"/p/a": ("2", "ann")})
    dump(*ANN)
    assert (name in os.listxattr(file), mode(file)) == (False, 0o600)


def test_a_new_directory_for_a_protected_root_is_private(scene, dump, top):
    scene.put({"/p": ("", "ann"), "/p/a": "1"})
    dump(*ANN)
    assert mode(top) == 0o700


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
def test_a_replaced_file_keeps_its_owner_and_mode_or_loses_its_groups_rights(scene, dump, top):
    file = write_files(top, {"a": b"0"}) / "a"
    os.chown(file, 12, 34)
    file.chmod(0o4774)
    scene.put({"/p/a": "1"})
    dump()
    assert (file.stat().st_uid, file.stat().st_gid, mode(file)) == (12, 34, 0o774)
    scene.put({"/p/a": "2"})
    with patch.object(os, "fchown", side_effect=PermissionError):
        dump()
    assert (file.read_text(), mode(file)) == ("2", 0o704)


def test_a_dump_waits_for_another_before_it_reads(scene, dump, refusal, top):
    scene.put({"/p/a": "1"})
    dump()
    held = os.open(top, os.O_RDONLY)
    fcntl.flock(held, fcntl.LOCK_EX)
    assert "another dump" in refusal()
    with patch.object(dump_directory.Retrier, "pause", lambda _: (os.close(held), scene.put({"/p/a": "2"}))):
        dump()
    assert files(top) == {"a": "2"}


def test_a_full_disk_leaves_the_old_files(scene, dump, top):
    scene.put({"/p/a": "1"})
    dump()
    scene.put({"/p/a": "2"})
    with patch.object(os, "fsync", side_effect=[None, None, OSError(errno.ENOSPC, "No space left on device")]):
        assert "No space" in scene.znoded.fails("dump", "/p", "--directory", top)
    assert files(top) == {"a": "1"}


@pytest.mark.parametrize("is_reversed", [False, True])
def test_after_a_kill_at_any_step_a_repeat_or_the_reverse_finishes(scene, dump, top, is_reversed):
    old = {"/p/a": "1", "/p/file": "2", "/p/dir/x": "3", "/p/gone/y": "4"}
    new = {"/p/a": "5", "/p/file/x": "6", "/p/dir": "7", "/p/new/y": "8"}

    def store(znodes):
        scene.delete("/p")
        scene.put({"/p": ""} | znodes)

    for allowed in itertools.count():
        store(old)
        dump("--prune")
        store(new)
        calls = itertools.count()

        def mortal(real, calls=calls, allowed=allowed):
            def call(*arguments):
                if next(calls) >= allowed:  # a killed process cleans nothing up either
                    raise OSError("killed")
                return real(*arguments)

            return call

        with patch.multiple(
            os, **{name: mortal(getattr(os, name)) for name in ("unlink", "rmdir", "mkdir", "replace")}
        ):
            status = scene.run("dump", "/p", "--directory", top, "--prune").status
        assert (top / "a").read_text() in ("1", "5")
        assert RECORD not in scene.znoded.ok("apply", "/elsewhere", top, "-n", "--assume-complete")
        store(wanted := old if is_reversed else new)
        dump("--prune")
        assert {f"/p/{name}": text for name, text in files(top).items() if text} == wanted
        store({})
        dump("--prune")
        assert os.listdir(top) == [RECORD]
        if status == 0:
            break
    assert allowed > 10


@pytest.mark.parametrize("seed", range(8))
def test_apply_of_the_result_changes_nothing_after_any_changes(scene, dump, top, seed):
    chance, client = random.Random(seed), scene.client
    names = ["a", "A", "b c", "é", "e\u0301", "名", "-x", "a\\b", "c:", ".gitmodules", "...", "null", "l\u2028s", "z "]
    values = [None, b"", b"", b"text\n", b"\0\xff\r\n", LFS_POINTER.encode(), b"[submodule]\npath = a\n"]
    scene.put({"/p/keep": "1"})
    write_files(top.parent, {"outside": b"1"})
    for _ in range(6):
        for _ in range(8):
            paths = ["/p", *(path for path in descendants(client, "/p") if path != "/p/keep")]
            path, value, action = chance.choice(paths), chance.choice(values), chance.random()
            if action < 0.15 and path != "/p":
                scene.delete(path)
            elif action < 0.35:
                client.set(path, value)
            elif action < 0.45:
                client.set_acls(path, acl(chance.choice(["ann", "all"])))
            elif not (client.exists(child := f"{path}/{chance.choice(names)}") or client.exists(path).ephemeralOwner):
                client.create(child, value, ephemeral=action > 0.93)
        dump("--prune", "--allow-loss", *ANN)
        assert_apply_changes_nothing(scene, top, "--assume-complete", *ANN)  # for the LFS pointer and .gitmodules
        for file in filter(os.path.isfile, set(top.rglob("*")) - {top / RECORD}):
            path = f"/p/{file.relative_to(top)}"
            value, status = client.get(path)
            if not status.ephemeralOwner:
                assert file.read_bytes() == (value or b"")
                assert client.get_acls(path)[0] == acl("all") or mode(file) == 0o600
        before = stamps(top.parent)
        assert (dump("--prune", "--allow-loss", *ANN)["changed"], stamps(top.parent)) == (False, before)
    scene.delete("/p")
    scene.put({"/p": ""})
    dump("--prune")
    assert os.listdir(top) == [RECORD]


def descendants(client, path):
    for name in sorted(client.get_children(path)):
        yield f"{path}/{name}"
        yield from descendants(client, f"{path}/{name}")
