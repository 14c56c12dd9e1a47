"""`znoded create`, `set` and `rm`."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from itertools import islice
from typing import Any, BinaryIO

import click
from kazoo.exceptions import ConnectionLoss, NoAuthError, NodeExistsError, NoNodeError, NotEmptyError
from kazoo.protocol.states import KazooState

from znoded.cli.connection.options import path_argument, session_options
from znoded.cli.connection.repeats import BatchSize, repeated, wait_for_reconnect
from znoded.cli.connection.zk_client import Command, Connection, RequestFailed, about, checked_path, failure, pipelined
from znoded.cli.output import json_option, print_json, print_line, printable, warn
from znoded.cli.progress import count_progress
from znoded.cli.signals import SIGNAL_CHECK_S
from znoded.cli.subtree.acl_text import parse_arguments
from znoded.cli.subtree.deletion_notice import deletion_notice
from znoded.cli.subtree.limits import require_target
from znoded.cli.subtree.tree_reader import (
    SYSTEM,
    LiveTree,
    Walk,
    about_typed,
    child_path,
    path_hint,
    server_path,
    stat_fields,
)
from znoded.jute.stat import Stat
from znoded.units import counted

#: The most that a server can be configured to accept. It keeps a wrong file from filling the memory.
VALUE_BYTES_MOST = 64 << 20
#: The most that `rm -r` deletes in one transaction.
BATCH_CHILDREN = 250
BATCH_BYTES = 64 * 1024

_version_option = click.option(
    "--version", type=click.IntRange(-1, 2**31 - 1), default=-1, help="Only if the znode has this version."
)


def _value_options(command: Command) -> Command:
    value = click.argument("value", required=False)
    file = click.option("-f", "--file", type=click.File("rb"), help="Read the value from a file; - is standard input.")
    null = click.option("--null", "is_null", is_flag=True, help="Store null, which differs from an empty value.")
    return value(file(null(command)))


def _value(value: str | None, file: BinaryIO | None, is_null: bool) -> bytes | None:
    if (value is not None) + (file is not None) + is_null > 1:
        raise click.ClickException("give only one of VALUE, --file and --null")
    if value == "-":
        file = sys.stdin.buffer
    if file is None:
        return None if is_null else os.fsencode(value or "")
    content = file.read(VALUE_BYTES_MOST + 1)
    if len(content) > VALUE_BYTES_MOST:
        raise click.ClickException(
            printable(f"{getattr(file, 'name', '-')}: the value is larger than {VALUE_BYTES_MOST} bytes")
        )
    return content


@click.command()
@click.argument("path")
@_value_options
@click.option("-p", "--parents", is_flag=True, help="Create missing parents, with the open ACL.")
@click.option("-s", "--sequential", is_flag=True, help="Append a sequence number to PATH.")
@click.option("-e", "--ephemeral", is_flag=True, help="Keep running; the znode is deleted when this command ends.")
@click.option("--acl", "entries", metavar="SCHEME:ID:PERMISSIONS", multiple=True, help="An ACL entry; repeatable.")
@json_option
@session_options
def create(
    connection: Connection,
    path: str,
    value: str | None,
    file: BinaryIO | None,
    is_null: bool,
    parents: bool,
    sequential: bool,
    ephemeral: bool,
    entries: Sequence[str],
    as_json: bool,
) -> None:
    """Create a znode and print its path. VALUE - reads standard input."""
    path = checked_path(path + "0")[:-1] if sequential and path else checked_path(path)
    content, acl = _value(value, file, is_null), parse_arguments(entries)
    parent = path.rpartition("/")[0]
    if parents:
        require_target(connection.chroot + path)
    with connection.open(writes=True) as client, about(path):
        is_lost = threading.Event()
        client.add_listener(lambda state: is_lost.set() if state == KazooState.LOST else None)
        if parents:
            create_path(connection, client, parent)
        try:
            request = client.create_async(path, content, acl or None, ephemeral, sequential, include_data=True)
            created, stat = connection.result(request)
        except NoNodeError as error:
            missing = printable(server_path(connection, parent))
            hint = path_hint(LiveTree(connection, client), parent)
            raise RequestFailed(
                path, error, f"the parent {missing} does not exist; --parents creates it{hint}"
            ) from error
        if as_json:
            print_json({"path": created, "stat": stat_fields(Stat(*stat))})
        else:
            print_line(created)
        if ephemeral:
            sys.stdout.flush()
            warn("holding the ephemeral znode; Ctrl-C deletes it")
            while not is_lost.wait(SIGNAL_CHECK_S):
                pass
            raise click.ClickException(f"{printable(created)} is gone: the session expired")


def create_path(connection: Connection, client: Any, path: str, existing: str = "") -> None:
    """Create whatever is missing of `path` and of the chroot, below an `existing` ancestor. "" is the root."""
    chroot, client.chroot = client.chroot, ""
    try:
        parts = server_path(connection, path).split("/")
        first = 2 + ((chroot + existing).count("/") if existing.strip("/") else 0)
        levels = ("/".join(parts[:length]) for length in range(first, len(parts) + 1))
        for each, (request,), _ in repeated(connection, client, levels, lambda level: [client.create_async(level)]):
            with about(each):
                try:
                    connection.result(request)
                except NodeExistsError:
                    continue
                except NoAuthError:  # the parent's ACL is checked before existence
                    if not list(LiveTree(connection, client).read([each])):
                        raise
    finally:
        client.chroot = chroot


@click.command("set")
@path_argument()
@_value_options
@_version_option
@json_option
@session_options
def set_(
    connection: Connection,
    path: str,
    value: str | None,
    file: BinaryIO | None,
    is_null: bool,
    version: int,
    as_json: bool,
) -> None:
    """Replace the value of a znode. VALUE - reads standard input."""
    if value is None and file is None and not is_null:
        raise click.ClickException("give a VALUE, - for standard input, --file or --null")
    content = _value(value, file, is_null)
    with connection.open(writes=True) as client, about_typed(LiveTree(connection, client), path):
        stat = connection.result(client.set_async(path, content, version))
    if as_json:
        print_json({"path": path, "stat": stat_fields(Stat(*stat))})


@click.command()
@path_argument()
@click.option("-r", "--recursive", is_flag=True, help="Delete the whole subtree.")
@click.option("-f", "--force", is_flag=True, help="A missing znode is no error.")
@click.option("--everything", is_flag=True, help=f"Allow -r on /. {SYSTEM} stays.")
@click.option("-n", "--dry-run", is_flag=True, help="Only print what would be deleted.")
@_version_option
@json_option
@session_options
def rm(
    connection: Connection,
    path: str,
    recursive: bool,
    force: bool,
    everything: bool,
    dry_run: bool,
    version: int,
    as_json: bool,
) -> int:
    """Delete a znode, or with -r a subtree. On znoded, -r prints how to undo it, or warns that it is too large."""
    if path == "/" and not (recursive and everything):
        raise click.ClickException("refusing to delete /; rm -r / --everything deletes all znodes below it")
    if server_path(connection, path) == SYSTEM:
        raise click.ClickException(f"refusing to delete {SYSTEM}: it belongs to the server")
    if recursive and version != -1:
        raise click.ClickException("--version cannot be used with --recursive")
    with (
        connection.open(writes=True) as client,
        about_typed(tree := LiveTree(connection, client), path),
        ExitStack() as stack,
    ):
        paths = [] if force and not list(tree.read([path])) else [path]
        if not paths and (hint := path_hint(tree, path)):
            warn(f"{path}: no such znode{hint}")
        in_batches = 0
        walk = Walk(tree, path, depth=None if recursive else 0, system=False)
        show_undo = stack.enter_context(deletion_notice(tree, path)) if paths and recursive else lambda _flags: None
        if paths and (recursive or dry_run):
            paths = []
            for znode, names in walk:
                if znode.path != "/":
                    paths.append(znode.path)
                if len(names) >= BATCH_CHILDREN and not dry_run:
                    show_undo(["--skip-denied"] * bool(walk.denied))
                    in_batches += _delete_leaves(tree, znode.path, names)
            paths.reverse()
        if dry_run:
            if as_json:
                print_json({"would_delete": paths})
            else:
                for each in paths:
                    print_line(each)
            return 0
        if recursive:
            if paths:
                show_undo(["--skip-denied"] * bool(walk.denied))
            done = write_each(tree, "deleting", paths, client.delete_async, missing_is_done=True, may_repeat=True)
        else:
            done = write_each(
                tree, "deleting", paths, lambda each: client.delete_async(each, version), missing_is_done=force
            )
    if as_json:
        print_json({"deleted": in_batches + done})
    if recursive and done < len(paths):
        warn(f"{counted(len(paths) - done, 'znode')} not deleted")
    return int(done < len(paths))


def _delete_leaves(tree: LiveTree, parent: str, names: list[str]) -> int:
    """Delete many children in transactions, without reading each one first. Returns how many were deleted.

    The names of a transaction that fails, as when one of them has children, stay in `names`.
    """
    longest = len(server_path(tree.connection, parent).encode()) + max(len(name.encode()) for name in names)
    pace = BatchSize(min(BATCH_CHILDREN, BATCH_BYTES // longest), tree.connection.timeout_s)
    left: list[str] = []
    waiting = iter(names)
    with count_progress("deleting", len(names)) as advance:
        while batch := list(islice(waiting, pace.size)):
            transaction = tree.client.transaction()
            for name in batch:
                transaction.delete(child_path(parent, name))
            try:
                if any(isinstance(each, Exception) for each in tree.connection.result(transaction.commit_async())):
                    left += batch
            except ConnectionLoss:
                wait_for_reconnect(tree.connection, tree.client)
                left += batch
            pace.adjust()
            advance(len(batch))
    deleted = len(names) - len(left)
    names[:] = left
    return deleted


def write_each(
    tree: LiveTree,
    doing: str,
    paths: Sequence[str],
    send: Callable[[str], Any],
    *,
    missing_is_done: bool = False,
    may_repeat: bool = False,
    is_done: Callable[[str], bool] = lambda _path: False,
) -> int:
    """Send one write per path, with a progress bar. Returns how many succeeded.

    A refusal that concerns one znode is reported, and the others go on. Any other error raises ClickException.
    With `may_repeat`, the writes go on after a lost connection. `is_done` is asked about a path that is refused.
    """
    connection = tree.connection
    sent = (
        ((path, request) for path, (request,), _ in repeated(connection, tree.client, paths, lambda each: [send(each)]))
        if may_repeat
        else pipelined(paths, send)
    )
    done = 0
    blocked: set[str] = set()
    with count_progress(doing, len(paths)) as advance:
        for path, request in sent:
            with about(path):
                try:
                    connection.result(request)
                    done += 1
                except (NoNodeError, NoAuthError, NotEmptyError) as error:
                    if (missing_is_done and isinstance(error, NoNodeError)) or is_done(path):
                        done += 1
                        continue
                    if not (path in blocked and isinstance(error, NotEmptyError)):
                        hint = path_hint(tree, path) if isinstance(error, NoNodeError) and len(paths) == 1 else ""
                        warn(connection.explained(tree.client, failure(path, error)).message + hint)
                    blocked.add(path.rpartition("/")[0])
            advance(1)
    return done
