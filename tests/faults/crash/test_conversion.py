"""The first start on a standalone directory of format 1 is cut after every operation. No restart loses anything."""

from __future__ import annotations

import shutil
from functools import partial
from pathlib import Path

import pytest

from tests.faults.crash.recording import Disk, RecordingFiles, note_commits
from tests.zab_raft.batches import batch_of
from tests.zab_raft.journal import Journal
from tests.zab_raft.members import JournalMember, commands_in
from znoded.zab_raft.core.messages import EntryKind, HardState
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.files import with_checksum
from znoded.zab_raft.storage.log import Log
from znoded.zab_raft.storage.recovery import Recovery

pytestmark = pytest.mark.tier("crash")


SEGMENT_BYTES = 512
TERM = 3
COMMANDS = [b"%d " % number * 10 for number in range(12)]
META = b"znoded data directory\nformat 1\ncell %s\nmember 1\ninitialised 1\n" % (b"5a" * 16)


def write_format_1(path: Path, files: RecordingFiles, checkpointed: int) -> None:
    """As 0.1 left it when killed: commands only, the last not marked as committed, and no voters in the checkpoint."""
    for folder in (path, path / "log", path / "state"):
        files.make_directory(str(folder))
    files.replace(str(path / "meta"), with_checksum(META))
    log = Log(str(path / "log"), SEGMENT_BYTES, files)
    log.begin(1, HardState(TERM, 1, 0), 1, 0, ())
    for index, command in enumerate(COMMANDS, 1):
        log.append(batch_of(index, HardState(TERM, 1, index - 1), [command]))
    store = Checkpoint(str(path / "state"), files)
    if checkpointed:
        journal = Journal()
        journal.apply_batch(1, COMMANDS[:checkpointed])
        store.write(journal.take_changes(), checkpointed, TERM)
        log.forget(checkpointed)
    store.close()
    log.close()


def check_old_release_still_reads(path: Path) -> None:
    """It knows no other entries than commands."""
    store = Checkpoint(str(path / "state"))
    recovery = Recovery(str(path / "log"), store.index, store.term)
    store.close()
    recovery.read()
    assert {entry.kind for entry in recovery.entries} <= {EntryKind.COMMAND}
    assert recovery.last_index == len(COMMANDS)


@pytest.mark.parametrize("checkpointed", [0, 7, len(COMMANDS)])
def test_crash_during_the_conversion_loses_nothing(
    quick_path: Path, monkeypatch: pytest.MonkeyPatch, checkpointed: int
) -> None:
    files = RecordingFiles(quick_path / "data")
    with monkeypatch.context() as patch:
        note_commits(patch, files)
        write_format_1(quick_path / "data", files, checkpointed)
        began = len(files.operations)
        member = JournalMember(quick_path / "data", files, SEGMENT_BYTES).start()
        assert member.journal.commands == COMMANDS
        member.stop()
    path = quick_path / "crashed"
    formats = set()
    for count in range(began, len(files.operations) + 1):
        disk = Disk(files.operations[:count])
        for crash in (disk.after_kill, disk.after_power_cut, partial(disk.after_power_cut_with_luck, seed=count)):
            shutil.rmtree(path, ignore_errors=True)
            crash(path)
            is_old = b"format 1\n" in (path / "meta").read_bytes()
            formats.add(is_old)
            if is_old:
                check_old_release_still_reads(path)
            assert commands_in(path) == COMMANDS
    assert formats == {True, False}
