"""What `apply` takes from incomplete dumps, git checkouts and mounts, and what `--exclude` keeps."""

import json
import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from unittest.mock import patch

import pytest

from tests.cli.running import MAIN, Znoded
from tests.cli.znodes.subtree_commands import meanwhile, state, write_files
from tests.cli.znodes.tree_commands import ANN, ONLY_ANN, Chrooted
from znoded.cli.subtree.dump_format import parse_dump, temporary_dump
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import EMPTY_STAT, Znode
from znoded.cli.znodes import source_directory
from znoded.cli.znodes.exclusions import Exclusions
from znoded.cli.znodes.source_checkout import CONFLICT
from znoded.testing import Server

pytestmark = pytest.mark.tier("ci")


POINTER = b"version https://git-lfs.github.com/spec/v1\noid sha256:" + b"a" * 64 + b"\nsize 5\n"
either_way = pytest.mark.parametrize("tracked", [False, True])


@pytest.fixture
def hosts(memory_server):
    return memory_server.address


@pytest.fixture(scope="module", autouse=True)
def environment():
    others = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    own = {"GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_NOSYSTEM": "1", "GIT_TEMPLATE_DIR": ""}
    with patch.dict(os.environ, others | own, clear=True):
        yield


def git(directory, *arguments, check=True):
    if not shutil.which("git"):
        pytest.skip("needs git")
    settings = "-c", "user.name=Ann", "-c", "user.email=ann@example.org", "-c", "protocol.file.allow=always"
    subprocess.run(["git", "-C", directory, *settings, *arguments], check=check, capture_output=True)


def commit(directory, files):
    git(write_files(directory, files), "init")
    git(directory, "add", ".")
    git(directory, "commit", "-m", "files")
    return directory


def read(directory, tracked=False):
    return source_directory.read_directory(
        str(directory), "/", Exclusions("/", ()), tracked_only=tracked, assume_complete=False
    )


def values(source):
    return {path: entry.value for path, entry in source.entries.items() if entry}


def dump_of(paths):
    znodes = [{"path": path} for path in paths]
    return json.dumps({"format": "znoded-dump", "version": 1, "root": "/", "znodes": znodes}).encode()


def mount(directory, files):
    """Write or update a volume as the kubelet does, but stop before the links of removed keys are deleted."""
    old = list(directory.glob("..2*"))
    new = write_files(directory / (f"{old[0].name}1" if old else "..2027_01_02_09_00_00.1"), files)
    (directory / "..data_tmp").symlink_to(new.name)
    (directory / "..data_tmp").rename(directory / "..data")
    for name in set(os.listdir(new)) - set(os.listdir(directory)):
        (directory / name).symlink_to(f"..data/{name}")
    for each in old:
        shutil.rmtree(each)
    return directory


@pytest.fixture(scope="module")
def originals(tmp_path_factory):
    """Repositories to copy, which is much cheaper than making them for each test."""
    top = tmp_path_factory.mktemp("repositories")
    plain = commit(top / "plain", {"top": b"1", "conf/eu/db": b"2", "conf/us/db": b"3"})
    whole, shared = shutil.copytree(plain, top / "whole"), commit(top / "shared", {"file": b"4"})
    git(shared, "submodule", "add", commit(top / "inner", {"file": b"5"}))
    git(whole, "submodule", "add", commit(shared, {}), "conf/shared lib")
    git(top, "clone", commit(whole, {}), "clone")
    return top


@pytest.fixture
def repository(originals, tmp_path):
    return shutil.copytree(originals / "plain", tmp_path / "repository")


@pytest.fixture
def clone(originals, tmp_path):
    """Has the submodule `conf/shared lib`, which has the submodule `inner`. Neither is initialised."""
    git(shutil.copytree(originals / "clone", tmp_path / "clone"), "update-index", "--refresh")
    return tmp_path / "clone"


@either_way
def test_submodules_are_gaps_until_they_are_checked_out(clone, tracked):
    assert list(read(clone, tracked).gaps) == ["/conf/shared lib"]
    assert list(read(clone / "conf/shared lib", tracked).gaps) == ["/"]
    write_files(clone, {"conf/shared lib/stray": b""})
    assert list(read(clone / "conf", tracked).gaps) == ["/shared lib"]
    shutil.rmtree(clone / "conf/shared lib")
    assert list(read(clone / "conf", tracked).gaps) == ["/shared lib"]
    git(clone, "submodule", "update", "--init")
    assert list(read(clone / "conf", tracked).gaps) == ["/shared lib/inner"]
    git(clone, "submodule", "update", "--init", "--recursive")
    source = read(clone / "conf", tracked)
    assert (source.gaps, values(source)["/shared lib/inner/file"]) == ({}, b"5")


@either_way
@pytest.mark.parametrize("start", ["clone --no-checkout . ../part", "worktree add --no-checkout ../part"])
def test_a_checkout_of_some_paths_lacks_the_others(repository, tmp_path, start, tracked):
    git(repository, *start.split())
    for step in "checkout HEAD -- conf/eu", "status", "add conf/eu", "gc", "merge HEAD":
        git(part := tmp_path / "part", *step.split())
        assert list(read(part, tracked).gaps) == ["/conf/us", "/top"]
    assert (list(read(part / "conf", tracked).gaps), read(part / "conf/eu", tracked).gaps) == (["/us"], {})
    git(part, "reset", "--hard")
    assert not read(part, tracked).gaps


@either_way
def test_a_pull_does_not_complete_a_partial_checkout(repository, tmp_path, tracked):
    git(tmp_path, "clone", "--no-checkout", repository, part := tmp_path / "part")
    git(part, "checkout", "HEAD", "--", "conf/eu")
    commit(repository, {"conf/eu/db": b"new"})
    git(part, "pull", "--ff-only")
    source = read(part, tracked)
    assert (list(source.gaps), values(source)) == (["/conf/us", "/top"], {"/conf/eu/db": b"new"})


@either_way
@pytest.mark.parametrize("step", ["rm conf/us/db", "rm -r conf/us", "mv conf/us conf/moved"])
def test_a_deletion_is_a_gap_until_it_is_committed(repository, step, tracked):
    git(repository, "update-index", "--refresh")
    git(repository, *step.split())
    assert (list(read(repository / "conf", tracked).gaps), read(repository / "conf/eu", tracked).gaps) == (["/us"], {})
    source = read(commit(repository, {}), tracked)
    assert (source.gaps, "/conf/us" in source.entries) == ({}, False)


def test_a_file_that_is_no_longer_tracked_is_neither_taken_nor_pruned_before_the_commit(repository):
    git(repository, "rm", "--cached", "top")
    source = read(repository, tracked=True)
    assert (list(source.gaps), "/top" in source.entries) == (["/top"], False)


@either_way
@pytest.mark.parametrize("replace", [Path.touch, lambda path: path.symlink_to("eu")])
def test_a_directory_that_was_replaced_is_a_gap_until_that_is_committed(repository, replace, tracked):
    shutil.rmtree(repository / "conf/us")
    replace(repository / "conf/us")
    git(repository, "add", ".")
    assert list(read(repository, tracked).gaps) == ["/conf/us"]
    assert not read(commit(repository, {}), tracked).gaps


@either_way
def test_a_submodule_at_another_commit_is_a_gap(clone, tracked):
    git(clone, "submodule", "update", "--init", "--recursive")
    git(clone / "conf/shared lib", "checkout", "HEAD~")
    gaps = read(clone, tracked).gaps
    assert list(gaps) == ["/conf/shared lib"]
    assert "run `git submodule update`, or commit" in gaps["/conf/shared lib"]
    assert not read(commit(clone, {}), tracked).gaps


def test_a_checkout_is_a_gap_during_a_rebase(repository):
    git(commit(repository, {"later": b""}), "rebase", "--exec", "false", "--root", check=False)
    assert read(repository).gaps == {"/": "git has not finished a rebase: continue or abort it"}
    git(repository, "rebase", "--abort")
    assert not read(repository).gaps


@pytest.mark.parametrize("reference", ["", "1" * 40])
def test_a_checkout_whose_branch_is_damaged_is_a_gap(repository, reference):
    next((repository / ".git/refs/heads").iterdir()).write_text(reference)
    assert read(repository / "conf").gaps == {"/": "git has not finished the checkout: check out a branch"}


def test_a_failed_checkout_has_gaps_until_its_files_are_restored(repository, tmp_path):
    commit(repository, {".gitattributes": b"conf/us/db filter=big"})
    failing = "-c", "filter.big.smudge=false", "-c", "filter.big.required=true"
    git(tmp_path, *failing, "clone", repository, failed := tmp_path / "failed", check=False)
    assert list(read(failed).gaps) in (["/conf/us/db", "/top"], ["/conf/us", "/top"])
    source = read(failed, tracked=True)
    assert (list(source.gaps), values(source)) == (["/.gitattributes", "/conf", "/top"], {})
    git(failed, "restore", "--source=HEAD", ":/")
    assert not read(failed).gaps


def test_a_submodule_is_a_gap_if_either_repository_has_no_index(clone):
    git(clone, "submodule", "update", "--init")
    for name in ".git/modules/conf/shared lib/index", "conf/shared lib/file", ".git/index":
        (clone / name).unlink()
    assert list(read(clone / "conf").gaps) == ["/shared lib/file", "/shared lib/inner"]


@either_way
def test_a_repository_without_a_head_is_a_gap_once_it_has_fetched(repository, tmp_path, tracked):
    git(fresh := write_files(tmp_path / "fresh", {"file": b""}), "init")
    git(fresh, "add", ".")
    assert not read(fresh, tracked).gaps
    git(fresh, "fetch", repository)
    git(fresh, "checkout", "FETCH_HEAD", "--", "conf/eu")
    assert list(read(fresh, tracked).gaps) == ["/"]


def test_nothing_is_fetched_for_a_partial_clone(repository, tmp_path):
    git(commit(repository, {".gitignore": b"build"}), "config", "uploadpack.allowFilter", "true")
    for name, lacking in ("treeless", "tree:0"), ("blobless", "blob:none"):
        git(tmp_path, "clone", "--no-checkout", f"--filter={lacking}", repository.as_uri(), name)
    git(tmp_path / "blobless", "sparse-checkout", "set", "--no-cone", "/conf")
    git(tmp_path / "blobless", "checkout")
    objects = set(tmp_path.glob("*/.git/objects/*/*"))
    assert list(read(tmp_path / "treeless").gaps) == ["/"]
    assert list(read(tmp_path / "blobless").gaps) == ["/.gitignore", "/top"]
    with pytest.raises(Refusal, match="cannot tell which files"):
        read(write_files(tmp_path / "blobless", {"conf/build": b""}))
    assert set(tmp_path.glob("*/.git/objects/*/*")) == objects


@either_way
@pytest.mark.parametrize("algorithm", ["sha1", "sha256"])
def test_a_link_that_is_checked_out_as_text_is_a_gap_until_it_is_replaced(tmp_path, algorithm, tracked):
    git(origin := write_files(tmp_path / "origin", {"eu/db": b"1"}), "init", f"--object-format={algorithm}")
    (origin / "current").symlink_to("eu")
    git(tmp_path, "clone", "-c", "core.symlinks=false", commit(origin, {"text": b"eu"}), flat := tmp_path / "flat")
    source = read(flat, tracked)
    assert (list(source.gaps), values(source)) == (["/current"], {"/eu/db": b"1", "/text": b"eu"})
    assert "core.symlinks=true" in source.gaps["/current"]
    assert values(read(write_files(flat, {"current": b"a copy"}), tracked))["/current"] == b"a copy"


def test_a_pattern_may_begin_with_the_source_and_an_idle_one_is_named(hosts, tmp_path):
    source = write_files(tmp_path, {"secrets/password": b"1", "plain": b"2"})
    done = Znoded(hosts)("apply", "/patterns", source, "-n", "--exclude", f"{source}/secrets/", "--exclude", "a,b")
    assert ("secrets" in done.out, "plain" in done.out) == (False, True)
    assert done.err.endswith("match no file and no znode: a,b\n")


def test_an_export_lacks_its_empty_submodules(clone):
    shutil.rmtree(clone / ".git")
    assert list(read(clone / "conf").gaps) == ["/shared lib"]
    assert "/clone/conf/shared lib" in read(clone.parent).gaps
    assert not read(write_files(clone, {"conf/shared lib/file": b""})).gaps
    with pytest.raises(Refusal, match="not in a git repository"):
        read(clone, tracked=True)


@either_way
@pytest.mark.parametrize("mode", [["--cone"], ["--no-cone"], ["--cone", "--sparse-index"]])
def test_a_sparse_worktree_has_gaps(repository, tmp_path, mode, tracked):
    git(repository, "worktree", "add", worktree := tmp_path / "worktree")
    git(worktree, "sparse-checkout", "set", *mode, "conf/eu")
    source = read(worktree / "conf", tracked)
    assert (list(source.gaps), list(source.entries)) == (["/us"], ["/", "/eu", "/eu/db"])
    assert not read(worktree / "conf/eu", tracked).gaps


@either_way
def test_a_missing_file_of_head_is_a_gap(repository, tracked):
    git(repository, "update-index", "--skip-worktree", "conf/eu/db", "conf/us/db")
    for name in "top", "conf/eu/db":
        (repository / name).unlink()
    assert list(read(repository, tracked).gaps) == ["/conf/eu/db", "/top"]


@pytest.mark.parametrize(("variable", "value"), [("PATH", ""), ("GIT_TEST_ASSUME_DIFFERENT_OWNER", "1")])
@either_way
def test_a_checkout_is_refused_when_git_is_missing_or_refuses(
    repository, tmp_path, monkeypatch, variable, value, tracked
):
    monkeypatch.setenv(variable, value)
    with pytest.raises(Refusal, match=r"git cannot list.*without \.git"):
        read(repository / "conf", tracked)
    assert values(read(shutil.copytree(repository / "conf/eu", tmp_path / "copy"))) == {"/db": b"2"}


def test_every_kind_of_pattern_counts_but_not_for_a_tracked_file(repository, tmp_path):
    git(repository, "config", "core.excludesFile", write_files(tmp_path, {"global": b"*.key"}) / "global")
    patterns = {".gitignore": b"db\n*.env\n!ok.env\n", "conf/us/.gitignore": b"/local", ".git/info/exclude": b"notes"}
    odd = ":(glob)*.env", "line\n.env", os.fsdecode(b"\xff.env"), f"100644 {'a' * 40}\t.env"
    ignored, applied = ["a.key", "db", "notes", "us/local", *odd], ["local", "ok.env", "new/file"]
    write_files(repository, patterns | {f"conf/{name}": b"" for name in ignored + applied})
    source = read(repository / "conf")
    assert source.ignored == sorted(f"/{name}" for name in ignored)
    assert values(source).keys() == {f"/{name}" for name in (*applied, "eu/db", "us/db", "us/.gitignore")}


def test_an_ignored_directory_is_left_out_whole_unless_it_is_the_source(repository):
    files = ["build/a/made", ":odd/made", "new/build/made", "only/build/made", "only/.env", "new/file", "conf/eu/made"]
    write_files(repository, {".gitignore": b"build/\n:odd/\nempty/\neu/\n.env"} | dict.fromkeys(files, b""))
    (repository / "empty").mkdir()
    source = read(repository)
    assert source.ignored == ["/:odd", "/build", "/conf/eu/made", "/empty", "/new/build", "/only/.env", "/only/build"]
    assert {"/only", "/new/file", "/conf/eu/db"} <= source.entries.keys()
    assert (read(repository / "only").ignored, list(values(read(repository / "conf/eu")))) == (
        ["/.env", "/build"],
        ["/db"],
    )
    for part, expected in ("build", ["/a/made"]), ("build/a", ["/made"]), ("empty", []):
        source = read(repository / part)
        assert (list(values(source)), source.ignored, source.gaps) == (expected, [], {})
    git(repository / "build", "init")
    assert (list(values(read(repository / "build"))), "/build" in read(repository).ignored) == (["/a/made"], True)


def test_an_ignored_source_is_plain_only_if_git_has_none_of_its_files(repository):
    write_files(repository, {".gitignore": b"eu/\nbuild/", "conf/eu/.env": b"secret", "build/made": b""})
    git(repository, "rm", "--cached", "conf/eu/db")
    source = read(repository / "conf/eu")
    assert (values(source), list(source.gaps)) == ({}, ["/"])
    git(commit(repository, {}), "rebase", "--exec", "false", "--root", check=False)
    write_files(repository, {".git/info/exclude": b"build/"})
    git(write_files(repository / "build/nested", {".gitignore": b".env", ".env": b"secret"}), "init")
    source = read(repository / "build")
    assert (source.gaps, "/made" in source.entries, source.ignored) == ({}, True, ["/nested/.env"])


@pytest.mark.parametrize("patterns", [{".gitignore": b"out/*"}, {"out/.gitignore": b"*"}])
def test_an_untracked_directory_in_which_every_name_is_ignored_is_plain(repository, patterns):
    source = read(write_files(repository, patterns | {"out/made": b"1"}) / "out")
    assert (source.gaps, source.ignored, "/made" in source.entries) == ({}, [], True)


@pytest.mark.parametrize("patterns", [{".gitignore": b".env"}, {"out/.gitignore": b"*\n!.gitignore"}])
def test_a_directory_of_ignored_files_is_a_gap(repository, patterns):
    source = read(write_files(repository, patterns | {"out/.env": b"secret"}) / "out")
    assert (list(source.gaps), source.ignored) == (["/"], ["/.env"])


def test_each_repository_and_worktree_has_its_own_patterns(clone, tmp_path):
    git(clone, "submodule", "update", "--init")
    git(write_files(clone / "nested", {".gitignore": b".env", ".env": b"secret"}), "init")
    write_files(clone, {"conf/shared lib/.gitignore": b".env", "conf/shared lib/.env": b"", ".env": b""})
    assert read(clone).ignored == ["/conf/shared lib/.env", "/nested/.env"]
    (clone / "link").symlink_to("nested/.env")
    options = {"tracked_only": False, "assume_complete": False}
    assert "/link" in source_directory.read_directory(str(clone), "/", Exclusions("/", ["nested"]), **options).ignored
    git(write_files(clone, {".git/info/exclude": b".env"}), "worktree", "add", worktree := tmp_path / "worktree")
    assert read(write_files(worktree, {".env": b""})).ignored == ["/.env"]


def test_unreadable_patterns_are_refused_only_beside_untracked_files(repository):
    (repository / ".gitignore").symlink_to("top")  # git does not follow it, and warns as of a denied file
    assert read(commit(repository, {})).ignored == []
    with pytest.raises(Refusal, match=r"cannot tell which files.*--tracked"):
        read(write_files(repository, {"untracked": b""}))


def test_the_variables_of_a_hook_count_only_for_their_work_tree(repository, tmp_path, monkeypatch):
    deployed = commit(tmp_path / "deployed", {"own": b"6"})
    monkeypatch.chdir((deployed / ".git").rename(tmp_path / "bare"))
    for name, value in {"GIT_DIR": ".", "GIT_INDEX_FILE": "index", "GIT_WORK_TREE": "../deployed"}.items():
        monkeypatch.setenv(name, value)
    assert values(read(repository / "conf/eu", tracked=True)) == {"/db": b"2"}
    assert values(read(deployed, tracked=True)) == {"/own": b"6"}


def test_an_ignored_link_is_left_out_wherever_it_leads(repository):
    write_files(repository, {".gitignore": b"link*"})
    for name, target in ("link1", "top"), ("link2", "nowhere"), ("link3", ".."):
        (repository / name).symlink_to(target)
    assert (read(repository).ignored, read(repository).gaps) == (["/link1", "/link2", "/link3"], {})


def test_no_program_of_the_repository_is_run(repository):
    git(repository, "config", "core.fsmonitor", "touch ran")
    read(repository)
    assert not (repository / "ran").exists()


@either_way
def test_an_unmerged_file_is_a_gap_whatever_it_holds_until_it_is_added(repository, tracked):
    def change(side, deleted):
        (repository / deleted).unlink()
        (repository / "link").symlink_to(f"{side}.target")
        files = {name: side.encode() for name in ("top", "short", "conf/eu/db", "conf/us/db") if name != deleted}
        commit(repository, files | {"binary": b"\0" + side.encode(), f"{side}.target": b""})

    commit(repository, {".gitattributes": b"short conflict-marker-size=3", "example": b"<<<<<<< HEAD\n"})
    git(repository, "checkout", "-b", "other")
    change("theirs", "conf/eu/db")
    git(repository, "checkout", "-")
    change("ours", "conf/us/db")
    git(repository, "merge", "other", check=False)
    unmerged = ["/binary", "/conf/eu/db", "/conf/us/db", "/link", "/short", "/top"]
    assert list(read(repository, tracked).gaps) == unmerged
    (write_files(repository, {"top": b"both"}) / "conf/us/db").unlink()
    assert read(repository, tracked).gaps == dict.fromkeys(unmerged, CONFLICT)
    git(repository, "add", ".")
    source = read(repository, tracked)
    assert (source.gaps, values(source)["/top"]) == ({}, b"both")


@pytest.mark.parametrize("kind", ["LITERAL", "GLOB", "NOGLOB", "ICASE"])
def test_the_pathspec_variables_of_a_hook_do_not_count(repository, monkeypatch, kind):
    commit(repository, {".gitignore": b"build/", "conf/build/made": b"", "CONF/other": b""})
    expected = read(repository / "conf")
    monkeypatch.setenv(f"GIT_{kind}_PATHSPECS", "1")
    assert (read(repository / "conf"), expected.ignored) == (expected, ["/build"])


def test_mounts_and_their_copies_give_only_their_keys(tmp_path):
    top = write_files(tmp_path / "top", {"..data/x": b"1", "..data_tmp": b"2", "plain/..2027_01": b"3"})
    ordinary = values(read(top))
    mount(mount(top / "secret", {"tls/key": b"k"}) / "inner", {"host": b"h"})
    write_files(top, {"secret/..2028_01_02_09_00_00.7/tls/key": b"next", "secret/..notes": b"n"})
    (top / "secret/..data_tmp").symlink_to("..2028_01_02_09_00_00.7")
    expected = ordinary | {"/secret/tls/key": b"k", "/secret/inner/host": b"h", "/secret/..notes": b"n"}
    assert len(ordinary) == 3
    assert values(read(top)) == values(read(shutil.copytree(top, tmp_path / "copy"))) == expected


@pytest.mark.parametrize("part", ["", "db"])
def test_a_mount_that_is_updated_meanwhile_is_read_again(tmp_path, part):
    mount(tmp_path, {"db/user": b"old", "db/password": b"old", "removed": b"old"})
    updates = [{"db/user": b"new", "db/password": b"new", "db/added": b"new"}, None]

    def update():
        if updates and (files := updates.pop()):
            mount(tmp_path, files)

    with meanwhile(source_directory._Reader, "_add_file", update):
        assert list(values(read(tmp_path / part)).values()) == [b"new"] * 3
    always = meanwhile(source_directory._Reader, "_add_file", lambda: mount(tmp_path, {"db/user": b""}))
    with always, pytest.raises(Refusal, match="updated during each"):
        read(tmp_path / part)


@pytest.mark.parametrize(
    ("glob", "excluded", "included"),
    [
        ("locks", "locks a/locks/b", "locks2 a/blocks"),
        ("locks/", "locks a/locks/b", "locks2"),
        ("locks/*", "locks/a locks/a/b", "locks a/locks/b"),
        ("locks/**", "locks/a/b", "locks"),
        ("/shop/locks", "locks/a", "a/locks"),
        ("/locks", "locks", "a/locks"),
        ("./locks", "locks", "a/locks"),
        ("shop", "a/shop", "a"),
        ("*.bak", ".bak a/b.bak", "abak a.bak2"),
        ("**/x", "x a/b/x", "ax"),
        ("a/**/x", "a/x a/b/c/x", "b/a/x"),
        ("*/x", "a/x", "x a/b/x"),
        ("a?[!0-9]", "abc", "ab1 a/c"),
        (r"a\[(", "a[(", "a"),
        (r"\{a,b\}", "{a,b}", "a"),
        ("[{|:-]a,b", "{a,b -a,b", "a"),
        (r"a\\b", r"a\b", "ab"),
        (r"a\*", "a*", "ab"),
        (r"\!a", "!a", "a"),
        ("#a", "b/#a", "a"),
    ],
)
def test_patterns(glob, excluded, included):
    exclusions = Exclusions("/shop", [glob])
    assert [name for name in f"{excluded} {included}".split() if exclusions.covers(f"/shop/{name}")] == excluded.split()


@pytest.mark.parametrize(
    ("globs", "advice"),
    [
        (["", "./"], r"write \*"),
        (["[z-a]"], "in order"),
        (["job-[[:digit:]]*", "[:digit:]", "[[.a.]]", "[[=a=]]", "[a[:space:]]"], "write a set"),
        (["a[", "a]", "[]", "[!]", "[]a]", "[a/b]", r"[\]]", r"[\d]", "[a-z&&b]", "[+--]"], "write a set"),
        (["{a,b}", "job-{1..3}", "a{", "a|b", "@(a)", "!(a)", "x+(a)"], "each alternative"),
        (["!keep", "^locks$"], "no negation"),
        (["a\\", r"db\locks", r"job-\d+", r"a\/b"], "backslash"),
        (["db/**.bak", "a**", "***"], "between slashes"),
        (["..", "../locks", "a/../b", "/shop/.."], "without"),
        (["locks ", " locks", "a\nb", "locks\r"], "one pattern"),
    ],
)
def test_an_unsupported_pattern_is_refused(globs, advice):
    for glob in globs:
        with pytest.raises(Refusal, match=advice):
            Exclusions("/shop", [glob])


@pytest.mark.parametrize("source", ["../conf", "/tmp/{a}/[b"])
def test_the_source_at_the_start_of_a_pattern_may_have_any_name(source):
    assert Exclusions("/shop", [f"{source}/db"], source).covers("/shop/db")
    with pytest.raises(Refusal, match="each alternative"):
        Exclusions("/shop", [source + "/{a,b}"], source)


def test_the_root_is_no_pattern():
    assert [Exclusions("/s[1]", ["locks"]).covers(f"{root}/locks") for root in ("/s[1]", "/s1")] == [True, False]


def test_branching_links_are_refused_and_a_few_are_followed(tmp_path):
    write_files(tmp_path, {"0/file": b""})
    for level in range(1, 16):
        (tmp_path / str(level)).mkdir()
        for name in "ab":
            (tmp_path / f"{level}/{name}").symlink_to(f"../{level - 1}")
        if level == 5:
            assert len(values(read(tmp_path))) == 63
    with pytest.raises(Refusal, match="links to directories repeat"):
        read(tmp_path)


def test_nested_directories_have_a_limit(tmp_path, monkeypatch):
    monkeypatch.setattr("znoded.cli.subtree.limits.MAX_DEPTH", 20)
    assert len(read(write_files(tmp_path, {"d/" * 19 + "f": b""})).entries) == 21
    with pytest.raises(Refusal, match="21 levels deep"):
        read(write_files(tmp_path, {"d/" * 20 + "f": b""}))


def test_only_the_implied_parents_of_a_dump_are_limited():
    assert len(parse_dump(dump_of(["/d" * 4000])).implied) == 4000
    assert len(parse_dump(dump_of("/d" * depth or "/" for depth in range(1500))).entries) == 1500
    assert len(parse_dump(dump_of(f"/{number}/a/b/c/leaf" for number in range(5000))).implied) == 20_001
    for paths in ["/d" * 4100], [f"/{number}" + "/d" * 99 for number in range(500)], [f"/{0:099}" * 999]:
        with pytest.raises(Refusal, match="the limit"):
            parse_dump(dump_of(paths))


class TestCommand(Chrooted):
    def test_what_a_dump_left_out_is_not_pruned(self, znoded, client):
        client.create("/a/open", makepath=True)
        client.create("/a/secret", b"s", ONLY_ANN)
        client.create("/a/secret/child")
        was, dump = state(client, "/a"), znoded("dump", "/a", "--skip-denied").raw
        for login in ANN, ():
            client.create("/a/stale")
            command = "apply", "/a", "-", "--prune", *login
            assert "/a/secret (left out" in znoded.fails(*command, stdin=dump)
            znoded.ok(*command, "--exclude=secret", stdin=dump)
            assert state(client, "/a") == was
        for old, new in (b"permission", b"redacted"), (b"2147483647", b"0"):
            assert parse_dump(dump.replace(old, new)).denied == ["/secret"]
        done = znoded("load", "/b", "--skip-denied", stdin=dump)
        assert (client.get_children("/b"), "/b/secret" in done.err) == (["open"], True)
        znoded.ok("apply", "/a", "-", "--assume-complete", "--delete", "/a/secret/child", *ANN, stdin=dump)
        assert client.get_children("/a/secret") == []
        znoded.ok("apply", "/a", "-", "--prune", "--assume-complete", *ANN, stdin=dump)
        assert client.get_children("/a") == ["open"]

    def test_a_temporary_dump_prunes_nothing(self, znoded, client):
        client.create("/a/other/child", makepath=True)
        dump = Path(temporary_dump("undo", "/a", [(Znode("/a/saved", EMPTY_STAT, b"1"), False)]))
        assert "/a (a partial dump: if a command saved it, run" in znoded.fails("apply", "/a", dump, "--prune")
        znoded.ok("apply", "/a", dump, "--assume-complete")
        assert set(state(client, "/a")) == {"", "/other", "/other/child", "/saved"}

    def test_an_incomplete_checkout_is_refused_unless_its_gaps_are_excluded(self, znoded, client, originals, clone):
        znoded.ok("apply", "/a", originals / "whole", "--exclude=inner")
        client.create("/a/conf/stale")
        was, command = state(client, "/a"), ("apply", "/a", write_files(clone, {"top": POINTER, "conf/eu/db": b"new"}))
        for options, status in ([], 1), (["--prune"], 1), (["-n"], 1), (["-n", "--exit-code"], 2):
            done = znoded(*command, *options)
            assert (done.status, done.out, state(client, "/a")) == (status, "", was)
            assert "/a/top (a Git LFS pointer: run `git lfs pull`), /a/conf/shared lib (a submodule is" in done.err
            assert "not checked out: run `git submodule update --init --recursive`)" in done.err
        znoded.ok(*command, "--prune", "--exclude=top", "--exclude=shared lib")
        del was["/conf/stale"]
        assert state(client, "/a") == was | {"/conf/eu/db": (b"new", was["/conf/eu/db"][1])}
        znoded.ok("apply", "/a", clone, "--assume-complete")
        assert client.get("/a/top")[0] == POINTER

    @pytest.mark.parametrize("tracked", [[], ["--tracked"]])
    def test_a_clone_without_a_checkout_is_refused(self, znoded, client, repository, tmp_path, tracked):
        znoded.ok("apply", "/a", repository)
        was, command = state(client, "/a"), ("apply", "/a", tmp_path / "empty", "--prune", *tracked)
        git(tmp_path, "clone", "--no-checkout", repository, "empty")
        assert "is incomplete" in znoded.fails(*command, "--allow-empty")
        assert state(client, "/a") == was
        znoded.ok(*command, "--allow-empty", "--assume-complete")
        assert client.get_children("/a") == []

    def test_excluded_paths_are_neither_read_nor_written_nor_deleted(self, znoded, client, tmp_path):
        for path in "/a/old/locks/job", "/a/old/stale", "/a/overlay", "/a/idle":
            client.create(path, b"1", makepath=True)
        client.create("/a/hidden.bak", acl=ONLY_ANN)
        write_files(tmp_path, {"overlay": b"2", "new": b"2", "bad\n.bak": b""})
        (tmp_path / "link.bak").symlink_to("../nowhere")
        options = [f"--exclude={glob}" for glob in ("locks", "overlay", "*.bak", "idle/*")]
        was = {path: each for path, each in state(client, "/a").items() if path != "/old/stale"}
        assert znoded.json("apply", "/a", tmp_path, "-n", *options)["extra"] == ["/a/old/stale"]
        done = znoded.json("apply", "/a", tmp_path, "--delete", "/a/old", *options)
        assert [each["path"] for each in done["leave"]] == ["/a/old/locks"]
        znoded.ok("apply", "/a", tmp_path, "--prune", *options)
        znoded.ok("apply", "/a", "-", "--prune", *options, stdin=dump_of(["/new", "/overlay", "/locks/x"]))
        client.delete("/a/new")
        assert state(client, "/a") == was

    def test_ignored_files_are_named_or_left_out(self, znoded, client, tmp_path):
        (tmp_path / "link").symlink_to(".env")
        commit(tmp_path, {".gitignore": b".env\nbuild/\n", ".env": b"secret", "build/made": b"", "host": b"1"})
        write_files(tmp_path, {"untracked": b"", "host": b"2"})
        for options, advice in ([], "ignores: replace it"), (["--tracked"], "does not track: run `git add`"):
            assert f"/a/link (a link to what git {advice}" in znoded.fails("apply", "/a", tmp_path, *options)
        assert "secret" not in znoded.ok("apply", "/a", tmp_path, "--tracked", "--exclude=link")
        assert (sorted(client.get_children("/a")), client.get("/a/host")[0]) == ([".gitignore", "host"], b"2")
        for options in ["-n"], ["-n", "--json"], [], ["--json"]:
            done = znoded("apply", "/a", tmp_path, "--assume-complete", *options)
            assert ("secret" in repr(done), ": /a/.env, /a/build, /a/link\n" in done.err) == (False, True)
        assert json.loads(done.out)["ignored"] == ["/a/.env", "/a/build", "/a/link"]
        assert sorted(client.get_children("/a")) == [".gitignore", "host", "untracked"]
        assert "tracks no file" in znoded.fails("apply", "/b", tmp_path / "build", "--tracked")
        assert "not a directory" in znoded.fails("apply", "/a", "-", "--tracked")

    def test_the_znode_of_an_ignored_file_is_deleted_only_by_name(self, znoded, client, tmp_path):
        commit(tmp_path, {".gitignore": b".env\nbuild/", "db/.env": b"new", "build/made": b"", "host": b"1"})
        for path in "/a/db/.env", "/a/db/stale", "/a/build/other":
            client.create(path, b"secret" * ("stale" not in path), makepath=True)
        done = znoded("apply", "/a", tmp_path, "--prune", "--assume-complete", "--json")
        assert [each["path"] for each in json.loads(done.out)["leave"]] == ["/a/build", "/a/db/.env"]
        assert ("secret" in repr(done), "--delete" in done.err, client.get_children("/a/db")) == (False, True, [".env"])
        znoded.ok("apply", "/a", tmp_path, "--delete", "/a/db/.env")
        assert (client.get_children("/a/db"), client.get_children("/a/build")) == ([], ["other"])

    def test_old_copies_of_a_mount_are_named_and_pruned(self, znoded, client, tmp_path):
        client.create("/a/..data/password", makepath=True)
        client.create("/a/password", acl=ONLY_ANN)
        command = "apply", "/a", mount(tmp_path, {"password": b"new"}), *ANN
        assert "old copies" in znoded(*command).err
        assert "warning" not in znoded(*command, "--prune").err
        assert (client.get_children("/a"), client.get("/a/password")[0]) == (["password"], b"new")

    @pytest.mark.parametrize("link", [os.symlink, os.link])
    def test_a_link_that_exposes_a_value_is_refused(self, znoded, client, tmp_path, link):
        link(write_files(tmp_path, {"password": b"s"}) / "password", tmp_path / "alias")
        assert "warning" not in znoded("apply", "/a", tmp_path).err
        client.set_acls("/a/password", ONLY_ANN)
        write_files(tmp_path, {"password": b"new"})
        for options in ANN, ["--skip-denied"]:
            done = znoded("apply", "/a", tmp_path, *options)
            assert (done.status, "/a/alias is the same file as /a/password" in done.err) == (1, True)
        znoded.ok("apply", "/a", tmp_path, "--exclude=alias", *ANN)
        assert client.get("/a/alias")[0] == b"s"
        znoded.ok("apply", "/a", tmp_path, "--widen-acls", *ANN)
        assert client.get("/a/alias")[0] == b"new"


def test_the_unfinished_file_of_a_dump_is_a_gap(tmp_path):
    source = read(write_files(tmp_path, {"a/.znoded-dump.partial": b"half", "a/whole": b"1"}))
    assert (list(source.gaps), values(source)) == (["/a/.znoded-dump.partial"], {"/a/whole": b"1"})
    assert source.gaps["/a/.znoded-dump.partial"].endswith("repeat it")


@pytest.mark.tier("servers")
class TestRealHooks:
    """git runs `apply` in a hook. The source `conf` has an ignored directory, and its file `top` has the value 1."""

    @pytest.fixture(scope="class")
    @classmethod
    def hosts(cls):
        with Server() as server:
            yield server.hosts

    @pytest.fixture
    def work(self, tmp_path):
        git(work := write_files(tmp_path / "work", {".gitignore": b"build/"}), "init", "--initial-branch=main")
        return commit(work, {"conf/top": b"1", "conf/build/secret": b""})

    @pytest.fixture
    def hook(self, hosts, tmp_path):
        """Returns a function that installs a hook. That returns one that gives the values which the hook applied."""
        znoded, root, log = Znoded(hosts), f"/{tmp_path.name}", tmp_path / "log"

        def applied():
            assert log.read_text().endswith("succeeded\n"), log.read_text()
            return {name: znoded.ok("get", f"{root}/{name}") for name in znoded.ok("ls", root).split()}

        def install(git_directory, name, arguments="conf", before=""):
            command = shlex.join([sys.executable, "-c", MAIN, "apply", "--hosts", hosts, "--prune", root])
            script = f"#!/bin/sh\n{before}\nexec > {log} 2>&1\n{command} {arguments} && echo succeeded\n"
            (write_files(git_directory, {f"hooks/{name}": script.encode()}) / "hooks" / name).chmod(0o755)
            return applied

        return install

    @pytest.mark.parametrize(
        ("name", "command", "before", "arguments"),
        [
            ("post-commit", "--literal-pathspecs commit -am2", "", "conf"),
            ("post-commit", "--icase-pathspecs --git-dir=.git --work-tree=. commit -am2", "", "conf"),
            ("pre-commit", "--glob-pathspecs commit -m2 conf/top", "cd conf", ". --tracked"),
            ("post-checkout", "--noglob-pathspecs checkout -b other", "", "conf"),
        ],
    )
    def test_in_a_checkout(self, work, hook, name, command, before, arguments):
        applied = hook(work / ".git", name, arguments, before)
        git(write_files(work, {"conf/top": b"2"}), *command.split())
        assert applied() == {"top": "2"}

    def test_in_a_linked_worktree(self, work, hook, tmp_path):
        git(work, "worktree", "add", linked := tmp_path / "linked")
        applied = hook(work / ".git", "pre-commit", ".", "cd conf")
        git(write_files(linked, {"conf/top": b"2", "conf/build/secret": b""}), "commit", "-am2")
        assert applied() == {"top": "2"}

    def test_for_another_repository(self, work, hook, tmp_path):
        other = commit(tmp_path / "other", {"file": b"1"})
        applied = hook(other / ".git", "pre-commit", f"{work}/conf --tracked")
        git(write_files(other, {"file": b"2"}), "--git-dir=.git", "--work-tree=.", "commit", "-am2")
        assert applied() == {"top": "1"}

    def test_before_the_commit_that_ends_a_conflict(self, work, hook):
        git(work, "checkout", "-b", "other")
        git(commit(work, {"conf/top": b"theirs"}), "checkout", "main")
        git(commit(work, {"conf/top": b"ours"}), "merge", "other", check=False)
        applied = hook(work / ".git", "pre-commit")
        git(write_files(work, {"conf/top": b"both"}), "commit", "-am2")
        assert applied() == {"top": "both"}

    @pytest.mark.parametrize(("name", "command"), [("post-merge", "merge"), ("post-rewrite", "rebase")])
    def test_after_a_pull(self, work, hook, name, command):
        git(work, "checkout", "-b", "other")
        git(commit(work, {"conf/top": b"2"}), "checkout", "main")
        applied = hook(commit(work, {"conf/own": b"3"}) / ".git", name)
        git(work, command, "other")
        assert applied() == {"top": "2", "own": "3"}

    def test_after_a_push_to_a_bare_repository(self, work, hook, tmp_path):
        git(tmp_path, "init", "--bare", "--initial-branch=main", bare := tmp_path / "bare")
        deployed = write_files(tmp_path / "deployed", {"conf/build/secret": b""})
        applied = hook(bare, "post-receive", f"{deployed}/conf", f"export GIT_WORK_TREE={deployed}; git checkout -f")
        git(work, "push", bare, "main")
        assert applied() == {"top": "1"}

    def test_after_a_push_to_a_checkout(self, work, hook, tmp_path):
        git(tmp_path, "clone", "-c", "receive.denyCurrentBranch=updateInstead", work, live := tmp_path / "live")
        applied = hook(write_files(live, {"conf/build/secret": b""}) / ".git", "post-receive", "conf", "cd ..")
        git(commit(work, {"conf/top": b"2"}), "push", live, "main")
        assert applied() == {"top": "2"}
