"""How `znoded migrate run` begins and ends: the plan, the dry run, the lock, and staying in the foreground."""

from __future__ import annotations

import os
import pwd
import shlex
import sys
import time
from dataclasses import dataclass
from typing import BinaryIO

import click

from znoded.cli.migrate.console import plan_lines, undo_lines
from znoded.cli.migrate.terminal import outliving_the_terminal
from znoded.cli.signals import interrupted_by_sigterm
from znoded.config import ConfigError
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place.commands import POLL_S, Options, Progress
from znoded.migrate.in_place.failure import failure_text
from znoded.migrate.in_place.plan import Plan, check_unedited, make_plan, nearest_existing, work_dir_of
from znoded.migrate.in_place.ports import FIRST_PORT
from znoded.migrate.in_place.probe import Probe
from znoded.migrate.in_place.processes import check_syntax, may_enter
from znoded.migrate.in_place.run import Run
from znoded.migrate.in_place.steps import SERVING_MODES
from znoded.migrate.in_place.work_dir import Mark, WorkDir
from znoded.net.tls.contexts import TlsFilesError

_ERRORS = (MigrationError, ConfigError, TlsFilesError, OSError, click.ClickException)


@dataclass(frozen=True, slots=True)
class Choices:
    """The options that go into the plan. None: not given."""

    first_port: int | None
    config: str | None
    data_dir: str | None
    user: str | None
    log_dir: str | None
    reads: str | None


def run_migration(zoo_cfg: str, choices: Choices, options: Options, is_dry: bool) -> int:
    """Returns the exit status. Raises click.ClickException or click.Abort."""
    try:
        work_dir = WorkDir(work_dir_of(zoo_cfg))
        stored = work_dir.read_plan()
        if stored is None:
            check_unedited(zoo_cfg)
        if stored is None and options.is_undo:
            click.echo(f"nothing to undo: there is no migration in {work_dir.path}")
            return 0
        plan = stored or _new_plan(zoo_cfg, choices)
        _check_choices(plan, zoo_cfg, choices)
        if is_dry or stored is None:
            click.echo("\n".join(undo_lines(plan, work_dir) if options.is_undo else plan_lines(plan, options)))
        if not is_dry:
            _check_options(options, work_dir)
        for problem in filter(None, () if stored else (_zookeeper_problem(plan), _log_dir_problem(plan))):
            if not is_dry:
                raise MigrationError(problem)
            click.echo(f"warning: {problem}")
        if is_dry:
            click.echo("dry run: nothing was changed")
            return 0
        with interrupted_by_sigterm():
            return _run(plan, work_dir, options)
    except _ERRORS as error:
        raise _explained(error) from error


def _run(plan: Plan, work_dir: WorkDir, options: Options) -> int:
    if not work_dir.path.exists():
        work_dir.path.mkdir()
        work_dir.path.chmod(0o755)  # the member may be another user
    if work_dir.path.lstat().st_uid != os.geteuid():  # its owner could make root write anywhere, through links
        raise MigrationError(f"{work_dir.path} is another user's, and may hold a member's data; run this as that user")
    if options.is_undo:
        work_dir.record(Mark.UNDO)
    with outliving_the_terminal(must_go_on=lambda: work_dir.has(Mark.AGREED)) as terminal:
        with _lock(work_dir, options):
            if (stored := work_dir.read_plan()) is None:
                work_dir.write_plan(plan)
            run = Run(stored or plan, work_dir, options)
            is_done = _drive(run)
            foreground = work_dir.lock("foreground") if run.is_needed_as_member else None
        try:
            if foreground is not None:
                with foreground:
                    run.member.wait_in_foreground(terminal)
        except KeyboardInterrupt:
            if not is_done:
                raise
    return 0


def _drive(run: Run) -> bool:
    """False after an error, if this command has to stay."""
    try:
        run.drive()
    except (KeyboardInterrupt, click.Abort):
        click.echo("interrupted: repeat the command to go on, or add --undo", err=True)
        if run.member.is_detached:
            click.echo(run.member.detached_text, err=True)
        raise click.Abort from None
    except _ERRORS as error:
        run.member.stop_if_unneeded()  # the next run may find another configuration
        if run.member.is_child and run.is_needed_as_member:
            click.echo(f"{_explained(error).message}\nClients need this member; go on in another terminal.", err=True)
            return False
        if run.member.is_detached:
            raise MigrationError(f"{_explained(error).message}\n{run.member.detached_text}") from error
        raise
    return True


def _lock(work_dir: WorkDir, options: Options) -> BinaryIO:
    """A run in the other direction gives way when it sees the mark of an undo."""
    progress, deadline_s = Progress(), time.monotonic() + (options.timeout_s if options.is_undo else POLL_S * 8)
    while (lock := work_dir.lock("run")) is None:
        if time.monotonic() > deadline_s:
            raise MigrationError(
                "another znoded migrate run is at work with this zoo.cfg, perhaps without its terminal; wait for it, "
                f"or end the process that has {work_dir.path}/run.lock open"
            )
        progress.show("waiting for the other znoded migrate run on this machine")
        time.sleep(POLL_S)
    return lock


def _explained(error: Exception) -> click.ClickException:
    return error if isinstance(error, click.ClickException) else click.ClickException(failure_text([error]))


# ---- checks


def _new_plan(zoo_cfg: str, choices: Choices) -> Plan:
    config, data_dir, log_disk = map(_absolute, (choices.config, choices.data_dir, choices.log_dir))
    first_port, owner = choices.first_port or FIRST_PORT, _owner(choices.user)
    return make_plan(zoo_cfg, first_port, config, data_dir, owner, log_disk, choices.reads)


def _absolute(path: str | None) -> str | None:
    return path and os.path.abspath(path)


def _owner(user: str | None) -> tuple[int, int] | None:
    try:
        return None if user is None else pwd.getpwnam(user)[2:4]
    except (KeyError, ValueError):
        raise MigrationError(f"--user: there is no user {user!r}") from None


def _check_choices(plan: Plan, zoo_cfg: str, choices: Choices) -> None:
    """A repeated run may leave an option out, but not change it."""
    owner = _owner(choices.user)
    given_and_planned = {
        "zoo-cfg": (os.path.realpath(zoo_cfg), os.path.realpath(plan.zoo_cfg)),
        "first-port": (choices.first_port, plan.first_port),
        "config": (_absolute(choices.config), plan.config_path),
        "data-dir": (_absolute(choices.data_dir), plan.data_dir),
        "log-dir": (_absolute(choices.log_dir), os.path.dirname(plan.log_dir) if plan.log_dir else plan.data_dir),
        "user": (owner and f"(uid {owner[0]})", f"(uid {plan.owner[0]})"),
    }
    for name, (given, planned) in given_and_planned.items():
        if given and given != planned:
            raise MigrationError(f"the migration began with --{name} {planned}; to change that, --undo it first")
    if choices.reads not in (None, plan.reads):
        raise MigrationError(
            f'the member has --reads {plan.reads}. To change that, set reads = "{choices.reads}" under [client] in '
            f"{plan.config_path} and restart the member, on one machine at a time; or --undo the migration first"
        )


def _log_dir_problem(plan: Plan) -> str:
    if plan.log_dir is None or may_enter(disk := nearest_existing(plan.log_dir), plan.owner):
        return ""
    return (
        f"the member's user (uid {plan.owner[0]}) may not enter {disk}, where its log is to be. Allow that, with chmod "
        f"o+x on it and the directories above; or keep the log with the data: --log-dir {shlex.quote(plan.data_dir)}"
    )


def _zookeeper_problem(plan: Plan) -> str:
    probe = Probe(plan)
    if (mode := probe.at(probe.public)) not in SERVING_MODES:
        found = f"answers srvr as {mode!r}" if mode else "does not listen"
        advice = "" if plan.offer.plain else ". If it does not trust its own certificate, give it a clientPort first"
        return f"ZooKeeper {found} at {probe.public}; it has to run, in the quorum of its ensemble{advice}"
    return ""


def _check_options(options: Options, work_dir: WorkDir) -> None:
    commands = {"restart": options.restart_command, "stop": options.stop_command, "start": options.start_command}
    for name, command in commands.items():
        if command is not None:
            check_syntax(f"--{name}-command", command)
    may_restart = work_dir.has(Mark.AGREED)
    will_ask = may_restart and not work_dir.has(Mark.UNDO) if options.is_undo else not may_restart
    if will_ask and not options.is_confirmed:
        if sys.stdin is None or not sys.stdin.isatty():
            raise MigrationError(
                "there is no terminal to ask before ZooKeeper is restarted; add --yes to go on without"
            )
        if options.is_undo and not click.confirm("Restart the ZooKeeper servers, and hand the clients back to them?"):
            raise MigrationError("nothing was changed")
