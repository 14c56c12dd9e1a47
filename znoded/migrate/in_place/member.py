"""Starts, queries and stops the local member for `znoded migrate run`, directly or through a supervisor like systemd.

Without --start-command the member is *detached*: it runs in its own process session, and locks the file `member.lock`.
"""

from __future__ import annotations

import os
import secrets
import shlex
import signal
import socket
import time
from contextlib import suppress
from http import HTTPStatus
from pathlib import Path

from znoded.access.operator import TOKEN_BYTES, TOKEN_FILE
from znoded.admin.responses.cluster import MEMBERS
from znoded.admin.responses.migration import LOOK
from znoded.jute.primitives import Reader
from znoded.migrate.errors import MigrationError, RequestFailed
from znoded.migrate.in_place import rendezvous
from znoded.migrate.in_place.handover import PORTS_TAKEN
from znoded.migrate.in_place.interface import POLL_S, Admin, Console, Options, Progress
from znoded.migrate.in_place.log_writer import ROTATE_BYTES
from znoded.migrate.in_place.peers import Peers
from znoded.migrate.in_place.plan import Plan
from znoded.migrate.in_place.ports import LOOPBACK
from znoded.migrate.in_place.processes import Process, arguments_of, ends_with_terminal, member_pid
from znoded.migrate.in_place.steps import Cluster
from znoded.migrate.in_place.work_dir import Mark, WorkDir, write_file
from znoded.tree.migration.state import Board
from znoded.zab_raft.storage.files import Files


class Member:
    """Controls the process of the local znoded member. Its methods raise MigrationError or OSError."""

    def __init__(self, plan: Plan, work_dir: WorkDir, options: Options, progress: Progress, admin: Admin) -> None:
        self._plan, self._work_dir, self._options, self._progress = plan, work_dir, options, progress
        self._admin = admin
        self._log_path = work_dir.path / "member.log"
        #: The file that records the --start-command which last started the member.
        self._started_by = work_dir.path / "start-command"
        #: The member's process, if this run has started it without a supervisor.
        self._child: Process | None = None

    # ---- state

    @property
    def has_ports(self) -> bool:
        return Path(self._plan.data_dir, PORTS_TAKEN).exists()

    def is_up(self) -> bool:
        """Return whether the member's admin port is open.

        Return False if no member has ever used the data directory: whatever listens there is another program.
        """
        if not Path(self._plan.data_dir, "lock").exists():
            return False
        with socket.socket() as probe:
            probe.settimeout(rendezvous.TIMEOUT_S)
            return probe.connect_ex((LOOPBACK, self._plan.ports.admin)) == 0

    def cluster(self) -> Cluster | None:
        """Fetch the cluster's migration state by a linearizable read. None if the member cannot serve the read."""
        try:
            fields = self._admin.json(LOOK)["cluster"]
        except RequestFailed as error:
            if error.status in (0, HTTPStatus.SERVICE_UNAVAILABLE):
                return None
            raise
        if not fields:
            return None
        board = Board.decode(Reader(bytes.fromhex(fields["board"])))
        return Cluster(fields["phase"], fields["zxid"], fields["is_linked"], board)

    @property
    def _pid(self) -> int | None:
        if self._child is not None and self._child.status() is None:
            return self._child.pid
        return member_pid(self._plan.data_dir, self._plan.config_path)

    @property
    def is_detached(self) -> bool:
        return self._work_dir.path.exists() and self._work_dir.is_locked("member")

    @property
    def is_unsupervised(self) -> bool:
        """Whether the member runs without a supervisor, such as systemd, that would restart it.

        A member that --start-command started always counts as supervised, even if it has a controlling terminal.
        """
        if self.is_detached:
            return True
        return not self._started_by.exists() and (pid := self._pid) is not None and ends_with_terminal(pid)

    @property
    def is_child(self) -> bool:
        return self._child is not None

    @property
    def detached_text(self) -> str:
        return (
            f"the member runs on without a supervisor, as process {self._pid or '(unknown)'}; its log is "
            f"{self._log_path} (two files of at most {ROTATE_BYTES // 10**6} MB)"
        )

    # ---- start and stop

    def start(self) -> None:
        token = Path(self._plan.data_dir, TOKEN_FILE)
        if not token.exists():  # the member would create the token only once its cluster has formed
            write_file(token, f"{secrets.token_hex(TOKEN_BYTES)}\n".encode(), self._plan.owner)
        if self.is_detached:  # an earlier run has started the member, or it is stopping
            if not self._options.wait_until(lambda: self.is_up() or not self.is_detached):
                raise MigrationError(f"the member does not answer at {self._plan.admin_address}")
        elif self._options.start_command:
            self._start_supervised(self._options.start_command)
        else:
            self._start_detached()

    def forget_ports(self) -> None:
        """Delete the file that says the member has taken over the client ports, so that it starts with them closed."""
        Path(self._plan.data_dir, PORTS_TAKEN).unlink(missing_ok=True)
        Files().sync_directory(self._plan.data_dir)

    def _start_detached(self) -> None:
        if (lock := self._work_dir.lock("member")) is not None:
            with lock:
                self._child = Process.of_member(self._log_path, self._plan.config_path, self._plan.owner, lock)
            self._await_start("the member", self._child)
            self._started_by.unlink(missing_ok=True)

    def _start_supervised(self, command: str) -> Process:
        write_file(self._started_by, os.fsencode(command))  # write first: the command outlives a killed run
        process = Process.of_command(command, self._work_dir.path / "commands.log", self._plan.config_path)
        try:
            self._await_start("--start-command", process)
        except MigrationError as error:
            self._started_by.unlink()
            raise MigrationError(f"{error}\nThe supervisor {self._plan.supervisor_needs}") from error
        return process

    def _await_start(self, name: str, process: Process) -> None:
        is_in_time = self._options.wait_until(lambda: self.is_up() or process.status())
        if self.is_up():
            return
        if is_in_time:
            raise MigrationError(f"{name} failed with status {process.status()}:{process.output()}")
        process.end(signal.SIGKILL)
        raise MigrationError(
            f"no member answers at {self._plan.admin_address} {self._options.after_timeout} of {name}{process.output()}"
        )

    def stop_detached(self) -> None:
        if self.is_detached:
            self._options.wait_until(
                lambda: self._pid or not self.is_detached
            )  # the member may be starting or stopping
        if self.is_detached:
            self._stop(self._visible_pid())

    def stop_if_unneeded(self) -> None:
        """Stop a member that has no supervisor, unless it serves clients or this machine is committed to migrating."""
        if not (self._work_dir.has(Mark.AGREED) or self.has_ports):
            self.stop_detached()

    def _visible_pid(self) -> int:
        if (pid := self._pid) is None:
            raise MigrationError("the member's process is not visible from here; stop it, and repeat the command")
        return pid

    def _stop(self, pid: int) -> None:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGTERM)
        if not self._options.wait_until(lambda: not (arguments_of(pid) or self.is_detached)):
            raise MigrationError(f"the member, process {pid}, has not stopped {self._options.after_timeout}")

    def wait_in_foreground(self, console: Console) -> None:
        """Block until the member exits, and pass SIGTERM on to it unless there is a terminal.

        A supervisor or container that runs this command can thus treat the command as the member.
        """
        pid, stops = self._pid, "" if console.has_terminal else "; SIGTERM stops both"
        try:
            self._progress.show(self.detached_text)
            self._progress.show(
                f"waiting until the member ends. Ctrl-C or closing the terminal leaves it running{stops}"
            )
            while pid and arguments_of(pid):
                if console.is_lost:
                    return
                time.sleep(POLL_S)
        except KeyboardInterrupt:
            # sudo also sends SIGTERM when its terminal is closed.
            if console.was_terminated() and not (console.has_terminal or console.is_lost) and pid and self._pid == pid:
                self._stop(pid)
            raise
        if self._child is not None:
            self._options.wait_until(lambda: self._child is None or self._child.status() is not None)
            if status := self._child.status():
                raise MigrationError(f"the member has ended with status {status}:{self._child.output()}")
        elif self._work_dir.path.exists() and not self._work_dir.is_locked("run"):  # not stopped by another run
            raise MigrationError(f"the member has ended; see {self._log_path}")

    # ---- handing a running member to a supervisor

    @property
    def awaits_supervisor(self) -> bool:
        """Whether the running member must still be restarted under its supervisor, through --start-command.

        A member whose origin is unknown must be restarted too: only that proves that the supervisor runs it.
        """
        is_unproven = self.is_detached or (not self._started_by.exists() and self._pid is not None)
        return self._options.start_command is not None and is_unproven

    def check_supervisor(self) -> None:
        """Make sure that --start-command is not silently ignored because the member is already running.

        Call this first. It stops a directly started member that nobody needs yet, or says why the option is not run.
        Raises MigrationError if a different command started the member.
        """
        if (command := self._options.start_command) is None:
            return
        self.stop_if_unneeded()  # so that the supervisor is tested before any client depends on it
        if not self.is_up() or self.awaits_supervisor:
            return
        if self._started_by.exists() and (earlier := os.fsdecode(self._started_by.read_bytes())) != command:
            raise MigrationError(
                f"the member runs already, by --start-command {shlex.quote(earlier)}. Repeat the command with that. To "
                "change the supervisor, first stop the member at the present one, on one machine at a time"
            )
        self._progress.show("--start-command is not run: the member runs already, under a supervisor")

    def hand_to_supervisor(self, peers: Peers) -> None:
        """Restart the member by --start-command, one machine at a time. If that fails, start it detached again."""
        assert self._options.start_command is not None
        try:
            while rivals := peers.claim_restart():
                self._progress.show(f"waiting for server.{rivals[0]} to hand its member to its supervisor")
                time.sleep(POLL_S)
            self._await_spare_voter()
            self._progress.show("handing the member to its supervisor; its clients reconnect")
            pid = self._visible_pid()
            try:
                self._stop(pid)
                command = self._start_supervised(self._options.start_command)
                if self.is_detached:
                    raise MigrationError("another znoded migrate run has started the member again; end what runs that")
                if not self._options.wait_until(lambda: self.cluster() or not self.is_up()):
                    raise MigrationError(f"the supervisor's member has not rejoined {self._options.after_timeout}")
                if not self.is_up():
                    raise MigrationError("the supervisor's member has ended; see the supervisor's log")
                if command.status():
                    raise MigrationError(f"--start-command failed with status {command.status()}:{command.output()}")
            except (MigrationError, OSError, KeyboardInterrupt):
                self._options.wait_until(lambda: not arguments_of(pid))
                self._fall_back_to_detached()
                raise
        finally:
            peers.claims_restart = False

    def _fall_back_to_detached(self) -> None:
        if not (self.is_up() or self._pid):  # with a large tree, the supervisor's member may still be starting
            self._progress.show("the supervisor does not run the member: starting it again without")
            try:
                self._start_detached()
            except MigrationError as error:
                raise MigrationError(f"NO MEMBER RUNS on this machine; repeat the command. {error}") from error
            self._options.wait_until(self.cluster)

    def _await_spare_voter(self) -> None:
        if not self._options.wait_until(lambda: self.cluster() and not self._missing_voters()):
            missing = ", ".join(f"member {number}" for number in self._missing_voters()) or "its leader"
            raise MigrationError(
                f"--start-command was not run: a restart of this member would cost the quorum, because it does not "
                f"reach {missing}. Repeat the command when the others run"
            )

    def _missing_voters(self) -> list[int]:
        """Return the disconnected voters if restarting this member would lose the quorum, else an empty list."""
        response = self._admin.json(MEMBERS)
        voters = [each for each in response["members"] if each["role"] == "voter"]
        others = [each for each in voters if each["number"] != response["member"]]
        down = [each["number"] for each in others if not each["connected"]]
        return [] if 2 * (len(others) - len(down)) > len(voters) else down
