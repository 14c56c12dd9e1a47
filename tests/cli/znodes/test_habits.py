"""The options that users know from zkCli, etcdctl and git: `ls -R`, several paths, `--ttl` and `--exit-code`."""

import pytest

from tests.cli.running import Znoded
from tests.cli.scene import dump, facts


def test_a_recursive_listing_has_full_paths_and_names_what_is_denied(scene):
    then = scene.put({"/a/b/c": "123", "/a/h": ("", "bob"), "/a/h/secret": ""})
    paths = ["/a", "/a/b", "/a/b/c", "/a/h"]
    done = scene.znoded("ls", "-R", "/a")
    assert (done.status, done.out.split(), facts(done.err)) == (1, paths, ["/a/h"])
    assert scene.run("ls", "-R", "/a").out == paths
    assert [each["path"] for each in scene.run("ls", "-lR", "/a").out] == paths
    assert scene.znoded.ok("ls", "-lR", "/a/b").splitlines()[1].split()[:2] == ["/a/b/c", "3"]
    scene.delete("/a/b")
    assert scene.znoded.json("ls", "-R", "/a/b", "--at", then) == paths[1:3]


def test_several_values_are_printed_in_the_given_order_and_the_failures_are_named(scene):
    then = scene.put({"/a": "1", "/b": "2\n", "/e": "", "/h": ("secret", "bob")})
    assert scene.znoded.ok("get", "/b", "/e", "/a") == "/b\n2\n\n/e\n\n/a\n1\n"
    assert scene.znoded.ok("get", "/b", "/a", terminal=True) == "/b\n2\n/a\n1\n"
    done = scene.run("get", "/nope", "/a", "/h", "/a")
    assert (done.status, [each["value"] for each in done.out], done.err) == (1, ["1", "1"], ["/nope", "/h"])
    assert scene.znoded("get", "/a", "/nope")[:2] == (1, b"/a\n1\n")
    scene.put({"/a": "new"})
    assert scene.znoded.ok("get", "/a", "/e", "--at", then) == "/a\n1\n/e\n\n"


@pytest.mark.parametrize(
    ("arguments", "path", "ttl_ms"),
    [
        (["/t", "--ttl", "90"], "/t", 90_000),
        (["-p", "/p/t", "--null", "--ttl", "2h"], "/p/t", 7_200_000),
        (["-s", "/", "--ttl", "0.001"], "/0000000000", 1),
    ],
)
def test_only_the_znode_itself_gets_the_ttl(scene, arguments, path, ttl_ms):
    created = scene.znoded.json("create", *arguments)
    assert (created["path"], created["stat"]["czxid"]) == (path, scene.client.exists(path).czxid)
    assert dict(scene.server.tree.kinds) == {f"/chroot{path}".encode(): ttl_ms}


def test_a_ttl_that_cannot_be_had_is_refused(scene, memory_network):
    scene.put({"/a": ""})
    for options in ["--ttl=0"], ["--ttl=100000d"], ["--ttl=1", "--ephemeral"]:
        assert scene.znoded("create", "/t", *options).status == 2
    assert "exists already" in scene.znoded.fails("create", "/a", "--ttl=1")
    without = Znoded(memory_network.start(**{"tree.ttl_nodes": False}).address)
    assert "tree.ttl_nodes" in without.fails("create", "/t", "--ttl=1")


def test_the_exit_code_tells_a_difference_from_none_and_from_a_failure(scene):
    scene.put({"/a": "old"})

    def status(source, *options):
        return scene.znoded("apply", "/a", "-", *options, stdin=source).status

    assert status(dump({"/": "old"}), "-n", "--exit-code") == 0
    assert status(dump({"/": "new"}), "-n", "--exit-code", "--json") == 1
    assert status(dump({"/": "new"}), "-n") == 0
    assert status(dump({"/": "new"}), "--exit-code") == 2
    assert (status(b"no dump", "-n", "--exit-code"), status(b"no dump", "-n")) == (2, 1)
    assert scene.state() == {"/a": "old"}
