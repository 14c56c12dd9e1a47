"""Startup and exit of `znoded migrate run`: checks options, locks out a second run, and keeps a needed member up."""

from __future__ import annotations

import os
import pwd
import shlex
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import BinaryIO

from znoded.config import ConfigError
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place.failure import failure_text
from znoded.migrate.in_place.interface import POLL_S, Admin, Console, Options, Progress
from znoded.migrate.in_place.old_process import find_jvm
from znoded.migrate.in_place.paths_at_risk import path_refusal, path_warnings
from znoded.migrate.in_place.plan import Plan, check_same_flags, check_unedited, make_plan, nearest_existing
from znoded.migrate.in_place.ports import FIRST_PORT
from znoded.migrate.in_place.probe import Probe
from znoded.migrate.in_place.processes import check_syntax, may_enter
from znoded.migrate.in_place.run import Run
from znoded.migrate.in_place.steps import SERVING_MODES
from znoded.migrate.in_place.work_dir import Mark, WorkDir
from znoded.net.tls.contexts import TlsFilesError

#: The exceptions that this module's functions raise.
ERRORS = (MigrationError, ConfigError, TlsFilesError, OSError)


@dataclass(frozen=True, slots=True)
class Choices:
    """The options of `znoded migrate run` that are saved for later runs. None means that the option was omitted."""

    first_port: int | None
    config: str | None
    data_dir: str | None
    user: str | None
    log_dir: str | None
    reads: str | None


def find_plan(zoo_cfg: str, work_dir: WorkDir, choices: Choices, is_undo: bool) -> tuple[Plan | None, bool]:
    """Return (migration plan, is new), writing nothing. If none is saved, build one, or use None if `is_undo`."""
    stored = work_dir.read_plan()
    if stored is None:
        check_unedited(zoo_cfg)
        if is_undo:
            return None, False
    elif not (is_undo or work_dir.has(Mark.AGREED)):
        check_same_flags(stored)
    plan = stored or _new_plan(zoo_cfg, choices)
    _check_choices(plan, zoo_cfg, choices)
    return plan, stored is None


def carry_out(
    plan: Plan, work_dir: WorkDir, options: Options, console: Console, connect: Callable[[Plan], Admin]
) -> None:
    """Run this machine's migration or undo. Then keep running if the member is needed and has no supervisor."""
    if not work_dir.path.exists():
        work_dir.path.mkdir()
        work_dir.path.chmod(0o755)  # the member may run as another user
    if work_dir.path.lstat().st_uid != os.geteuid():  # its owner could make root write anywhere, through links
        raise MigrationError(f"{work_dir.path} is another user's, and may hold a member's data; run this as that user")
    if options.is_undo:
        work_dir.record(Mark.UNDO)
    with _lock(work_dir, options, Progress(console)):
        if (stored := work_dir.read_plan()) is None:
            work_dir.write_plan(plan)
        run = Run(stored or plan, work_dir, options, console, connect(stored or plan))
        is_done = _drive(run, console)
        foreground = work_dir.lock("foreground") if run.is_needed_as_member else None
    try:
        if foreground is not None:
            with foreground:
                run.member.wait_in_foreground(console)
    except KeyboardInterrupt:
        if not is_done:
            raise


def _drive(run: Run, console: Console) -> bool:
    """Run the migration or its undo, and return True once it is complete.

    A failure is normally raised. But if the local member is a child of this process and clients need that member, print
    the error and return False, so that the caller keeps running: in a container, exiting would kill the member.
    """
    try:
        run.drive()
    except KeyboardInterrupt:
        console.warn("interrupted: repeat the command to go on, or add --undo")
        if run.member.is_detached:
            console.warn(run.member.detached_text)
        raise
    except ERRORS as error:
        run.member.stop_if_unneeded()  # the next run may find another configuration
        if run.member.is_child and run.is_needed_as_member:
            console.warn(f"{failure_text([error])}\nClients need this member; go on in another terminal.")
            return False
        if run.member.is_detached:
            raise MigrationError(f"{failure_text([error])}\n{run.member.detached_text}") from error
        raise
    return True


def _lock(work_dir: WorkDir, options: Options, progress: Progress) -> BinaryIO:
    """Take the lock that allows one `znoded migrate run` at a time. An undo waits for a migration to see it and end."""
    deadline_s = time.monotonic() + (options.timeout_s if options.is_undo else POLL_S * 8)
    while (lock := work_dir.lock("run")) is None:
        if time.monotonic() > deadline_s:
            raise MigrationError(
                "another znoded migrate run is at work with this zoo.cfg, perhaps without its terminal; wait for it, "
                f"or end the process that has {work_dir.path}/run.lock open"
            )
        progress.show("waiting for the other znoded migrate run on this machine")
        time.sleep(POLL_S)
    return lock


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
    """Raise MigrationError if an option contradicts the plan. A repeated run may omit options, but not change them."""
    owner = _owner(choices.user)
    provided_and_planned = {
        "zoo-cfg": (os.path.realpath(zoo_cfg), os.path.realpath(plan.zoo_cfg)),
        "first-port": (choices.first_port, plan.first_port),
        "config": (_absolute(choices.config), plan.config_path),
        "data-dir": (_absolute(choices.data_dir), plan.data_dir),
        "log-dir": (_absolute(choices.log_dir), os.path.dirname(plan.log_dir) if plan.log_dir else plan.data_dir),
        "user": (owner and f"(uid {owner[0]})", f"(uid {plan.owner[0]})"),
    }
    for name, (provided, planned) in provided_and_planned.items():
        if provided and provided != planned:
            raise MigrationError(f"the migration began with --{name} {planned}; to change that, --undo it first")
    if choices.reads not in (None, plan.reads):
        raise MigrationError(
            f'the member has --reads {plan.reads}. To change that, set reads = "{choices.reads}" under [client] in '
            f"{plan.config_path} and restart the member, on one machine at a time; or --undo the migration first"
        )


def check_paths_last(plan: Plan) -> None:
    """Raise MigrationError if the system may delete the member's files. For new plans only: a saved one must go on."""
    if why := path_refusal(plan):
        raise MigrationError(why)


def problems_of(plan: Plan) -> Iterator[str]:
    """Return the problems with the local ZooKeeper or the log directory that keep a migration from starting."""
    return filter(None, (_zookeeper_problem(plan), _log_dir_problem(plan)))


def warnings_of(plan: Plan, work_dir: WorkDir) -> Iterator[str]:
    """Yield warnings that do not stop the migration: unreadable JVM flags, and paths at risk of being deleted."""
    if not work_dir.has(Mark.AGREED) and (gap := find_jvm(plan.zoo_cfg).gap):
        yield (
            f"{gap}, so JVM flags may be missed. They are taken from the scripts beside zoo.cfg and from this "
            "command's environment: run it as ZooKeeper's user or as root, or write all flags into java.env"
        )
    yield from path_warnings(plan, work_dir.path)


def _log_dir_problem(plan: Plan) -> str:
    if plan.log_dir is None or may_enter(disk := nearest_existing(plan.log_dir), plan.owner):
        return ""
    return (
        f"the member's user (uid {plan.owner[0]}) may not enter {disk}, where its log is to be. Allow that, with chmod "
        f"o+x on it and the directories above; or keep the log with the data: --log-dir {shlex.quote(plan.data_dir)}"
    )


def _zookeeper_problem(plan: Plan) -> str:
    probe = Probe(plan)
    if (mode := probe.mode_at(probe.public)) not in SERVING_MODES:
        found = f"answers srvr as {mode!r}" if mode else "does not listen"
        advice = "" if plan.offer.plain else ". If it does not trust its own certificate, give it a clientPort first"
        return f"ZooKeeper {found} at {probe.public}; it has to run, in the quorum of its ensemble{advice}"
    return ""


def check_commands(options: Options) -> None:
    commands = {"restart": options.restart_command, "stop": options.stop_command, "start": options.start_command}
    for name, command in commands.items():
        if command is not None:
            check_syntax(f"--{name}-command", command)


def needs_confirmation(options: Options, work_dir: WorkDir) -> bool:
    """Return whether the operator must still confirm that ZooKeeper may be restarted."""
    may_restart = work_dir.has(Mark.AGREED)
    will_ask = may_restart and not work_dir.has(Mark.UNDO) if options.is_undo else not may_restart
    return will_ask and not options.is_confirmed
