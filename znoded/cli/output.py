"""Output helpers for subcommands: coloured tables on a terminal, tab-separated lines in a pipe, or JSON.

Names and values are printed literally: rich markup and terminal escape sequences in them have no effect.
In a pipe, the names of znodes are exact, so that the next command takes them. None has a control character.
"""

from __future__ import annotations

import base64
import json
import os
import sys
import textwrap
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import cache, reduce
from itertools import groupby, islice
from typing import Any, NamedTuple

import click

from znoded.tree.paths import check_name

PREVIEW_CHARACTERS = 60
#: Cells up to this width are aligned. One longer cell does not widen its whole column.
MAX_COLUMN_WIDTH = 72

json_option = click.option("--json", "as_json", is_flag=True, help="Print JSON.")


def stacked(*options: Callable[[Any], Any]) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """Combine several click decorators into one, as if they were written above a command in this order."""
    return lambda command: reduce(lambda decorated, option: option(decorated), reversed(options), command)


class Coloured(NamedTuple):
    """A table cell with a colour, such as `green`."""

    value: object
    colour: str


class Name(str):
    """A table cell with the name of a znode. A path needs no such mark: it begins with a slash."""


def is_terminal() -> bool:
    return sys.stdout.isatty()


def printable(text: str, keep: str = "") -> str:
    """Return `text` with its control and formatting characters escaped, except those in `keep`."""
    if text.isprintable():
        return text
    return "".join(each if each.isprintable() or each in keep else ascii(each)[1:-1] for each in text)


def shell_word(word: str) -> str:
    """Quote a word for a POSIX shell, writing unprintable characters as `printf` escapes."""
    import shlex

    parts = [(is_shown, "".join(part)) for is_shown, part in groupby(word, str.isprintable)]
    return "".join(
        shlex.quote(part) if is_shown else "\"$(printf '" + "".join(map("\\{:03o}".format, os.fsencode(part))) + "')\""
        for is_shown, part in parts
    )


def _with_names(text: str) -> str:
    """Escape `text` for standard output: as `printable` does, except in a pipe for what a znode's name may have."""
    if text.isascii() or is_terminal():
        return printable(text)
    if not text.isprintable():
        text = printable(text, "".join(each for each in set(text) if check_name(each.encode(errors="surrogatepass"))))
    try:
        text.encode(sys.stdout.encoding or "utf-8")
    except UnicodeEncodeError:
        _warn_of_encoding(sys.stdout.encoding)
    return text


def exact(name: str) -> str:
    """Return a name or path for a listing. Raises ClickException if a pipe's encoding would have to escape it."""
    if not (name.isascii() or is_terminal()):
        try:
            name.encode(sys.stdout.encoding or "utf-8")
        except UnicodeEncodeError:
            advice = "set PYTHONUTF8=1, or give --json"
            raise click.ClickException(f"{name!a} cannot be printed in {sys.stdout.encoding}; {advice}") from None
    return name


@cache
def _warn_of_encoding(encoding: str) -> None:
    warn(f"warning: characters that {encoding} lacks are escaped, so no command takes such a path; set PYTHONUTF8=1")


def print_line(text: str, colour: str = "") -> None:
    """Print one line, with control characters escaped. Pass a value in it through `preview` or `printable` first."""
    print(_styled(_with_names(text), colour))


def print_json(value: object, *, one_line: bool = False) -> None:
    """Print JSON. It is ASCII, so it is safe on any terminal."""
    print(json.dumps(value, indent=None if one_line else 2))


def print_json_list(items: Iterable[object]) -> None:
    """Print a list as `print_json` does, holding only one item at a time."""
    start = "["
    for item in items:
        print(start, json.dumps(item, indent=2).replace("\n", "\n  "), sep="\n  ", end="")
        start = ","
    print("[]" if start == "[" else "\n]")


def warn(text: str) -> None:
    """Print one line on standard error."""
    print(printable(text), file=sys.stderr)


@contextmanager
def failing_on(kind: type[Exception]) -> Iterator[None]:
    """Turn an exception of type `kind` in the block into a click error, which prints its message and exits with 1."""
    try:
        yield
    except kind as error:
        raise click.ClickException(str(error)) from error


def print_table(headings: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
    """Print a table: aligned with `headings` on a terminal, tab-separated without them in a pipe. None prints as `-`.

    No cell is cut or wrapped, so that paths and ids can be copied. (rich's tables need minutes for 100,000 rows.)
    """
    cells = [[_cell(each) for each in row] for row in rows]
    if not is_terminal():
        for row in cells:
            print("\t".join(text for text, _ in row))
        return
    from rich.cells import cell_len

    if headings:
        cells.insert(0, [(heading, "bold") for heading in headings])
    widths = [min(max(cell_len(text) for text, _ in column), MAX_COLUMN_WIDTH) for column in zip(*cells, strict=True)]
    for row in cells:
        pairs = zip(row, widths, strict=True)
        print(
            "  ".join(
                _styled(text, colour) + " " * (width - cell_len(text)) for (text, colour), width in pairs
            ).rstrip()
        )


def print_wrapped(text: str, colour: str = "") -> None:
    """Print text with control characters escaped, word-wrapped if the output is a terminal."""
    width = _terminal_columns()
    for line in textwrap.wrap(text, width, subsequent_indent="  ", break_on_hyphens=False) if is_terminal() else [text]:
        print_line(printable(line), colour)


def print_fitted(headings: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
    """Print a table, split into several if it is wider than the terminal. Each part repeats the first column."""
    table = list(rows)
    if not is_terminal():
        print_table(headings, table)
        return
    widths = [max(len(_cell(each)[0]) + 2 for each in column) for column in zip(headings, *table, strict=True)]
    parts = [[0]]
    for column in range(1, len(headings)):
        if len(parts[-1]) > 1 and sum(widths[each] for each in (*parts[-1], column)) - 2 > _terminal_columns():
            parts.append([0])
        parts[-1].append(column)
    for part in parts:
        if part is not parts[0]:
            print()
        print_table([headings[each] for each in part], ([row[each] for each in part] for row in table))


def _terminal_columns() -> int:
    import shutil  # it loads three compression libraries

    return shutil.get_terminal_size().columns


def _cell(value: object) -> tuple[str, str]:
    value, colour = value if isinstance(value, Coloured) else (value, "")
    text = "-" if value is None else str(value)
    return _with_names(text) if isinstance(value, Name) or text.startswith("/") else printable(text), colour


def _styled(text: str, colour: str) -> str:
    if not colour or not is_terminal() or os.environ.get("NO_COLOR") or os.environ.get("TERM") == "dumb":
        return text
    return click.style(text, bold=True) if colour == "bold" else click.style(text, fg=colour)


def as_text(value: bytes) -> str | None:
    """Decode a znode's value as UTF-8. Return None if it is binary."""
    try:
        return None if b"\0" in value else value.decode()
    except UnicodeDecodeError:
        return None


def value_fields(value: bytes | None) -> dict[str, str | None]:
    """Return the JSON field for a znode's value: `value` for text and null, `value_base64` for binary data."""
    if value is None:
        return {"value": None}
    text = as_text(value)
    return {"value_base64": base64.b64encode(value).decode()} if text is None else {"value": text}


def preview(value: bytes | None) -> str:
    """Return a short form of a znode's value for a table cell: truncated, escaped text, or the size of binary data."""
    if value is None:
        return "(null)"
    text = as_text(value)
    if text is None:
        return f"(binary, {len(value)} bytes)"
    return printable(text if len(text) <= PREVIEW_CHARACTERS else text[: PREVIEW_CHARACTERS - 3] + "...")


def print_diff(old: bytes, new: bytes) -> None:
    """Print a unified diff of two znode values. Binary values are shown in hexadecimal."""
    import difflib

    for line in islice(difflib.unified_diff(_lines(old), _lines(new), lineterm=""), 2, None):
        print_line(printable(line.expandtabs()), {"+": "green", "-": "red"}.get(line[0], ""))


def _lines(value: bytes) -> list[str]:
    text = as_text(value)
    return value.hex("\n", -32).split("\n") if text is None else text.splitlines()


def time_text(time_ms: int) -> str:
    """Format a Unix time in milliseconds as ISO 8601 in UTC."""
    try:
        return datetime.fromtimestamp(time_ms / 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    except (OverflowError, ValueError, OSError):
        return str(time_ms)


def session_text(session_id: int) -> str | None:
    """Format a session id in hexadecimal, as in the logs. Return None for 0, which means no session."""
    return f"0x{session_id & (1 << 64) - 1:x}" if session_id else None
