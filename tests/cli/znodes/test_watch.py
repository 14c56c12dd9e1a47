"""`znoded watch --recursive` across lost connections, and when it cannot know a change."""

import json
import signal
from contextlib import contextmanager
from itertools import islice
from types import SimpleNamespace

import pytest
from kazoo.exceptions import ConnectionDropped

from tests.cli.running import Znoded, connected
from tests.cli.znodes.tree_commands import disconnected
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until
from znoded.admin.responses.znodes import REVISION
from znoded.cli.connection.admin_client import admin_client
from znoded.cli.connection.zk_client import Connection
from znoded.cli.znodes import recursive_watch
from znoded.cli.znodes.watch import Watcher
from znoded.testing import Cluster

pytestmark = pytest.mark.tier("servers")


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    toml = "client.drain_ms = 0\nhistory.bytes = 1048576\nlog.checkpoint_interval_ms = 10\nwords.allow = []"
    with ServerProcess(tmp_path_factory.mktemp("watch"), toml) as process:
        yield process


@pytest.fixture
def writer(server):
    with connected(server.address) as client:
        client.chroot = client.create("/test-", sequence=True)
        yield client


@contextmanager
def watching(server, writer):
    """The watcher's client, and a function that takes so many changes."""
    connection = Connection(server.address + writer.chroot, timeout_s=40)
    with connection.open() as client:
        watcher = Watcher(connection, client, "/", True)
        watcher.begin()
        changes = watcher.changes()
        yield client, lambda count: [f"{each.kind} {each.path}" for each in islice(changes, count)]


def test_a_transaction_that_is_cut_off_is_printed_once(server, writer, capsys):
    with watching(server, writer) as (client, take):
        deliver, frames = client._connection._read_watch_event, []

        def drop_after_three(*frame):
            deliver(*frame)
            frames.append(frame)
            if len(frames) == 3:
                raise ConnectionDropped

        client._connection._read_watch_event = drop_after_three
        with writer.transaction() as transaction:
            for _ in range(3):
                transaction.create("/a")
                transaction.delete("/a")
        writer.create("/end")
        assert take(7) == [*["created /a", "deleted /a"] * 3, "created /end"]
    assert capsys.readouterr().err == "connection lost; reconnecting\nreconnected\n"


def test_it_says_when_the_history_cannot_replay(server, writer, capsys):
    writer.create("/gone")
    admin = admin_client(server.admin_url, None, None)
    with watching(server, writer) as (client, take):
        with disconnected(client):
            writer.delete("/gone")
            revision = writer.exists(writer.create("/new")).czxid

            def is_compacted():
                writer.set("/new", bytes(300_000))
                return admin.json(REVISION)["oldest_revision"] > revision

            wait_until(is_compacted)
        assert take(2) == ["deleted /gone", "created /new"]
    assert "changes may be missing: the server's history" in capsys.readouterr().err


def test_it_compares_on_a_server_that_does_not_know_the_request(server, writer, capsys, monkeypatch):
    monkeypatch.setattr(recursive_watch, "Op", SimpleNamespace(ADD_WATCH=999))
    with watching(server, writer) as (_, take):
        writer.create("/a/b", makepath=True)
        assert take(2) == ["created /a", "created /a/b"]
    assert "no recursive watches" in capsys.readouterr().err


def test_it_misses_nothing_while_each_member_dies():
    with Cluster(3) as cluster, Znoded(cluster.hosts).process("watch", "-r", "/job", "--json") as watch:
        watch.stdout.readline()
        for member in cluster.members:
            watch.send_signal(signal.SIGSTOP)
            member.kill()
            member.start()
            with connected(cluster.hosts) as client:
                for number in range(40):
                    client.delete(client.create("/job"))
                    if number == 20:
                        watch.send_signal(signal.SIGCONT)
            assert [json.loads(watch.stdout.readline())["event"] for _ in range(80)] == ["created", "deleted"] * 40
        watch.terminate()
        assert watch.stdout.read() == ""
        assert set(watch.stderr.read().strip().splitlines()) == {"connection lost; reconnecting", "reconnected"}
