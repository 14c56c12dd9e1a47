"""`znoded create` and `set`. They import the `Writer` only to create missing parents."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Sequence
from typing import Any, BinaryIO

import click
from kazoo.exceptions import EXCEPTIONS, BadVersionError, NoNodeError, UnimplementedError
from kazoo.protocol.serialization import Create2
from kazoo.protocol.states import KazooState

from znoded.cli.connection.bursts import Burst
from znoded.cli.connection.kazoo_errors import RequestFailed, errors_for
from znoded.cli.connection.options import connection_options, path_argument
from znoded.cli.connection.repeats import MAX_REPEATS
from znoded.cli.connection.zk_client import Connection, checked_path
from znoded.cli.output import json_option, print_json, print_line, printable, stacked, warn
from znoded.cli.retries import Retrier
from znoded.cli.seconds import Seconds
from znoded.cli.signals import SIGNAL_CHECK_S
from znoded.cli.subtree.acl_text import acl_option, parse_arguments
from znoded.cli.subtree.limits import require_target
from znoded.cli.subtree.parent_acl import caller_of, inherited_acl, surroundings
from znoded.cli.subtree.paths import SYSTEM, is_within, parent_path
from znoded.cli.subtree.tree_reader import LiveTree, Znode, missing_hint, stat_fields, typo_hints, wrong_version
from znoded.common.acl_rule import Use
from znoded.common.acls import Acl
from znoded.jute.ops import CreateFlags, Op
from znoded.jute.primitives import encode_long
from znoded.jute.stat import Stat

#: The largest value that a server can be configured to accept. Stops a wrong input file from filling the memory.
MAX_VALUE_BYTES = 64 << 20
#: The protocol has 40 bits for a TTL in ms.
MAX_TTL_S = (1 << 40) // 1000

version_option = click.option(
    "--version", type=click.IntRange(-1, 2**31 - 1), default=-1, help="Only if the znode has this version."
)
_value_options = stacked(
    click.argument("value", required=False),
    click.option("-f", "--file", type=click.File("rb"), help="Read the value from a file; - is standard input."),
    click.option("--null", "is_null", is_flag=True, help="Store null, which differs from an empty value."),
)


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
@click.option("-p", "--parents", is_flag=True, help="Create missing parents, with the ACL above them.")
@click.option("-s", "--sequential", is_flag=True, help="Append a sequence number to PATH.")
@click.option("-e", "--ephemeral", is_flag=True, help="Keep running; the znode is deleted when this command ends.")
@click.option(
    "--ttl",
    "ttl_s",
    type=Seconds(0.001, MAX_TTL_S),
    help="Delete it once it has been unchanged for this long, such as 90 (seconds) or 2h, and has no children.",
)
@acl_option("In place of the parent's ACL; repeatable.")
@json_option
@connection_options
def create(
    connection: Connection,
    path: str,
    value: str | None,
    file: BinaryIO | None,
    is_null: bool,
    parents: bool,
    sequential: bool,
    ephemeral: bool,
    ttl_s: float | None,
    entries: Sequence[str],
    as_json: bool,
) -> None:
    """Create a znode and print its path. If VALUE is `-`, read it from standard input.

    Put -- before a VALUE that begins with a dash.
    """
    if ephemeral and ttl_s:
        raise click.UsageError("give only one of --ephemeral and --ttl")
    path = checked_path(path + "0")[:-1] if sequential and path else checked_path(path)
    content = _value(value, file, is_null)
    acl: Acl = parse_arguments(entries)
    full_parent = parent_path(connection.server_path(f"{path}0" if sequential else path)) or "/"
    if parents:
        require_target(connection.chroot + path)
    with connection.open(writes=True) as client, errors_for(path):
        is_lost = threading.Event()
        client.add_listener(lambda state: is_lost.set() if state == KazooState.LOST else None)
        tree = LiveTree(connection, client)
        if parents:
            from znoded.cli.znodes.parents import create_path

            create_path(tree, full_parent, use=Use.PARENT_OF_EPHEMERALS if ephemeral else Use.VALUE)
        try:
            if not acl:
                missing, parent = surroundings(tree, full_parent)
                if missing:
                    raise NoNodeError
                acl = inherited_acl(
                    path, parent, caller_of(tree), "give --acl", Use.EPHEMERAL if ephemeral else Use.VALUE
                )
            if ttl_s:
                created, stat = _create_with_ttl(tree, path, content, acl, sequential, ttl_s)
            else:
                request = client.create_async(path, content, acl, ephemeral, sequential, include_data=True)
                created, stat = connection.result(request)
        except NoNodeError as error:
            advice = f"--parents creates it{missing_hint(tree, path.rpartition('/')[0])}"
            raise RequestFailed(path, error, f"the parent {full_parent} does not exist; {advice}") from error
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


def _create_with_ttl(
    tree: LiveTree, path: str, value: bytes | None, acl: Acl, sequential: bool, ttl_s: float
) -> tuple[str, Any]:
    """Send a createTTL, for which Kazoo has no method. Return the new znode's path and Stat."""
    connection = tree.connection
    flags = CreateFlags.PERSISTENT_SEQUENTIAL_WITH_TTL if sequential else CreateFlags.PERSISTENT_WITH_TTL
    full_path = connection.chroot + path if sequential else connection.server_path(path)
    request = bytes(Create2(full_path, value, acl, flags).serialize()) + encode_long(round(ttl_s * 1000))
    [(code, reply)] = Burst(tree.client, [(Op.CREATE_TTL, request)], connection.timeout_s)
    if code == UnimplementedError.code:
        setting = "tree.ttl_nodes" if connection.is_znoded else "zookeeper.extendedTypesEnabled"
        raise RequestFailed(path, UnimplementedError(), f"the server has TTL znodes turned off; {setting} allows them")
    if code:
        raise EXCEPTIONS[code]()
    created, stat = Create2.deserialize(reply, 0)
    return created.removeprefix(connection.chroot) or "/", stat


@click.command("set")
@path_argument()
@_value_options
@click.option("--create", "may_create", is_flag=True, help="Create it and its parents if missing, with the ACL above.")
@version_option
@json_option
@connection_options
def set_(
    connection: Connection,
    path: str,
    value: str | None,
    file: BinaryIO | None,
    is_null: bool,
    may_create: bool,
    version: int,
    as_json: bool,
) -> None:
    """Replace the value of a znode. VALUE - reads standard input.

    Put -- before a VALUE that begins with a dash.
    """
    if value is None and file is None and not is_null:
        raise click.ClickException("give a VALUE, - for standard input, --file or --null")
    if may_create and version != -1:
        raise click.ClickException("--version cannot be used with --create")
    content, retrier = _value(value, file, is_null), Retrier(count=MAX_REPEATS)
    with connection.open(writes=True) as client, typo_hints(tree := LiveTree(connection, client), path):
        if is_within(connection.server_path(path), SYSTEM):
            from znoded.cli.subtree.tenant_roles import require_policies_kept  # slow to import

            require_policies_kept(tree, {path: content})
        while True:
            try:
                stat: Stat | None = Stat(*connection.result(client.set_async(path, content, version)))
                break
            except BadVersionError as error:
                raise wrong_version(tree, path, version) from error
            except NoNodeError:
                if not may_create:
                    raise
            from znoded.cli.subtree.writer import ConcurrentChange
            from znoded.cli.znodes.parents import create_path

            require_target(full_path := connection.server_path(path))
            if create_path(tree, full_path, content):
                stat = next(tree.read([path]), Znode(path, None)).stat
                break
            if not retrier.pause():
                raise ConcurrentChange(path, "created and deleted")
    if as_json:
        print_json({"path": path, "stat": stat and stat_fields(stat)})
