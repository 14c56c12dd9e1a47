"""A plan shows a protected value only at a terminal, or on request."""

import pytest

from tests.cli.scene import ANN, dump, entries

HASH = entries("ann")[0].split(":")[2]
OLD, NEW = "old-secret\nsecond line\n", "new-secret\nsecond line\n"


@pytest.fixture(params=["apply", "cp", "mv", "revert"])
def plan(request, scene):
    """Return a function that plans the creation, the change and, but for `cp`, the deletion of a value."""

    def run(acl, *options, **more):
        then = scene.put(wanted := {"/a": ("", acl), "/a/changed": (NEW, acl), "/a/created": (NEW, acl)})
        scene.put({path.replace("/a", "/b", 1): each for path, each in wanted.items()})
        scene.put({"/a/changed": OLD, "/a/deleted": (OLD, acl)})
        scene.delete("/a/created")
        words = {
            "apply": ["/a", "-", "--prune"],
            "cp": ["-r", "/b", "/a", "--overwrite"],
            "mv": ["/b", "/a", "--overwrite"],
            "revert": ["/a", "--to", then],
        }[request.param]
        file = dump({path[2:] or "/": each for path, each in wanted.items()})
        return scene.znoded.ok(request.param, *words, "-n", *options, *ANN, stdin=file, **more)

    return run


def test_a_pipe_gets_the_path_and_the_size(plan):
    out = plan("ann")
    assert ("secret" in out, "second line" in out) == (False, False)
    assert "create\t/a/created\t(protected, 23 bytes)\n" in out
    assert "value\t/a/changed\t(protected, 23 bytes -> 23 bytes)\n" in out
    assert not any(each in plan("ann", "--json") for each in ("secret", HASH))


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    ("acl", "options", "terminal"), [("ann", ["--show-values"], False), ("ann", [], True), ("ann all:r", [], False)]
)
def test_a_terminal_a_flag_or_a_public_value_shows_it(plan, acl, options, terminal):
    out = plan(acl, *options, terminal=terminal)
    assert ("old-secret" in out, "new-secret" in out) == (True, True)


@pytest.mark.parametrize(("old", "new"), [("ann", "all"), ("all", "ann")])
def test_a_change_is_hidden_if_either_side_is_protected(scene, old, new):
    scene.put({"/a": (OLD, old)})
    command, file = ("apply", "/a", "-", "--widen-acls", *ANN), dump({"/": (NEW, new)})
    assert not any(each in scene.znoded.ok(*command, "-n", stdin=file) for each in ("secret", HASH))
    assert HASH in scene.znoded.ok(*command, "-n", "--show-values", stdin=file)
    report = scene.run(*command, stdin=file).out
    assert report["value"] == [{"path": "/a", "from": {"value_bytes": 23}, "to": {"value_bytes": 23}}]
    assert "znoded-undo-" in report["undo"], "a checksum in the command would let a reader guess the value"
