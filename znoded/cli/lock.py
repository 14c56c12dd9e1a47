"""`znoded lock`: runs a command while it holds a lock."""

from __future__ import annotations

import math
import os
import signal
import socket
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import click

from znoded.cli.leased_command import LOST, CommandStopped, LeasedCommand
from znoded.cli.output import warn
from znoded.cli.seconds import Seconds
from znoded.cli.watchdog import COMMAND_SIGNALS, GROUP_SIGNALS, SIGNALLED
from znoded.cli.zk_client import Connection, about, connection_options, path_argument
from znoded.recipes import (
    AcquireCancelled,
    AcquireTimeout,
    FencedLock,
    FencedReadLock,
    Lease,
    SessionTimeoutUnknown,
    Standing,
)

NOT_ACQUIRED, STOPPED = 75, 76
#: For a holder to kill its command after all its znodes were deleted at once, or its session was expired by hand.
HANDOVER_S = 0.25
#: What the kernel sends to the whole foreground process group of a terminal.
_TERMINAL_SIGNALS = (signal.SIGINT, signal.SIGQUIT, signal.SIGWINCH)


@click.command()
@path_argument()
@click.argument("command", nargs=-1, required=True, metavar="-- COMMAND [ARGUMENT]...")
@click.option("--shared", is_flag=True, help="Hold the lock together with other shared holders: a read lock.")
@click.option(
    "--wait",
    "wait_s",
    metavar="DURATION",
    type=Seconds(0, 365 * 86400),
    help="Give up if the lock is not free by then; 0 does not wait.  [default: no limit]",
)
@click.option("--owner", metavar="NAME", help="What `znoded locks` shows of this holder.  [default: HOST:PID]")
@connection_options
def lock(
    connection: Connection, path: str, command: tuple[str, ...], shared: bool, wait_s: float | None, owner: str | None
) -> int:
    """Run a command while holding a lock, with the fencing token in ZNODED_TOKEN.

    The command and all processes that it started are stopped before the lock's session can expire. The exit status is
    the command's, or 75 if the lock was not free within --wait, or 76 if the command had to be stopped.
    """
    if sys.platform != "linux":
        raise click.ClickException("znoded lock needs Linux")
    if path == "/":
        raise click.UsageError("PATH cannot be /: a lock needs a znode of its own, such as /locks/backup")
    leased = LeasedCommand(command)
    fenced: FencedLock | None = None

    def on_standing(_lease: Lease, standing: Standing) -> None:
        if standing is Standing.LOST:  # the lease gives up its other znodes only after this returns
            leased.kill(LOST)

    def on_signal(number: int, is_from_terminal: bool) -> None:
        leased.send_signal(number, is_from_terminal)
        if leased.early_signal and fenced is None:  # still connecting, so there is nothing to clean up
            os._exit(SIGNALLED + leased.early_signal)
        if leased.early_signal and fenced is not None:
            fenced.close()

    with _signals_to(on_signal), connection.open() as client, about(path):
        fenced = (FencedReadLock if shared else FencedLock)(
            client,
            path,
            os.fsencode(owner or f"{socket.gethostname()}:{os.getpid()}").decode(errors="replace"),
            grace_s=math.inf,
            on_standing=on_standing,
            curator_read_write=True,
            handover_s=HANDOVER_S,
        )
        try:
            lease = fenced.try_acquire(connection.timeout_s) if wait_s == 0 else fenced.acquire(wait_s)
            if lease is None:
                warn(f"{path}: the lock is taken")
                return NOT_ACQUIRED
            with lease:
                return leased.run(lease)
        except AcquireCancelled:
            return SIGNALLED + leased.early_signal
        except AcquireTimeout as error:
            warn(f"{error}" if client.connected else f"{error}: no connection to the cluster")
            return NOT_ACQUIRED
        except SessionTimeoutUnknown as error:
            raise click.ClickException(f"{path}: {error}") from error
        except CommandStopped as error:
            warn(f"{path}: {error}; the command was stopped")
            return STOPPED


@contextmanager
def _signals_to(receive: Callable[[int, bool], None]) -> Iterator[None]:
    """A thread takes the signals, since a handler cannot tell who sent one. Enter before other threads start."""
    numbers = {each for each in (*GROUP_SIGNALS, *COMMAND_SIGNALS) if signal.getsignal(each) != signal.SIG_IGN}
    numbers.add(signal.SIGWINCH)
    mutex, is_over = threading.Lock(), False

    def work() -> None:
        while True:
            sent = signal.sigwaitinfo(numbers)
            with mutex:
                if is_over:
                    return
                receive(sent.si_signo, sent.si_code > 0 and sent.si_signo in _TERMINAL_SIGNALS)

    before = signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    try:
        yield
    finally:
        with mutex:
            is_over = True
            signal.pthread_kill(thread.ident or 0, signal.SIGWINCH)
        thread.join()
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
