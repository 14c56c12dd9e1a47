"""`znoded lock`: runs a command while it holds a lock."""

from __future__ import annotations

import os
import socket
import sys

import click

from znoded.cli.connection.options import connection_options, path_argument
from znoded.cli.connection.zk_client import Connection
from znoded.cli.seconds import Seconds
from znoded.cli.subtree.acl_text import acl_option, parse_arguments
from znoded.cli.subtree.limits import require_target
from znoded.common.platforms import has_linux_processes, needs_linux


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
@click.option(
    "--grace",
    "grace_s",
    metavar="DURATION",
    type=Seconds(0, 86400),
    default=0,
    help="In an outage, pause the command for up to this long, such as 45s, and resume it if the lock was kept.",
)
@click.option("--owner", metavar="NAME", help="What `znoded locks` shows of this holder.  [default: HOST:PID]")
@acl_option("For the znodes of the lock, in place of their parent's ACL; repeatable.")
@connection_options
def lock(
    connection: Connection,
    path: str,
    command: tuple[str, ...],
    shared: bool,
    wait_s: float | None,
    grace_s: float,
    owner: str | None,
    entries: tuple[str, ...],
) -> int:
    """Run a command while holding a lock, with the fencing token in ZNODED_TOKEN.

    As with flock, the command's background processes keep the lock. All are stopped, or with --grace paused, before
    the lock's session can expire. The exit status is the command's, or 75 if the lock was not free within --wait, or 76
    if the command had to be stopped.
    """
    if sys.platform != "linux" or not has_linux_processes():  # elsewhere it cannot keep track of its descendants
        raise needs_linux("znoded lock")
    from znoded.cli.lock import holder as lock_holder

    if path == "/":
        raise click.UsageError("PATH cannot be /: a lock needs a znode of its own, such as /locks/backup")
    require_target(connection.chroot + path)
    owner = os.fsencode(owner or f"{socket.gethostname()}:{os.getpid()}").decode(errors="replace")
    return lock_holder.LockHolder(connection, path, owner, shared, wait_s, grace_s, parse_arguments(entries)).run(
        command
    )
