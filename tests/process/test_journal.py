"""Priorities for systemd's journal."""

from __future__ import annotations

import os
import socket

import pytest

from znoded.process.journal import with_priority


def test_each_line_has_a_prefix_but_only_on_the_journals_stream(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket(socket.AF_UNIX) as journal, open(os.devnull) as other:
        status = os.fstat(journal.fileno())
        monkeypatch.setenv("JOURNAL_STREAM", f"{status.st_dev}:{status.st_ino}")
        assert with_priority("one\n<0>two\n", "warn", journal.fileno()) == "<4>one\n<4><0>two\n"
        assert with_priority("one\n", "warn", other.fileno()) == "one\n"
