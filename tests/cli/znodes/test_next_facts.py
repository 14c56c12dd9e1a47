"""An error gives the fact that the user needs next, and says no more than is true."""

import shlex

import pytest
from kazoo.exceptions import ConnectionDropped

from tests.cli.in_memory import ALWAYS
from tests.cli.scene import acl, facts
from znoded.cli.connection.zk_client import Connection
from znoded.cli.lock.locks import holders_hint
from znoded.cli.subtree.tree_reader import LiveTree
from znoded.jute.ops import Op

WITH_A_PATH = "get _|get /a _|ls _|ls -R _|tree _|stat _|du _|find _|dump _|locks _|acl _|acl _ world:anyone:r|set _ 1"
WITH_A_PATH += "|edit _|rm _|rm -r _|rm /a _|cp _ /b|mv _ /b|create _/child"


@pytest.mark.tier("ci")
@pytest.mark.parametrize("line", WITH_A_PATH.split("|"))
def test_a_deleted_znode_leads_to_its_history(scene, line):
    scene.put({"/a": "", "/it's $gone": ""})
    scene.delete("/it's $gone")
    revision = scene.client.exists("/").pzxid
    error = scene.znoded.fails(*(word.replace("_", "/it's $gone") for word in line.split()))
    assert f"revision {revision}" in error
    assert scene.znoded.json(*shlex.split(error.split("`")[1])[1:])[0]["kind"] == "deleted"


def test_no_deletion_is_named_that_is_hidden_unknown_or_wanted(scene):
    scene.put({"/hidden": ("", "bob"), "/gone": ""})
    scene.delete("/hidden", "/gone")
    assert scene.znoded("rm", "-f", "/gone") == (0, b"", "")
    for path in "/hidden", "/never":
        assert scene.znoded.fails("get", path) == f"{path}: no such znode\n"
    scene.server.has_admin = False
    assert scene.znoded.fails("get", "/gone") == "/gone: no such znode\n"


@pytest.mark.parametrize(
    ("line", "fact"),
    [
        ("set /a x", "version is 2,"),
        ("rm /a", "version is 2,"),
        ("rm -n /a", "version is 2,"),
        ("acl /a world:anyone:r", "aversion is 0,"),
        ("set /write-only x", "version is not 7"),
    ],
)
def test_a_wrong_version_names_the_present_one_if_that_may_be_read(scene, line, fact):
    for _ in range(3):
        scene.put({"/a": ""})
    scene.put({"/write-only": ("", "all:w")})
    assert f"the znode's {fact}" in scene.znoded(*line.split(), "--version", 7).err


@pytest.mark.parametrize(
    ("line", "has_hint"),
    [
        *((each, True) for each in ("set /a -1", "create /b --x=1", "set /a -foo", "lock /l ls -l")),
        *((each, False) for each in ("ls -1", "set /a 1 --version x", "set")),
    ],
)
def test_a_value_that_is_taken_for_an_option_gets_a_hint(scene, line, has_hint):
    done = scene.znoded(*line.split())
    assert (done.status, "Put -- before" in done.err) == (2, has_hint)


def test_the_holders_of_a_lock_are_named_as_far_as_they_may_be_read(scene):
    scene.put({"/l": "", "/free": ""})
    scene.client.create("/l/a__rlock__", b"host:1\x1b", ephemeral=True, sequence=True)
    scene.client.create("/l/b__rlock__", b"secret", acl("bob"), ephemeral=True, sequence=True)
    scene.client.create("/l/c__lock__", b"waiter", ephemeral=True, sequence=True)
    with (connection := Connection(scene.hosts)).open() as client:
        hint, *others = (holders_hint(LiveTree(connection, client), path) for path in ("/l", "/free", "/none"))
    first = f"host:1\\x1b (session {scene.client.client_id[0]:#x}, queued at 2026-03-01T13:00:00Z)"
    assert (hint, others) == (f"; it is held by {first}, b__rlock__0000000001", ["", ""])


@pytest.mark.parametrize(
    ("line", "op", "is_in_doubt"),
    [
        ("get /a", Op.GET_DATA, False),
        ("acl /a", Op.GET_ACL, False),
        ("rm -n /a", Op.EXISTS, False),
        ("set /a 1", Op.SET_DATA, True),
        ("acl /a world:anyone:r", Op.SET_ACL, True),
    ],
)
def test_only_a_command_that_writes_doubts_a_write_after_a_lost_connection(scene, line, op, is_in_doubt):
    scene.put({"/a": ""})
    scene.server.before(op, ConnectionDropped, times=ALWAYS)
    assert ("a write may have been applied" in scene.znoded.fails(*line.split())) == is_in_doubt


def test_a_recursive_acl_names_a_denied_znode_once_and_passes_one_that_vanishes(scene):
    scene.put({"/a/closed": ("", "bob"), "/a/unlisted": ("", "all:a"), "/b/gone": ""})
    done = scene.znoded("acl", "-R", "/a", "world:anyone:ra")
    assert (done.status, facts(done.err)) == (1, ["/a/closed", "/a/unlisted"])
    scene.server.before(Op.SET_ACL, lambda: scene.delete("/b/gone"))
    assert scene.run("acl", "-r", "/b", "world:anyone:r") == (0, {"changed": 1}, [])
