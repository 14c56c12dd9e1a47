"""`znoded dump`: writes a subtree as JSON."""

from __future__ import annotations

import io
import json
import os
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import TextIO

import click
from kazoo.exceptions import NoAuthError

from znoded.atomic_file import atomic_file
from znoded.cli.connection.options import path_argument
from znoded.cli.connection.zk_client import RequestFailed
from znoded.cli.output import json_option, printable, value_fields, warn
from znoded.cli.progress import count_progress
from znoded.cli.znodes.acl_text import entry_text, lacks_hash
from znoded.cli.znodes.dump_format import FORMAT, VERSION
from znoded.cli.znodes.tree_reader import TreeReader, Walk, Znode, reader_options
from znoded.jute.stat import Stat
from znoded.tree.znode import created_count


@click.command()
@path_argument()
@click.option("-o", "--output", metavar="FILE", default="-", help="Write this file, readable only by you.")
@click.option("--no-acl", is_flag=True, help="Leave out the ACLs.")
@click.option("--skip-denied", is_flag=True, help="Leave out what cannot be read, instead of failing.")
@json_option
@reader_options
def dump(tree: TreeReader, path: str, output: str, no_acl: bool, skip_denied: bool, as_json: bool) -> None:
    """Write a subtree as JSON, for `znoded load`. With --at it is a consistent snapshot."""
    with _opened(output) as file, count_progress("dumping", None, is_shown=not file.isatty()) as advance:
        write_dump(file, path, _dumped(tree, path, no_acl, skip_denied, advance))


def _dumped(
    tree: TreeReader, root: str, no_acl: bool, skip_denied: bool, advance: Callable[[int], None]
) -> Iterator[tuple[Znode, bool]]:
    for znode, _ in Walk(tree, root, full=True, system=False):
        if znode.stat is not None:
            if not no_acl and any(map(lacks_hash, znode.acl)):
                advice = "dump as an identity with the admin permission, or use --no-acl"
                raise click.ClickException(f"{printable(znode.path)}: the ACL's password hashes are hidden; {advice}")
            yield znode, not no_acl
            advance(1)
        elif skip_denied and znode.path != root:
            warn(f"{znode.path}: permission denied; left out with its children")
        else:
            advice = "--auth gives an identity, --skip-denied leaves it out"
            raise RequestFailed(znode.path, NoAuthError(), f"permission denied by an ACL; {advice}")


def write_dump(file: TextIO, root: str, znodes: Iterable[tuple[Znode, bool]]) -> None:
    """Write readable znodes, each with its ACL if it comes with True. Nothing is written before the first is there."""
    head = f'{{"format": "{FORMAT}", "version": {VERSION}, "root": {json.dumps(root)}, "znodes": ['
    for znode, with_acl in znodes:
        assert znode.stat is not None
        file.write(f"{head or ','}\n  {json.dumps(_fields(znode, znode.stat, with_acl))}")
        head = ""
    file.write(head + "\n]}\n")


def temporary_dump(purpose: str, root: str, znodes: Iterable[tuple[Znode, bool]]) -> str:
    """Write a dump into a new file that only its owner reads, and return its name. Raises OSError."""
    descriptor, name = tempfile.mkstemp(prefix=f"znoded-{purpose}-", suffix=".json")
    try:
        with open(descriptor, "w") as file:
            write_dump(file, root, znodes)
    except OSError as error:
        os.unlink(name)
        raise OSError(error.errno, error.strerror, name) from error
    return name


def _fields(znode: Znode, stat: Stat, with_acl: bool) -> dict[str, object]:
    fields: dict[str, object] = {"path": znode.path, **value_fields(znode.value)}
    if with_acl:
        fields["acl"] = [entry_text(entry) for entry in znode.acl]
    if stat.ephemeral_owner:
        fields["ephemeral"] = True
    if created_count(stat):
        fields["next_sequence"] = created_count(stat)
    return fields


@contextmanager
def _opened(output: str) -> Iterator[TextIO]:
    """A regular file is replaced only by a complete dump."""
    if output == "-":
        yield sys.stdout
        return
    try:
        if os.path.exists(output) and not os.path.isfile(output):
            with open(output, "w") as file:
                yield file
            return
        with atomic_file(os.path.realpath(output)) as binary, io.TextIOWrapper(binary) as file:
            yield file
    except OSError as error:
        raise click.ClickException(f"cannot write {output}: {error.strerror}") from error
