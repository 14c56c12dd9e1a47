"""A member reports its disk's figures without waiting for a volume that hangs."""

import shutil
import threading
from unittest.mock import Mock

import pytest

from tests.support.blocking_threads import blocking_threads
from tests.support.waiting import wait_until
from znoded.member import status
from znoded.member.metrics import disk_metrics
from znoded.net import blocking


@pytest.fixture
def replica(tmp_path, monkeypatch):
    with blocking_threads(monkeypatch):
        yield Mock(disk_fault="", directory=Mock(state_path=str(tmp_path), log_path=str(tmp_path)))


def hang(monkeypatch, name, function):
    """Replace a function by one that first waits for the returned event. Also returns a list of its calls."""
    is_mended, calls = threading.Event(), []

    def hanging(path):
        calls.append(path)
        assert threading.current_thread() is not threading.main_thread()
        is_mended.wait()
        return function(path)

    monkeypatch.setattr(name, hanging)
    monkeypatch.setattr(blocking, "WAIT_S", 0)
    return is_mended, calls


def test_a_hung_volume_is_asked_once_and_has_no_metrics_until_it_answers(replica, monkeypatch):
    is_mended, calls = hang(monkeypatch, "shutil.disk_usage", shutil.disk_usage)
    assert [list(disk_metrics(replica)) for _ in range(3)] == [[], [], []]
    wait_until(lambda: calls)
    assert len(calls) == 1
    is_mended.set()
    monkeypatch.setattr(blocking, "WAIT_S", 600)
    wait_until(lambda: list(disk_metrics(replica)))


def test_a_slow_volume_has_the_metrics_of_the_scrape_before(replica, monkeypatch, tmp_path):
    replica.directory.log_path = str(tmp_path.parent)
    answers, _ = hang(monkeypatch, "shutil.disk_usage", shutil.disk_usage)

    def scrape_too_slowly():
        answers.clear()
        metrics = list(disk_metrics(replica))
        answers.set()
        wait_until(lambda: not any(each.is_running for each in blocking._threads._started))
        return len(metrics)

    assert [scrape_too_slowly() for _ in range(4)][-2:] == [2, 2]


def test_the_sizes_of_a_hung_volume_are_the_last_known(replica, monkeypatch, tmp_path):
    (tmp_path / "file").write_bytes(b"x" * 10_000)
    parts = {name: Mock() for name in ("listeners", "feed", "cluster_proxies", "why_not_serving")}
    view = status.ReplicaStatus(replica, Mock(), Mock(), **parts)
    before = view.directory_bytes()
    is_mended, _ = hang(monkeypatch, "znoded.member.status._bytes_in", lambda _path: 7)
    assert view.directory_bytes() == before != (0, 0)
    is_mended.set()
    wait_until(lambda: view.directory_bytes() == (7, 7))


def test_the_free_space_is_reported_when_no_thread_can_start(replica, monkeypatch):
    monkeypatch.setattr(threading.Thread, "start", Mock(side_effect=RuntimeError))
    assert [each.name for each in disk_metrics(replica)] == ["disk_free_bytes", "disk_size_bytes"]
