"""Progress bars on standard error, for commands that move many bytes or znodes. They are drawn only on a terminal.

rich is imported only for a bar that is drawn, since that takes a third as long as the rest of a command's start.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rich.console import Console

#: With one of these variables, rich may take a pipe for a terminal.
_FORCING_VARIABLES = ("FORCE_COLOR", "TTY_COMPATIBLE")


def _terminal() -> Console | None:
    """Return the console of standard error, or None if that is no terminal."""
    if not (sys.stderr.isatty() or any(each in os.environ for each in _FORCING_VARIABLES)):
        return None
    from rich.console import Console

    console = Console(stderr=True)
    return console if console.is_terminal else None


@contextmanager
def byte_progress(description: str, total_bytes: int | None) -> Iterator[Callable[[int], None]]:
    """Show a progress bar during the block. Yield a callback that advances the bar by a number of bytes."""
    if not (console := _terminal()):
        yield lambda _size_bytes: None
        return
    from rich.progress import BarColumn, DownloadColumn, Progress, TextColumn, TimeRemainingColumn, TransferSpeedColumn

    columns = TextColumn("{task.description}", markup=False), BarColumn(), DownloadColumn(), TransferSpeedColumn()
    with Progress(*columns, TimeRemainingColumn(), console=console, redirect_stdout=False) as progress:
        task = progress.add_task(description, total=total_bytes)
        yield lambda size_bytes: progress.advance(task, size_bytes)


@contextmanager
def count_progress(description: str, total: int | None, is_shown: bool = True) -> Iterator[Callable[[int], None]]:
    """Show a progress bar until the block ends. Yield a callback that advances the bar by a number of items."""
    if not is_shown or total in (0, 1) or not (console := _terminal()):
        yield lambda _count: None
        return
    from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn

    columns = TextColumn("{task.description}", markup=False), BarColumn(), MofNCompleteColumn(), TimeRemainingColumn()
    with Progress(*columns, console=console, transient=True, redirect_stdout=False) as progress:
        console.show_cursor()  # a killed command could not restore a hidden cursor
        task = progress.add_task(description, total=total)
        yield lambda count: progress.advance(task, count)
