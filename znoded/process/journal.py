"""Sets the priority of log lines in systemd's journal, using the prefixes of sd-daemon(3)."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager

STDOUT, STDERR = 1, 2
#: The syslog priority of each log level.
PRIORITIES = {"debug": 7, "info": 6, "warn": 4, "error": 3, "critical": 2}


def with_priority(text: str, level: str, descriptor: int = STDERR) -> str:
    """Put the level's prefix before each line, if the descriptor leads to the journal."""
    return prefixed(text, level) if text and is_journal(descriptor) else text


def prefixed(text: str, level: str) -> str:
    """Put the level's prefix before each line of `text`, which is not empty."""
    prefix = f"<{PRIORITIES[level]}>"
    return prefix + text[:-1].replace("\n", "\n" + prefix) + text[-1]


def is_journal(descriptor: int) -> bool:
    """Return whether the descriptor is the journal. A redirected process inherits JOURNAL_STREAM, so compare inodes."""
    try:
        stream, status = os.environ["JOURNAL_STREAM"], os.fstat(descriptor)
    except (KeyError, OSError):
        return False
    return stream == f"{status.st_dev}:{status.st_ino}"


@contextmanager
def exit_message_as_error() -> Iterator[None]:
    """If the block calls `sys.exit` with a message, mark the message so that systemd's journal logs it as an error."""
    try:
        yield
    except SystemExit as ending:
        if isinstance(ending.code, str):
            ending.code = with_priority(ending.code, "error")
        raise
