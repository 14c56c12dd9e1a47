"""The output and prompts of `znoded migrate run`, whose terminal may be closed before the command ends."""

from __future__ import annotations

import difflib
import os
import shlex
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout, suppress
from functools import partial
from pathlib import Path
from typing import Any, TextIO, cast

import click

from znoded.admin.responses.migration import Verification
from znoded.cli import signals
from znoded.cli.connection.admin_client import admin_client
from znoded.cli.migrate.client import MigrationClient, verdict_lines
from znoded.config.zookeeper_data import ASIDE, FENCE
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place import start
from znoded.migrate.in_place.failure import failure_text
from znoded.migrate.in_place.interface import Options
from znoded.migrate.in_place.peers import round_trips_s
from znoded.migrate.in_place.plan import Plan, address_of, work_dir_of
from znoded.migrate.in_place.ports import port_count
from znoded.migrate.in_place.work_dir import Mark, WorkDir


def run_migration(zoo_cfg: str, choices: start.Choices, options: Options, is_dry: bool) -> None:
    """Show the plan and, unless `is_dry`, carry it out. Raises click.ClickException or click.Abort."""
    try:
        work_dir = WorkDir(work_dir_of(zoo_cfg))
        plan, is_new = start.find_plan(zoo_cfg, work_dir, choices, options.is_undo)
        if plan is None:
            click.echo(f"nothing to undo: there is no migration in {work_dir.path}")
            return
        if is_new:
            start.check_paths_last(plan)
        if is_dry or is_new:
            click.echo("\n".join(_undo_lines(plan, work_dir) if options.is_undo else _plan_lines(plan, options)))
            for warning in () if options.is_undo else start.warnings_of(plan, work_dir):
                click.echo(f"warning: {warning}")
        if not is_dry:
            start.check_commands(options)
            _check_confirmation(plan, options, work_dir)
        for problem in start.problems_of(plan) if is_new else ():
            if not is_dry:
                raise MigrationError(problem)
            click.echo(f"warning: {problem}")
        if is_dry:
            click.echo("dry run: nothing was changed")
            return
        with signals.interrupted_by_sigterm(), _outliving_the_terminal(partial(work_dir.has, Mark.AGREED)) as terminal:
            start.carry_out(plan, work_dir, options, terminal, _connect)
    except start.ERRORS as error:
        raise click.ClickException(failure_text([error])) from error
    except KeyboardInterrupt:  # click would print a newline, perhaps to a terminal that is gone
        raise click.Abort from None


def _connect(plan: Plan) -> MigrationClient:
    return MigrationClient(partial(admin_client, plan.admin_address, None, plan.data_dir))


def _check_confirmation(plan: Plan, options: Options, work_dir: WorkDir) -> None:
    """Require a terminal if the user must confirm. Only `--undo` asks here; a migration asks later, once verified."""
    if not start.needs_confirmation(options, work_dir):
        return
    if sys.stdin is None or not sys.stdin.isatty():
        raise MigrationError("there is no terminal to ask before ZooKeeper is restarted; add --yes to go on without")
    question = f"Restart the ZooKeeper servers of {plan.ensemble_name}, and hand the clients back to them?"
    if options.is_undo and not click.confirm(question):
        raise MigrationError("nothing was changed")


# ---- the plan


def _plan_lines(plan: Plan, options: Options) -> Iterator[str]:
    ports, offer = plan.ports, plan.offer
    clients = " and ".join(address_of(address, "*") for address in (offer.plain, offer.secure) if address)
    start = f"run: {options.start_command}" if options.start_command else "start the member without a supervisor"
    last_port = plan.first_port + port_count(len(plan.servers)) - 1
    yield f"server.{plan.server} of {len(plan.servers)} becomes member {plan.table['member']}"
    yield f"  configuration:  {plan.config_path}"
    yield f"  data:           {plan.data_dir}"
    if plan.log_dir:
        yield f"  log:            {plan.log_dir} (--log-dir)"
    yield f"  clients:        {clients}"
    yield f"  admin listener: {plan.admin_address}"
    yield f"  other machines: {ports.rendezvous} and {ports.peer} (each has two of {plan.first_port}-{last_port})"
    yield f"1. Meet the other machines, write the configuration, and {start}"
    yield f"2. Follow ZooKeeper and verify{'' if options.is_confirmed else '; ask before going on'}"
    yield f"3. In turn, the leader last: edit as below, and run: {options.restart_command or '--restart-command'}"
    yield "4. Open the client ports at the member; try the commands by stopping ZooKeeper and starting it again"
    yield f"5. Fence ZooKeeper, cut over, and run: {options.stop_command or '--stop-command'}"
    yield f"6. Move ZooKeeper's myid and data to *{ASIDE}*; version-2/{FENCE} keeps it from starting"
    for edit in plan.edits:
        yield from _diff_lines(edit.path, edit.before, edit.after)
    yield from _client_lines(plan)
    yield from (f"note: {note}" for note in plan.notes)
    if options.start_command:
        yield f"note: the supervisor {plan.supervisor_needs}"
    else:
        yield "warning: without --start-command, nothing starts the member after a reboot or a crash"


def _client_lines(plan: Plan) -> Iterator[str]:
    yield "What changes for clients (docs/reference/compatibility.md has the whole list):"
    if plan.reads == "serializable":
        yield "  Reads stay serializable: local and possibly stale, as ZooKeeper's."
    elif len(plan.servers) == 1:
        yield "  Reads become linearizable, which costs no round trip with one server."
    else:
        yield "  Reads become linearizable: never stale, but each waits for a round trip between machines, and for the"
        yield "  end of a failover. With machines 1 ms apart, a client that makes one read at a time gets about a tenth"
        yield "  of ZooKeeper's rate. --reads serializable, on every machine, keeps ZooKeeper's local reads; later,"
        yield '  reads = "serializable" under [client] does the same.'
        trips = (f"server.{server} {_round_trip_text(each)}" for server, each in round_trips_s(plan).items())
        yield f"  Round trip from here: {', '.join(trips)}."
    yield "  A persistent watch gets the events that it missed during a reconnect, and may get its last ones again."
    yield "  The high bits of a zxid no longer count elections. Every session is global. There is no JMX."


def _round_trip_text(measured_s: float | None) -> str:
    return "not measured (no answer)" if measured_s is None else f"{measured_s * 1000:.2f} ms"


def _undo_lines(plan: Plan, work_dir: WorkDir) -> Iterator[str]:
    yield "1. After a cutover: stop ZooKeeper, set its data aside, freeze the cluster, export it, start ZooKeeper"
    yield "2. In turn, the leader last: make the edits below, close the member's client ports, restart ZooKeeper"
    yield f"3. Stop the member, and rename {work_dir.path}"
    for edit in plan.edits if work_dir.has(Mark.EDITING) else ():
        yield from _diff_lines(edit.path, edit.after, edit.before)


def _diff_lines(path: str, before: str, after: str) -> Iterator[str]:
    """Yield a unified diff. Context lines are omitted, because they may contain passwords."""
    for line in difflib.unified_diff(before.splitlines(), after.splitlines(), path, path, n=0, lineterm=""):
        yield "".join(filter(str.isprintable, line))


# ---- the terminal


class Terminal:
    """Implements the `Console` of `znoded migrate run` on the standard streams."""

    def __init__(self) -> None:
        self.has_terminal = self.is_lost = False

    def echo(self, text: str) -> None:
        click.echo(text)

    def warn(self, text: str) -> None:
        click.echo(text, err=True)

    def confirm(self, question: str) -> bool:
        try:
            return click.confirm(question)
        except click.Abort:
            raise KeyboardInterrupt from None

    def was_terminated(self) -> bool:
        return signals.was_terminated()

    def show_verdict(self, verdict: Verification) -> None:
        self.echo("\n".join(f"  {line}" for line in verdict_lines(verdict)))

    def show_done(self, plan: Plan, unused: list[str], *, is_supervised: bool, is_finished: bool) -> None:
        directories = " and ".join(plan.member_directories)
        serve = f"znoded serve --config {shlex.quote(plan.config_path)}"
        if unused:
            self.echo(f"Not run, because an earlier run had done that step: {', '.join(unused)}.")
        if not is_supervised:
            self.echo(
                "NOT READY FOR A REBOOT: no supervisor runs the member, so nothing starts it after a reboot or a crash."
            )
            self.echo(f"  1. Install and enable a unit that runs: {serve}")
            self.echo("  2. Repeat this command with --start-command, which hands the member to that unit.")
            self.echo("  3. Disable ZooKeeper's unit (systemctl disable zookeeper).")
        else:
            self.echo(f"For a reboot, enable the member's unit (systemctl enable znoded), which runs: {serve}")
            self.echo("Disable ZooKeeper's unit (systemctl disable zookeeper).")
        self.echo(f"The member's data is in {directories}; never move or delete a directory above it.")
        if not is_finished:
            self.echo(f"You can go back with --undo until you run: znoded migrate finish {plan.admin_options}")

    def show_undone(self, plan: Plan, work_dir: Path, renamed: Path) -> None:
        """Print what the operator must still do after `migrate run --undo`, which renamed `work_dir` to `renamed`."""
        left = [str(renamed), *([] if Path(plan.data_dir).is_relative_to(work_dir) else [plan.data_dir])]
        left += [plan.log_dir + renamed.name.removeprefix(work_dir.name)] if plan.log_dir else []
        self.echo("For a reboot, enable ZooKeeper's unit again (systemctl enable zookeeper).")
        self.echo("Disable the member's unit, if it has one (systemctl disable znoded).")
        self.echo(f"When the undo has ended on every machine, you may delete {' and '.join(left)}.")


class _Output:
    """Wraps an output stream so that writes never fail: after the first error, output is discarded."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    def write(self, text: str) -> int:
        try:
            self._stream.write(text)
            self._stream.flush()
        except OSError:
            with open(os.devnull, "wb") as nowhere:
                os.dup2(nowhere.fileno(), self._stream.fileno())
        return len(text)


@contextmanager
def _outliving_the_terminal(must_continue: Callable[[], bool]) -> Iterator[Terminal]:
    """Yield a `Terminal` whose output never fails. SIGHUP raises KeyboardInterrupt unless `must_continue()`."""
    terminal = Terminal()
    with suppress(OSError), open(os.ctermid(), "rb"):
        terminal.has_terminal = True

    def hang_up(*_: object) -> None:
        terminal.is_lost = True
        if not must_continue():
            raise KeyboardInterrupt

    before = signal.getsignal(signal.SIGHUP)
    if before != signal.SIG_IGN:  # leave SIGHUP ignored under nohup
        signal.signal(signal.SIGHUP, hang_up)
    try:
        with redirect_stdout(_ignore_errors(sys.stdout)), redirect_stderr(_ignore_errors(sys.stderr)):
            yield terminal
    finally:
        signal.signal(signal.SIGHUP, before)


def _ignore_errors(stream: TextIO | None) -> TextIO | None:
    """Wrap a standard stream to ignore write errors. Pass None through: the process started without that stream."""
    return stream and cast(TextIO, _Output(stream))
