"""Scheduled backups with a fake clock: when one is taken, which are deleted, retries, and a stop at any step."""

import io
import os
from types import SimpleNamespace

import pyrage
import pytest
from twisted.internet.defer import ensureDeferred

from tests.member.backup.member import START_S, ZXID
from tests.support.inline_reactor import result_of
from tests.support.naming import Naming
from znoded.config.schema import BackupConfig
from znoded.member.backup import schedule
from znoded.member.backup.store import Stored, backups_among
from znoded.tree.jumps import Gap, Jumps
from znoded.zab_raft.errors import CheckpointFailed
from znoded.zab_raft.replica.checkpoints.archive import ArchiveReader

OWN, OTHER = "0123abcd", "ffffffff"


class Scheduled:
    """A member's schedule. The calls of its store wait in `threads` until the test runs them."""

    def __init__(self, member):
        self.member, self.folder, self.threads = member, member.path.parent / "store", []
        self.folder.mkdir()

    def thread(self, target, name=None, daemon=False):
        assert daemon, "an exit would wait for the store"
        return SimpleNamespace(start=lambda: self.threads.append(target))

    def start(self, **keys):
        config = BackupConfig(**{"destination": str(self.folder), "interval_ms": 20_000} | keys)
        self.schedule = schedule.Schedule(config, self.member.backups, self.member, self.member.clock)
        self.schedule.start()
        return self

    def run(self, seconds):
        for _ in range(int(seconds * 2)):
            self.member.clock.advance(0.5)
            while self.threads:
                self.threads.pop()()
        return self

    def put(self, age_s, zxid=5, cluster=OWN, suffix=""):
        name = Stored(cluster, zxid, START_S - age_s, False).name + suffix
        (self.folder / name).touch()
        return name

    def taken_at(self):
        return [each.time_s - START_S for each in backups_among(os.listdir(self.folder)) if each.zxid == ZXID]

    def owed(self):
        values = {(metric.name, metric.unit): metric.value for metric in self.schedule.metrics()}
        return values["scheduled_backup_due_seconds", "seconds"], values["scheduled_backup_failures", "attempts"]


@pytest.fixture
def scheduled(member, monkeypatch):
    scheduled = Scheduled(member)
    monkeypatch.setattr(schedule, "threading", SimpleNamespace(Thread=scheduled.thread))
    monkeypatch.setattr(schedule, "time", member)
    yield scheduled
    assert not member.checkpoint.is_being_read


@pytest.mark.parametrize(
    ("ages_s", "times_s"),
    [((), [0, 20, 40]), ((90, 7), [13, 33]), ((7, -86_400), [13, 33]), ((-86_400,), [0, 20, 40]), ((-3,), [23, 43])],
)
def test_a_backup_is_taken_when_none_of_this_cluster_is_within_the_interval(scheduled, ages_s, times_s):
    scheduled.put(1, cluster=OTHER)
    for zxid, age_s in enumerate(ages_s):
        scheduled.put(age_s, zxid)
    assert scheduled.start().run(45).taken_at() == times_s
    assert (scheduled.owed(), scheduled.member.logged("error")) == ((0, 0), [])


def test_a_backup_is_not_taken_half_a_second_early(scheduled):
    scheduled.put(19)
    assert scheduled.start().run(2).taken_at() == [1]


def test_the_metric_has_the_newest_backup_that_another_member_took(scheduled, member):
    for zxid, age_s in enumerate((60, 40, 7)):
        scheduled.put(age_s, zxid)
    scheduled.start().run(1)
    assert member.metrics() == {"backup_failures": 0, "last_backup_timestamp_seconds": START_S - 7}


def test_only_the_leader_asks_the_store_and_only_when_a_backup_is_due_or_its_term_is_new(scheduled, member):
    member.leads = False
    assert (scheduled.start().run(3).taken_at(), scheduled.owed()) == ([], (0, 0))
    member.leads = True
    assert scheduled.run(2).taken_at() == [3]
    next(scheduled.folder.iterdir()).unlink()
    assert scheduled.run(4).taken_at() == []
    member.term += 1
    assert scheduled.run(1).taken_at() == [9]


@pytest.mark.parametrize(("keep", "deleted"), [(1, 4), (3, 2), (5, 0), (7, 0)])
def test_retention_deletes_the_lowest_zxids_and_the_leftovers_of_this_cluster_alone(scheduled, keep, deleted):
    own = [scheduled.put(age_s, zxid) for zxid, age_s in ((9, 50), (0xA, 80), (0x10, 70), (0x10, 60))]
    others = [scheduled.put(99, cluster=OTHER, suffix=each) for each in ("", ".partial")]
    others += [scheduled.put(99, suffix=each) for each in (".saved", ".saved.partial")]
    scheduled.put(30, suffix=".partial")
    scheduled.start(keep=keep).run(1)
    assert set(os.listdir(scheduled.folder)) == {*own[deleted:], *others, Stored(OWN, ZXID, START_S, False).name}


@pytest.mark.parametrize("is_s3", [False, True])
def test_other_clusters_backups_neither_count_nor_go_even_with_the_same_start_of_the_id(
    scheduled, member, bucket, is_s3
):
    """One is the cluster before a wipe. Two were recovered from the same cluster as this one, earlier and later."""
    member.tree.jumps = Jumps((Gap(5, 0x700),))
    others = {Stored(OTHER, 0x701, START_S, is_encrypted).name for is_encrypted in (False, True)}
    others |= {Stored(OWN, zxid, START_S, False).name for zxid in (0x6FF, ZXID + 1)}
    for name in *others, Stored(OWN, 0x700, START_S - 99, False).name:
        (scheduled.folder / name).touch()
        bucket.objects[name] = b""
    keys = {"destination": "s3://backups", "s3_endpoint": bucket.url} if is_s3 else {}
    scheduled.start(keep=1, **keys).run(21)
    left = set(bucket.objects if is_s3 else os.listdir(scheduled.folder))
    assert left == {*others, Stored(OWN, ZXID, START_S + 20, False).name}


@pytest.mark.parametrize("key_count", [0, 2])
def test_a_stored_backup_is_a_whole_archive_for_every_recipient(scheduled, member, key_count):
    keys = [pyrage.x25519.Identity.generate() for _ in range(key_count)]
    scheduled.start(age_recipients=tuple(str(key.to_public()) for key in keys)).run(0.5)
    path = scheduled.folder / f"znoded-20270115T080000Z-0123abcd-7a1.backup{'.age' if keys else ''}"
    for content in [pyrage.decrypt(path.read_bytes(), [key]) for key in keys] or [path.read_bytes()]:
        assert list(ArchiveReader(io.BytesIO(content).read).chunks())
    assert (member.logged("info"), member.metrics()["last_backup_timestamp_seconds"]) == ([Naming(path)], START_S + 0.5)


def test_a_backup_goes_to_the_configured_endpoint_and_region(scheduled, bucket):
    scheduled.start(destination="s3://backups/zk", s3_endpoint=bucket.url, s3_region="moon-7").run(1)
    assert (list(bucket.objects), bucket.regions) == ([f"zk/{Stored(OWN, ZXID, START_S, False).name}"], {"moon-7"})


@pytest.mark.parametrize(("name", "value"), [("error", OSError("disk")), ("error", CheckpointFailed("disk"))])
def test_a_failure_deletes_nothing_and_a_success_resets_the_pause(scheduled, member, name, value):
    old = scheduled.put(50)
    setattr(member, name, value)
    assert (scheduled.start(keep=1).run(7).owed(), os.listdir(scheduled.folder)) == ((6.5, 3), [old])
    assert member.metrics() == {"backup_failures": 3, "last_backup_timestamp_seconds": START_S - 50}
    delattr(member, name)
    assert (scheduled.run(8).taken_at(), scheduled.owed()) == ([14], (0, 0))
    setattr(member, name, value)
    assert scheduled.run(22).owed() == (3, 2)
    member.leads = False
    assert scheduled.run(0.5).owed() == (0, 0)


@pytest.mark.parametrize(
    ("interval_ms", "pauses_s"), [(7_000, [2, 4, 7, 7]), (3_600_000, [2, 4, 8, 16, 32, 64, 128, 256, 300])]
)
def test_the_pause_doubles_up_to_five_minutes_or_the_interval(scheduled, member, interval_ms, pauses_s):
    file = scheduled.folder / scheduled.put(1)
    scheduled.start(destination=str(file), interval_ms=interval_ms).run(sum(pauses_s))
    assert member.logged("error") == [Naming(file, pause_s) for pause_s in pauses_s]
    assert scheduled.run(0.5).owed()[1] == len(pauses_s) + 1


def test_an_unexpected_error_is_logged_and_retried_after_five_minutes(scheduled, member):
    member.error = RuntimeError()
    scheduled.start().run(5)
    member.error = None
    assert (scheduled.run(296).taken_at(), len(member.logged("critical"))) == ([300], 1)


@pytest.mark.parametrize("calls_done", [0, 1])
def test_a_store_that_hangs_gets_no_second_backup_and_does_not_delay_a_stop(scheduled, member, calls_done):
    scheduled.start()
    member.clock.advance(0.5)
    for _ in range(calls_done):
        scheduled.threads.pop()()
    member.clock.advance(400)
    assert (len(scheduled.threads), scheduled.owed()) == (1, (400, 0))
    result_of(scheduled.schedule.stop())
    assert not member.checkpoint.is_being_read
    scheduled.run(30)
    assert (os.listdir(scheduled.folder), member.metrics(), member.logged("critical")) == (
        [],
        {"backup_failures": 0},
        [],
    )


def test_a_stop_waits_for_the_checkpoint_and_then_begins_no_upload(scheduled, member):
    member.is_current = None
    stopped = ensureDeferred(scheduled.start().run(1).schedule.stop())
    assert not stopped.called
    member.unconfirmed.pop()(True)
    assert (result_of(stopped), scheduled.threads) == (None, [])


def test_no_backup_is_stored_or_deleted_without_a_quorum(scheduled, member):
    old, member.is_current = scheduled.put(50), False
    scheduled.start(keep=1).run(20)
    assert (os.listdir(scheduled.folder), member.metrics()["backup_failures"] > 0) == ([old], True)
    member.is_current = True
    assert len(scheduled.run(20).taken_at()) == 1
    assert old not in os.listdir(scheduled.folder)


def test_a_schedule_can_be_stopped_before_its_first_backup(scheduled):
    result_of(scheduled.start().schedule.stop())
    assert scheduled.run(2).taken_at() == []
