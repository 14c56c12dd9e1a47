"""`znoded migrate run` on one machine: looks, asks `next_step`, does that step, and looks again."""

from __future__ import annotations

import secrets
import shlex
import signal
import socket
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from http.client import HTTPException
from pathlib import Path
from typing import Any, BinaryIO, NoReturn

import click

from znoded.access.operator import TOKEN_BYTES, TOKEN_FILE
from znoded.cli.admin_client import AdminClient, AdminError, admin_client
from znoded.cli.export import CHUNK_BYTES
from znoded.cli.migrate import ask, take_step, verdict_lines
from znoded.jute.primitives import Reader
from znoded.migrate.checks import Check
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place import rendezvous
from znoded.migrate.in_place.edits import LOOPBACK
from znoded.migrate.in_place.handover import PORTS_TAKEN
from znoded.migrate.in_place.old_files import OldFiles
from znoded.migrate.in_place.plan import Plan, address_of, host_of
from znoded.migrate.in_place.ports import candidates
from znoded.migrate.in_place.probe import Probe
from znoded.migrate.in_place.processes import Process
from znoded.migrate.in_place.steps import SERVING_MODES, Action, Cluster, Listens, Machine, Step, next_step
from znoded.migrate.in_place.work_dir import Mark, WorkDir, write_file
from znoded.tree.migration.board import Board

POLL_S, RETRY_S = 0.25, 1.0
#: Before a turn ends. Some releases lose writes if the next server stops before this one has synced its log.
SETTLE_S = 1.0
#: A wait is reported again, with what the member knows about it, after this time.
REMINDER_S = 20.0
#: These fail while a member starts or the link is renewed.
_PASSING_CHECKS = {Check.LINK.label, Check.MEMBERS.label}
#: These fail until the ports are handed over. Any other check of the cutover has to pass before the first restart.
_PENDING_CHECKS = {Check.SESSIONS.label, Check.PORTS_CLOSED.label}


@dataclass(frozen=True, slots=True)
class Options:
    """Those of the command line that the plan does not keep."""

    restart_command: str
    stop_command: str
    start_command: str | None
    timeout_s: float
    waive: tuple[str, ...]
    is_confirmed: bool
    is_undo: bool


class Progress:
    """Prints each step once, and a long wait now and then."""

    def __init__(self) -> None:
        self._text, self._printed_s = "", 0.0

    def show(self, text: str, details: Callable[[], list[str]] = list) -> None:
        if text == self._text and time.monotonic() < self._printed_s + REMINDER_S:
            return
        lines = [f"{time.strftime('%X')} {text}", *(details() if text == self._text else ())]
        self._text, self._printed_s = text, time.monotonic()
        click.echo("\n  ".join(lines))


class Run:
    """Its methods raise MigrationError, ConfigError, TlsFilesError, OSError or click.ClickException."""

    def __init__(self, plan: Plan, work_dir: WorkDir, options: Options) -> None:
        self._plan, self._work_dir, self._options = plan, work_dir, options
        self._files, self._probe, self._progress = OldFiles(plan, work_dir), Probe(plan), Progress()
        self._offers = work_dir.read_offers()
        self._has_verified = self._is_confirmed = self._has_given_up = False
        self._member: Process | None = None
        self._admin_address = f"{LOOPBACK}:{plan.ports.admin}"

    # ---- the whole

    def drive(self) -> None:
        """Return when this machine is migrated, or undone."""
        plan = self._plan
        with rendezvous.answering(plan.interface, plan.ports.rendezvous, self._answer):
            if not self._offers and not self._options.is_undo:
                self._meet()
            try:
                while self._step():
                    pass
            except (MigrationError, click.ClickException):
                self._let_others_verify()
                raise

    @property
    def is_needed_as_member(self) -> bool:
        """Whether clients depend on a member that would end with this process."""
        if self._member is None or self._member.status() is not None:
            return False
        # A step fails at one machine at a time, which a quorum of three bears. Giving up happens at all of them.
        return self._has_ports or (self._work_dir.has(Mark.AGREED) and (self._has_given_up or self._plan.voters < 3))

    def stay_as_member(self) -> int:
        """Returns its exit status."""
        assert self._member is not None
        self._progress.show(f"the member runs until this command ends; its log is {self._work_dir.path}/member.log")
        while (status := self._member.status()) is None:
            time.sleep(POLL_S)
        if status:
            raise MigrationError(f"the member has ended with status {status}:{self._member.output()}")
        return 0

    def stop_own_member(self) -> None:
        if self._member is not None:
            self._member.end(signal.SIGTERM)

    # ---- the other machines

    def _answer(self) -> rendezvous.Answer:
        return rendezvous.Answer(self._plan.offer, self._zookeeper()[1], self._has_verified)

    def _ask(self, server: int) -> rendezvous.Answer | None:
        plan, known = self._plan, self._offers.get(server)
        for ports in candidates(plan.first_port, plan.servers, server):
            if known is None or known.peer_port == ports.peer:
                answer = rendezvous.ask(plan.offer.host_of(server) or LOOPBACK, ports.rendezvous)
                if answer and (answer.offer.server, answer.offer.ensemble) == (server, plan.offer.ensemble):
                    return answer
        return None

    @property
    def _others(self) -> list[int]:
        return [server for server in self._plan.servers if server != self._plan.server]

    def _meet(self) -> None:
        plan, offers = self._plan, {self._plan.server: self._plan.offer}
        while missing := [server for server in plan.servers if server not in offers]:
            self._check_not_undone()
            offers |= {server: answer.offer for server in missing if (answer := self._ask(server))}
            if missing := [server for server in missing if server not in offers]:
                self._progress.show(
                    f"waiting for the command at {', '.join(f'server.{server}' for server in missing)}",
                    lambda: ["every machine needs the same server lines and --first-port, and the plan's ports open"],
                )
                time.sleep(POLL_S)
        self._work_dir.write_member(plan, offers)
        self._offers = offers
        self._progress.show(f"wrote {plan.config_path}")

    def _let_others_verify(self) -> None:
        """They need this member for their own verdicts."""
        deadline_s = time.monotonic() + self._options.timeout_s
        while self._member is not None and self._has_verified and not self._is_confirmed:
            answers = filter(None, map(self._ask, self._others))
            if all(answer.has_verified for answer in answers) or time.monotonic() > deadline_s:
                return
            time.sleep(POLL_S)

    # ---- looking

    @property
    def _has_ports(self) -> bool:
        return Path(self._plan.data_dir, PORTS_TAKEN).exists()

    @property
    def _admin(self) -> AdminClient:
        return admin_client(self._admin_address, None, self._plan.data_dir)

    @property
    def _admin_options(self) -> str:
        return f"--admin {self._admin_address} --data-dir {shlex.quote(self._plan.data_dir)}"

    def _zookeeper(self) -> tuple[Listens, str]:
        return self._probe.own(self._has_ports)

    def _member_runs(self) -> bool:
        with socket.socket() as probe:
            probe.settimeout(rendezvous.TIMEOUT_S)
            return bool(self._offers) and probe.connect_ex((LOOPBACK, self._plan.ports.admin)) == 0

    def _cluster(self) -> Cluster | None:
        try:
            fields = self._admin.json("POST", "/migration/in-place/look")["cluster"]
        except AdminError as error:
            if error.status in (0, HTTPStatus.SERVICE_UNAVAILABLE):
                return None
            raise
        return fields and Cluster(**fields | {"board": Board.decode(Reader(bytes.fromhex(fields["board"])))})

    def _look(self) -> tuple[Machine, Cluster | None]:
        has, member_runs = self._work_dir.has, self._member_runs()
        cluster = self._cluster() if member_runs else None
        zookeeper, mode = self._zookeeper()
        modes = dict.fromkeys(self._plan.servers, "") | {self._plan.server: mode}
        if cluster and cluster.phase == "following" and cluster.board.turn is None and has(Mark.AGREED):
            modes |= {server: answer.mode for server in self._others if (answer := self._ask(server))}
        machine = Machine(
            self._plan.server,
            modes,
            zookeeper,
            member_runs,
            self._has_ports,
            self._is_confirmed,
            has_agreed=has(Mark.AGREED),
            may_leave=has(Mark.MAY_LEAVE),
            is_edited=has(Mark.EDITED),
            is_original=not has(Mark.EDITING),
            is_disabled=self._files.is_disabled,
            has_data=bool(self._files.data_files),
            exported_zxid=self._files.exported_zxid,
            is_all_public=self._options.is_undo and cluster is None and self._is_all_public(),
        )
        return machine, cluster

    def _is_all_public(self) -> bool:
        offers = self._offers
        places = {server: offer.plain or offer.secure for server, offer in offers.items()}
        addresses = {address_of(place, host_of(server, offers)) for server, place in places.items() if place}
        return len(addresses) == len(offers) and all(self._probe.at(each) in SERVING_MODES for each in addresses)

    def _blockers(self) -> list[str]:
        try:
            return [str(line) for line in ask(self._admin, "GET")["failed_checks"].get(Check.LINK.label, [])]
        except click.ClickException as error:
            return [error.message]

    def _check_not_undone(self) -> None:
        if self._work_dir.has(Mark.UNDO) and not self._options.is_undo:
            self._give_up("the migration is being undone on this machine; the command with --undo finishes that")

    def _give_up(self, why: str) -> NoReturn:
        self._has_given_up = True
        raise MigrationError(why)

    # ---- steps

    def _step(self) -> bool:
        """False after the last one."""
        self._check_not_undone()
        self._command_lock().close()  # what a killed run has started may still be at work
        machine, cluster = self._look()
        step = next_step(machine, cluster, self._options.is_undo)
        if step.action is Action.GIVE_UP:
            if self._options.is_undo and cluster and not cluster.board.is_undoing:
                self._work_dir.erase(Mark.UNDO)
            self._give_up(step.text)
        if cluster and (self._options.is_undo or cluster.board.stages.get(machine.server)):
            self._has_verified = self._is_confirmed = True
        if step.action is not Action.CUT_OVER:
            self._progress.show(step.text, self._blockers if machine.member_runs else list)
        work_dir, files = self._work_dir, self._files
        effects: dict[Action, Callable[[], object]] = {
            Action.WAIT: partial(time.sleep, POLL_S),
            Action.START_MEMBER: self._start_member,
            Action.CONFIRM: self._confirm,
            Action.RECORD_AGREED: partial(work_dir.record, Mark.AGREED),
            Action.RECORD_MAY_LEAVE: partial(work_dir.record, Mark.MAY_LEAVE),
            Action.SET_BOARD: partial(self._set_board, step, cluster),
            Action.EDIT_FILES: files.edit,
            Action.RESTORE_FILES: files.restore,
            Action.RESTART_ZOOKEEPER: self._restart_zookeeper,
            Action.STOP_ZOOKEEPER: partial(self._stop_zookeeper, machine.zookeeper is not Listens.NOWHERE),
            Action.TAKE_PORTS: partial(self._tell_member, "take-ports"),
            Action.RELEASE_PORTS: partial(self._tell_member, "release-ports"),
            Action.CUT_OVER: self._cut_over,
            Action.SET_DATA_ASIDE: files.set_data_aside,
            Action.EXPORT: self._export,
            Action.DONE: self._report_done,
            Action.LEAVE: self._leave,
        }
        effects[step.action]()
        return step.action not in (Action.DONE, Action.LEAVE)

    def _start_member(self) -> None:
        plan, command, logs = self._plan, self._options.start_command, self._work_dir.path
        token = Path(plan.data_dir, TOKEN_FILE)
        if not token.exists():  # a member makes one only when its cluster has formed
            write_file(token, f"{secrets.token_hex(TOKEN_BYTES)}\n".encode(), plan.owner)
        if command is None:
            self.stop_own_member()
            process = self._member = Process.of_member(logs / "member.log", plan.config_path, plan.owner)
        else:
            process = Process.of_command(command, logs / "commands.log", plan.config_path)
        is_in_time = self._until(lambda: self._member_runs() or bool(process.status()))
        if self._member_runs():
            return
        name = "the member" if command is None else "--start-command"
        if is_in_time:
            raise MigrationError(f"{name} failed with status {process.status()}:{process.output()}")
        process.end(signal.SIGKILL)
        raise MigrationError(
            f"no member answers at {self._admin_address} {self._after_timeout} of {name}; it has to run "
            f"znoded serve --config {plan.config_path}{process.output()}"
        )

    def _confirm(self) -> None:
        if self._verify() and not self._options.is_confirmed:
            click.echo("The cluster follows ZooKeeper and rehearses its writes until you answer.")
            if not click.confirm("Restart the ZooKeeper servers one by one, and hand their clients to znoded?"):
                raise MigrationError(
                    "ZooKeeper was not changed. Repeat the command to go on, or add --undo to clean up"
                )
            self._is_confirmed = self._verify()
        else:
            self._is_confirmed = self._has_verified

    def _verify(self) -> bool:
        """False if there is no verdict yet."""
        self._files.check_unchanged()
        self._has_verified = False
        try:
            verdict = ask(self._admin, "GET", "verify", waive=self._options.waive)
            blocking = ask(self._admin, "GET", waive=self._options.waive)["failed_checks"]
        except click.ClickException as error:
            return self._retry_later(error.message)
        if self._zookeeper()[1] not in SERVING_MODES:
            return self._retry_later("ZooKeeper on this machine has left the quorum, and may not have been compared")
        failed = {name: texts for name, texts in blocking.items() if name not in _PENDING_CHECKS}
        failed |= verdict["failed_checks"]
        verdict |= {"failed_checks": failed, "problems": [text for texts in failed.values() for text in texts]}
        if failed and failed.keys() <= _PASSING_CHECKS:
            return self._retry_later("; ".join(verdict["problems"]))
        self._has_verified = True
        click.echo("\n".join(f"  {line}" for line in verdict_lines(verdict)))
        if failed:
            raise MigrationError(
                "verification failed, and ZooKeeper was not changed. Remove the causes, or pass a check with --waive "
                "NAME on every machine, and repeat the command. At its start the member reads "
                f"{self._plan.config_path}"
            )
        return True

    def _retry_later(self, why: str, *advice: str) -> bool:
        self._progress.show(f"not yet: {why}", lambda: list(advice))
        time.sleep(RETRY_S)
        return False

    def _set_board(self, step: Step, cluster: Cluster | None) -> None:
        assert step.board is not None
        if cluster and cluster.board.turn is not None and step.board.turn is None:
            time.sleep(SETTLE_S)
        try:
            self._admin.json("POST", f"/migration/in-place/board?board={step.board.encode().hex()}")
        except AdminError as error:
            self._retry_later(error.message)

    def _tell_member(self, route: str) -> None:
        try:
            ask(self._admin, "POST", f"in-place/{route}")
        except AdminError as error:  # not a refusal
            self._retry_later(error.message)

    def _cut_over(self) -> None:
        try:
            answer = take_step(self._admin, "cutover", self._options.waive)
        except click.ClickException as error:
            if (cluster := self._cluster()) is None or cluster.phase == "following":
                by_hand = f"znoded migrate cutover --waive NAME {self._admin_options}"
                self._retry_later(error.message, f"to pass a check, leave this running and run: {by_hand}")
        else:
            self._progress.show(f"cut over at zxid {answer['zxid']:#x}; the switch took {answer['took_ms']} ms")

    def _export(self) -> None:
        try:
            answer = take_step(self._admin, "freeze", self._options.waive)
            with self._admin.open("GET", f"/migration/snapshot?zxid={answer['zxid']}") as response:
                self._files.import_export(answer["zxid"], iter(partial(response.read, CHUNK_BYTES), b""))
        except (click.ClickException, HTTPException, ConnectionError, TimeoutError) as error:
            self._retry_later(str(error), "to pass a check, repeat the command with --waive NAME on every machine")
        except (OSError, MigrationError) as error:
            raise MigrationError(
                f"the export failed: {error}. The cluster is FROZEN, and writes wait. Remove the cause and repeat the "
                "command. To let the cluster take writes again instead, end the command with --undo on every machine, "
                f"and run: znoded export --live --abort {self._admin_options}"
            ) from error
        else:
            click.echo("\n".join(f"  {line}" for line in answer["report"]))

    def _report_done(self) -> None:
        click.echo(
            f"Disable ZooKeeper's unit. --undo leads back until you run: znoded migrate finish {self._admin_options}"
        )

    def _leave(self) -> None:
        if self._member_runs():
            self._tell_member("stop")
            if not self._until(lambda: not self._member_runs()):
                raise MigrationError(f"the member still runs {self._after_timeout}; stop it, and repeat the command")
        self.stop_own_member()
        target = self._work_dir.put_away(self._plan)
        self._progress.show("undone: ZooKeeper has its files and ports on this machine")
        outside = "" if Path(self._plan.data_dir).parent == self._work_dir.path else f" and {self._plan.data_dir}"
        click.echo(f"Disable the member's unit, if it has one. You may delete {target}{outside}.")

    # ---- the operator's commands

    def _restart_zookeeper(self) -> None:
        self._files.enable()
        wanted = Listens.PRIVATE if self._work_dir.has(Mark.EDITED) else Listens.PUBLIC
        output = self._run_command("--restart-command", self._options.restart_command)
        if not self._until(lambda: self._zookeeper()[0] is wanted):
            address = self._probe.private if wanted is Listens.PRIVATE else self._probe.public
            raise MigrationError(
                f"ZooKeeper does not listen at {address} {self._after_timeout} of --restart-command, which has to "
                f"start it from {self._plan.zoo_cfg}; see ZooKeeper's log{output}"
            )

    def _stop_zookeeper(self, is_running: bool) -> None:
        """A stop command may fail if there is nothing to stop."""
        output = self._run_command("--stop-command", self._options.stop_command, may_fail=not is_running)
        if not self._until(lambda: self._zookeeper()[0] is Listens.NOWHERE):
            raise MigrationError(f"ZooKeeper still runs {self._after_timeout} of --stop-command{output}")
        self._files.disable()

    def _run_command(self, option: str, command: str, may_fail: bool = False) -> str:
        """Returns the end of its output."""
        with self._command_lock() as lock:
            process = Process.of_command(command, self._work_dir.path / "commands.log", self._plan.config_path, lock)
        if not self._until(lambda: process.status() is not None):
            process.end(signal.SIGKILL)
            raise MigrationError(
                f"{option} was killed, because it had not returned {self._after_timeout}; it must not stay in the "
                f"foreground or ask for a password{process.output()}"
            )
        if process.status() and not may_fail:
            raise MigrationError(f"{option} failed with status {process.status()}{process.output()}")
        return process.output()

    def _command_lock(self) -> BinaryIO:
        deadline_s = time.monotonic() + self._options.timeout_s
        while (lock := self._work_dir.lock("command")) is None:
            if time.monotonic() > deadline_s:
                raise MigrationError(
                    f"a command that an earlier run started has not returned {self._after_timeout}; end the process "
                    f"that has {self._work_dir.path}/command.lock open"
                )
            self._progress.show("waiting for a command that an earlier run started")
            time.sleep(POLL_S)
        return lock

    @property
    def _after_timeout(self) -> str:
        return f"within {self._options.timeout_s:g} s (--command-timeout)"

    def _until(self, condition: Callable[[], Any]) -> bool:
        deadline_s = time.monotonic() + self._options.timeout_s
        while not condition():
            if time.monotonic() > deadline_s:
                return False
            time.sleep(POLL_S / 2)
        return True
