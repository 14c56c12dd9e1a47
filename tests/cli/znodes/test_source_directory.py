"""What `apply` reads from a directory without asking git: limits, links, mounts and exports."""

import os

import pytest

from tests.cli.scene import facts
from tests.cli.znodes.subtree_commands import write_files
from znoded.cli.subtree import limits
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.znodes import source_directory
from znoded.cli.znodes.exclusions import Exclusions


@pytest.fixture(autouse=True)
def without_git(monkeypatch):
    monkeypatch.setenv("PATH", "")


def read(directory, *globs, root="/r"):
    exclusions = Exclusions(root, globs, str(directory))
    return source_directory.read_directory(str(directory), root, exclusions, tracked_only=False, assume_complete=False)


def link(directory, links):
    for name, target in links.items():
        (directory / name).symlink_to(target)
    return directory


def test_entries_are_in_the_order_of_a_walk_and_links_are_grouped_by_file(tmp_path):
    top = link(write_files(tmp_path / "any\nname", {"a-b": b"1", "a/x": b"2", "c": b"3"}), {"soft": "a/x"})
    os.link(top / "c", top / "hard")
    source = read(top)
    values = {"/r": None, "/r/a": None, "/r/a/x": b"2", "/r/a-b": b"1", "/r/c": b"3", "/r/hard": b"3", "/r/soft": b"2"}
    assert [(path, each and each.value) for path, each in source.entries.items()] == list(values.items())
    assert sorted(map(sorted, source.aliases)) == [["/r/a/x", "/r/soft"], ["/r/c", "/r/hard"]]
    assert (source.gaps, source.ignored) == ({}, [])


@pytest.mark.parametrize(("limit", "enough"), [("MAX_ZNODES", 7), ("MAX_BYTES", 16), ("MAX_VALUE_BYTES", 5)])
def test_each_limit_counts_what_links_repeat(tmp_path, monkeypatch, limit, enough):
    link(write_files(tmp_path, {"d/a": b"123", "d/b": b"12345"}), {"again": "d"})
    monkeypatch.setattr(source_directory, limit, enough)
    assert len(read(tmp_path).entries) == 7
    monkeypatch.setattr(source_directory, limit, enough - 1)
    with pytest.raises(Refusal, match=f"{tmp_path}/d/b .*--exclude" if "VALUE" in limit else f" {enough - 1} "):
        read(tmp_path)


def test_only_nested_links_count_as_repeats_but_all_paths_have_a_length(tmp_path, monkeypatch):
    link(write_files(tmp_path, {"d/a": b"", "d/b": b"", "e/c": b""}), {"one": "d", "two": "d"})
    monkeypatch.setattr(source_directory, "MAX_REPEATED_ZNODES", 1)
    assert len(read(tmp_path).entries) == 12
    with pytest.raises(Refusal, match=" 1 "):
        read(link(tmp_path, {"e/inner": "../d", "outer": "e"}))
    monkeypatch.setattr(source_directory, "MAX_REPEATED_ZNODES", 2)
    assert len(read(tmp_path).entries) == 20
    monkeypatch.setattr(limits, "MAX_IMPLIED_CHARACTERS", 23)
    with pytest.raises(Refusal, match=" 23 "):
        read(tmp_path, "e", "outer")


def test_a_long_root_takes_fewer_files(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "MAX_IMPLIED_CHARACTERS", 7000)
    with pytest.raises(Refusal, match=" 3 "):
        read(write_files(tmp_path, dict.fromkeys("abcd", b"")), root="/" + "r" * 3000)


def test_a_refused_file_is_named_as_the_user_would_unless_it_is_excluded(tmp_path):
    link(write_files(tmp_path, {"in/d/e/f": b"", "out": b""}), {"current": "in"})
    for target in "missing", "../../../out", "..":
        bad = link(tmp_path, {"in/d/e/bad": target}) / "current/d/e/bad"
        with pytest.raises(Refusal) as refusal:
            read(f"{tmp_path}/current/")
        assert facts(refusal.value) == [str(bad)]
        assert list(read(tmp_path / "current", f"{tmp_path}/./current/d/*").entries) == ["/r", "/r/d"]
        bad.unlink()


def test_only_a_link_to_a_hidden_sibling_directory_makes_a_mount(tmp_path):
    for number, (file, target, expected) in enumerate(
        [
            ("..v/key", "..v", "key own"),
            ("v/key", "v", "..data/key own v/key"),
            ("d/..v/key", "d/..v", "..data/key d/..v/key own"),
            ("..v", "..v", "..data ..v own"),
        ]
    ):
        top = link(write_files(tmp_path / str(number), {file: b""}), {"..data": target, "own": file})
        assert [path[3:] for path, each in read(top).entries.items() if each] == expected.split()


def test_an_export_names_its_submodules_in_any_spelling(tmp_path):
    modules = b'[submodule "a"]\n\tPath = lib/absent ; \xe9\npath="b#c"\r\npath = ./full\n# path = no\n'
    source = read(write_files(tmp_path, {".gitmodules": modules, "b#c/.git": b"", "full/f": b"", "lib/f": b""}))
    assert list(source.gaps) == ["/r/b#c", "/r/lib/absent"]
    assert list(read(tmp_path, "b#c/*").gaps) == ["/r/lib/absent"]
    with pytest.raises(Refusal, match="lib/absent"):
        read(link(tmp_path, {"lib/absent": "nowhere"}))


def test_a_damaged_repository_is_refused_and_a_stray_name_is_skipped(tmp_path):
    for number, names in enumerate([[".git"], [".git/HEAD"]]):
        top = write_files(tmp_path / str(number), dict.fromkeys([*names, "file"], b""))
        assert list(read(top).entries) == ["/r", "/r/file"]
        with pytest.raises(Refusal, match="git cannot list"):
            read(write_files(top, {".gitignore": b"file"}))
    for number, files in enumerate([{".git": b"gitdir: ../gone\n"}, {".git/info/exclude": b"file"}]):
        with pytest.raises(Refusal, match="git cannot list"):
            read(write_files(tmp_path / f"damaged{number}", files))


def test_only_a_whole_lfs_pointer_is_a_gap(tmp_path):
    pointer = b"version https://git-lfs.github.com/spec/v1\r\next-0-a b\noid sha256:ab\r\nsize 5\r\n"
    source = read(write_files(tmp_path, {"pointer": pointer, "manual": pointer + b"is an example"}))
    assert (list(source.gaps), list(source.entries)) == (["/r/pointer"], ["/r", "/r/manual"])


def test_a_file_that_git_crypt_has_not_unlocked_is_a_gap(tmp_path):
    assert list(read(write_files(tmp_path, {"key": b"\0GITCRYPT\0\x93", "text": b"GITCRYPT"})).gaps) == ["/r/key"]


def test_a_pattern_is_relative_to_the_root_and_only_a_star_covers_all_children():
    exclusions = Exclusions("/r.s", ["src/top", "one/?", "set/[^a]", "all/*", "idle"], "./src/")
    paths = "/r.s/top", "/r.s/src/top", "/r.s/set/b", "/r.s/set/a", "/r.s/in/top", "/rxs/top", "/top"
    assert list(filter(exclusions.covers, paths)) == list(paths[:3])
    assert [exclusions.covers_children(f"/r.s/{name}") for name in ("top", "all", "one", "set")] == [
        True,
        True,
        False,
        False,
    ]
    assert exclusions.unmatched == ["one/?", "idle"]


def test_the_link_of_a_removed_key_is_no_file_of_a_mount(tmp_path):
    write_files(tmp_path, {"..v/added": b"", "..v/.git": b""})
    assert list(read(link(tmp_path, {"..data": "..v", "removed": "..data/removed"})).entries) == ["/r", "/r/added"]
