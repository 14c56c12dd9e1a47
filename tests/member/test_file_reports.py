"""When a leader applies its edited file, and how it rewrites a stale one, with a scripted replica."""

import os
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from tests.support.blocking_threads import blocking_threads
from znoded.config import parse
from znoded.member.file_membership import RETRY_S, TICK_S, FileMembership
from znoded.member.operator_changes import Cause, ChangeFailed
from znoded.zab_raft.membership.file_record import FILE_NAME, FileRecord
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.server_lines import parse_members

ONE, TWO, VERSION = "server.1=h1:2888:3888:participant", "server.2=h2:2888:3888:participant", 0x2A


class Start:
    """Member 1 starts with `numbers` in its file, and leads a cluster of `lines`. It stands for the replica too."""

    leads = reaches_leader = True
    placement, configuration, file_reports = SimpleNamespace(avoided=""), SimpleNamespace(voters={1}), dict

    def __init__(self, numbers, lines=ONE, reconfig=False):
        members = {str(n): {"peer": f"h{n}:2888"} for n in numbers}
        config = parse({"data_dir": str(Path.cwd()), "cluster": {"members": members}, "tree": {"reconfig": reconfig}})
        self.membership = Membership.initial(parse_members(lines))
        state = SimpleNamespace(config=config, tree=SimpleNamespace(config_version=VERSION, options=config.tree))
        self.clock, self.changes = Clock(), []
        FileMembership(state, self, self, self.clock, "zoo.cfg").start()
        self.wait(5)

    def wait(self, time_s):
        self.clock.pump([TICK_S] * round(time_s / TICK_S))

    def confirm_reads(self, then):
        then(True)

    def by_files(self, members, version):
        self.changes.append((sorted(members), version))
        self.outcome = Deferred()
        return self.outcome


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_an_edit_is_proposed_once_and_again_a_while_after_a_refusal():
    assert Start([1]).changes == []
    start = Start([1, 2])
    start.outcome.errback(ChangeFailed(Cause.CONFLICT, "not now"))
    start.wait(RETRY_S - TICK_S)
    assert start.changes == [([1, 2], VERSION)]
    start.wait(TICK_S)
    assert start.changes == [([1, 2], VERSION)] * 2


def test_without_a_record_the_file_does_not_count_as_edited():
    assert Start([1, 2]).changes == []


def test_an_edit_does_not_count_if_the_record_is_unwritable_or_corrupt(monkeypatch):
    Start([1])
    with monkeypatch.context() as patched:
        patched.setattr(FileRecord, "write", lambda *_: Path("missing/file").touch())
        assert Start([1, 2]).changes == []
    Path(FILE_NAME).write_text("corrupt")
    assert Start([1, 2]).changes == []


@pytest.mark.parametrize(("own", "keeps_port"), [(ONE, True), (ONE.replace("h1", "moved"), False)])
def test_a_stale_zoo_cfg_gets_the_members_and_keeps_its_client_address(own, keeps_port):
    Path("zoo.cfg").write_text(f"clientPort=2181\n{ONE};0.0.0.0:2181\n")
    assert Start([1], f"{own}\n{TWO}", reconfig=True).changes == []
    written = parse_members(Path("zoo.cfg.dynamic.2a").read_text())
    assert written == parse_members(f"{own};0.0.0.0:2181\n{TWO}")
    assert ("clientPort" in Path("zoo.cfg").read_text()) is keeps_port
    assert FileRecord(".").read() == (dict(enumerate(written, 1)), set(), VERSION)


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere, the read of a pipe is not interrupted")
def test_zoo_cfg_is_rewritten_in_a_thread_and_recorded_afterwards(monkeypatch):
    os.mkfifo("zoo.cfg")
    with blocking_threads(monkeypatch) as reactor:
        Start([1], f"{ONE}\n{TWO}", reconfig=True)
        assert list(FileRecord(".").read().members) == [1], "the pipe has no writer, so nothing is rewritten yet"
        Path("new.cfg").write_text(ONE)
        os.replace("new.cfg", "zoo.cfg")
        reactor.from_threads.get()()
        assert list(FileRecord(".").read().members) == [1, 2]


@pytest.mark.parametrize(("lines", "reconfig"), [(TWO, True), (f"{ONE}\n{TWO}", False)])
def test_zoo_cfg_stays_at_a_removed_member_and_without_reconfig(lines, reconfig):
    Path("zoo.cfg").write_text(ONE)
    Start([1], lines, reconfig=reconfig)
    assert Path("zoo.cfg").read_text() == ONE
