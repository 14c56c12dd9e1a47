"""The log and the checkpoint of a running server, whose directories are removed, moved or replaced."""

import errno
import os
import shutil
import subprocess
import sys
from contextlib import closing, contextmanager

import lmdb
import pytest

from znoded.zab_raft.core.messages import Entry, EntryKind, HardState
from znoded.zab_raft.errors import CheckpointFailed, DirectoryError
from znoded.zab_raft.storage.checkpoint import TRANSACTION_ITEMS, Checkpoint
from znoded.zab_raft.storage.checkpointer import compact_if_sparse, rewrite
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.held_files import HeldFiles
from znoded.zab_raft.storage.log import Batch, Log
from znoded.zab_raft.storage.log_reader import LogReader
from znoded.zab_raft.storage.recovery import Recovery
from znoded.zab_raft.storage.segment import encode_entries

pytestmark = pytest.mark.tier("ci")


STATE = HardState(1, 1, 0)
on_linux = pytest.mark.skipif(sys.platform != "linux", reason="it needs /proc")


class Storage:
    def __init__(self, path, log_dir=None):
        self.files, self.index = HeldFiles(), 0
        self.directory = DataDirectory(str(path), 1, self.files, standalone=True, log_dir=log_dir and str(log_dir))
        self.store = Checkpoint(self.directory.state_path, self.files)
        self.log = Log(self.directory.log_path, 4096, self.files)
        self.log.begin(1, STATE, 1, 0, ())
        self.files.hold(self.directory, self.log, self.store)

    def append(self, count):
        for _ in range(count):
            self.index += 1
            payload = encode_entries(
                self.index, STATE, [Entry(term=1, index=self.index, kind=EntryKind.COMMAND, data=bytes(1000))]
            )
            self.log.append(Batch(self.index, self.index, STATE, payload))
            self.log.prepare()

    def work(self):
        """Rolls and recycles segments, and writes a checkpoint that needs an increment file."""
        for _ in range(2):
            self.append(12)
            items = {b"%d" % key: b"%d" % self.index for key in range(2 * TRANSACTION_ITEMS)}
            self.store.write({b"table": items}, self.index, 1)
            compact_if_sparse(self.store)
            self.log.forget(self.index)
            self.log.note_file.write(self.log.durable)
            self.directory.set_initialised()
        self.assert_readable()

    def assert_readable(self):
        with closing(self.store.source()) as source:
            assert (source.index, dict(source.read(b"table"))[b"7"]) == (self.index, b"%d" % self.index)

    def close(self):
        self.log.close()
        self.store.close()
        self.directory.close()


@pytest.fixture
def data(tmp_path):
    return tmp_path / "data"


@pytest.fixture
def storage(data):
    with closing(Storage(data)) as storage:
        storage.work()
        yield storage


def contents(path):
    return {each: each.is_file() and each.read_bytes() for each in path.rglob("*")}


def test_ordinary_changes_are_no_loss(storage, data):
    rewrite(storage.store, {b"table": {b"key": b"value"}}, storage.index, 1, ())
    for each in data.rglob("*"):
        each.touch()
        each.chmod(0o700)
    for name in ("lock", "log/spare", "log/spare.next", "log/synced", "state/lock.mdb"):
        (data / name).unlink(missing_ok=True)
    for _ in range(12):
        storage.append(1)
        assert storage.files.find_loss() is None
    storage.work()
    assert storage.files.find_loss() is None


def test_a_linked_directory_is_lost_only_with_its_target(tmp_path, data):
    (tmp_path / "target").mkdir()
    data.symlink_to("target")
    with closing(Storage(data)) as storage:
        storage.work()
        assert storage.files.find_loss() is None
        shutil.rmtree(tmp_path / "target")
        assert storage.files.find_loss().obstacle == f"{data} cannot be written"


def test_a_file_that_cannot_be_examined_is_not_absent(storage, monkeypatch):
    def fail(*_arguments, **_options):
        raise OSError(errno.EIO, "input/output error")

    with monkeypatch.context() as patch:
        patch.setattr(os, "stat", fail)
        storage.append(12)
        with pytest.raises(OSError, match="input/output"):
            storage.files.find_loss()
    assert storage.files.find_loss() is None


@pytest.mark.parametrize("name", ["", "log", "state", "state/data.mdb"])
def test_work_goes_on_after_a_removal_and_recreates_nothing(storage, data, name):
    path = data / name
    shutil.rmtree(path) if path.is_dir() else path.unlink()
    storage.work()
    assert storage.files.find_loss() == (str(path), False, "", False, False)
    assert not path.exists()


def replace_by_copy(path):
    shutil.copy(path, path.with_name("copy")).rename(path)


def empty_and_extend(path):
    size_bytes = path.stat().st_size
    os.truncate(path, 0)
    os.truncate(path, size_bytes)


DAMAGES = {
    "refilled": empty_and_extend,
    "removed": os.unlink,
    "emptied": lambda path: os.truncate(path, 0),
}
#: What leaves a segment with a header, which may be another log's.
REPLACEMENTS = {"halved": lambda path: os.truncate(path, path.stat().st_size // 2), "copy": replace_by_copy}


def recovered_index(storage):
    recovery = Recovery(storage.directory.log_path, storage.store.index, 1)
    recovery.read()
    return recovery.last_index


@pytest.mark.parametrize("later_writes", [0, 1, 12])
@pytest.mark.parametrize("files", ["*.log", "*"])
@pytest.mark.parametrize("damage", DAMAGES.values(), ids=DAMAGES)
def test_a_lost_segment_is_a_loss_until_a_start_does_not_need_it(storage, data, damage, files, later_writes):
    storage.append(5)
    for each in list(data.glob(f"log/{files}")):
        damage(each)
    storage.append(later_writes)
    for _ in range(3):
        assert storage.files.find_loss().is_rewritable
        storage.log.drop_lost(storage.store.index)
    assert len(list(data.glob("log/*.log"))) <= 8  # no new segment for each try
    storage.store.write({}, storage.index, 1)
    storage.log.drop_lost(storage.store.index)
    for _ in range(12):  # through the recycled files
        assert storage.files.find_loss() is None
        assert recovered_index(storage) == storage.index
        storage.append(1)


@pytest.mark.parametrize("kind", ["removed", "halved", "refilled", "copy"])
def test_the_segments_of_an_earlier_process_are_watched_too(storage, data, kind):
    storage.append(12)
    recovery = Recovery(storage.directory.log_path, storage.store.index, 1)
    recovery.read()
    with closing(Log(storage.directory.log_path, 4096, storage.files)) as log:
        log.resume(recovery.segments, recovery.hard_state, recovery.last_index, 1)
        assert log.lost_segment(storage.store.index) is None
        path = recovery.segments[-2].path
        (DAMAGES | REPLACEMENTS)[kind](data / path)
        assert log.lost_segment(storage.store.index).path == path


def test_a_segment_that_the_checkpoint_covers_may_be_removed_but_not_truncated(storage, data):
    storage.append(12)
    storage.store.write({}, storage.index, 1)
    first, second, *_ = sorted(data.glob("log/*.log"))
    first.unlink()
    assert storage.files.find_loss() is None
    os.truncate(second, 0)
    assert storage.files.find_loss().path == str(second)
    storage.log.drop_lost(storage.store.index)
    assert storage.files.find_loss() is None
    assert recovered_index(storage) == storage.index


@pytest.mark.parametrize("files", ["data.mdb", "lock.mdb", "*"])
def test_a_truncated_checkpoint_is_not_touched_and_is_a_loss_until_it_is_rewritten(storage, data, files):
    for each in data.glob(f"state/{files}"):
        os.truncate(each, 0)
    with pytest.raises(CheckpointFailed, match="truncated"):
        storage.store.write({}, storage.index, 1)
    assert storage.store.damage
    assert storage.store.get(b"table", b"7") is storage.store.digest({}, storage.index) is None
    assert storage.files.find_loss().is_rewritable
    rewrite(storage.store, {b"table": {b"7": b"%d" % storage.index}}, storage.index, 1, ())
    assert storage.files.find_loss() is None
    storage.assert_readable()


@pytest.mark.parametrize("later_writes", [0, 1, 12])
def test_an_older_copy_that_is_written_over_the_log_is_a_loss(storage, data, tmp_path, later_writes):
    storage.append(1)
    shutil.copy(max(data.glob("log/*.log")), tmp_path)
    storage.append(1)
    assert storage.files.find_loss() is None
    (old,) = tmp_path.glob("*.log")
    shutil.copy(old, data / "log")
    storage.append(later_writes)
    for _ in range(2):
        assert storage.files.find_loss() == (str(data / "log" / old.name), True, "", False, False)
    assert (data / "log" / old.name).read_bytes() == old.read_bytes()


@pytest.mark.parametrize("is_checked_first", [True, False])
def test_no_changes_are_added_to_an_older_copy_of_the_checkpoint(storage, data, tmp_path, is_checked_first):
    shutil.copytree(data / "state", tmp_path / "old")
    storage.store.write({}, storage.index + 1, 1)
    size_bytes = (data / "state/data.mdb").stat().st_size
    os.truncate(tmp_path / "old/data.mdb", size_bytes)  # so that the size shows nothing
    os.utime(tmp_path / "old/data.mdb", (0, 0))
    shutil.copy2(tmp_path / "old/data.mdb", data / "state")
    if is_checked_first:
        assert not storage.files.find_loss().is_rewritable
    with pytest.raises(CheckpointFailed, match="overwritten"):
        storage.store.write({}, storage.index + 2, 1)
    assert storage.store.damage


def test_an_emptied_meta_is_a_loss_of_its_own_data(storage, data):
    os.truncate(data / "meta", 0)
    assert storage.files.find_loss() == (str(data / "meta"), True, "", False, False)


@pytest.mark.parametrize("name", ["", "znoded/owner"])
def test_a_separate_log_is_watched(tmp_path, data, name):
    with closing(Storage(data, tmp_path / "logs")) as storage:
        (data / "log").rmdir()
        assert storage.files.find_loss() is None
        (tmp_path / "logs" / name).rename(tmp_path / "moved")
        storage.work()
        assert storage.files.find_loss().path.startswith(str(tmp_path / "logs"))


def test_the_files_of_another_server_in_the_emptied_directory_are_left_alone(storage, data, tmp_path):
    with closing(Storage(tmp_path / "other")) as other:
        other.work()
    for each in [each for each in data.rglob("*") if each.is_file()]:
        each.unlink()
    shutil.copytree(tmp_path / "other", data, dirs_exist_ok=True)
    before = contents(data)
    storage.work()
    storage.directory.require_level(2)
    assert contents(data) == before
    assert storage.files.find_loss().is_foreign


@pytest.mark.parametrize("replace", REPLACEMENTS.values(), ids=REPLACEMENTS)
def test_a_segment_that_is_not_as_it_was_written_is_left_alone(storage, data, replace):
    storage.append(5)
    replace(sorted(data.glob("log/*.log"))[-2])
    assert not storage.files.find_loss().is_rewritable
    before = {each: each.read_bytes() for each in sorted(data.glob("log/*.log"))[:-1]}
    storage.work()
    assert contents(data / "log").items() >= before.items()


def copy_by_rename(source, target):
    """Copies as rsync and tar do."""
    os.rename(shutil.copy2(source, f"{target}.part"), target)


def stored_files(data):
    return {path: content for path, content in contents(data).items() if path.name != "lock.mdb"}


@pytest.mark.parametrize("copy", [shutil.copy2, shutil.copyfile, copy_by_rename])
@pytest.mark.parametrize("part", ["", "log", "state"])
@pytest.mark.parametrize("rounds", [0, 1, 2], ids=["behind", "level", "ahead"])
def test_a_copy_of_another_server_is_never_written_and_the_own_state_can_be_saved(
    storage, data, tmp_path, rounds, part, copy
):
    with closing(Storage(tmp_path / "other")) as other:
        for _ in range(rounds):
            other.work()
        other.store.write({b"foreign": {b"key": b"value"}}, other.index, 1)
    shutil.copytree(tmp_path / "other" / part, data / part, dirs_exist_ok=True, copy_function=copy)
    copied = {data / each.relative_to(tmp_path / "other") for each in (tmp_path / "other" / part).rglob("*")}
    before = {path: content for path, content in stored_files(data).items() if path in copied}
    if part:
        storage.files.find_loss()
    storage.append(12)
    storage.log.fill_spare()
    storage.log.note_file.write(storage.log.durable)
    try:
        storage.store.write({}, storage.index, 1)
    except CheckpointFailed:
        rewrite(storage.store, {b"table": {b"7": b"value"}}, storage.index, 1, ())
    storage.work()
    storage.log.drop_lost(storage.index)
    loss = storage.files.find_loss()
    assert (loss.is_rewritable, loss.is_foreign) == (False, not part)
    assert storage.store.get(b"foreign", b"key") is None
    assert stored_files(data).items() >= before.items()
    assert not (data / "state/next").exists()


def test_an_emptied_checkpoint_that_a_copy_fills_is_not_replaced(storage, data, tmp_path):
    with closing(Storage(tmp_path / "other")) as other:
        other.store.write({b"foreign": {b"key": b"value"}}, 1, 1)
    os.truncate(data / "state/data.mdb", 0)
    assert storage.files.find_loss().is_rewritable
    shutil.copy(tmp_path / "other/state/data.mdb", data / "state")
    rewrite(storage.store, {b"table": {b"7": b"%d" % storage.index}}, storage.index, 1, ())
    storage.assert_readable()
    assert (data / "state/data.mdb").read_bytes() == (tmp_path / "other/state/data.mdb").read_bytes()
    assert not storage.files.find_loss().is_rewritable


def test_a_start_refuses_a_segment_that_continues_another_log(tmp_path, data):
    for path, counts in (data, [1] * 5), (tmp_path / "other", [9]):
        (path / "log").mkdir(parents=True)
        with closing(Log(str(path / "log"), 4096, HeldFiles())) as log:
            log.begin(1, STATE, 1, 0, ())
            for first, count in enumerate(counts, 1):
                state = HardState(1, 1, first + count - 1)
                entries = [Entry(1, first + n, EntryKind.COMMAND, bytes(900 // count)) for n in range(count)]
                log.append(Batch(first, state.commit, state, encode_entries(first, state, entries)))
    Recovery(str(data / "log"), 0, 0).read()
    shutil.copytree(tmp_path / "other", data, dirs_exist_ok=True)
    with pytest.raises(DirectoryError, match="different clusters"):
        Recovery(str(data / "log"), 0, 0).read()


@on_linux
def test_writes_and_reads_follow_a_moved_directory(storage, data, tmp_path):
    moved = data.rename(tmp_path / "moved")
    shutil.copytree(moved, data)
    before = contents(data)
    storage.work()
    rewrite(storage.store, {b"table": {b"key": b"value"}}, storage.index, 1, ())
    storage.append(12)
    reader = LogReader(storage.directory.log_path, storage.index - 11, storage.files)
    assert len(reader.read(storage.index + 1, 1 << 20, [(1, 1)])) == 12
    assert storage.files.find_loss() == (str(data), True, "", False, False)
    assert contents(data) == before
    shutil.rmtree(data)
    moved.rename(data)
    assert storage.files.find_loss() is None


def test_a_checkpoint_that_failed_before_its_removal_is_still_the_whole_state(storage, data, monkeypatch):
    def fail(*_arguments):
        raise lmdb.Error("no space left on device")

    storage.store.write({b"old": {b"key": b"value"}}, storage.index, 1)
    with monkeypatch.context() as patch:
        patch.setattr(storage.store, "_commit", fail)
        with pytest.raises(CheckpointFailed):
            storage.work()
    shutil.rmtree(data)
    with pytest.raises(CheckpointFailed, match="cannot be completed"):
        storage.store.source()
    storage.work()
    assert storage.store.get(b"old", b"key") == b"value"


@contextmanager
def volume_at(path):
    path.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", path], check=True)
    yield
    subprocess.run(["umount", "--lazy", path], check=True)


def use_volumes(point):
    """Runs in a mount namespace of its own."""
    with volume_at(point):
        storage = Storage(point)
        with volume_at(point):
            storage.work()
            assert storage.files.find_loss() == (str(point), True, "", False, False)
            assert not contents(point)
        assert storage.files.find_loss() is None
    storage.work()
    assert storage.files.find_loss().obstacle == f"the volume of {point} is unmounted"
    assert not contents(point)


@on_linux
def test_nothing_is_written_to_a_volume_on_top_or_to_a_bare_mount_point(data):
    unshare = ["unshare", "--map-root-user", "--mount"]
    if not shutil.which("unshare") or subprocess.run([*unshare, "true"], check=False).returncode:
        pytest.skip("mount namespaces are not available")
    program = f"import pathlib, runpy; runpy.run_path({__file__!r})['use_volumes'](pathlib.Path({str(data)!r}))"
    assert subprocess.run([*unshare, sys.executable, "-c", program], check=False).returncode == 0
