"""A full-screen view in a terminal, which is left as it was found."""

from __future__ import annotations

import os
import select
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress

from rich.console import Console
from rich.live import Live
from rich.text import Text

from znoded.cli.output import printable

#: A line, and whether it is a heading.
Line = tuple[str, bool]


class Screen:
    """Shows lines as text, cut to the terminal's size."""

    def __init__(self, live: Live, next_key: Callable[[float], str]) -> None:
        self._live = live
        #: Waits at most so many seconds for a key. Empty if none came.
        self.next_key = next_key
        self._shown: object = None

    @property
    def size(self) -> tuple[int, int]:
        """Columns and lines."""
        return self._live.console.size

    def show(self, lines: Sequence[Line]) -> None:
        """It draws only if the lines or the size have changed."""
        if self._shown != (lines, self.size):
            self._shown = lines, self.size
            text = Text(no_wrap=True, overflow="crop")
            for line, is_heading in lines:
                text.append(printable(line) + "\n", "bold" if is_heading else "")
            self._live.update(text, refresh=True)


@contextmanager
def full_screen() -> Iterator[Screen]:
    """The terminal's alternate screen."""
    with _keys() as next_key, Live(console=Console(), screen=True, auto_refresh=False) as live:
        yield Screen(live, next_key)


def _no_key(timeout_s: float) -> str:
    time.sleep(timeout_s)
    return ""


@contextmanager
def _keys() -> Iterator[Callable[[float], str]]:
    """Keys come one by one, without echo. Ctrl-Z is off: it would leave the shell on this screen."""
    if sys.platform == "win32" or sys.stdin is None or not sys.stdin.isatty():
        yield _no_key
        return
    import termios
    import tty

    terminal = sys.stdin.fileno()

    def next_key(timeout_s: float) -> str:
        if not select.select([terminal], [], [], timeout_s)[0]:
            return ""
        if not (key := os.read(terminal, 1)):
            raise KeyboardInterrupt  # the terminal has gone
        return key.decode(errors="ignore")

    before = termios.tcgetattr(terminal)
    try:
        tty.setcbreak(terminal)
        mode = termios.tcgetattr(terminal)
        mode[-1][termios.VSUSP] = os.fpathconf(terminal, "PC_VDISABLE")
        termios.tcsetattr(terminal, termios.TCSANOW, mode)
        yield next_key
    finally:
        with suppress(termios.error):
            termios.tcsetattr(terminal, termios.TCSAFLUSH, before)
