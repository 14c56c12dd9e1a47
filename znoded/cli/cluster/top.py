"""`znoded top` shows the busiest paths and clients of a cluster: live in a terminal, or as one report."""

from __future__ import annotations

import os
import select
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlencode

import click
from rich.cells import cell_len
from rich.console import Console
from rich.live import Live
from rich.text import Text

from znoded.admin.responses.clients import LOAD, LoadCounts, LoadReport, PathLoad
from znoded.cli.connection.defaults import TIMEOUT_S
from znoded.cli.connection.options import connection_options
from znoded.cli.connection.zk_client import Connection, checked_path
from znoded.cli.output import is_terminal, json_option, print_json, print_line, print_table, printable, warn
from znoded.cli.retries import Retrier
from znoded.cli.seconds import Seconds
from znoded.cli.signals import SIGNAL_CHECK_S, interrupted_by_sigterm, raise_if_terminated
from znoded.cli.subtree.past_tree import PastTree
from znoded.cli.subtree.tree_reader import is_missing, missing_hint

MEASURES = ("reads", "writes", "bytes", "events")
SORTS = ("all", *MEASURES)
ROWS = 20
HIDDEN = "(hidden: needs an operator's credentials)"
NO_OPERATOR = "logins, and the clients of a PATH, are only shown to operators: give --data-dir or --auth"
PATH_HIDDEN = "not counted: this path does not exist or you may not read it; an operator sees its load"
#: In a terminal below NARROW_COLUMNS, logins are cut to NARROW_CELL characters so that later columns stay visible.
NARROW_COLUMNS, NARROW_CELL = 120, 16


@dataclass
class _Source:
    """Fetches load reports. A live view runs `poll_forever` in a thread, so that key presses and resizes never wait."""

    connection: Connection
    query: dict[str, Any]
    #: The latest report. Call `fetch` first.
    report: LoadReport = field(init=False)
    error: str = ""

    def fetch(self, connection: Connection) -> None:
        admin = connection.admin
        timeout_s = self.query["interval_ms"] / 1000 + TIMEOUT_S
        report = admin.json(LOAD.with_query(urlencode(self.query)), timeout_s=timeout_s)
        rows: list[LoadReport | PathLoad] = [report, *report["paths"]]
        for named in rows:
            named["path"] = named["path"].removeprefix(connection.chroot) or "/"
        self.connection, self.report, self.error = connection, report, ""

    def poll_forever(self) -> None:
        retrier = Retrier(first_s=1, max_s=1)
        while True:
            try:
                self.fetch(self.connection)
            except click.ClickException as error:
                self.error = error.message
                retrier.pause()
                with suppress(click.ClickException):  # the cluster may have a new id, as after a recovery
                    self.fetch(self.connection.fresh_copy())


@click.command()
@click.argument("path", default="/")
@click.option("--sort", type=click.Choice(SORTS), default="all", help="Default: all, the sum without bytes.")
@click.option("-n", "--limit", type=click.IntRange(1, 1000), help=f"Rows per table.  [default: {ROWS}, or what fits]")
@click.option("--interval", type=Seconds(0.1, 30), default=1, show_default=True, help="How long a report measures.")
@click.option("--depth", type=click.IntRange(0, 64), help="Sum up subtrees, this many levels below PATH.")
@click.option("--once", is_flag=True, help="Print one report, also in a terminal.")
@json_option
@connection_options
def top(
    connection: Connection,
    path: str,
    sort: str,
    limit: int | None,
    interval: float,
    depth: int | None,
    once: bool,
    as_json: bool,
) -> None:
    """Show the busiest paths and clients of the cluster, at and below PATH.

    In a terminal it is live: q quits; a, r, w, b, e sort by all, reads, writes, bytes, events. Otherwise it prints one
    report.
    """
    is_live = is_terminal() and not (once or as_json) and os.environ.get("TERM") not in ("dumb", "unknown")
    query = {
        "path": os.fsencode((connection.chroot + checked_path(path)).rstrip("/") or "/"),
        "sort": sort,
        "limit": limit or (100 if is_live else ROWS),
        "interval_ms": round(interval * 1000),
    }
    source = _Source(connection, query if depth is None else {**query, "depth": depth})
    source.fetch(connection)
    tree, path = PastTree(connection, connection.admin, None), checked_path(path)
    is_idle = not any(source.report["total"].values())
    absent = f"{path}: no such znode{missing_hint(tree, path)}" if is_idle and is_missing(tree, path) else ""
    if absent:
        warn(absent)
    if is_live:
        _show_live(source, absent)
    elif as_json:
        print_json(source.report)
    else:
        _print(source.report)


def _print(report: LoadReport) -> None:
    """Print one load report. In a pipe, each line starts with its kind: total, path or client."""
    paths, clients = _tables(report)
    if is_terminal():
        print_line(_summary(report))
        for headings, *rows in (paths, clients):
            print()
            print_table(headings, rows)
        if not report["operator"]:
            warn(NO_OPERATOR)
    else:
        print_table((), [("total", *_counts(report["total"]), report["path"])])
        print_table((), [("path", *row) for row in paths[1:]] + [("client", *row) for row in clients[1:]])
    for line in _missing(report):
        warn(line)


def _tables(report: LoadReport) -> tuple[list[list[Any]], list[list[Any]]]:
    """Return the report's table of paths and its table of clients. Each starts with a row of headings."""
    paths = [[*_counts(report["hidden"]), HIDDEN]] if report["hidden"] else []
    paths += [[*_counts(row), row["path"]] for row in report["paths"]]
    clients = [
        [*_counts(row), row["session"], row["login"], row["address"], row["process"]] for row in report["clients"]
    ]
    measures = [each.upper() for each in MEASURES]
    return [[*measures, "PATH"], *paths], [[*measures, "SESSION", "LOGIN", "ADDRESS", "PROCESS"], *clients]


def _counts(row: LoadCounts) -> tuple[int, ...]:
    """Return a row's counts in the order of `MEASURES`."""
    return row["reads"], row["writes"], row["bytes"], row["events"]


def _summary(report: LoadReport) -> str:
    counts = ", ".join(f"{count:,} {name}" for count, name in zip(_counts(report["total"]), MEASURES, strict=True))
    return f"{report['path']} in {report['interval_ms'] / 1000:g} s: {counts}"


def _missing(report: LoadReport) -> list[str]:
    silent = [f"not counted: {each['name']} {each['error']}" for each in report["processes"] if each["error"]]
    return [PATH_HIDDEN, *silent] if report["path_hidden"] else silent


def _show_live(source: _Source, absent: str) -> None:
    """Refresh the load tables on screen until the user quits. The warning `absent` is shown until there is any load."""
    threading.Thread(target=source.poll_forever, daemon=True).start()
    sorts = {each[0]: each for each in SORTS}
    with suppress(KeyboardInterrupt), interrupted_by_sigterm(), full_screen() as screen:
        while True:
            absent = "" if any(source.report["total"].values()) else absent
            screen.show([(absent, True)] * bool(absent) + _lines(source.report, source.error, *screen.size))
            key = screen.next_key(SIGNAL_CHECK_S)
            raise_if_terminated()
            if key == "q":
                return
            source.query["sort"] = sorts.get(key, source.query["sort"])


def _lines(report: LoadReport, error: str, columns: int, height: int) -> list[Line]:
    """Lay out a report for the screen. Each of the two tables gets half the rows, plus any that the other leaves."""
    notes = [f"out of date, retrying: {error}"] if error else []
    if missing := _missing(report):
        notes.append("; ".join(missing))
    if not report["operator"]:
        notes.append(NO_OPERATOR)
    keys = f"sorted by {report['sort']}; keys: (a)ll (r)eads (w)rites (b)ytes (e)vents (q)uit"
    lines: list[Line] = [(_summary(report), True), (keys, False), *((note, True) for note in notes)]
    paths, clients = _tables(report)
    if columns < NARROW_COLUMNS:
        clients = [[*row[:-3], row[-3] and row[-3][:NARROW_CELL], *row[-2:]] for row in clients]
    free_rows = max(4, height - len(lines) - 2)
    paths = paths[: max(free_rows // 2, free_rows - len(clients))]
    for table in (paths, clients[: free_rows - len(paths)]):
        lines += [("", False), *((line, not index) for index, line in enumerate(_aligned(table)))]
    return lines


def _aligned(table: list[list[Any]]) -> list[str]:
    """Format a table as lines, with numbers aligned right and text aligned left."""
    cells = [[f"{each:,}" if isinstance(each, int) else printable(each or "-") for each in row] for row in table]
    widths = [max(map(cell_len, column)) for column in zip(*cells, strict=True)]
    return [
        "  ".join(
            text.rjust(width) if index < len(MEASURES) else text + " " * (width - cell_len(text))
            for index, (text, width) in enumerate(zip(row, widths, strict=True))
        ).rstrip()
        for row in cells
    ]


# ---- the full-screen view, which restores the terminal on exit

#: A line, and whether it is a heading.
Line = tuple[str, bool]


class Screen:
    """A full-screen display of text lines, cropped to the terminal's size."""

    def __init__(self, live: Live, next_key: Callable[[float], str]) -> None:
        self._live = live
        #: Waits up to the given seconds for a key press, and returns the key, or "" on a timeout.
        self.next_key = next_key
        self._shown: object = None

    @property
    def size(self) -> tuple[int, int]:
        """The terminal's size, as (columns, lines)."""
        return self._live.console.size

    def show(self, lines: Sequence[Line]) -> None:
        """Draw `lines`, unless they and the terminal's size are unchanged."""
        if self._shown != (lines, self.size):
            self._shown = lines, self.size
            text = Text(no_wrap=True, overflow="crop")
            for line, is_heading in lines:
                text.append(printable(line) + "\n", "bold" if is_heading else "")
            self._live.update(text, refresh=True)


@contextmanager
def full_screen() -> Iterator[Screen]:
    """Switch the terminal to its alternate screen, and yield a `Screen` that draws there."""
    with _keys() as next_key, Live(console=Console(), screen=True, auto_refresh=False) as live:
        yield Screen(live, next_key)


def _no_key(timeout_s: float) -> str:
    time.sleep(timeout_s)
    return ""


@contextmanager
def _keys() -> Iterator[Callable[[float], str]]:
    """Yield a function that reads one key without echo. Ctrl-Z is disabled: it would leave the shell on this screen."""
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
            raise KeyboardInterrupt  # the terminal was closed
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
