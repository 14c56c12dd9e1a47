"""The log file under each way in which logrotate and twistd rotate it."""

from __future__ import annotations

import fcntl
import os
from pathlib import Path

from twisted.logger import capturedLogs, formatEvent

from znoded.process.log_file import ROTATE_BYTES, LogFile


def contents(folder: Path) -> dict[str, str]:
    return {path.name: path.read_text() for path in folder.iterdir()}


def test_truncation_leaves_no_hole(tmp_path: Path) -> None:
    log = LogFile(str(tmp_path / "z.log"))
    log.write("before\n")
    os.truncate(tmp_path / "z.log", 0)
    log.write("after\n")
    assert contents(tmp_path) == {"z.log": "after\n"}


def test_a_file_that_another_process_is_rotating_is_left_to_it(tmp_path: Path) -> None:
    log = LogFile(str(tmp_path / "z.log"), rotate_bytes=1)
    log.write("one\n")
    with open(tmp_path / "z.log") as other:
        fcntl.flock(other, fcntl.LOCK_EX)
        log.write("two\n")
    log.write("three\n")
    assert contents(tmp_path) == {"z.log": "three\n", "z.log.1": "one\ntwo\n"}


def test_a_renamed_file_is_followed_by_a_new_one_and_not_rotated_twice(tmp_path: Path) -> None:
    log = LogFile(str(tmp_path / "z.log"))
    log.write("before\n")
    (tmp_path / "z.log").rename(tmp_path / "z.log.1")
    (tmp_path / "z.log").touch()
    log.rotate()
    log.write("after\n")
    assert contents(tmp_path) == {"z.log.1": "before\n", "z.log": "after\n"}


def test_it_is_rotated_on_request_and_by_size(tmp_path: Path) -> None:
    log = LogFile(str(tmp_path / "z.log"))
    log.write("first\n")
    log.rotate()
    log.write("x" * ROTATE_BYTES)
    log.write("third\n")
    assert contents(tmp_path) == {"z.log.2": "first\n", "z.log.1": "x" * ROTATE_BYTES, "z.log": "third\n"}


def test_the_old_file_stays_in_use_while_no_new_one_can_be_made(tmp_path: Path) -> None:
    (tmp_path / "logs").mkdir()
    log = LogFile(str(tmp_path / "logs/z.log"))
    (tmp_path / "logs").rename(tmp_path / "moved")
    log.write("kept\n")
    assert contents(tmp_path / "moved") == {"z.log": "kept\n"}


def test_a_file_that_cannot_be_reopened_is_reported_once_and_loses_no_line(tmp_path: Path) -> None:
    path = tmp_path / "z.log"
    log = LogFile(str(path))
    path.rename(tmp_path / "old.log")
    path.mkdir()
    with capturedLogs() as events:
        log.write("one\n")
        log.write("two\n")
        path.rmdir()
        log.write("three\n")
    (event,) = events
    assert formatEvent(event).startswith(f"cannot start a new {path}: Is a directory")
    assert contents(tmp_path) == {"old.log": "one\ntwo\n", "z.log": "three\n"}
