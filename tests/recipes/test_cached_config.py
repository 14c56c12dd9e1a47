"""A CachedConfig follows its subtree, rejects bad values, and starts and runs without a cluster."""

import json
import subprocess
import sys

import pytest
from kazoo.security import make_digest_acl

from tests.recipes.conftest import TOML
from tests.support.server_process import ServerProcess
from tests.support.waiting import WAIT_TIMEOUT_S, wait_until
from znoded.library_core import config_cache, config_file, following
from znoded.recipes import CachedConfig, ConfigUnavailable, follower, subtree


def numbers(znodes):
    return {name: int(data) for name, data in znodes.items()}


def config_of(client, path, **options):
    return CachedConfig(client, path, **{"jitter_s": 0.01, "timeout_s": WAIT_TIMEOUT_S} | options)


@pytest.fixture(autouse=True)
def quick_retries(monkeypatch):
    monkeypatch.setattr(following, "RETRY_S", 0.05)


def test_it_follows_the_whole_subtree(server, client, path, monkeypatch):
    monkeypatch.setattr(following, "RETRY_S", 10 * WAIT_TIMEOUT_S)
    client.create(f"{path}/db/host", b"a", makepath=True)
    with config_of(server.address, path) as config:
        assert config.value == {"db": b"", "db/host": b"a"}
        client.set(f"{path}/db/host", b"b")
        wait_until(lambda: config.value["db/host"] == b"b")
        client.create(f"{path}/db/host/port", None)
        wait_until(lambda: config.value.get("db/host/port") == b"")
        client.delete(path, recursive=True)
        wait_until(lambda: "does not exist" in str(config.error))
        assert not config.is_current
        client.create(path, b"root")
        wait_until(lambda: config.value == {"": b"root"} and config.is_current)
    assert (config.value, config.is_current) == ({"": b"root"}, False)


def test_it_follows_a_path_with_doubled_slashes(client, path):
    client.create(f"{path}/app/n", b"1", makepath=True)
    with config_of(client, f"{path}//app/", validate=numbers) as config:
        assert config.path == f"{path}/app"
        client.set(f"{path}/app/n", b"2")
        wait_until(lambda: config.value == {"n": 2})


def test_a_rejected_value_is_neither_used_nor_saved(client, path, tmp_path):
    client.create(f"{path}/n", b"1", makepath=True)
    file, seen = tmp_path / "new" / "config", []
    with config_of(client, path, validate=numbers, cache_file=file, on_change=seen.append) as config:
        client.set(f"{path}/n", b"many")
        wait_until(lambda: isinstance(config.error, ValueError))
        assert (config.value, config.is_current) == ({"n": 1}, False)
        with config_of(client, path, validate=numbers, cache_file=file) as restarted:
            assert restarted.value == {"n": 1}
        client.set(f"{path}/n", b"2")
        wait_until(lambda: config.value == {"n": 2})
    assert seen == [{"n": 1}, {"n": 2}]
    assert config_file.load(file, path) == {"n": b"2"}
    assert [each.stat().st_mode & 0o777 for each in (file.parent, *file.parent.iterdir())] == [0o700, 0o600]


@pytest.mark.tier("servers")
def test_it_starts_and_runs_through_an_outage(client, proxy, path, tmp_path):
    client.create(f"{path}/n", b"1", makepath=True)
    options = {"validate": numbers, "cache_file": tmp_path / "config"}
    with config_of(proxy.address, path, **options) as running:
        proxy.cut()
        wait_until(lambda: not running.is_current)
        client.set(f"{path}/n", b"2")
        with config_of(proxy.address, path, timeout_s=0.05, **options) as started:
            assert running.value == started.value == {"n": 1}
            proxy.mend()
            wait_until(lambda: running.value == started.value == {"n": 2})
        proxy.cut()  # and with no change meanwhile, the watches are set again
        wait_until(lambda: not running.is_current)
        proxy.mend()
        wait_until(lambda: running.is_current)
        client.set(f"{path}/n", b"3")
        wait_until(lambda: running.value == {"n": 3})


@pytest.mark.tier("ci")
def test_a_server_that_is_replaced_by_an_empty_one(connect, tmp_path_factory, monkeypatch):
    monkeypatch.setattr(follower, "OUTAGE_S", 0.1)
    with ServerProcess(tmp_path_factory.mktemp("old"), TOML) as old:
        given = connect(old.address)
        given.create("/app", b"1")
        for _ in range(50):
            given.set("/app", b"1")
        with config_of(old.address, "/app") as own, config_of(given, "/app") as borrowing:
            old.kill()
            with ServerProcess(tmp_path_factory.mktemp("new"), TOML, port=old.port) as new:
                wait_until(lambda: "/app does not exist" in str(own.error))
                wait_until(lambda: "call restart()" in str(borrowing.error))
                connect(new.address).create("/app", b"2")
                wait_until(lambda: own.is_current)
                assert (own.value, borrowing.value, borrowing.is_current) == ({"": b"2"}, {"": b"1"}, False)
                given.restart()
                wait_until(lambda: borrowing.is_current)
                assert (borrowing.value, borrowing.error) == ({"": b"2"}, None)


DAMAGE = {
    "empty": lambda _: "",
    "truncated": lambda text: text[:-9],
    "changed": lambda text: text.replace("MQ==", "Mg=="),
    "other-path": lambda text: text.replace("/app", "/other"),
    "other-json": lambda _: "[1]",
    "newer": lambda text: json.dumps(json.loads(text) | {"format": 2}),
}


@pytest.mark.parametrize("damage", DAMAGE.values(), ids=DAMAGE)
def test_a_file_that_cannot_be_trusted_is_not_used(proxy, tmp_path, damage, caplog):
    proxy.cut()
    file = tmp_path / "config"
    config_file.save(file, "/app", {"n": b"1"})
    file.write_text(damage(file.read_text()))
    with pytest.raises(ConfigUnavailable, match="no answer from the cluster"):
        config_of(proxy.address, "/app", cache_file=file, timeout_s=0).start()
    assert f"ignoring {file}" in caplog.text


def test_the_first_format_stays_readable(tmp_path):
    (tmp_path / "config").write_text(
        '{"format": 1, "path": "/app", "znodes": {"n": "MQ=="}, '
        '"sha256": "1b2f9fb77ce5c2983066ce0186a052d6c623413f0549773c0a17c9bb830df836"}'
    )
    assert config_file.load(tmp_path / "config", "/app") == {"n": b"1"}


def test_a_file_that_cannot_be_written_is_tried_again(client, path, tmp_path):
    client.create(path, b"1")
    file = tmp_path / "config"
    file.mkdir()
    with config_of(client, path, cache_file=file) as config:
        assert config.value == {"": b"1"}
        file.rmdir()
        wait_until(file.is_file)
    assert list(tmp_path.iterdir()) == [file]


def test_a_transaction_between_two_reads_is_seen_whole(client, path):
    for name in ("a", "a/b"):
        client.create(f"{path}/{name}", b"0", makepath=True)
    writes = [b"1"]

    def result(answer):
        value = answer.get()
        if value == ["b"] and writes:  # `a` is read and `a/b` is not
            with client.transaction() as transaction:
                transaction.set_data(f"{path}/a", writes[0])
                transaction.set_data(f"{path}/a/b", writes.pop())
        return value

    assert subtree.Subtree(client, path, lambda _: None, result).read() == {"a": b"1", "a/b": b"1"}


def test_a_subtree_that_is_too_large_or_unreadable_keeps_the_last_value(client, path, monkeypatch):
    monkeypatch.setattr(config_cache, "MAX_BYTES", 4)
    client.create(path, b"1234")
    with config_of(client, path, on_change=lambda _: 1 / 0) as config:
        client.create(f"{path}/a", b"5")
        wait_until(lambda: "more than" in str(config.error))
        client.delete(f"{path}/a")
        client.create(f"{path}/b", acl=[make_digest_acl("other", "secret", all=True)])
        wait_until(lambda: "NoAuth" in repr(config.error))
        assert config.value == {"": b"1234"}
        client.delete(f"{path}/b")
        wait_until(lambda: config.is_current)


@pytest.mark.parametrize("wrong", [{"path": "app"}, {"jitter_s": -1}, {"timeout_s": float("nan")}, {"client": "a:b"}])
def test_bad_arguments(wrong):
    with pytest.raises(ValueError, match="must|expected"):
        CachedConfig(**{"client": "127.0.0.1:1", "path": "/app"} | wrong)


EXIT_UNDER_GEVENT = """
import sys, gevent
from kazoo.client import KazooClient
from kazoo.handlers.gevent import SequentialGeventHandler
from znoded.recipes import CachedConfig

client = KazooClient(sys.argv[1], handler=SequentialGeventHandler())
client.start(60)
CachedConfig(client, sys.argv[2], on_change=lambda _value: sys.exit(7), timeout_s=60).start()
gevent.sleep(10)
"""


def test_an_exit_in_on_change_ends_the_program_under_gevent(server, client, path):
    client.create(path, b"1")
    done = subprocess.run([sys.executable, "-c", EXIT_UNDER_GEVENT, server.address, path], timeout=120)
    assert done.returncode == 7
