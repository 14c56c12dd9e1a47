"""A log on a disk of its own is found again, and a missing or foreign one is noticed."""

from __future__ import annotations

import shutil
from contextlib import closing
from pathlib import Path

import pytest

from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.files import Files


def log_path(data: Path, log_dir: Path | None, files: Files | None = None) -> Path:
    """Open the directory as a start does, and say where its log is."""
    with closing(DataDirectory(str(data), 1, files, log_dir=log_dir and str(log_dir))) as directory:
        directory.set_initialised()
        return Path(directory.log_path)


@pytest.fixture
def data(quick_path: Path) -> Path:
    return quick_path / "data"


@pytest.fixture
def disk(quick_path: Path) -> Path:
    (quick_path / "disk/lost+found").mkdir(parents=True)
    return quick_path / "disk"


def test_the_log_is_found_again_also_without_the_key(data: Path, disk: Path) -> None:
    assert log_path(data, disk) == log_path(data, disk) == log_path(data, None) == disk / "znoded/log"


def test_a_log_that_is_in_the_data_directory_stays(data: Path, disk: Path) -> None:
    assert log_path(data, None) == log_path(data, disk) == data / "log"
    assert not (disk / "znoded").exists()


def test_the_data_directory_as_log_directory_is_no_second_place(data: Path) -> None:
    assert log_path(data, data) == data / "log"


def test_an_empty_volume_is_not_taken_for_an_empty_log(data: Path, disk: Path) -> None:
    log_path(data, disk)
    shutil.rmtree(disk / "znoded")
    with pytest.raises(DirectoryError, match="the log of .* is missing"):
        log_path(data, disk)


def test_the_log_of_another_directory_is_refused(data: Path, disk: Path) -> None:
    (log_path(data, disk) / "segment").touch()
    shutil.rmtree(data)
    with pytest.raises(DirectoryError, match="holds the log of another data directory"):
        log_path(data, disk)


def test_both_directories_may_be_mounted_elsewhere(data: Path, disk: Path) -> None:
    log_path(data, disk)
    data, disk = data.rename(data.with_name("a")), disk.rename(disk.with_name("b"))
    assert log_path(data, disk) == log_path(data, None) == disk / "znoded/log"


def test_a_copy_does_not_open_the_log_of_its_original(data: Path, disk: Path) -> None:
    log_path(data, disk)
    copy = shutil.copytree(data, data.with_name("copy"))
    with pytest.raises(DirectoryError, match="was moved or copied"):
        log_path(copy, None)
    with closing(DataDirectory(str(data), 1)), pytest.raises(DirectoryError, match="locked by another process"):
        log_path(copy, disk)
    assert log_path(data, None) == disk / "znoded/log"


def test_a_lost_meta_file_is_not_made_anew(data: Path, disk: Path) -> None:
    log_path(data, disk)
    (data / "meta").unlink()
    with pytest.raises(DirectoryError, match="has a log elsewhere"):
        log_path(data, disk)


@pytest.mark.parametrize("name", ["log-location", "owner"])
def test_a_first_start_that_was_cut_short_is_finished(data: Path, disk: Path, name: str) -> None:
    class Crashing(Files):
        def rename(self, source: str, target: str) -> None:
            if Path(target).name == name:
                raise InterruptedError
            super().rename(source, target)

    with pytest.raises(InterruptedError):
        log_path(data, disk, Crashing())
    assert log_path(data, disk) == disk / "znoded/log"
