"""Each option of `recover` and `restore` consents to its own risk and to no other."""

import os
import shutil
from contextlib import closing
from dataclasses import replace

import click
import pytest

from tests.cli.running import Znoded
from tests.tree.world import TreeHarness
from tests.zab_raft.damage import flip_text
from tests.zab_raft.members import JournalMember
from znoded.cli.backup.other_members import ProbeResult
from znoded.cli.backup.source import BackupSource
from znoded.cli.backup.znodes import BackupTree
from znoded.member.offline_tree import read_copy
from znoded.tree.proposals import new_membership
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.server_lines import Member
from znoded.zab_raft.replica.recovery import rejoin
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.directory import DataDirectory, Origin, read_meta, take_lock

znoded = Znoded()
#: By raft id, which differs from the number.
MEMBERS = Membership({number + 4: Member(number, f"127.0.0.1:{number}", "") for number in (1, 2, 3)})


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    """The directory of member 1, with all of its data in the log."""
    data, world = tmp_path_factory.mktemp("member"), TreeHarness()
    client = world.session()
    for path in (b"/kept", b"/damaged", b"/later", b"/last"):
        client.create(path)
    writer = JournalMember(data).start()
    for command in (new_membership(0, MEMBERS.encode(), MEMBERS.text.encode()), *world.log):
        writer.write(command)
    writer.stop()
    (data / "state/data.mdb").unlink()  # the journal's checkpoint, which is not a tree
    Checkpoint(str(data / "state")).close()
    (data / "meta").write_bytes(replace(read_meta(str(data)), incarnation="ab" * 16, raft_id=5).encode())
    return data


@pytest.fixture
def data(original, quick_path):
    return shutil.copytree(original, quick_path / "data")


@pytest.fixture(autouse=True)
def running(monkeypatch):
    """The numbers of the members that answer. No file is probed, since no damage here makes LMDB crash."""
    for module in "cli.backup.usable_data", "zab_raft.replica.recovery.quorum_loss":
        monkeypatch.setattr(f"znoded.{module}.probe", lambda _path: None)
    numbers = set()
    monkeypatch.setattr(
        "znoded.cli.backup.other_members.probe_member",
        lambda member: ProbeResult(member, True, "") if member.number in numbers else None,
    )
    return numbers


def corrupt_log(data):
    flip_text(max(data.glob("log/*.log")), b"/damaged")


def corrupt_checkpoint(data):
    (data / "state/data.mdb").write_bytes(b"junk" * 4096)


def lose_log(data):
    read_copy(str(data), stores_log=True)
    shutil.rmtree(data / "log")


def set_aside(data):
    with closing(DataDirectory(str(data), 1, lock_only=True)) as directory:
        rejoin.set_aside(directory)


def test_accepting_a_loss_gives_up_no_member_that_is_unnamed_or_answers(data, running):
    corrupt_log(data)
    for numbers in [], *(["--give-up", each] for each in ("2,4", "23", "6,7")):
        assert znoded("recover", data, "--accept-loss", *numbers).status == 1
    running.add(3)
    for _ in ("with meta", "without"):
        refused = znoded("recover", data, "--accept-loss", "--give-up", "2,3")
        assert (refused.status, "member 3" in refused.err, (data / "replaced").exists()) == (1, True, False)
        (data / "meta").unlink(missing_ok=True)
    running.clear()
    znoded.ok("recover", data, "--accept-loss")
    assert read_meta(str(data)).seed is Origin.RESTORE  # which makes the zxids jump


@pytest.mark.parametrize("damage", [corrupt_log, corrupt_checkpoint, lose_log, set_aside])
def test_each_kind_of_loss_alone_has_to_be_accepted(data, quick_path, damage):
    damage(data)
    restore = "restore", data, "--data-dir", (new := quick_path / "new"), "--replace", "--member", 0
    for refused in (znoded(*restore), znoded("recover", data, "--give-up", "2,3")):
        assert (refused.status, "--accept-loss" in refused.err) == (1, True)
    with pytest.raises(click.ClickException, match="--accept-loss"):
        BackupTree(None, BackupSource(str(data), None, None))
    znoded.ok(*restore, "--accept-loss")
    assert (read_meta(str(new)).seed, (new / "myid").read_text()) == (Origin.RESTORE, "0\n")
    nodes = read_copy(str(new)).tree.nodes
    assert (b"/kept" in nodes, b"/last" in nodes) == (True, damage is not corrupt_log)


def test_a_refused_restore_leaves_the_servers_files_and_its_number(original, data, quick_path, monkeypatch):
    (link := quick_path / "link").symlink_to(data)
    (quick_path / "logs/znoded").mkdir(parents=True)
    before, restore = sorted(data.rglob("*")), ("restore", "--data-dir", data, "--member", 7, "--accept-loss")
    monkeypatch.setattr("znoded.cli.backup.replacement.LOCK_WAIT_S", 0)
    assert "--replace" in znoded.fails(*restore, original)
    assert "znoded recover" in znoded.fails(*restore, link, "--replace")
    with open(take_lock(f"{quick_path}/logs/znoded"), "rb"):
        assert "znoded backup" in znoded.fails(*restore, original, "--log-dir", quick_path / "logs", "--replace")
    monkeypatch.setattr(os, "geteuid", lambda: 0 if os.getuid() else 1)
    assert " user " in znoded.fails(*restore, original, "--replace")
    assert sorted(data.rglob("*")) == before
