"""The `znoded` command: it runs servers, and does what an operator needs beside them."""

from __future__ import annotations

import io
import os
import signal
import sys
from functools import partial
from pkgutil import resolve_name

import click

from znoded import __version__
from znoded.cli.completion import register_shells
from znoded.cli.suggestions import with_suggestion
from znoded.platforms import IS_POSIX, UnsupportedPlatform, require_posix

#: Each is imported when it is used, so that one subcommand does not wait for the libraries of all others.
SUBCOMMANDS = {
    "acl": "znoded.cli.znodes.acl:acl",
    "alarms": "znoded.cli.cluster.alarms:alarms",
    "backup": "znoded.cli.backup.backup:backup",
    "certs": "znoded.cli.server.certs:certs",
    "check-config": "znoded.cli.server.check_config:check_config",
    "create": "znoded.cli.znodes.writing:create",
    "drill": "znoded.cli.cluster.drill:drill",
    "du": "znoded.cli.znodes.du:du",
    "dump": "znoded.cli.znodes.dump:dump",
    "expire-session": "znoded.cli.cluster.sessions:expire_session",
    "export": "znoded.cli.migrate.export:export",
    "get": "znoded.cli.znodes.reading:get",
    "history": "znoded.cli.history.history:history",
    "import": "znoded.cli.migrate.import_:import_",
    "load": "znoded.cli.znodes.load:load",
    "lock": "znoded.cli.lock.lock:lock",
    "locks": "znoded.cli.lock.locks:locks",
    "ls": "znoded.cli.znodes.reading:ls",
    "members": "znoded.cli.cluster.members:members",
    "migrate": "znoded.cli.migrate.migrate:migrate",
    "pre-stop": "znoded.cli.cluster.pre_stop:pre_stop",
    "proxy": "znoded.cli.server.serve:proxy",
    "rebalance": "znoded.cli.cluster.rebalance:rebalance",
    "recover": "znoded.cli.backup.recover:recover",
    "restore": "znoded.cli.backup.restore:restore",
    "revert": "znoded.cli.history.revert:revert",
    "rm": "znoded.cli.znodes.writing:rm",
    "serve": "znoded.cli.server.serve:serve",
    "sessions": "znoded.cli.cluster.sessions:sessions",
    "set": "znoded.cli.znodes.writing:set_",
    "stat": "znoded.cli.znodes.reading:stat",
    "status": "znoded.cli.cluster.status:status",
    "tenant": "znoded.cli.tenants.tenant:tenant",
    "top": "znoded.cli.cluster.top:top",
    "transfer-leader": "znoded.cli.cluster.transfer_leader:transfer_leader",
    "tree": "znoded.cli.znodes.reading:tree_",
    "watch": "znoded.cli.znodes.watch:watch",
}
#: These run a server or open its files, and cannot be imported on Windows.
SERVER_COMMANDS = ("check-config", "export", "import", "proxy", "recover", "restore", "serve")
INTERRUPTED = 130


def _load(name: str) -> click.Command:
    """In the place of one that cannot run here is one that says so, whatever its arguments are."""
    if name in SERVER_COMMANDS and not IS_POSIX:
        any_arguments = {"ignore_unknown_options": True, "allow_extra_args": True}
        refuse = partial(require_posix, f"znoded {name}")
        return click.Command(name, any_arguments, refuse, help="Needs Linux or macOS.")
    command: click.Command = resolve_name(SUBCOMMANDS[name])
    return command


class _Subcommands(click.Group):
    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted(SUBCOMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        return _load(cmd_name) if cmd_name in SUBCOMMANDS else None

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Wrap each summary. Click would cut it off at the end of the line."""
        rows = [(name, _load(name).get_short_help_str(sys.maxsize)) for name in SUBCOMMANDS]
        with formatter.section("Commands"):
            formatter.write_dl(sorted(rows))


@click.group(cls=_Subcommands, context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 120})
@click.version_option(__version__, message="znoded %(version)s")
def _znoded() -> None:
    """Run and operate a znoded cluster. To start a server: znoded serve"""


def main(arguments: list[str] | None = None) -> int:
    """Run the command with `arguments`, by default the process's own. Returns the exit status: 0 when all is well.

    A subcommand returns its exit status, or None for 0. It fails with one line and status 1 by `click.ClickException`.
    """
    for name in ("stdout", "stderr"):
        if getattr(sys, name) is None:  # the caller closed it, as with `>&-`
            setattr(sys, name, io.TextIOWrapper(io.FileIO(os.devnull, "w")))
    if isinstance(sys.stdout, io.TextIOWrapper):  # a name may have characters that the terminal's encoding lacks
        sys.stdout.reconfigure(errors="backslashreplace")
    if arguments is None and sys.argv[1:2] == ["lock"] and signal.getsignal(signal.SIGINT) != signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C must stop the calling script, even during the imports
    register_shells()
    try:
        status = _znoded.main(arguments, prog_name="znoded", standalone_mode=False)
        sys.stdout.flush()
    except click.UsageError as error:
        with_suggestion(error).show()
        return error.exit_code
    except click.ClickException as error:
        print(error.format_message(), file=sys.stderr)
        return error.exit_code
    except UnsupportedPlatform as error:
        print(error, file=sys.stderr)
        return 1
    except click.Abort:
        return INTERRUPTED
    except MemoryError:
        print("out of memory: the data is larger than this process may hold", file=sys.stderr)
        return 1
    except BrokenPipeError:  # the reader has seen enough, as with `grep -q`; Python would complain at exit
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
    except OSError as error:  # such as output to a full disk
        print(f"{error.filename}: {error.strerror}" if error.filename else error.strerror or error, file=sys.stderr)
        return 1
    return int(status or 0)
