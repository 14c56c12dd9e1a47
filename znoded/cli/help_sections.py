"""Lists the options for connecting under a heading of their own in `--help`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

import click


class _ConnectionRow(NamedTuple):
    flags: str
    text: str


class ConnectionOption(click.Option):
    """An option that says how to reach a cluster or to log in there."""

    def get_help_record(self, ctx: click.Context) -> tuple[str, str] | None:
        row = super().get_help_record(ctx)
        return _ConnectionRow(*row) if row else None


class _Formatter(click.HelpFormatter):
    def write_dl(self, rows: Iterable[tuple[str, str]], col_max: int = 30, col_spacing: int = 2) -> None:
        """Write a help section's rows, moving the connection options to a separate section after it."""
        rows = list(rows)
        super().write_dl([row for row in rows if not isinstance(row, _ConnectionRow)], col_max, col_spacing)
        if connecting := [row for row in rows if isinstance(row, _ConnectionRow)]:
            self.dedent()
            with self.section("Connection options"):
                super().write_dl(connecting, col_max, col_spacing)
            self.indent()


class _Context(click.Context):
    formatter_class = _Formatter


def use_help_sections(command: click.Command) -> None:
    """Make the help of a command and its subcommands list each `ConnectionOption` in a separate section."""
    command.context_class = _Context
    if isinstance(command, click.Group):
        for subcommand in command.commands.values():
            use_help_sections(subcommand)
