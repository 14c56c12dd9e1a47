"""The entry point of the `znoded` command: dispatches to the subcommands, and turns errors into exit statuses."""

from __future__ import annotations

import gc
import io
import os
import signal
import sys
from contextlib import ExitStack
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING

import click

from znoded import __version__
from znoded.cli.help_sections import use_help_sections
from znoded.cli.signals import no_lost_interrupts
from znoded.cli.suggestions import with_suggestion
from znoded.cli.summaries import SUMMARIES
from znoded.common.platforms import IS_POSIX, UnsupportedPlatform, require_posix
from znoded.process.journal import with_priority

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

#: The subcommands, in `--help` order. Each is imported only when it runs, which keeps startup fast.
COMMANDS_BY_TASK = {
    "Run servers": {
        "serve": "znoded.cli.server.serve:serve",
        "proxy": "znoded.cli.server.serve:proxy",
        "init": "znoded.deploy.init.init:init",
        "rollout": "znoded.deploy.rollout.rollout:rollout",
        "check-config": "znoded.cli.server.check_config:check_config",
        "certs": "znoded.deploy.init.certs:certs",
        "pre-stop": "znoded.cli.cluster.pre_stop:pre_stop",
    },
    "Read znodes": {
        "ls": "znoded.cli.znodes.reading:ls",
        "tree": "znoded.cli.znodes.reading:tree_",
        "get": "znoded.cli.znodes.reading:get",
        "stat": "znoded.cli.znodes.reading:stat",
        "find": "znoded.cli.znodes.find:find",
        "du": "znoded.cli.znodes.du:du",
        "watch": "znoded.cli.znodes.watch:watch",
    },
    "Change znodes": {
        "create": "znoded.cli.znodes.writing:create",
        "set": "znoded.cli.znodes.writing:set_",
        "edit": "znoded.cli.znodes.edit:edit",
        "cp": "znoded.cli.znodes.copying:cp",
        "mv": "znoded.cli.znodes.copying:mv",
        "rm": "znoded.cli.znodes.removal:rm",
        "acl": "znoded.cli.znodes.acl:acl",
        "apply": "znoded.cli.znodes.apply:apply",
    },
    "Use locks and sessions": {
        "lock": "znoded.cli.lock.lock:lock",
        "locks": "znoded.cli.lock.locks:locks",
        "sessions": "znoded.cli.cluster.sessions:sessions",
        "expire-session": "znoded.cli.cluster.sessions:expire_session",
    },
    "Check a cluster": {
        "status": "znoded.cli.cluster.status:status",
        "whoami": "znoded.cli.cluster.whoami:whoami",
        "top": "znoded.cli.cluster.top:top",
        "alarms": "znoded.cli.cluster.alarms:alarms",
        "drill": "znoded.cli.cluster.drill:drill",
    },
    "Manage a cluster": {
        "members": "znoded.cli.cluster.members:members",
        "transfer-leader": "znoded.cli.cluster.transfer_leader:transfer_leader",
        "rebalance": "znoded.cli.cluster.rebalance:rebalance",
        "tenant": "znoded.cli.tenants.tenant:tenant",
    },
    "Back up, undo and recover": {
        "history": "znoded.cli.history.history:history",
        "revert": "znoded.cli.history.revert:revert",
        "dump": "znoded.cli.znodes.dump:dump",
        "load": "znoded.cli.znodes.load:load",
        "backup": "znoded.cli.backup.backup:backup",
        "restore": "znoded.cli.backup.restore:restore",
        "recover": "znoded.cli.backup.recover:recover",
    },
    "Move from and to ZooKeeper": {
        "migrate": "znoded.cli.migrate.migrate:migrate",
        "import": "znoded.cli.migrate.import_:import_",
        "export": "znoded.cli.migrate.export:export",
    },
}
SUBCOMMANDS = {name: target for commands in COMMANDS_BY_TASK.values() for name, target in commands.items()}
#: The subcommands that run a server or open its files. They cannot be imported on Windows.
SERVER_COMMANDS = ("check-config", "export", "import", "proxy", "recover", "restore", "serve")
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
def _znoded(startup: ExitStack, profile: str | None) -> None:
    """Run and operate a znoded cluster. To start a server: znoded serve"""
    startup.close()  # click has imported the subcommand, and runs it next


def _resume_collection() -> None:
    """Enable the garbage collector for new objects. It would scan the imported ones in vain, also at the exit."""
    gc.freeze()
    gc.enable()


def main(arguments: list[str] | None = None) -> int:
    """Run the `znoded` command with `arguments`, by default `sys.argv`, and return the exit status.

    A subcommand returns its exit status, or None for 0. A `click.ClickException` prints one line and gives status 1.
    """
    for name in ("stdout", "stderr"):
        if getattr(sys, name) is None:  # the caller closed it, as with `>&-`
            setattr(sys, name, io.TextIOWrapper(io.FileIO(os.devnull, "w")))
    if isinstance(sys.stdout, io.TextIOWrapper):  # a name may have characters that the terminal's encoding lacks
        sys.stdout.reconfigure(errors="backslashreplace")
    if arguments is None and sys.argv[1:2] == ["lock"] and signal.getsignal(signal.SIGINT) != signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C must stop the calling script, even during the imports
    if "_ZNODED_COMPLETE" in os.environ:
        from znoded.cli.completion import register_shells

        register_shells()
    try:
        with no_lost_interrupts(), ExitStack() as startup:
            if arguments is None and gc.isenabled():  # with arguments, the process is another program's
                gc.disable()
                startup.callback(_resume_collection)
            status = _znoded.main(arguments, prog_name="znoded", standalone_mode=False, obj=startup)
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
