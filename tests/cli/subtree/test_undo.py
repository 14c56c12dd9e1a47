"""Undo commands on znoded, with its history and without."""

import shlex
from unittest.mock import patch

import pytest

from tests.cli.running import Znoded, connected
from tests.cli.scene import dump
from tests.cli.subtree.random_commands import RandomCommands
from tests.cli.subtree.undo_commands import UndoCommands, Undos, last_undo
from tests.cli.znodes.subtree_commands import meanwhile, state, undo, write_files
from tests.cli.znodes.tree_commands import ANN, ONLY_ANN
from znoded.cli.connection import zk_client
from znoded.cli.subtree.writer import Writer

pytestmark = pytest.mark.tier("ci")


@pytest.fixture
def hosts(memory_server):
    return memory_server.address


@pytest.fixture
def other(memory_network):
    return memory_network.start()


@pytest.mark.parametrize("has_admin", [True, False])
def test_an_undo_fits_a_low_frame_limit_even_with_a_value_that_fills_it(
    memory_network, tmp_path, monkeypatch, has_admin
):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    server = memory_network.start(**{"limits.frame_bytes": 4096})
    server.has_admin, znoded = has_admin, Znoded(server.address)
    with connected(server.address) as client:
        for number in range(40):
            client.create(f"/a/{number}", bytes(1000), makepath=True)
        client.set("/a/0", bytes(4096 - 24))
        was = state(client, "/a")
        for words in [("apply", "/a", "-", "--delete", "/a"), ("rm", "-r", "/a"), ("find", "/a", "--delete")][
            : 1 + 2 * has_admin
        ]:
            undo(znoded, last_undo(znoded(*words, stdin=dump({}))))
            assert state(client, "/a") == was


@pytest.mark.tier("servers", only=["test_more_random_commands"])
class TestWithHistory(UndoCommands, RandomCommands):
    def test_the_undo_of_rm_spares_a_restarted_application(self, znoded, client):
        client.create("/a", b"top", ONLY_ANN)
        client.create("/a/config", b"old")
        was, done = state(client, "/a"), znoded("rm", "-r", "/a", *ANN)
        client.delete(client.create("/a/finished", makepath=True))
        client.create("/a/waiting")
        undo(znoded, last_undo(done), *ANN)
        client.delete("/a/waiting")
        assert state(client, "/a") == was

    @pytest.mark.parametrize("command", ["rm -r", "find --empty --delete"])
    def test_an_undo_brings_back_no_job_that_a_worker_took_during_the_command(self, znoded, client, command):
        for name in "123":
            client.create(f"/q/{name}", makepath=True)
        with meanwhile(Writer, "run", lambda: client.delete("/q/2")):
            done = znoded(*command.split(), "/q")
        undo(znoded, last_undo(done))
        assert sorted(client.get_children("/q")) == ["1", "3"]

    def test_an_undo_reads_many_paths_beside_an_unreadable_znode(self, znoded, client):
        with client.transaction() as transaction:
            for number in range(120):
                transaction.create(f"/{number}")
        client.create("/5-secret", b"s", ONLY_ANN)
        undo(znoded, last_undo(znoded("find", "--empty", "--delete")))
        assert len(client.get_children("/")) == 121

    def test_an_undo_names_no_path_that_the_locale_cannot_encode(self, znoded, client):
        client.create("/jobs/\u5728/a", makepath=True)
        with patch("sys.getfilesystemencoding", lambda: "latin-1"):
            command = last_undo(znoded("find", "/jobs", "--empty", "--delete"))
        undo(znoded, command)
        assert (command.isascii(), client.get_children("/jobs/\u5728")) == (True, ["a"])

    def test_an_undo_stays_at_its_cluster(self, hosts, other, monkeypatch):
        monkeypatch.setattr(zk_client, "DEFAULT_HOSTS", hosts)
        znoded = Znoded()
        znoded.ok("create", "/trial", "kept")
        words = shlex.split(last_undo(znoded("rm", "-r", "/trial")))[1:]
        assert "different clusters" in znoded.fails(*words, "--hosts", other.address, "--admin", other.admin_url, "-y")
        Znoded(other.address, other.admin_port).ok(*words, "-y")
        assert Znoded(hosts).ok("get", "/trial") == "kept"

    def test_an_undo_sends_no_login_that_the_profile_has_held_back(self, hosts, other, tmp_path):
        (profile := tmp_path / "p.toml").write_text(
            "hosts = '127.0.0.1:1'\nauth = 'digest:ann:pw'\nadd_auth = ['digest:bob:pw']"
        )
        Znoded(other.address).ok("create", "/held")
        words = shlex.split(last_undo(Znoded()("rm", "-r", "/held", "--profile", profile, "--hosts", other.address)))
        assert "digest" not in Znoded().ok("whoami", *words[words.index("--profile") :])
        assert "different clusters" in Znoded()(*words[1:], "--hosts", hosts, "-y").err
        Znoded().ok(*words[1:], "-y")


@pytest.mark.tier("servers", only=["test_more_random_commands"])
class TestWithoutHistory(Undos, RandomCommands):
    @pytest.fixture(autouse=True)
    def no_admin_listener(self, memory_server):
        memory_server.has_admin = False

    def test_an_undo_refuses_another_cluster_also_without_its_id_option(self, hosts, other, tmp_path):
        for address in other.address, hosts:
            Znoded(address).ok("create", "-p", "/twin/f", "old")
            command = last_undo(Znoded(address)("apply", "/twin", write_files(tmp_path, {"f": b"new"})))
        words = [*shlex.split(command)[1:], "--hosts", other.address]
        assert "different clusters" in Znoded().fails(*words)
        del words[(at := words.index("--cluster-id")) : at + 2]
        assert "ran on another cluster" in Znoded().fails(*words)
        undo(Znoded(hosts), command)
        assert [Znoded(address).ok("get", "/twin/f") for address in (hosts, other.address)] == ["old", "new"]

    def test_without_an_id_a_znode_tells_the_clusters_apart(self, hosts, memory_server, other, tmp_path):
        memory_server.is_zookeeper = other.is_zookeeper = True
        for address in hosts, other.address:
            Znoded(address).ok("create", "-p", "/twin/f", "old")
            command = last_undo(Znoded(address)("apply", "/twin", write_files(tmp_path, {"f": b"new"})))
        assert "may be another cluster" in Znoded().fails(*shlex.split(command)[1:], "--hosts", hosts)
        at_top = shlex.split(last_undo(Znoded(hosts)("apply", "/top", tmp_path)))[1:]
        assert f"ran at {hosts}" in Znoded().fails(*at_top, "--hosts", other.address)
        Znoded().ok(*at_top)
        undo(Znoded(hosts), command)
        for address, value in (hosts, b"new"), (other.address, b"old"):
            with connected(address) as client:
                assert client.get("/twin/f")[0] == value
