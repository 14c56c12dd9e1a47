"""`recover` and `restore` reach whatever is usable in a damaged data directory, and keep the old files."""

import itertools
import os
import random
import re
import shlex
import shutil
import threading
from contextlib import closing
from unittest.mock import Mock

import pytest

from tests.cli.running import Znoded
from tests.member.backup.clients import connected, token
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until
from tests.zab_raft.damage import flip_byte, flip_stored_value, flip_text, is_noted, lose_log_tail
from znoded.cli.backup.other_members import ProbeResult
from znoded.member.offline_tree import read_stopped
from znoded.zab_raft.errors import FileDamaged
from znoded.zab_raft.replica.recovery import rejoin, repair
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.directory import DataDirectory, read_meta, take_lock
from znoded.zab_raft.storage.files import Files

pytestmark = pytest.mark.tier("servers")


znoded = Znoded()
TOML = "[log]\ncheckpoint_interval_ms = 3600000\nsegment_bytes = 65536\n"
ALL = [b"/stored", b"/logged", b"/last"]


def fill(server, log):
    """Only the first znode is in the checkpoint. Returns the last token."""
    with connected(server.address) as client:
        client.create("/stored", b"a value to damage")
        znoded.ok("backup", server.directory / "archive", "--admin", server.admin_url, "--data-dir", server.data_dir)
        client.create("/logged")
        wait_until(lambda: is_noted(log, b"/logged"))
        client.create("/last")
        last = token(client)
    wait_until(lambda: is_noted(log, b"/lock-"))
    server.kill()
    return last


@pytest.fixture(scope="module")
def originals(tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("standalone"), TOML) as server:
        fill(server, server.data_dir / "log")
    with CellProcesses(tmp_path_factory.mktemp("cluster"), lambda _number: TOML) as cell:
        fill(cell[0], cell[0].data_dir / "log")
    return {"standalone": server.data_dir, "member": cell[0].data_dir}


@pytest.fixture(autouse=True)
def no_probes(monkeypatch):
    """No damage here makes LMDB crash, and other tests may have the ports of the stopped members by now."""
    for module in "cli.backup.usable_data", "member.offline_tree", "zab_raft.replica.recovery.quorum_loss":
        monkeypatch.setattr(f"znoded.{module}.probe", lambda _path: None)
    monkeypatch.setattr("znoded.cli.backup.recover.probe_members", lambda _members: [])


def znodes(path):
    return [each for each in ALL if each in read_stopped(str(path)).nodes]


def contents(path):
    files = (each for each in path.rglob("*") if each.is_file() and each.name not in ("lock", "lock.mdb"))
    return {each.relative_to(path): each.read_bytes() for each in files}


def advised(text):
    return shlex.split(re.findall(r"znoded (re[^`\n]+--accept-loss)", text)[-1])


def lose_tail(data):
    lose_log_tail(data / "log", b"/last")


def begin_repair(data):
    with closing(DataDirectory.existing(str(data))) as directory:
        repair.note_repair(directory, repair.Stage.DAMAGED, "it is damaged")
        due = repair.begin_repair(directory, repair.read_repair(directory.path, directory.meta.cell))
        repair.discard_damaged(directory, due, 65536)


def be_welcomed(data):
    with closing(DataDirectory(str(data), 1, lock_only=True)) as directory:
        rejoin.set_aside(directory)


def leave_an_earlier_repair(data):
    (data / "state/damaged").mkdir()
    (data / "state/damaged/data.mdb").write_bytes(b"old")


def flip_in_log(text):
    return lambda data: flip_text(max(data.glob("log/*.log")), text)


def corrupt_checkpoint(data):
    flip_text(data / "state/data.mdb", b"a value to damage")


def corrupt_history(data):
    with closing(Checkpoint(str(data / "state"))) as store:
        assert flip_stored_value(store, random.Random(0), b"history_tail")


#: What happens to the directory, and how many of the znodes are left.
DAMAGE = {
    "tail": ([lose_tail], 2),
    "middle": ([flip_in_log(b"/logged")], 1),
    "before the checkpoint": ([flip_in_log(b"/stored")], 3),
    "header": ([lambda data: flip_byte(max(data.glob("log/*.log")), 3)], 3),
    "no log": ([lambda data: shutil.rmtree(data / "log")], 1),
    "checkpoint": ([corrupt_checkpoint], 3),
    "checkpoint and tail": ([corrupt_checkpoint, lose_tail], 2),
    "history and the log's start": ([corrupt_history, flip_in_log(b"/stored")], 3),
    "no meta": ([lambda data: (data / "meta").unlink()], 3),
    "empty meta": ([lambda data: (data / "meta").write_bytes(b"")], 3),
}
SET_ASIDE = {
    "repair": ([lose_tail, begin_repair], 2),
    "three repairs": ([lose_tail, *[begin_repair] * 3], 2),
    "repair after an earlier one": ([leave_an_earlier_repair, lose_tail, begin_repair], 2),
    "replaced": ([be_welcomed], 3),
    "replaced twice under repair": ([lose_tail, begin_repair, be_welcomed, be_welcomed], 2),
}
CASES = [*itertools.product(("standalone", "member"), DAMAGE), *(("member", name) for name in SET_ASIDE)]


@pytest.mark.tier("ci", only=["member-no meta", "member-repair", "standalone-checkpoint and tail"])
@pytest.mark.parametrize(("kind", "name"), CASES)
def test_both_commands_show_the_loss_and_go_on_only_with_the_flag(originals, tmp_path, kind, name):
    data, new = shutil.copytree(originals[kind], tmp_path / "the data"), tmp_path / "new"
    steps, count = (DAMAGE | SET_ASIDE)[name]
    for step in steps:
        step(data)
    before = contents(data)

    refused = znoded("restore", data, "--data-dir", new)
    assert (refused.status, new.exists()) == (1, False)
    assert re.search("^(may be )?lost ", refused.out, re.M)
    znoded.ok(*advised(refused.err))
    assert znodes(new) == ALL[:count]

    shown, refused = znoded.ok("recover", data), znoded("recover", data, "--give-up", "2,3")
    assert re.search("^(may be )?lost ", shown, re.M)
    assert (refused.status, advised(refused.err)) == (1, advised(shown))
    assert contents(data) == before
    assert ("only voter" in znoded.ok(*advised(shown))) == (kind == "member")
    assert znodes(data) == ALL[:count]
    logs = {content for path, content in before.items() if path.suffix == ".log"}
    assert logs <= set(contents(data / "replaced").values())


@pytest.mark.parametrize("place", ["replaced/first", "replaced/first/state/damaged"])
def test_files_that_were_set_aside_can_be_named(originals, tmp_path, place):
    data = shutil.copytree(originals["member"], tmp_path / "data")
    begin_repair(data)
    assert "lacks its cluster's data" in znoded.fails("export", tmp_path / "out", "--data-dir", data)
    znoded.ok("restore", originals["member"].parent / "archive", "--data-dir", data, "--replace")
    assert znodes(data) == ALL[:1]
    znoded.ok("restore", data / place, "--data-dir", data, "--replace", "--accept-loss")
    assert znodes(data) == ALL


@pytest.mark.tier("test")
def test_members_are_given_up_only_if_all_are_named_and_none_answers(originals, tmp_path, monkeypatch):
    data = shutil.copytree(originals["member"], tmp_path / "data")
    old = read_meta(str(data))
    assert znoded.ok("recover", data).endswith(f"{data} --give-up 2,3\n")
    for options in ["--give-up", "2"], ["--give-up", "1,2,3"], ["--accept-loss"]:
        assert znoded("recover", data, *options).status == 1
    with monkeypatch.context() as patch:
        for mode in "leader", "follower":
            patch.setattr(
                "znoded.cli.backup.recover.probe_members",
                lambda others, mode=mode: [ProbeResult(others[1], True, mode)],
            )
            refused = znoded("recover", data, "--give-up", "2,3")
            assert (refused.status, "member 3" in refused.err, mode in refused.err) == (1, True, True)
            assert ("znoded status" in refused.err) == (mode == "follower")
    assert read_meta(str(data)) == old
    shown = znoded.ok("recover", data, "--give-up", "3, 2")
    assert (read_meta(str(data)).cell in shown, old.cell in shown, znodes(data)) == (True, False, ALL)


@pytest.mark.tier("test")
@pytest.mark.parametrize("command", ["recover", "restore"])
def test_either_command_finishes_an_interrupted_exchange(originals, tmp_path, monkeypatch, command):
    data = shutil.copytree(originals["standalone"], tmp_path / "data")
    restore = "restore", originals["standalone"].parent / "archive", "--data-dir", data, "--replace", "--member", 5
    with monkeypatch.context() as patch:
        patch.setattr(rejoin, "move_data", Mock(side_effect=OSError("the power is cut")))
        znoded.fails(*restore)
    before, recover = contents(data), advised(znoded.ok("recover", data))
    assert contents(data) == before
    assert f"{data}/replaced/" in znoded.ok(*(recover if command == "recover" else restore))
    assert (znodes(data), znodes(data / "replaced/first"), int((data / "myid").read_text())) == (ALL[:1], ALL, 5)


@pytest.mark.tier("test")
def test_repeated_restores_overwrite_nothing(originals, tmp_path):
    data, archive = tmp_path / "data", originals["standalone"].parent / "archive"
    for source in archive, originals["standalone"], archive, archive:
        znoded.ok("restore", source, "--data-dir", data, "--replace")
    assert znodes(data / "replaced/earlier-1") == ALL
    assert "znoded recover" in znoded.fails("restore", data, "--data-dir", data, "--replace")


@pytest.mark.tier("test")
def test_a_log_on_its_own_disk_is_neither_guessed_nor_taken_from_its_owner(tmp_path):
    data, logs = tmp_path / "data", tmp_path / "logs"
    DataDirectory(str(data), 1, log_dir=str(logs)).close()
    copy = shutil.copytree(data, tmp_path / "copy")
    assert f"belongs to {data}" in znoded.fails("recover", copy, "--log-dir", logs)
    flip_byte(data / "log-location", 9)
    assert "with --log-dir" in znoded.fails("recover", data, "--accept-loss")


@pytest.mark.tier("test")
def test_without_usable_data_nothing_is_changed(originals, tmp_path):
    data, whole = (shutil.copytree(originals["standalone"], tmp_path / name) for name in ("data", "whole"))
    corrupt_checkpoint(data)
    shutil.rmtree(data / "log")
    before = contents(tmp_path)
    assert "holds no usable data" in znoded.fails("recover", data, "--accept-loss")
    assert "holds no usable data" in znoded.fails("restore", data, "--data-dir", whole, "--replace", "--accept-loss")
    assert "--replace" in znoded.fails("restore", originals["standalone"], "--data-dir", whole)
    assert contents(tmp_path) == before


def test_a_lock_that_is_held_for_a_moment_is_waited_for(originals, tmp_path, monkeypatch):
    data = shutil.copytree(originals["member"], tmp_path / "data")
    monkeypatch.setattr("znoded.cli.backup.replacement.LOCK_WAIT_S", 60)
    threading.Timer(0.2, os.close, [take_lock(str(data))]).start()
    assert "last entry" in znoded.ok("recover", data)


@pytest.mark.parametrize("kind", ["standalone", "member"])
def test_an_interrupted_recovery_lets_no_server_start_and_is_finished(originals, tmp_path, monkeypatch, kind):
    real, outcomes = Files.sync_directory, set()
    for allowed in itertools.count():
        data = shutil.copytree(originals[kind], tmp_path / str(allowed))
        lose_tail(data)
        command, old_meta, calls = advised(znoded.ok("recover", data)), read_meta(str(data)), itertools.count(-allowed)

        def sync(files, path, calls=calls):
            if ".draft" not in path and next(calls) >= 0:
                raise OSError("the power is cut")
            real(files, path)

        with monkeypatch.context() as patch:
            patch.setattr(Files, "sync_directory", sync)
            if znoded(*command).status == 0:
                break
        try:
            outcome = "old" if read_meta(str(data)) == old_meta else "new"
        except FileDamaged:
            outcome = "refused"
        outcomes.add(outcome)
        if outcome != "new":
            znoded.ok(*command)
        assert znodes(data) == ALL[:2]
        assert read_meta(str(data / "replaced/first")) == old_meta
    assert outcomes == {"old", "refused", "new"}


@pytest.mark.parametrize(
    ("lost", "count"), [("", 2), ("logs/znoded/owner", 2), ("data/log-location", 2), ("logs", 1), ("data", 2)]
)
def test_the_command_in_a_refusal_works_with_a_log_on_its_own_disk(tmp_path, lost, count):
    log = tmp_path / "logs/znoded/log"
    with ServerProcess(tmp_path, f'{TOML}dir = "{tmp_path}/logs"\n') as server:
        before = fill(server, log)
        lose_log_tail(log, b"/last")
        if lost:
            (tmp_path / lost).rename(tmp_path / "gone")
        with pytest.raises(RuntimeError, match="exited"):
            server.start()
        znoded.ok(*advised(server.log()))
        server.start()
        with connected(server.address) as client:
            assert token(client) > before
    assert znodes(server.data_dir) == ALL[:count]
    assert list(log.glob("*.log"))
    if not lost:
        znoded.ok("restore", server.data_dir / "replaced/first", "--data-dir", tmp_path / "new", "--accept-loss")
        assert znodes(tmp_path / "new") == ALL[:count]
