"""Dispatches the `znoded` command to the subcommands, and turns errors into exit statuses."""

from __future__ import annotations

import io
import os
import sys
from collections.abc import Callable
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING

import click

from znoded import __version__
from znoded.cli.help_sections import use_help_sections
from znoded.cli.signals import no_lost_interrupts
from znoded.cli.suggestions import with_suggestion
from znoded.command_table import COMMANDS_BY_TASK, SERVER_COMMANDS, SUBCOMMANDS, SUMMARIES
from znoded.common.platforms import IS_POSIX, UnsupportedPlatform, require_posix
from znoded.process.journal import with_priority

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

INTERRUPTED = 130


def _load(name: str) -> click.Command:
    """Import a subcommand. If this platform cannot run it, return a stub that fails with an explanation."""
    if name in SERVER_COMMANDS and not IS_POSIX:
        any_arguments = {"ignore_unknown_options": True, "allow_extra_args": True}
        refuse = partial(require_posix, f"znoded {name}")
        return click.Command(name, any_arguments, refuse, help="Needs Linux or macOS.")
    module, function = SUBCOMMANDS[name].split(":")
    command: click.Command = getattr(import_module(module), function)
    use_help_sections(command)
    return command


def _summary(name: str) -> str:
    """Return the first sentence of a subcommand's help, without importing it."""
    if name in SERVER_COMMANDS and not IS_POSIX:
        return _load(name).get_short_help_str()
    return SUMMARIES[name]


class _Subcommands(click.Group):
    """A click group that imports its subcommands lazily."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted(SUBCOMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        return _load(cmd_name) if cmd_name in SUBCOMMANDS else None

    def invoke(self, ctx: click.Context) -> object:
        """Run the subcommand. After an interrupt, only a terminal gets click's line break: a full pipe would block."""
        try:
            return super().invoke(ctx)
        except KeyboardInterrupt:
            if sys.stderr.isatty():
                raise
            raise click.Abort from None

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands by task, and wrap each summary. Click would cut it off at the end of the line."""
        width = max(map(len, SUBCOMMANDS))
        for task, names in COMMANDS_BY_TASK.items():
            with formatter.section(task):
                formatter.write_dl([(name.ljust(width), _summary(name)) for name in names])

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:  # type: ignore[type-arg,unused-ignore]
        """Return shell completions for subcommands and options, without importing the subcommands as click would."""
        from click.shell_completion import CompletionItem

        names = [name for name in self.list_commands(ctx) if name.startswith(incomplete)]
        options = click.Command.shell_complete(self, ctx, incomplete)
        return [*(CompletionItem(name, help=_summary(name)) for name in names), *options]


@click.group(cls=_Subcommands, context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 120})
@click.version_option(__version__, message="znoded %(version)s")
@click.option("--profile", metavar="NAME", help="The cluster to talk to; also after the command.")
@click.pass_obj
def _znoded(on_imported: Callable[[], None], profile: str | None) -> None:
    """Run and operate a znoded cluster. To start a server: znoded serve"""
    on_imported()


def dispatch(arguments: list[str] | None, on_imported: Callable[[], None]) -> int:
    """Run a subcommand and return the exit status. Call `on_imported` after the subcommand is imported.

    A subcommand returns its exit status, or None for 0. A `click.ClickException` prints one line and gives status 1.
    """
    for name in ("stdout", "stderr"):
        if getattr(sys, name) is None:  # the caller closed it, as with `>&-`
            setattr(sys, name, io.TextIOWrapper(io.FileIO(os.devnull, "w")))
    if isinstance(sys.stdout, io.TextIOWrapper):  # a name may have characters that the terminal's encoding lacks
        sys.stdout.reconfigure(errors="backslashreplace")
    if "_ZNODED_COMPLETE" in os.environ:
        from znoded.cli.completion import register_shells

        register_shells()
    try:
        with no_lost_interrupts():
            status = _znoded.main(arguments, prog_name="znoded", standalone_mode=False, obj=on_imported)
        sys.stdout.flush()
    except click.UsageError as error:
        with_suggestion(error).show()
        return error.exit_code
    except click.ClickException as error:
        print(with_priority(error.format_message(), "error"), file=sys.stderr)
        return error.exit_code
    except UnsupportedPlatform as error:
        print(error, file=sys.stderr)
        return 1
    except (click.Abort, KeyboardInterrupt):
        return INTERRUPTED
    except MemoryError:
        print("out of memory: the data is larger than this process may hold", file=sys.stderr)
        return 1
    except BrokenPipeError:  # the reader exited, as `grep -q` does; keep Python from warning at exit
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
    except OSError as error:  # such as output to a full disk
        print(f"{error.filename}: {error.strerror}" if error.filename else error.strerror or error, file=sys.stderr)
        return 1
    return int(status or 0)
