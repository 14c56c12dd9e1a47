"""`znoded create` and `set`, and write helpers that other commands share."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable, Sequence
from typing import Any, BinaryIO

import click
from kazoo.exceptions import NoAuthError, NodeExistsError, NoNodeError, NotEmptyError
from kazoo.protocol.states import KazooState
from kazoo.security import OPEN_ACL_UNSAFE

from znoded.cli.connection.options import path_argument, session_options
from znoded.cli.connection.repeats import repeated
from znoded.cli.connection.zk_client import (
    Command,
    Connection,
    RequestFailed,
    checked_path,
    errors_for,
    failure,
    pipelined,
)
from znoded.cli.output import json_option, print_json, print_line, printable, warn
from znoded.cli.progress import count_progress
from znoded.cli.signals import SIGNAL_CHECK_S
from znoded.cli.subtree.acl_text import parse_arguments
from znoded.cli.subtree.limits import require_target
from znoded.cli.subtree.new_acls import open_acl_warning
from znoded.cli.subtree.tree_reader import (
    LiveTree,
    path_hint,
    server_path,
    stat_fields,
    typo_hints,
)
from znoded.common.kazoo_types import KazooLike
from znoded.jute.stat import Stat

#: The largest value that a server can be configured to accept. Stops a wrong input file from filling the memory.
MAX_VALUE_BYTES = 64 << 20

version_option = click.option(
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
    content = file.read(MAX_VALUE_BYTES + 1)
    if len(content) > MAX_VALUE_BYTES:
        raise click.ClickException(
            printable(f"{getattr(file, 'name', '-')}: the value is larger than {MAX_VALUE_BYTES} bytes")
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
    """Create a znode and print its path. If VALUE is `-`, read it from standard input."""
    path = checked_path(path + "0")[:-1] if sequential and path else checked_path(path)
    content, acl = _value(value, file, is_null), parse_arguments(entries)
    parent = path.rpartition("/")[0]
    if parents:
        require_target(connection.chroot + path)
    with connection.open(writes=True) as client, errors_for(path):
        is_lost = threading.Event()
        client.add_listener(lambda state: is_lost.set() if state == KazooState.LOST else None)
        if parents:
            with open_acl_warning(LiveTree(connection, client), {path: acl or OPEN_ACL_UNSAFE}):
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


def create_path(connection: Connection, client: KazooLike, path: str, existing: str = "") -> None:
    """Create `path` and its missing ancestors, including the chroot. `existing` is an ancestor known to exist."""
    chroot, client.chroot = client.chroot, ""
    try:
        parts = server_path(connection, path).split("/")
        first = 2 + ((chroot + existing).count("/") if existing.strip("/") else 0)
        levels = ("/".join(parts[:length]) for length in range(first, len(parts) + 1))
        for each, (request,), _ in repeated(connection, client, levels, lambda level: [client.create_async(level)]):
            with errors_for(each):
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
@version_option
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
    with connection.open(writes=True) as client, typo_hints(LiveTree(connection, client), path):
        stat = connection.result(client.set_async(path, content, version))
    if as_json:
        print_json({"path": path, "stat": stat_fields(Stat(*stat))})


def write_each(
    tree: LiveTree,
    label: str,
    paths: Sequence[str],
    send: Callable[[str], Any],
    *,
    missing_is_done: bool = False,
    may_repeat: bool = False,
    is_done: Callable[[str], bool] = lambda _path: False,
    written: set[str] | None = None,
) -> int:
    """Send one write per path, with a progress bar. Returns how many succeeded.

    NoNode, NoAuth and NotEmpty only print a warning. They count as success if `is_done(path)`, as does NoNode with
    `missing_is_done`. Other errors raise ClickException. With `may_repeat`, writes are retried after a lost connection.
    `written` collects the paths that were written, or may have been.
    """
    connection, written = tree.connection, set() if written is None else written

    def record_and_send(path: str) -> list[Any]:
        written.add(path)
        return [send(path)]

    sent = (
        repeated(connection, tree.client, paths, record_and_send)
        if may_repeat
        else ((path, requests, False) for path, requests in pipelined(paths, record_and_send))
    )
    done = 0
    blocked: set[str] = set()
    with count_progress(label, len(paths)) as advance:
        for path, (request,), is_repeated in sent:
            with errors_for(path):
                try:
                    connection.result(request)
                    done += 1
                except (NoNodeError, NoAuthError, NotEmptyError) as error:
                    if not is_repeated:
                        written.discard(path)
                    if (missing_is_done and isinstance(error, NoNodeError)) or is_done(path):
                        done += 1
                        continue
                    if not (path in blocked and isinstance(error, NotEmptyError)):
                        hint = path_hint(tree, path) if isinstance(error, NoNodeError) and len(paths) == 1 else ""
                        warn(connection.explain_move(tree.client, failure(path, error)).message + hint)
                    blocked.add(path.rpartition("/")[0])
            advance(1)
    return done
