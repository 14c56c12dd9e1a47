"""`find`, `cp`, `mv` and `apply` on znoded."""

from unittest.mock import patch

import pytest
from kazoo.exceptions import ConnectionDropped

from tests.cli.running import Znoded, connected
from tests.cli.scene import multi
from tests.cli.znodes.subtree_commands import SubtreeCommands, state, undo, write_files
from tests.cli.znodes.tree_commands import ANN
from znoded.cli.connection import repeats
from znoded.cli.connection.bursts import Burst
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree import access_rights
from znoded.cli.subtree.past_tree import PastTree
from znoded.jute.ops import CreateFlags, Op
from znoded.jute.records import CreateTtlRequest
from znoded.recipes.connection import send_request
from znoded.tree.acl import OPEN_ACL


@pytest.fixture
def server(memory_server):
    return memory_server


class TestOnZnoded(SubtreeCommands):
    @pytest.fixture
    def hosts(self, server):
        return server.address

    def test_find_reads_narrow_trees_in_batches_and_goes_on_after_a_lost_connection(self, server, znoded, client):
        with client.transaction() as transaction:
            for number in range(300):
                transaction.create(f"/{number}")
                transaction.create(f"/{number}/leaf")
        server.before(Op.GET_CHILDREN2, ConnectionDropped, skip=400)
        with patch.object(repeats, "Burst", wraps=Burst) as bursts:
            assert len(znoded.ok("find", "--empty").split()) == 300
        assert (5 < bursts.call_count < 15, server.sent(Op.GET_DATA)) == (True, [])

    def test_a_lock_that_was_just_used_is_not_old(self, server, znoded, client):
        client.create("/busy")
        client.create("/idle")
        server.network.clock.sleep(3)
        client.delete(client.create("/busy/holder"))
        done = znoded("find", "--empty", "--older-than", "3s", "--delete")
        assert done.out == "/idle\n"
        undo(znoded, done.err.splitlines()[1])
        assert client.exists("/idle")

    def test_a_copy_keeps_a_time_to_live(self, znoded, chrooted, client):
        connection = Connection(chrooted)
        request = CreateTtlRequest(f"{client.chroot}/a".encode(), b"", OPEN_ACL, CreateFlags.PERSISTENT_WITH_TTL, 10**7)
        multi(client, ((Op.CREATE_TTL, request),))
        znoded.ok("cp", "/a", "/b")
        znoded.ok("mv", "/a", "/c")
        assert [each.kind for each in PastTree(connection, connection.admin, None).read(["/b", "/c"])] == [10**7] * 2

    def test_an_identity_that_only_the_client_port_gets(self, znoded, client, original):
        znoded.ok("mv", "/a", "/b", "--add-auth", "digest:ann:pw")
        assert state(client, "/b") == original

    def test_a_server_that_lacks_the_newer_requests(self, znoded, client, original):
        def send(own, op, *rest):
            return send_request(own, 999 if op == Op.WHO_AM_I else op, *rest)

        with patch.object(access_rights, "send_request", send):
            assert znoded("find", "/a").out == "/a\n/a/binary\n"
            znoded.ok("mv", "/a", "/b", *ANN)
        assert state(client, "/b") == original


def test_the_servers_own_subtree_is_not_written(server, tmp_path):
    znoded = Znoded(server.address)
    znoded.ok("create", "/mine")
    for command in (
        ("find", "/zookeeper", "--delete"),
        ("cp", "/mine", "/zookeeper/x"),
        ("mv", "/zookeeper/quota", "/x"),
        ("apply", "/", write_files(tmp_path, {"zookeeper/x": b""})),
    ):
        assert "belongs to the server" in znoded.fails(*command)
    assert znoded("find", "--name", "quota", "--delete").out == ""
    assert znoded("find", "--name", "quota").out == "/zookeeper/quota\n"


def test_a_server_with_low_limits(memory_network, tmp_path):
    keys = {"limits.frame_bytes": 50_000, "limits.multi_read_bytes": 65_536, "history.bytes": 1 << 20}
    server = memory_network.start(**keys)
    source = write_files(tmp_path / "source", {str(number): b"a" * 40_000 for number in range(20)})
    with connected(server.address) as client:
        znoded = Znoded(server.address)
        assert not znoded.json("apply", "/a", source)["atomic"]
        assert len(znoded.json("find", "/a", "--value", "a")["paths"]) == 20
        assert "too large for one multi" in znoded.fails("mv", "/a", "/b")
        was = state(client, "/a")
        write_files(source, {str(number): b"b" * 40_000 for number in range(20)})
        with patch("tempfile.tempdir", str(tmp_path)):
            undo(znoded, znoded.json("apply", "/a", source)["undo"])
        assert state(client, "/a") == was
