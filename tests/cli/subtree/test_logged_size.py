"""No transaction outgrows the limit with which ZooKeeper reads its log."""

import pytest

from tests.cli.scene import ANN, acl, dump
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree.logged_size import TXN_BYTES, UNKNOWN_IDENTITIES_BYTES
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import LiveTree, Znode
from znoded.cli.subtree.writer import BATCH_BYTES, MULTI_BYTES, Writer
from znoded.cli.subtree.writes import CREATE, Plan, Write
from znoded.jute.ops import Op

LONG_LOGIN = f"digest:{'n' * 900}:pw"


def creates(count, entries, value=b""):
    return Plan(tuple(Write(CREATE, Znode(f"/{number:04}", None, value, acl(entries))) for number in range(count)))


@pytest.mark.parametrize("server", ["znoded", "zookeeper", "migrating"])
@pytest.mark.parametrize(
    ("login", "count", "entries", "fits_zookeeper"),
    [
        (ANN[1], 220, "auth", True),
        (ANN[1], 200, "auth auth:r", False),
        (ANN[1], 300, "auth", False),
        (ANN[1], 3000, "ann", True),
        (LONG_LOGIN, 220, "auth", False),
    ],
    ids=lambda each: str(each)[:12],
)
def test_one_multi_leaves_room_for_the_identities(memory_server, server, login, count, entries, fits_zookeeper):
    memory_server.is_zookeeper = server == "zookeeper"
    with (connection := Connection(memory_server.address, login)).open() as client:
        for name, each in connection.cluster.sources.items():
            connection.cluster.sources[name] = each._replace(is_migrating=server == "migrating")
        writer = Writer(LiveTree(connection, client), creates(count, entries))
        assert writer.fits_one_multi() == (fits_zookeeper or server == "znoded")


def test_batches_and_single_writes_leave_that_room_too(memory_server):
    memory_server.is_zookeeper = True
    with (connection := Connection(memory_server.address, ANN[1])).open() as client:
        tree, value = LiveTree(connection, client), bytes(MULTI_BYTES - 2000)
        Writer(tree, creates(400, "auth")).run("writing")
        most = max(body.count(b"auth") for body in memory_server.sent(Op.MULTI))
        assert 1 < most <= BATCH_BYTES // UNKNOWN_IDENTITIES_BYTES
        Writer(tree, creates(1, "ann", value)).require_sizes()
        with pytest.raises(Refusal, match="name them in the ACL"):
            Writer(tree, creates(1, "auth", value)).require_sizes()


@pytest.mark.parametrize("is_zookeeper", [False, True])
def test_a_full_multi_leaves_room_for_the_header_of_the_transaction(memory_server, is_zookeeper):
    memory_server.is_zookeeper = is_zookeeper
    with (connection := Connection(memory_server.address)).open() as client:
        plan = creates(2, "all", bytes((MULTI_BYTES - TXN_BYTES) // 2 - 53))
        assert Writer(LiveTree(connection, client), plan).fits_one_multi() != is_zookeeper


def test_load_refuses_a_value_that_is_too_large_before_any_change(scene):
    assert scene.refusal("load", "/", stdin=dump({"/a": "", "/b": "v" * (3 << 20)}))[0].startswith("/b ")
