"""The parts of workers that need no process."""

import pickle
import socket
from itertools import pairwise

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from tests.support.server_process import ROOT
from znoded import proxy_service, service
from znoded.access.logins import with_reloaded_users
from znoded.config import parse
from znoded.daemon.common_features import Workers
from znoded.daemon.member import assemble_member
from znoded.net import reloaded
from znoded.net.mailbox import Mailbox
from znoded.proxy.workers import pool
from znoded.proxy.workers.messages import Heartbeat


@pytest.mark.parametrize("plugin", [service, proxy_service], ids=["member", "proxy"])
@pytest.mark.parametrize("text", ["-1", "65", "two", "1.5", "", "1" * 5000], ids=lambda text: text[:5])
def test_a_bad_number_of_workers_is_refused_with_what_would_be_right(plugin, text):
    upstream = ["--upstream=127.0.0.1:2888"] if plugin is proxy_service else []
    with pytest.raises(SystemExit, match=r"client\.workers: .*a whole number from 1 to 64, or 0: none"):
        plugin.Options().parseOptions([*upstream, f"--workers={text}"])


def test_the_option_works_with_a_zoo_cfg_whose_configuration_can_be_sent_to_a_worker(tmp_path):
    (tmp_path / "zoo.cfg").write_text(f"dataDir={tmp_path}/data\nclientPort=2181\n")
    options = service.Options()
    options.parseOptions([f"--zoo-cfg={tmp_path}/zoo.cfg", "--workers", "3"])
    assert pickle.loads(pickle.dumps(options.config)).client.workers == 3


def test_a_server_without_workers_keeps_no_backlog_and_has_no_pool(tmp_path):
    config, clock = parse({"data_dir": str(tmp_path)}), Clock()
    workers = Workers(config, clock)
    assert workers._pool is None
    assert not assemble_member(config, clock, hosting=workers.hosting()).server.feed.is_enabled


def pool_of(config, clock):
    workers = Workers(config, clock)
    assemble_member(config, clock, hosting=workers.hosting())
    return workers._pool


def test_the_cpu_time_of_workers_counts_as_that_of_their_member(tmp_path, monkeypatch):
    monkeypatch.setattr("time.process_time", lambda: 1.0)
    workers = Workers(parse({"data_dir": str(tmp_path), "client": {"workers": 2}}), Clock())
    for cpu_s in (0.5, 0.25):
        workers._pool.received(None, Heartbeat([], [], 0, cpu_s))
    assert workers.cpu_s() == 1.75


def test_workers_get_the_sasl_users_of_one_version_of_a_file_that_keeps_changing(tmp_path, monkeypatch):
    versions = [{f"app{number}": "a", f"ops{number}": "o"} for number in range(9)]
    configs = (parse({"auth": {"sasl_users": users}}) for users in versions)
    monkeypatch.setattr(reloaded, "CHECK_INTERVAL_S", 0)
    monkeypatch.setattr(reloaded, "stamp_of", lambda _path: object())
    config = with_reloaded_users(next(configs), [f"{tmp_path}/znoded.toml"], lambda: next(configs))
    assert pool.Pool(Clock(), config)._current_settings().sasl_users in versions[2:]


def test_a_sender_takes_back_the_sockets_that_were_not_received():
    sender, receiver = Mailbox.pair()
    client, accepted = socket.socketpair()
    assert receiver.oldest_age_s() is None
    assert sender.send("plain", [accepted])
    assert accepted.fileno() == -1
    assert receiver.oldest_age_s() >= 0
    label, (again,) = receiver.receive()
    assert (label, receiver.receive()) == ("plain", None)
    again.close()
    assert client.recv(1) == b"", "no copy of the socket is left open"
    for each in sender, receiver, client:
        each.close()


def test_restarts_back_off_and_end_with_the_pool(tmp_path, monkeypatch):
    clock, attempts_s = Clock(), []

    def fail(*_):
        attempts_s.append(clock.seconds())
        raise OSError("no more processes")

    monkeypatch.setattr(pool, "Child", fail)
    config = parse({"data_dir": str(tmp_path), "client": {"workers": 1}})
    workers = pool_of(config, clock)
    assert workers.start().called
    clock.pump([0.05] * 2400)
    delays_s = [later - earlier for earlier, later in pairwise(attempts_s)]
    assert delays_s == pytest.approx([0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 12.8, 25.6, 30, 30], abs=0.06)
    assert Deferred.fromCoroutine(workers.stop()).called
    assert not clock.getDelayedCalls()


def test_the_metrics_of_workers_are_documented(tmp_path):
    config = parse({"data_dir": str(tmp_path), "client": {"workers": 1}})
    page = (ROOT / "docs/reference/metrics.md").read_text()
    metrics = list(pool_of(config, Clock())._metrics(0))
    assert metrics
    assert [metric.name for metric in metrics if f"`znoded_{metric.name}" not in page] == []
