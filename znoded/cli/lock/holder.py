"""The holder of `znoded lock`: it waits for the lock, and keeps it while the command runs. Linux only."""

from __future__ import annotations

import math
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass

import click

from znoded.cli.connection.zk_client import Connection, about
from znoded.cli.lock import holder_process, leased_command, watchdog
from znoded.recipes import (
    AcquireCancelled,
    AcquireTimeout,
    FencedLock,
    FencedReadLock,
    Lease,
    SessionTimeoutUnknown,
    Standing,
)

assert sys.platform == "linux"

Outcome = holder_process.Outcome
NOT_ACQUIRED, STOPPED = 75, 76
#: For a holder to kill its command after all its znodes were deleted at once, or its session was expired by hand.
HANDOVER_S = 0.25


@dataclass(frozen=True)
class LockHolder:
    """The options of `znoded lock`."""

    connection: Connection
    path: str
    owner: str
    is_shared: bool
    wait_s: float | None

    def run(self, command: Sequence[str]) -> int:
        """The exit status of `znoded lock`."""
        return holder_process.run_holder(
            lambda caller: self._hold(command, caller), self._stopped("the holder process was killed")
        )

    def _hold(self, command: Sequence[str], caller: holder_process.Caller) -> Outcome:
        leased = leased_command.LeasedCommand(command, caller)
        fenced: FencedLock | None = None

        def on_standing(_lease: Lease, standing: Standing) -> None:
            if standing is Standing.LOST:  # the lease gives up its other znodes only after this returns
                leased.kill(leased_command.LOST)

        def stop_waiting() -> None:
            if fenced is None:  # still connecting, so there is nothing to clean up
                caller.finish(Outcome(watchdog.SIGNALLED + leased.early_signal))
            fenced.close()

        def on_signal(number: int, is_from_terminal: bool) -> None:
            leased.send_signal(number, is_from_terminal)
            if leased.early_signal:
                stop_waiting()

        def on_killed() -> None:
            leased.stop()
            stop_waiting()

        caller.listen(on_signal, on_killed)
        with self.connection.open() as client, about(self.path):
            fenced = (FencedReadLock if self.is_shared else FencedLock)(
                client,
                self.path,
                self.owner,
                grace_s=math.inf,
                on_standing=on_standing,
                curator_read_write=True,
                handover_s=HANDOVER_S,
            )
            try:
                lease = self._acquire(fenced)
                if lease is None:
                    return Outcome(NOT_ACQUIRED, f"{self.path}: the lock is taken")
                with lease:
                    status = leased.run(lease)
            except AcquireCancelled:
                return Outcome(watchdog.SIGNALLED + leased.early_signal)
            except AcquireTimeout:
                cause = "" if client.connected else ": no connection to the cluster"
                return Outcome(NOT_ACQUIRED, f"{self.path}: timed out waiting for the lock{cause}")
            except SessionTimeoutUnknown as error:
                raise click.ClickException(f"{self.path}: {error}") from error
            except leased_command.CommandStopped as error:
                return self._stopped(str(error))
        note = f"{self.path}: the command left a daemon, which was stopped before the lock was released"
        return Outcome(status, note if leased.has_stopped_daemon else "")

    def _acquire(self, fenced: FencedLock) -> Lease | None:
        """`--wait` limits the wait for other holders. The requests that take a free lock have `--timeout`."""
        if self.wait_s is None:
            return fenced.acquire()
        ends_s = time.monotonic() + self.wait_s
        if self.wait_s < self.connection.timeout_s:
            lease = fenced.try_acquire(self.connection.timeout_s)
            if lease or not self.wait_s:
                return lease
        return fenced.acquire(max(ends_s - time.monotonic(), 0) + HANDOVER_S)

    def _stopped(self, reason: str) -> Outcome:
        return Outcome(STOPPED, f"{self.path}: {reason}; the command was stopped")
