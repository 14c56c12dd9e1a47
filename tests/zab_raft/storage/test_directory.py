"""Whose a data directory is, and that one process has it at a time."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from znoded.common.feature_level import CURRENT
from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.storage.directory import DataDirectory, Meta
from znoded.zab_raft.storage.files import with_checksum


def test_new_directory_gets_an_identity_that_stays(tmp_path: Path) -> None:
    first = DataDirectory(str(tmp_path / "data"), member=3, standalone=True)
    first.set_initialised()
    first.close()
    second = DataDirectory(str(tmp_path / "data"), member=3, standalone=True)
    second.close()
    assert second.meta == Meta(first.meta.cell, 3, initialised=True)
    assert len(bytes.fromhex(second.meta.cell)) == 16


def test_file_is_no_directory(tmp_path: Path) -> None:
    file = tmp_path / "file"
    file.touch()
    for path in (file, file / "data"):
        with pytest.raises(DirectoryError, match=f"{path} or one of its parents is not a directory"):
            DataDirectory(str(path), member=1)


def test_directory_in_use_is_refused_with_the_pid_of_its_user(tmp_path: Path) -> None:
    directory = DataDirectory(str(tmp_path), member=1)
    with pytest.raises(DirectoryError, match=rf"lock is locked by another process \(pid {os.getpid()}\)"):
        DataDirectory(str(tmp_path), member=1)
    directory.close()
    DataDirectory(str(tmp_path), member=1).close()


def test_lock_of_a_dead_process_is_free(tmp_path: Path) -> None:
    program = (
        "import os, sys; from znoded.zab_raft.storage.directory import *; DataDirectory(sys.argv[1], 1); os._exit(9)"
    )
    assert subprocess.run([sys.executable, "-c", program, str(tmp_path)]).returncode == 9
    DataDirectory(str(tmp_path), member=1).close()


def test_refused_directory_is_not_left_locked(tmp_path: Path) -> None:
    (tmp_path / "meta").write_text("damaged")
    with pytest.raises(DirectoryError):
        DataDirectory(str(tmp_path), member=1)
    (tmp_path / "meta").unlink()
    DataDirectory(str(tmp_path), member=1).close()


@pytest.mark.parametrize("offset", range(24, 107, 3))
def test_flipped_bit_in_the_meta_file_is_refused(tmp_path: Path, offset: int) -> None:
    DataDirectory(str(tmp_path), member=1).close()
    path = tmp_path / "meta"
    content = bytearray(path.read_bytes())
    content[offset] ^= 4
    path.write_bytes(content)
    with pytest.raises(DirectoryError, match=str(path)):
        DataDirectory(str(tmp_path), member=1)


@pytest.mark.parametrize("kept", [0, 1, 21, 22, 30, 60, 90, 107])
def test_shortened_meta_file_is_refused(tmp_path: Path, kept: int) -> None:
    DataDirectory(str(tmp_path), member=1).close()
    path = tmp_path / "meta"
    path.write_bytes(path.read_bytes()[:kept])
    with pytest.raises(DirectoryError, match=str(path)):
        DataDirectory(str(tmp_path), member=1)


def test_line_that_is_of_no_use_any_more_is_left_out(tmp_path: Path) -> None:
    cell = "5a" * 16
    lines = f"znoded data directory\nformat 1\ncell {cell}\nmember 3\nzxid_base 0\ninitialised 1\n"
    (tmp_path / "meta").write_bytes(with_checksum(lines.encode()))
    directory = DataDirectory(str(tmp_path), member=3, standalone=True)
    directory.close()
    assert directory.meta == Meta(cell, 3, initialised=True, format=1)


def test_directory_of_a_later_format_is_refused(tmp_path: Path) -> None:
    (tmp_path / "meta").write_bytes(b"znoded data directory\nformat 99\nsomething new\n")
    with pytest.raises(DirectoryError, match="says 'format 99', this version reads formats up to"):
        DataDirectory(str(tmp_path), member=1)


@pytest.mark.parametrize("folder", ["log", "state"])
def test_content_without_a_meta_file_is_refused(tmp_path: Path, folder: str) -> None:
    (tmp_path / folder).mkdir()
    (tmp_path / folder / "file").touch()
    with pytest.raises(DirectoryError, match=f"meta is missing, but {tmp_path / folder} is not empty"):
        DataDirectory(str(tmp_path), member=1)


def test_a_required_level_outlives_the_process_and_a_later_one_is_refused(tmp_path: Path) -> None:
    for level in (CURRENT, CURRENT + 1):
        directory = DataDirectory(str(tmp_path), member=1)
        assert (directory.meta.format, directory.meta.level) == ((1, 1) if level == CURRENT else (2, CURRENT))
        directory.require_level(level)
        directory.close()
    with pytest.raises(DirectoryError, match=f"needs feature level {CURRENT + 1}"):
        DataDirectory(str(tmp_path), member=1)
