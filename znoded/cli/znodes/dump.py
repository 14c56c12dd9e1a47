"""`znoded dump`: writes a subtree as JSON."""

from __future__ import annotations

import io
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TextIO

import click
from kazoo.exceptions import NoAuthError

from znoded.cli.connection.options import path_argument
from znoded.cli.connection.zk_client import RequestFailed
from znoded.cli.output import json_option, printable, warn
from znoded.cli.progress import count_progress
from znoded.cli.subtree.acl_text import lacks_hash
from znoded.cli.subtree.dump_writer import write_dump
from znoded.cli.subtree.tree_reader import TreeReader, Walk, Znode, reader_options
from znoded.common.atomic_file import atomic_file


@click.command()
@path_argument()
@click.option("-o", "--output", metavar="FILE", default="-", help="Write this file, readable only by you.")
@click.option("--no-acl", is_flag=True, help="Leave out the ACLs.")
@click.option("--skip-denied", is_flag=True, help="Leave out what cannot be read, instead of failing.")
@click.option("--omit-denied", is_flag=True, help="As --skip-denied, but do not record what was left out.")
@json_option
@reader_options
def dump(
    tree: TreeReader, path: str, output: str, no_acl: bool, skip_denied: bool, omit_denied: bool, as_json: bool
) -> None:
    """Write a subtree as JSON, for `znoded load`. With --at it is a consistent snapshot."""
    with _open_output(output) as file, count_progress("dumping", None, is_shown=not file.isatty()) as advance:
        write_dump(file, path, _znodes_to_dump(tree, path, no_acl, skip_denied, omit_denied, advance))


def _znodes_to_dump(
    tree: TreeReader, root: str, no_acl: bool, skip_denied: bool, omit_denied: bool, advance: Callable[[int], None]
) -> Iterator[tuple[Znode, bool]]:
    for znode, _ in Walk(tree, root, full=True, system=False):
        if znode.stat is not None:
            if not no_acl and any(map(lacks_hash, znode.acl)):
                advice = "dump as an identity with the admin permission, or use --no-acl"
                raise click.ClickException(f"{printable(znode.path)}: the ACL's password hashes are hidden; {advice}")
            yield znode, not no_acl
            advance(1)
        elif omit_denied and znode.path != root:
            warn(f"{znode.path}: permission denied; left out with its children")
        elif skip_denied and znode.path != root:
            marker = "the dump has a marker in its place, unless you give --omit-denied"
            warn(f"{znode.path}: permission denied; left out with its children; {marker}")
            yield znode, False
        else:
            advice = "--auth gives an identity, --skip-denied leaves it out"
            raise RequestFailed(znode.path, NoAuthError(), f"permission denied by an ACL; {advice}")


@contextmanager
def _open_output(output: str) -> Iterator[TextIO]:
    """Open the dump's output; "-" is standard output. A regular file is replaced atomically, and only on success."""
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
