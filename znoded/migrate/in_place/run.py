"""The main loop of `znoded migrate run` on one machine: poll the state, call `next_step`, execute the step, repeat."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from http.client import HTTPException

from znoded.admin.responses import migration
from znoded.admin.responses.endpoint import Endpoint
from znoded.config.zoo_cfg.servers import server_line
from znoded.migrate.checks.named import Check
from znoded.migrate.errors import MigrationError, RequestFailed
from znoded.migrate.in_place import rendezvous
from znoded.migrate.in_place.commands import Commands
from znoded.migrate.in_place.failure import FENCED_TEXT, failure_text, frozen_text, state_lines
from znoded.migrate.in_place.interface import POLL_S, Admin, Console, Options, Progress
from znoded.migrate.in_place.member import Member
from znoded.migrate.in_place.old_files import OldFiles
from znoded.migrate.in_place.peers import Peers
from znoded.migrate.in_place.plan import Plan, address_of, host_of
from znoded.migrate.in_place.probe import Probe
from znoded.migrate.in_place.steps import (
    MAX_FAILURES,
    SERVING_MODES,
    Action,
    Cluster,
    Listens,
    Machine,
    Step,
    is_freeze_active,
    is_urgent,
    may_have_left,
    next_step,
)
from znoded.migrate.in_place.work_dir import Mark, WorkDir
from znoded.status.rows import Empty

RETRY_S = 1.0
#: The pause before the next machine may restart its ZooKeeper. Some ZooKeeper releases lose writes if the next server
#: stops before the local server has synced its log.
SETTLE_S = 1.0
#: Checks that fail briefly while a member starts or the link to ZooKeeper reconnects.
_TRANSIENT_CHECKS = {Check.LINK.label, Check.MEMBERS.label}
#: Checks that fail until the ports are handed over. All other cutover checks must pass before the first restart.
_PENDING_CHECKS = {Check.SESSIONS.label, Check.PORTS_CLOSED.label}


class Run:
    """Executes a migration or an undo locally. Methods raise MigrationError, ConfigError, TlsFilesError or OSError."""

    def __init__(self, plan: Plan, work_dir: WorkDir, options: Options, console: Console, admin: Admin) -> None:
        self._plan, self._work_dir, self._options = plan, work_dir, options
        self._console, self._admin = console, admin
        self._files, self._probe, self._progress = OldFiles(plan, work_dir), Probe(plan), Progress(console)
        self._peers = Peers(plan, work_dir.read_offers())
        self._commands = Commands(plan, work_dir, options, self._progress, lambda: self._zookeeper()[0])
        self.member = Member(plan, work_dir, options, self._progress, admin)
        self._has_verified = self._is_confirmed = self._has_given_up = self._has_seen_freeze = False
        self._errors: list[Exception] = []
        #: The results of the last poll.
        self._machine: Machine | None = None
        self._cluster: Cluster | None = None
        self._stalled_since_s = time.monotonic()
        #: The text of the current step if it has a deadline, and when its timer started.
        self._urgent_text, self._urgent_since_s = "", 0.0
        #: The last step, and whether it has to be tried again.
        self._last_step: Step | None = None
        self._will_retry = False

    def drive(self) -> None:
        """Run the migration, or its undo, until it is complete on this machine."""
        plan = self._plan
        if not self._options.is_undo and not self._files.is_original:  # other machines still have their members
            self._work_dir.erase(Mark.UNDO)
        with rendezvous.serve_status(plan.interface, plan.ports.rendezvous, self._status):
            if not self._peers.offers and not self._options.is_undo:
                self._discover_peers()
            try:
                if not self._options.is_undo:
                    self.member.check_supervisor()
                self._take_steps()
            except MigrationError:
                self._let_others_verify()
                raise
            except KeyboardInterrupt:
                if self._cluster and self._cluster.phase == "frozen":
                    self._console.warn(frozen_text(self._cluster, self._plan.admin_options))
                elif self._cluster and self._cluster.phase == "following" and self._files.is_fenced:
                    self._console.warn(FENCED_TEXT)
                raise

    def _take_steps(self) -> None:
        """Execute migration steps until none is left. After an error, go on to restore service, and then raise."""
        has_more = True
        while has_more:
            self._check_not_undone()
            try:
                has_more = self._step()
            except (MigrationError, OSError) as error:
                self._errors.append(error)
                has_more, self._urgent_text = len(self._errors) <= MAX_FAILURES, ""
                if has_more and self._work_dir.has(Mark.AGREED):
                    self._progress.show(f"failed: {failure_text([error]).splitlines()[0]}")
        if self._errors:
            raise MigrationError("\n".join([failure_text(self._errors), *self._state_lines()])) from self._errors[0]

    def _state_lines(self) -> list[str]:
        if self._machine is None or not self._machine.has_agreed:
            return []
        with suppress(MigrationError, OSError):
            self._machine, self._cluster = self._poll()
        return list(state_lines(self._machine, self._cluster, self._options.is_undo, self._plan.admin_options))

    @property
    def is_needed_as_member(self) -> bool:
        """Whether this command must keep running because clients need the member, and no supervisor runs the member.

        In a container, the command's exit would kill the member.
        """
        if self._options.start_command or not self.member.is_detached:
            return False
        # A step fails on one machine at a time, which three voters tolerate. Giving up happens on all machines at once.
        is_stuck = self._work_dir.has(Mark.AGREED) and (self._has_given_up or self._plan.voters < 3)
        return self.member.has_ports or is_stuck

    # ---- the other machines

    def _status(self) -> rendezvous.Status:
        return rendezvous.Status(self._plan.offer, self._zookeeper()[1], self._has_verified, self._peers.claims_restart)

    def _discover_peers(self) -> None:
        plan, offers = self._plan, {self._plan.server: self._plan.offer}
        while missing := [server for server in plan.servers if server not in offers]:
            self._check_not_undone()
            offers |= {server: status.offer for server in missing if (status := self._peers.query(server))}
            if missing := [server for server in missing if server not in offers]:
                self._progress.show(
                    f"waiting for the command at {', '.join(f'server.{server}' for server in missing)}",
                    lambda: ["every machine needs the same server lines and --first-port, and the plan's ports open"],
                )
                time.sleep(POLL_S)
        self._work_dir.write_member(plan, offers)
        self._peers.offers = offers
        self._progress.show(f"wrote {plan.config_path}")

    def _let_others_verify(self) -> None:
        """Wait until the other machines have run their pre-migration checks, which need this member to be running."""
        deadline_s = time.monotonic() + self._options.timeout_s
        while self.member.is_detached and self._has_verified and not self._is_confirmed:
            statuses = filter(None, map(self._peers.query, self._peers.others))
            if all(status.has_verified for status in statuses) or time.monotonic() > deadline_s:
                return
            time.sleep(POLL_S)

    # ---- polling

    def _zookeeper(self) -> tuple[Listens, str]:
        return self._probe.local_state(self.member.has_ports and self.member.is_up())

    def _poll(self) -> tuple[Machine, Cluster | None]:
        has, member_runs = self._work_dir.has, bool(self._peers.offers) and self.member.is_up()
        cluster = self.member.cluster() if member_runs else None
        self._has_seen_freeze |= is_freeze_active(cluster)
        zookeeper, mode = self._zookeeper()
        modes, unattended = dict.fromkeys(self._plan.servers, "") | {self._plan.server: mode}, []
        # Querying a machine that is down is slow, so skip the queries while a freeze blocks writes.
        if (
            cluster
            and cluster.phase != "frozen"
            and (self._options.is_undo or cluster.board.turn in (None, self._plan.server))
            and has(Mark.AGREED)
        ):
            is_needed = cluster.phase == "following" or self._options.is_undo
            statuses = {server: self._peers.query(server) for server in self._peers.others if is_needed}
            modes |= {server: status.mode for server, status in statuses.items() if status}
            unattended = [server for server, status in statuses.items() if not status]
            if self._options.is_undo and cluster.phase == "following":  # a machine that never moved may have left
                modes |= {server: self._public_mode(server) for server in unattended}
        if cluster and not may_have_left(modes, unattended):
            self._stalled_since_s = time.monotonic()
        machine = Machine(
            self._plan.server,
            modes,
            zookeeper,
            member_runs,
            self.member.has_ports,
            self._is_confirmed,
            has_agreed=has(Mark.AGREED),
            may_leave=has(Mark.MAY_LEAVE),
            is_proven=self._commands.is_proven,
            is_edited=self._files.is_edited,
            is_original=self._files.is_original,
            is_fenced=self._files.is_fenced,
            is_disabled=self._files.is_disabled,
            is_enabled=self._files.is_enabled,
            has_data=bool(self._files.data_files),
            first_zxid=self._files.first_zxid,
            last_zxid=self._files.last_zxid,
            is_all_public=self._options.is_undo and cluster is None and self._is_all_public(),
            is_stalled=time.monotonic() > self._stalled_since_s + self._options.timeout_s,
            unattended=unattended,
            observers=[int(number) for number, line in self._plan.offer.lines.items() if server_line(line).observer],
            has_seen_freeze=self._has_seen_freeze,
            failures=len(self._errors),
        )
        return machine, cluster

    def _is_all_public(self) -> bool:
        return all(self._public_mode(server) in SERVING_MODES for server in self._peers.offers)

    def _public_mode(self, server: int) -> str:
        """Return a ZooKeeper server's `srvr` mode at its public client address; "" unless each server has its own."""
        offers = self._peers.offers
        binds = {each: offer.plain or offer.secure for each, offer in offers.items()}
        addresses = {each: address_of(bind, host_of(each, offers)) for each, bind in binds.items() if bind}
        return self._probe.mode_at(addresses[server]) if len(set(addresses.values())) == len(offers) else ""

    def _blockers(self) -> list[str]:
        try:
            return [
                str(line) for line in self._admin.request(migration.STATUS)["failed_checks"].get(Check.LINK.label, [])
            ]
        except RequestFailed as error:
            return [str(error)]

    def _check_not_undone(self) -> None:
        if self._work_dir.has(Mark.UNDO) and not self._options.is_undo:
            self._has_given_up = True
            raise MigrationError("the migration is being undone on this machine; the command with --undo finishes that")

    # ---- steps

    def _step(self) -> bool:
        """Poll the state and execute the next step. Return False if the run is over."""
        self._commands.lock().close()  # wait for any command that a killed run left running
        machine, cluster = self._machine, self._cluster = self._poll()
        step = next_step(machine, cluster, self._options.is_undo)
        if step.action is Action.GIVE_UP:
            if not self._errors:
                self._give_up(step, cluster)
            return False
        self._check_deadline(step, is_urgent(machine, cluster))
        if step.action in (Action.FENCE, Action.DONE) and self.member.awaits_supervisor:
            self.member.hand_to_supervisor(self._peers)
        if cluster and (self._options.is_undo or cluster.board.stages.get(machine.server)):
            self._has_verified = self._is_confirmed = True
        if not (self._will_retry and step == self._last_step):  # a retry shows the refusal and its advice instead
            self._progress.show(step.text, self._blockers if machine.member_runs else list)
        self._last_step, self._will_retry = step, False
        work_dir, files = self._work_dir, self._files
        effects: dict[Action, Callable[[], object]] = {
            Action.WAIT: partial(time.sleep, POLL_S),
            Action.START_MEMBER: self.member.start,
            Action.CONFIRM: self._confirm,
            Action.RECORD_AGREED: partial(work_dir.record, Mark.AGREED),
            Action.RECORD_MAY_LEAVE: partial(work_dir.record, Mark.MAY_LEAVE),
            Action.SET_BOARD: partial(self._set_board, step, cluster),
            Action.EDIT_FILES: files.edit,
            Action.RESTORE_FILES: files.restore,
            Action.ENABLE_ZOOKEEPER: files.enable,
            Action.RESTART_ZOOKEEPER: partial(self._commands.restart, machine.is_edited),
            Action.TRY_COMMANDS: self._commands.prove,
            Action.FENCE: files.fence,
            Action.STOP_ZOOKEEPER: self._commands.retire,
            Action.TAKE_PORTS: partial(self._command_member, migration.TAKE_PORTS),
            Action.RELEASE_PORTS: partial(self._command_member, migration.RELEASE_PORTS),
            Action.FORGET_PORTS: self.member.forget_ports,
            Action.CUT_OVER: self._cut_over,
            Action.SET_DATA_ASIDE: files.set_data_aside,
            Action.FREEZE: partial(self._change_phase, migration.FREEZE),
            Action.EXPORT: partial(self._export, cluster),
            Action.THAW: partial(self._change_phase, migration.THAW),
            Action.DONE: partial(self._report_done, cluster),
            Action.LEAVE: self._leave,
        }
        effects[step.action]()
        return step.action not in (Action.DONE, Action.LEAVE)

    def _give_up(self, step: Step, cluster: Cluster | None) -> None:
        if self._options.is_undo and cluster and not cluster.is_undoing:
            self._work_dir.erase(Mark.UNDO)
        self._has_given_up = True
        self._errors.append(MigrationError(step.text))

    def _check_deadline(self, step: Step, has_deadline: bool) -> None:
        if not has_deadline or step.text != self._urgent_text:
            self._urgent_text, self._urgent_since_s = step.text if has_deadline else "", time.monotonic()
        elif time.monotonic() > self._urgent_since_s + self._options.timeout_s:
            raise MigrationError(f"{step.text}: not done {self._options.after_timeout}")

    def _confirm(self) -> None:
        if self._verify() and not self._options.is_confirmed:
            self._console.echo("The cluster follows ZooKeeper and rehearses its writes until you answer.")
            servers = f"the ZooKeeper servers of {self._plan.ensemble_name}"
            if not self._console.confirm(f"Restart {servers} one by one, and hand their clients to znoded?"):
                raise MigrationError(
                    "ZooKeeper was not changed. Repeat the command to go on, or add --undo to clean up"
                )
            self._is_confirmed = self._verify()
        else:
            self._is_confirmed = self._has_verified

    def _verify(self) -> bool:
        """Check that the cluster can replace ZooKeeper. Return False on a transient problem; raise on any other."""
        self._files.check_unchanged()
        self._has_verified = False
        try:
            verdict = self._admin.request(migration.VERIFY, waive=self._options.waive)
            blocking = self._admin.request(migration.STATUS, waive=self._options.waive)["failed_checks"]
        except RequestFailed as error:
            return self._retry_later(str(error))
        if self._zookeeper()[1] not in SERVING_MODES:
            return self._retry_later("ZooKeeper on this machine has left the quorum, and may not have been compared")
        failed = {name: texts for name, texts in blocking.items() if name not in _PENDING_CHECKS}
        failed |= verdict["failed_checks"]
        verdict |= {"failed_checks": failed, "problems": [text for texts in failed.values() for text in texts]}
        if failed and failed.keys() <= _TRANSIENT_CHECKS:
            return self._retry_later("; ".join(verdict["problems"]))
        self._has_verified = True
        self._console.show_verdict(verdict)
        if failed:
            raise MigrationError(
                "verification failed, and ZooKeeper was not changed. Remove the causes, or pass a check with --waive "
                "NAME on every machine, and repeat the command. At its start the member reads "
                f"{self._plan.config_path}"
            )
        return True

    def _retry_later(self, why: str, *advice: str) -> bool:
        self._progress.show(f"not yet: {why}", lambda: list(advice))
        self._will_retry = True
        time.sleep(RETRY_S)
        return False

    def _set_board(self, step: Step, cluster: Cluster | None) -> None:
        assert step.board is not None
        if cluster and cluster.board.turn is not None and step.board.turn is None:
            time.sleep(SETTLE_S)
        try:
            self._admin.json(migration.SET_BOARD.with_query(f"board={step.board.encode().hex()}"))
        except RequestFailed as error:
            self._retry_later(str(error))

    def _command_member(self, endpoint: Endpoint[Empty]) -> None:
        try:
            self._admin.request(endpoint)
        except RequestFailed as error:
            if error.status == HTTPStatus.CONFLICT:  # a refusal, which a retry would not change
                raise
            self._retry_later(str(error))

    def _cut_over(self) -> None:
        try:
            response = self._admin.take_step(migration.CUTOVER, self._options.waive)
        except RequestFailed as error:
            if (cluster := self.member.cluster()) is None or cluster.phase == "following":
                by_hand = f"znoded migrate cutover --waive NAME {self._plan.admin_options}"
                self._retry_later(str(error), f"to pass a check, leave this running and run: {by_hand}")
        else:
            self._progress.show(f"cut over at zxid {response['zxid']:#x}; the switch took {response['took_ms']} ms")

    def _change_phase(self, step: Endpoint[migration.FreezeResult | migration.ThawResult]) -> None:
        try:
            response = self._admin.take_step(step, self._options.waive)
        except RequestFailed as error:
            self._retry_later(str(error), "to pass a check, end the command and add --waive NAME, on every machine")
        else:
            if "report" in response:
                for line in response["report"]:
                    self._console.echo(f"  {line}")

    def _export(self, cluster: Cluster | None) -> None:
        assert cluster is not None
        try:
            with self._admin.snapshot(cluster.zxid) as chunks:
                self._files.import_export(cluster.zxid, chunks)
        except (RequestFailed, HTTPException, ConnectionError, TimeoutError) as error:
            self._retry_later(str(error))
        except (OSError, MigrationError) as error:
            raise MigrationError(f"the export failed: {error}") from error

    def _report_done(self, cluster: Cluster | None) -> None:
        assert cluster is not None
        is_supervised, is_finished = not self.member.is_unsupervised, cluster.phase == "none"
        self._console.show_done(self._plan, self._commands.unused, is_supervised=is_supervised, is_finished=is_finished)

    def _leave(self) -> None:
        if self._peers.offers and self.member.is_up():
            self._command_member(migration.STOP)
            if not self._options.wait_until(lambda: not self.member.is_up()):
                raise MigrationError(
                    f"the member still runs {self._options.after_timeout}; stop it, and repeat the command"
                )
        self.member.stop_detached()
        target = self._work_dir.archive(self._plan)
        self._progress.show("undone: ZooKeeper has its files and ports on this machine")
        self._console.show_undone(self._plan, self._work_dir.path, target)
