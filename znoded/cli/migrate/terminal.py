"""Lets a command finish its work after its terminal, or the reader of its output, has gone."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout, suppress
from dataclasses import dataclass
from typing import Any, TextIO, cast


@dataclass(slots=True)
class Terminal:
    """`existed` is false under a supervisor. `is_lost`: SIGHUP has come."""

    existed: bool
    is_lost: bool = False


class _Output:
    """A stream that discards its text from the first error on."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    def write(self, text: str) -> int:
        try:
            self._stream.write(text)
            self._stream.flush()
        except OSError:
            with open(os.devnull, "wb") as nowhere:
                os.dup2(nowhere.fileno(), self._stream.fileno())
        return len(text)


@contextmanager
def outliving_the_terminal(must_go_on: Callable[[], bool]) -> Iterator[Terminal]:
    """Within the block output never fails, and SIGHUP raises KeyboardInterrupt unless `must_go_on`."""
    terminal = Terminal(existed=False)
    if sys.platform == "win32":  # it has no SIGHUP
        yield terminal
        return
    with suppress(OSError), open(os.ctermid(), "rb"):
        terminal.existed = True

    def hang_up(*_: object) -> None:
        terminal.is_lost = True
        if not must_go_on():
            raise KeyboardInterrupt

    before = signal.getsignal(signal.SIGHUP)
    if before != signal.SIG_IGN:  # as under nohup
        signal.signal(signal.SIGHUP, hang_up)
    try:
        with redirect_stdout(_guarded(sys.stdout)), redirect_stderr(_guarded(sys.stderr)):
            yield terminal
    finally:
        signal.signal(signal.SIGHUP, before)


def _guarded(stream: TextIO | None) -> TextIO | None:
    """A stream is None if the process began without it."""
    return stream and cast(TextIO, _Output(stream))
