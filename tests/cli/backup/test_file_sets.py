"""Which checkpoint and log of a data directory are tried first, and which log belongs to it."""

import shutil
from contextlib import closing

import pytest

from znoded.cli.backup.file_sets import file_sets, original_of
from znoded.zab_raft.replica.recovery import rejoin, repair
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.sync_note import NOTE_FILE


def test_the_newest_files_come_first(tmp_path):
    kept = [f"replaced/{name}" for name in ("partial", "latest", "earlier-10", "earlier-9", "first")]
    places = [tmp_path / each for each in ("", *kept, "unused-seed-2", "unused-seed-1")]
    for each in places:
        (each / "state").mkdir(parents=True)
        (each / "state/data.mdb").touch()
    found = [(each.place, bool(each.doubt), each.is_set_aside, each.is_outdated) for each in file_sets(str(tmp_path))]
    assert found == [(str(each), *[each != tmp_path] * 3) for each in places]
    assert [(each.place, each.doubt) for each in file_sets(str(places[2]))] == [(str(places[2]), "")]


@pytest.mark.parametrize(
    ("lost", "log_dir", "has_log", "is_doubted"),
    [
        ("", "", True, False),
        ("", "copy", True, False),
        ("", "b-log", False, True),
        ("a-log", "", False, True),
        ("a-log/znoded/owner", "", True, True),
        ("copy/znoded/owner", "copy", False, True),
        ("a/log-location", "b-log", False, False),
        ("a", "a-log", True, False),
    ],
)
def test_a_log_on_its_own_disk_counts_only_for_its_member(tmp_path, lost, log_dir, has_log, is_doubted):
    for name in "ab":
        DataDirectory(f"{tmp_path}/{name}", 1, log_dir=f"{tmp_path}/{name}-log").close()
        (tmp_path / name / "state/data.mdb").touch()
        (tmp_path / f"{name}-log/znoded/log" / NOTE_FILE).touch()
    shutil.copytree(tmp_path / "a-log", tmp_path / "copy")
    if lost:
        (tmp_path / lost).rename(tmp_path / "gone")
    (found,) = file_sets(f"{tmp_path}/a", log_dir and f"{tmp_path}/{log_dir}")
    assert (f"log/{NOTE_FILE}" in found.files, bool(found.doubt)) == (has_log, is_doubted)
    assert original_of(f"{tmp_path}/a", f"{tmp_path}/{log_dir}") == (f"{tmp_path}/b" if log_dir == "b-log" else None)


def test_files_that_a_repair_has_half_moved_are_one_set_wherever_they_are_kept(tmp_path):
    data, logs = tmp_path / "data", tmp_path / "logs/znoded"

    def found(path):
        return [(each.place, list(each.files.values()), "bit rot" in each.doubt) for each in file_sets(str(path))]

    def expected(kept):
        place = data / kept / "state/damaged"
        return [(str(place), [str(logs / kept / "log" / NOTE_FILE), f"{place}/data.mdb"], True)]

    with closing(DataDirectory(str(data), 1, log_dir=str(logs.parent))) as directory:
        (data / "state/damaged").mkdir()
        (data / "state/damaged/data.mdb").touch()
        (logs / "log" / NOTE_FILE).touch()
        repair.note_repair(directory, repair.Stage.DISCARDING, "bit rot")
        assert found(data) == expected("")
    with closing(DataDirectory(str(data), 1, lock_only=True)) as directory:
        rejoin.set_aside(directory)
    DataDirectory(str(data), 1, log_dir=str(logs.parent)).close()  # the next start records the log.dir again
    for named in "", "replaced/first", "replaced/first/state/damaged":
        assert found(data / named) == expected("replaced/first")
