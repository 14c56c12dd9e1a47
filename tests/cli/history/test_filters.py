"""`znoded history` with `--since` and `--author`, and how it shows a change of an ACL."""

import pytest

from tests.cli.scene import ANN, BOB, entries


def values(scene, *options):
    return [each["current"]["value"] for each in scene.znoded.json("history", "/a", *options)]


@pytest.mark.parametrize("recursive", [[], ["-r"]])
def test_since_takes_a_revision_a_time_or_an_age(scene, recursive):
    first = scene.put({"/a": "1"})
    scene.clock.sleep(600)
    last = scene.put({"/a": "2"})
    scene.clock.sleep(60)
    for since in first, "5m", "5 minutes ago", "2026-03-01T13:05:00Z":
        assert values(scene, "--since", since, *recursive) == ["2"]
    assert values(scene, "--since", "30d", *recursive) == values(scene, "--since", first - 1, *recursive) == ["2", "1"]
    assert scene.run("history", "/a", "--since", last, *recursive) == (0, [], [f"/a {last}"])


@pytest.mark.parametrize("recursive", [[], ["-r"]])
def test_a_hidden_change_counts_only_if_it_is_within_since(scene, recursive):
    scene.put({"/a": ("secret", "bob")})
    opened = scene.put({"/a": ("", "all")})
    scene.put({"/a": "open"})
    assert values(scene, "--since", opened, *recursive) == ["open"]
    assert scene.run("history", "/a", "--since", opened - 1, *recursive).status == 1


def test_authors_are_matched_before_the_count_and_only_for_operators(scene):
    for value, login in ("1", ANN), ("2", BOB), ("3", ANN), ("4", ()):
        scene.znoded.ok("set", "--create", "/a", value, *login)
    operator = "--data-dir", scene.server.data_dir
    assert values(scene, "--author", "ann", *operator) == ["3", "1"]
    assert values(scene, "--author", "digest:bob", "-n1", "-r", *operator) == ["2"]
    assert values(scene, "--author", "bob", "--author", "anonymous", *operator) == ["4", "2"]
    assert values(scene, "--author", "eve", *operator) == []
    assert "only operators" in scene.znoded.fails("history", "/a", "--author", "ann", *ANN)


@pytest.mark.parametrize(("login", "seen"), [(ANN, "ann all:r"), (BOB, "ann? all:r")])
@pytest.mark.parametrize("recursive", [[], ["-r"]])
def test_both_acls_are_shown_with_the_hashes_that_the_user_may_see(scene, login, seen, recursive):
    scene.put({"/a": "value"})
    scene.put({"/a": ("value", "ann all:r")})
    command, old, new = ("history", "/a", "-n1", *login, *recursive), entries("all"), entries(seen)
    (change,) = scene.znoded.json(*command)
    assert (change["previous"]["acl"], change["current"]["acl"]) == (old, new)
    for options in [], ["--diff"]:
        assert f"{old[0]} -> {','.join(new)}" in scene.znoded.ok(*command, *options)


def test_an_acl_that_denied_the_user_is_not_shown(scene):
    for acl in "all", "ann", "all":
        scene.put({"/a": ("", acl)})
    shown = scene.znoded("history", "/a").out
    assert ("world:anyone:cdrwa -> (not shown)" in shown, "ann" in shown) == (True, False)
