"""Progress bars on standard error, for commands that move many bytes or znodes. They are drawn only on a terminal."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from rich.console import Console
from rich.progress import (
    BarColumn,
    DownloadColumn,
    MofNCompleteColumn,
    Progress,
    TextColumn,
    TimeRemainingColumn,
    TransferSpeedColumn,
)


@contextmanager
def byte_progress(description: str, total_bytes: int | None) -> Iterator[Callable[[int], None]]:
    """Show a progress bar during the block. Yield a callback that advances the bar by a number of bytes."""
    console = Console(stderr=True)
    if not console.is_terminal:  # older versions of rich print an empty line even for a bar that is disabled
        yield lambda _size_bytes: None
        return
    columns = TextColumn("{task.description}", markup=False), BarColumn(), DownloadColumn(), TransferSpeedColumn()
    with Progress(*columns, TimeRemainingColumn(), console=console, redirect_stdout=False) as progress:
        task = progress.add_task(description, total=total_bytes)
        yield lambda size_bytes: progress.advance(task, size_bytes)


@contextmanager
def count_progress(description: str, total: int | None, is_shown: bool = True) -> Iterator[Callable[[int], None]]:
    """Show a progress bar until the block ends. Yield a callback that advances the bar by a number of items."""
    console = Console(stderr=True)
    if not is_shown or not console.is_terminal or total in (0, 1):
        yield lambda _count: None
        return
    columns = TextColumn("{task.description}", markup=False), BarColumn(), MofNCompleteColumn(), TimeRemainingColumn()
    with Progress(*columns, console=console, transient=True, redirect_stdout=False) as progress:
        console.show_cursor()  # a killed command could not restore a hidden cursor
        task = progress.add_task(description, total=total)
        yield lambda count: progress.advance(task, count)
