"""How `znoded migrate run` begins and ends: the plan, the dry run, the lock, and the member in the foreground."""

from __future__ import annotations

import difflib
import os
import pwd
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import BinaryIO

import click

from znoded.cli.migrate_run import POLL_S, Options, Progress, Run
from znoded.cli.signals import interrupted_by_sigterm
from znoded.config import ConfigError
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place.edits import LOOPBACK
from znoded.migrate.in_place.old_files import ASIDE
from znoded.migrate.in_place.plan import Plan, address_of, check_unedited, make_plan, work_dir_of
from znoded.migrate.in_place.ports import FIRST_PORT, port_count
from znoded.migrate.in_place.probe import Probe
from znoded.migrate.in_place.processes import check_syntax
from znoded.migrate.in_place.steps import SERVING_MODES
from znoded.migrate.in_place.work_dir import Mark, WorkDir
from znoded.net.tls import TlsFilesError

_ERRORS = (MigrationError, ConfigError, TlsFilesError, OSError, click.ClickException)


@dataclass(frozen=True, slots=True)
class Choices:
    """The options that go into the plan. None: not given."""

    first_port: int | None
    config: str | None
    data_dir: str | None
    user: str | None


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
        plan = stored or make_plan(zoo_cfg, choices.first_port or FIRST_PORT, *_paths(choices), _owner(choices.user))
        _check_choices(plan, choices)
        if is_dry or stored is None:
            click.echo("\n".join(_undo_lines(plan, work_dir) if options.is_undo else _plan_lines(plan, options)))
        if not is_dry:
            _check_options(options, work_dir)
        if stored is None:
            _check_zookeeper(plan, is_dry)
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
        raise MigrationError(f"{work_dir.path} is another user's; move it away, or run this as that user")
    if options.is_undo:
        work_dir.record(Mark.UNDO)
    run, is_done = None, False
    try:
        with _lock(work_dir, options):
            if (stored := work_dir.read_plan()) is None:
                work_dir.write_plan(plan)
            run = Run(stored or plan, work_dir, options)
            try:
                run.drive()
                is_done = True
            except _ERRORS as error:
                if not run.is_needed_as_member:
                    raise
                click.echo(_explained(error).message, err=True)
                click.echo("Clients need this member: leave it running, and go on in another terminal.", err=True)
        return run.stay_as_member() if run.is_needed_as_member else 0
    except KeyboardInterrupt:
        if is_done:
            return 0
        click.echo("interrupted: repeat the command to go on, or add --undo", err=True)
        raise click.Abort from None
    finally:
        if run is not None:
            run.stop_own_member()


def _lock(work_dir: WorkDir, options: Options) -> BinaryIO:
    """A run in the other direction gives way when it sees the mark of an undo."""
    progress, deadline_s = Progress(), time.monotonic() + (options.timeout_s if options.is_undo else POLL_S * 8)
    while (lock := work_dir.lock("run")) is None:
        if time.monotonic() > deadline_s:
            raise MigrationError("another znoded migrate run is at work with this zoo.cfg; end it first")
        progress.show("waiting for the other znoded migrate run on this machine")
        time.sleep(POLL_S)
    return lock


def _explained(error: Exception) -> click.ClickException:
    if isinstance(error, OSError) and error.filename:
        return click.ClickException(f"{error.filename}: {error.strerror}")
    return error if isinstance(error, click.ClickException) else click.ClickException(str(error))


# ---- checks


def _paths(choices: Choices) -> tuple[str | None, str | None]:
    return choices.config and os.path.abspath(choices.config), choices.data_dir and os.path.abspath(choices.data_dir)


def _owner(user: str | None) -> tuple[int, int] | None:
    try:
        return None if user is None else pwd.getpwnam(user)[2:4]
    except (KeyError, ValueError):
        raise MigrationError(f"--user: there is no user {user!r}") from None


def _check_choices(plan: Plan, choices: Choices) -> None:
    given = (choices.first_port, *_paths(choices), _owner(choices.user))
    planned = {"first-port": plan.first_port, "config": plan.config_path, "data-dir": plan.data_dir, "user": plan.owner}
    for (name, value), other in zip(planned.items(), given, strict=True):
        if other and other != value:
            raise MigrationError(f"the migration began with --{name} {value}; to change that, --undo it first")


def _check_zookeeper(plan: Plan, is_dry: bool) -> None:
    probe = Probe(plan)
    if (mode := probe.at(probe.public)) not in SERVING_MODES:
        found = f"answers srvr as {mode!r}" if mode else "does not listen"
        advice = "" if plan.offer.plain else ". If it does not trust its own certificate, give it a clientPort first"
        problem = f"ZooKeeper {found} at {probe.public}; it has to run, in the quorum of its ensemble{advice}"
        if not is_dry:
            raise MigrationError(problem)
        click.echo(f"warning: {problem}")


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


# ---- the plan as text


def _plan_lines(plan: Plan, options: Options) -> Iterator[str]:
    ports, offer = plan.ports, plan.offer
    clients = " and ".join(address_of(place, "*") for place in (offer.plain, offer.secure) if place)
    start = f"run: {options.start_command}" if options.start_command else "start the member in the foreground"
    last_port = plan.first_port + port_count(len(plan.servers)) - 1
    yield f"server.{plan.server} of {len(plan.servers)} becomes member {plan.table['member']}"
    yield f"  configuration:  {plan.config_path}"
    yield f"  data:           {' and '.join(filter(None, (plan.data_dir, plan.log_dir)))}"
    yield f"  clients:        {clients}"
    yield f"  admin listener: {LOOPBACK}:{ports.admin}"
    yield f"  other machines: {ports.rendezvous} and {ports.peer} (each has two of {plan.first_port}-{last_port})"
    yield f"1. Meet the other machines, write the configuration, and {start}"
    yield f"2. Follow ZooKeeper and verify{'' if options.is_confirmed else '; ask before going on'}"
    yield f"3. In turn, the leader last: edit as below, and run: {options.restart_command or '--restart-command'}"
    yield "4. Open the client ports at the member, and wait until ZooKeeper has rejoined"
    yield f"5. Cut over, and run: {options.stop_command or '--stop-command'}"
    yield f"6. Rename {plan.directories[0]}/myid to myid{ASIDE}, so that ZooKeeper cannot start"
    for edit in plan.edits:
        yield from _difference(edit.path, edit.before, edit.after)
    yield from (f"note: {note}" for note in plan.notes)


def _undo_lines(plan: Plan, work_dir: WorkDir) -> Iterator[str]:
    yield "1. After a cutover: stop ZooKeeper, set its data aside, freeze the cluster, export it, start ZooKeeper"
    yield "2. In turn, the leader last: make the edits below, close the member's client ports, restart ZooKeeper"
    yield f"3. Stop the member, and rename {work_dir.path}"
    for edit in plan.edits if work_dir.has(Mark.EDITING) else ():
        yield from _difference(edit.path, edit.after, edit.before)


def _difference(path: str, before: str, after: str) -> Iterator[str]:
    """Without context, which may have passwords."""
    for line in difflib.unified_diff(before.splitlines(), after.splitlines(), path, path, n=0, lineterm=""):
        yield "".join(filter(str.isprintable, line))
