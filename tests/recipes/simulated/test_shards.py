"""Shards: workers divide a set, and hand its parts over."""

import pytest
from kazoo.exceptions import NotReadOnlyCallError

from znoded.jute.ops import Op
from znoded.recipes import FencedLock, Shards, ShardsMismatch
from znoded.recipes.shards import _StoredSet

PATH = "/jobs/billing"


class Runs(list):
    """A task that works until it is told to stop, and keeps each shard that it was started for."""

    def __call__(self, shard, _lease, stop):
        self.append(shard)
        stop.wait()


@pytest.fixture
def runs():
    return Runs()


def shares(*workers):
    return sorted(len(each.leases) for each in workers)


def test_workers_share_evenly_and_only_moved_shards_are_interrupted(sim, client, other, runs):
    first = Shards(client, PATH, 12, runs, "first").start()
    second = Shards(other, PATH, 12, runs).start()
    sim.sleep(0.5)
    assert (shares(first, second), sorted(first.leases | second.leases)) == ([6, 6], list(range(12)))
    before = first.leases | second.leases
    with Shards("a", PATH, 12, runs) as third:
        sim.sleep(0.5)
        assert shares(first, second, third) == [4, 4, 4]
        assert all(lease.token > before[shard].token for shard, lease in third.leases.items())
        kept = first.leases
        assert FencedLock(other, f"{PATH}/shards/{min(kept)}").contenders() == ["first"]
    sim.sleep(0.5)
    assert shares(first, second) == [6, 6]
    assert all(first.leases.get(shard, lease) is lease for shard, lease in kept.items())
    first.close()
    second.close()
    assert [sim.children(f"{PATH}/shards/{shard}") for shard in range(12)] == [[]] * 12
    assert sim.logged("WARNING") == []


def test_a_task_that_does_not_stop_keeps_its_shard_and_no_other(sim, client, other, runs):
    def task(shard, _lease, stop):
        sim.sleep(30) if shard == "stuck" else stop.wait()

    leaving = Shards(client, PATH, ["stuck", "a", "b"], task).start()
    sim.sleep(0.5)
    sim.start(leaving.close)
    staying = Shards(other, PATH, ["a", "b", "stuck"], runs).start()
    sim.sleep(15)
    assert (list(leaving.leases), sorted(staying.leases)) == (["stuck"], ["a", "b"])
    (warning,) = sim.logged("WARNING")
    assert warning.startswith(f"{PATH}/shards/stuck: ")
    sim.sleep(15)
    assert shares(leaving, staying) == [0, 3]


def test_a_shard_that_comes_back_waits_for_its_earlier_task(sim, client, other, runs):
    began = []

    def task(shard, _lease, stop):
        began.append(shard)
        stop.wait()
        sim.sleep(5)

    worker = Shards(client, PATH, 2, task).start()
    sim.sleep(0.5)
    for shard, lease in worker.leases.items():
        other.delete(lease.node)
        sim.until(lambda shard=shard: not sim.children(f"{PATH}/shards/{shard}"))
    with Shards(other, PATH, 2, runs):
        sim.sleep(0.5)
    sim.sleep(2)
    assert (len(runs), sorted(began)) == (1, [0, 1])
    sim.sleep(5)
    assert sorted(began) == [0, 0, 1, 1]


def test_a_worker_whose_leave_is_refused_leaves_later(sim, app, client, other, runs):
    staying, leaving = (Shards(each, PATH, 2, runs).start() for each in (other, client))
    sim.sleep(0.5)
    app.refusals[Op.DELETE] = NotReadOnlyCallError
    leaving.close()
    sim.sleep(5)
    (warning,) = sim.logged("WARNING")
    assert "stays listed" in warning
    app.refusals.clear()
    sim.sleep(2)
    assert shares(staying) == [2]


def test_no_task_begins_in_jeopardy(sim, app, client, runs, monkeypatch):
    monkeypatch.setattr(_StoredSet, "check_unchanged", lambda *_: (app.cut(), sim.settle()))
    Shards(client, PATH, 1, runs).start()
    sim.sleep(2)
    assert (len(sim.children(f"{PATH}/shards/0")), runs) == (3, [])
    app.mend()
    sim.sleep(3)
    assert runs == [0]


def test_a_deleted_registration_interrupts_nothing(sim, client, other, runs):
    Shards(client, PATH, 4, runs).start()
    sim.sleep(0.5)
    other.delete(*sim.children(f"{PATH}/workers"))
    sim.sleep(3)
    assert (sorted(runs), len(sim.children(f"{PATH}/workers"))) == ([0, 1, 2, 3], 1)


def test_another_set_is_refused_before_it_disturbs_anybody(sim, client, other, runs):
    other.ensure_path(PATH)
    with Shards(client, PATH, 4, runs):
        pytest.raises(ShardsMismatch, Shards(other, PATH, 5, runs).start).match("stop all workers")
        assert other.exists(f"{PATH}/workers").cversion == 1
    other.delete(PATH, recursive=True)
    with Shards(other, PATH, 5, runs) as worker:
        sim.until(lambda: len(worker.leases) == 5, 1)


def test_a_worker_ends_when_the_set_is_changed_under_it(sim, client, other, runs):
    worker = Shards(client, PATH, 2, runs).start()
    sim.sleep(0.5)
    other.set(PATH, b"shards\n0\n1\n2\n")
    pytest.raises(ShardsMismatch, worker.wait, 1)
    assert (worker.leases, type(worker.error), len(sim.logged("ERROR"))) == ({}, ShardsMismatch, 1)


def test_a_worker_that_was_cut_off_during_a_change_of_the_set_runs_nothing(sim, app, client, other, runs):
    count = len(app.threads)
    worker = Shards(client, PATH, 2, runs).start()
    follower = app.threads[count]
    sim.sleep(0.5)
    app.cut()
    sim.sleep(30)
    other.delete(PATH, recursive=True)
    other.create(PATH, b"shards\n0\n1\n2\n")
    with app.starving([follower]):
        app.mend()
        sim.sleep(10)
    assert (sorted(runs), type(worker.error), len(sim.logged("ERROR"))) == ([0, 1], ShardsMismatch, 1)


def test_running_workers_store_a_deleted_set_again(sim, client, other, runs):
    worker = Shards(client, PATH, 3, runs).start()
    sim.sleep(0.5)
    stored = other.get(PATH)[0]
    transaction = other.transaction()
    for path in reversed(list(walk(sim, PATH))):
        transaction.delete(path)
    assert all(each is True for each in transaction.commit())
    sim.sleep(3)
    assert (other.get(PATH)[0], len(worker.leases), len(runs)) == (stored, 3, 6)


def test_shards_are_started_once_threads_are_available_again(sim, app, client, other, runs):
    worker = Shards(client, PATH, 4, runs).start()
    with Shards(other, PATH, 4, runs):
        sim.sleep(0.5)
        app.can_start_threads = False
    sim.sleep(1)
    assert isinstance(worker.error, RuntimeError)
    app.can_start_threads = True
    sim.sleep(3)
    assert (len(worker.leases), worker.error) == (4, None)


def walk(sim, path):
    yield path
    for child in sim.children(path):
        yield from walk(sim, child)
