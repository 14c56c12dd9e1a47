"""How often a server reads its files, and when a member that has lost its files gives up its memory."""

import os
import shutil
from unittest.mock import Mock

import pytest
from twisted.internet.task import Clock

from znoded.member.volume_watch import CHECK_S, CHECKS_PER_READ, Step, VolumeWatch, next_step
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.replica.fitness.ranking import can_spare
from znoded.zab_raft.replica.fitness.report import WINDOW_S, Report
from znoded.zab_raft.storage.held_files import Loss

REMOVED = Loss("/data", is_replaced=False, obstacle="", is_foreign=False)
FOREIGN = REMOVED._replace(is_replaced=True, is_foreign=True)
UNMOUNTED = REMOVED._replace(is_replaced=True, obstacle="unmounted")
WHOLE = Report(zone="east", has_files=True)


@pytest.mark.parametrize(
    ("loss", "age", "facts", "step"),
    [
        (REMOVED, 1, "is_spare", Step.RESTART),
        (REMOVED, 0.9, "is_spare", Step.SERVE),
        (REMOVED, 100, "", Step.SERVE),
        (REMOVED, 100, "is_unused", Step.SERVE),
        (REMOVED, 1, "is_empty", Step.RESTART),
        (REMOVED, 1, "is_spare leads", Step.HAND_OVER),
        (REMOVED, 2, "is_spare leads", Step.RESTART),
        (FOREIGN, 100, "is_spare", Step.SERVE),
        (FOREIGN, 0, "is_unused", Step.RESTART),
        (UNMOUNTED, 100, "is_spare is_unused is_empty", Step.SERVE),
    ],
)
def test_the_next_step(loss, age, facts, step):
    names = ("is_unused", "is_empty", "is_spare", "leads")
    assert next_step(loss, age, **{name: name in facts.split() for name in names}) is step


@pytest.mark.parametrize(
    ("third", "is_spare"), [(WHOLE, True), (Report(), False), (WHOLE._replace(is_full=True), False), (None, False)]
)
def test_a_member_is_spare_only_beside_a_quorum_that_says_it_has_its_files(third, is_spare):
    reports = {1: WHOLE, 2: WHOLE, 4: WHOLE} | ({3: third} if third else {})
    assert can_spare(1, reports, Configuration.of([1, 2, 3])) == is_spare


class Watched:
    """An idle server's folders, with its log on another volume. `files.find_loss` stands for reading them."""

    def __init__(self, top):
        for name in "data/meta", "data/state/data.mdb", "logs/owner", "logs/log/1.log":
            (top / name).parent.mkdir(parents=True, exist_ok=True)
            (top / name).write_bytes(b"own")
        for path in top.rglob("*"):
            os.utime(path, (0, 0))  # so that a change shows however coarse the file system's clock is
        directory = Mock(path=f"{top}/data", state_path=f"{top}/data/state", log_path=f"{top}/logs/log")
        self.replica = Mock(directory=directory, last_index=0, is_stopping=False, standalone=True)
        self.files, self.clock = Mock(**{"find_loss.return_value": None}), Clock()
        VolumeWatch(self.replica, self.files, Mock(), self.clock, 1).start()
        assert self.reads_in(1) == 1

    def reads_in(self, checks):
        self.files.find_loss.reset_mock()
        self.clock.pump([CHECK_S] * checks)
        return self.files.find_loss.call_count


def test_unchanged_files_are_read_rarely_but_in_time_for_the_health_report(tmp_path):
    assert Watched(tmp_path).reads_in(3 * CHECKS_PER_READ) == 3
    assert CHECKS_PER_READ * CHECK_S < WINDOW_S


@pytest.mark.parametrize(
    "change",
    [
        lambda top: (top / "data/meta").unlink(),
        lambda top: (top / "data/meta").write_bytes(b"new"),
        lambda top: (top / "data/state/data.mdb").write_bytes(b""),
        lambda top: (top / "logs/owner").write_bytes(b""),
        lambda top: (top / "logs/log/1.log").write_bytes(b"new"),
        lambda top: (top / "logs/log/2.log").write_bytes(b"new"),
        lambda top: shutil.rmtree(top / "logs"),
        lambda top: shutil.copytree((top / "data").rename(top / "moved"), top / "data"),
    ],
)
def test_any_change_of_an_idle_servers_files_is_found_by_the_next_check(tmp_path, change):
    watched = Watched(tmp_path)
    assert not watched.reads_in(1)
    change(tmp_path)
    watched.files.find_loss.return_value = REMOVED
    assert watched.reads_in(1) == 1
    watched.replica.note_files.assert_called_with(str(REMOVED))
    assert watched.reads_in(3) == 3


def test_the_files_are_read_at_each_check_while_the_log_grows(tmp_path):
    watched = Watched(tmp_path)
    for _ in range(3):
        watched.replica.last_index += 1
        assert watched.reads_in(1) == 1
