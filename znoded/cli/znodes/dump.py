"""`znoded dump`: writes a subtree as JSON, or as files."""

from __future__ import annotations

import io
import os
import shutil
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from hashlib import sha256
from typing import IO, Any

import click
from kazoo.exceptions import NoAuthError

from znoded.cli.connection.kazoo_errors import RequestFailed
from znoded.cli.connection.options import path_argument
from znoded.cli.output import Name, json_option, print_json, print_table, printable, warn
from znoded.cli.subtree.acl_text import lacks_hash
from znoded.cli.subtree.consistent_read import ALLOW_INCONSISTENT, read_consistently
from znoded.cli.subtree.dump_format import DumpedRoles, write_dump
from znoded.cli.subtree.paths import child_path
from znoded.cli.subtree.plan import State
from znoded.cli.subtree.reader_options import reader_options
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tenant_roles import TenantRoles, tenant_name
from znoded.cli.subtree.tree_reader import TreeReader, Znode, read_one
from znoded.cli.subtree.walk import Walk
from znoded.cli.znodes.dump_directory import Directory, FilePlan, lock, plan_files, scan_directory, write_files
from znoded.cli.znodes.exclusions import Exclusions
from znoded.common.atomic_file import atomic_file

#: A larger dump for a pipe waits in an unnamed temporary file until it is complete.
MAX_BUFFER_BYTES = 64 << 20
ALLOW_LOSS = "--allow-loss"


@click.command()
@path_argument()
@click.option("-o", "--output", metavar="FILE", default="-", help="Write this file, readable only by you.")
@click.option("--no-acl", is_flag=True, help="Leave out the ACLs and tenants' roles.")
@click.option("--skip-denied", is_flag=True, help="Leave out what cannot be read, instead of failing.")
@click.option("--directory", metavar="DIR", help="Write a file for each value instead, as `znoded apply` reads them.")
@click.option("--exclude", "globs", metavar="GLOB", multiple=True, help="Neither write nor delete these; repeatable.")
@click.option("--prune", is_flag=True, help="Delete the files of earlier dumps whose znodes are gone.")
@click.option(ALLOW_LOSS, is_flag=True, help="Write files, although they keep no TTL, container or directory's value.")
@click.option(ALLOW_INCONSISTENT, is_flag=True, help="Without a history, read once and ignore changes meanwhile.")
@click.option("-n", "--dry-run", is_flag=True, help="Only show which files would change.")
@json_option
@reader_options
def dump(tree: TreeReader, path: str, output: str, no_acl: bool, skip_denied: bool, **options: Any) -> None:
    """Write a subtree as JSON, for `znoded load`.

    The dump is of one revision. Where no history is served, as by ZooKeeper, the subtree is read again if a persistent
    znode changes meanwhile, and the command fails if that keeps happening.
    """
    if options["directory"] and (output != "-" or no_acl):
        raise click.UsageError("--directory cannot be used with --output or --no-acl")
    if options["directory"]:
        _dump_files(tree, path, skip_denied=skip_denied, **options)
    elif options["directory"] is not None or any(map(options.get, ("globs", "prune", "allow_loss", "dry_run"))):
        raise click.UsageError(f"--exclude, --prune, {ALLOW_LOSS} and --dry-run need --directory DIR")
    else:
        full_path = tree.connection.server_path(path)
        by_path = {} if no_acl else TenantRoles(tree).in_subtree(full_path)
        with _open_output(output) as file:
            roles = DumpedRoles(full_path, tree.connection.cluster.cluster_id, by_path) if by_path else None
            write = partial(_write_json, file, path, no_acl, skip_denied, roles)
            denied = read_consistently(tree, write, allows_inconsistent=options["allow_inconsistent"])
        for each in denied:
            warn(f"{each}: permission denied; left out with its children; the dump has a marker in its place")


def _dump_files(
    tree: TreeReader, root: str, directory: str, globs: Sequence[str], prune: bool, dry_run: bool, **flags: bool
) -> None:
    connection, top, prefix = tree.connection, os.path.realpath(directory), root.rstrip("/")
    exclusions = Exclusions(root, globs, directory)

    def read(reader: TreeReader) -> tuple[State, set[str]]:
        walk = Walk(reader, root, full=True, system=False, skips=exclusions.covers, label="dumping")
        znodes, excluded = dict[str, Znode](), set[str]()
        for znode, names in walk:
            znodes[parent := znode.path.removeprefix(prefix) or "/"] = znode
            skipped = {name for name in names if exclusions.covers(child_path(znode.path, name))}
            # For `locks/*`, the parent stands for its children, which come and go.
            is_whole = exclusions.covers_children(znode.path.rstrip("/"))
            excluded |= {parent} if is_whole else {child_path(parent, name) for name in skipped}
        read_one(reader, root, full=True)  # a root that is unreadable, or was deleted meanwhile, is not an empty one
        if not flags["skip_denied"] and walk.denied:
            raise RequestFailed(walk.denied[0], NoAuthError(), "permission denied; give --auth, or --skip-denied")
        return znodes, excluded

    def make_plan() -> tuple[Directory, FilePlan]:
        is_allowed = flags["allow_inconsistent"]
        znodes, excluded = read_consistently(tree, read, allows_inconsistent=is_allowed, is_ignored=exclusions.covers)
        source = connection.cluster.cluster_id or sorted(map(str, connection.addresses)), connection.chroot + prefix
        origin, state = sha256(repr(source).encode()).hexdigest()[:16], scan_directory(top, znodes)
        prunable = {name for name in state.found if prune and not exclusions.covers(prefix + name)}
        plan = plan_files(znodes, excluded, state, prunable, _protected_by_roles(tree, znodes), origin)
        for name in () if flags["allow_loss"] else plan.lost:
            advice = f"a dump without --directory does; --exclude skips the znode, and {ALLOW_LOSS} accepts the loss"
            raise Refusal(f"{znodes[name].path}: files cannot keep {dict(plan.leave)[name]}", advice)
        return state, plan

    try:
        if not dry_run and not os.path.isdir(top):  # plan first, so that a refusal creates nothing
            os.makedirs(top, 0o700 if "/" in make_plan()[1].private else 0o777, exist_ok=True)
        with ExitStack() as held:
            lock(top, connection.timeout_s, held)  # before the read, so that the last dump has the newest values
            state, plan = make_plan()
            if not dry_run:
                write_files(top, state, plan)
    except (OSError, UnicodeError) as error:
        raise click.ClickException(printable(f"cannot dump to {directory}: {error}")) from error
    leave = [{"path": root if name == "/" else prefix + name, "reason": why} for name, why in plan.leave]
    for each in leave:
        warn(f"{each['path']}: skipped: {each['reason']}")
    if exclusions.unmatched:
        warn(f"warning: these patterns of --exclude match no znode: {', '.join(exclusions.unmatched)}")
    steps = {"delete": [name[1:] for name in plan.delete], "write": [name[1:] for name in plan.write]}
    if flags["as_json"]:
        print_json({"path": root, "dry_run": dry_run, "changed": any(steps.values()), **steps, "leave": leave})
    else:
        print_table((), ((verb, Name(os.path.join(directory, name))) for verb in steps for name in steps[verb]))


def _protected_by_roles(tree: TreeReader, znodes: State) -> set[str]:
    """Return the names in `znodes` that belong to a tenant with roles."""
    roles, server_path = TenantRoles(tree), tree.connection.server_path
    return {name for name, znode in znodes.items() if roles.of_tenant(tenant_name(server_path(znode.path)))}


def _write_json(
    file: IO[str], root: str, no_acl: bool, skip_denied: bool, roles: DumpedRoles | None, tree: TreeReader
) -> list[str]:
    """Replace the content of `file` by a dump. Return the paths that were denied."""
    file.seek(0)
    file.truncate()
    walk = Walk(tree, root, full=True, system=False, label="dumping")
    write_dump(file, root, _znodes_to_dump(walk, root, no_acl, skip_denied), roles=roles)
    return walk.denied


def _znodes_to_dump(walk: Walk, root: str, no_acl: bool, skip_denied: bool) -> Iterator[tuple[Znode, bool]]:
    for znode, _ in walk:
        if znode.stat is not None:
            if not no_acl and any(map(lacks_hash, znode.acl)):
                advice = "dump as an identity with the admin permission, or use --no-acl"
                raise click.ClickException(f"{printable(znode.path)}: the ACL's password hashes are hidden; {advice}")
            yield znode, not no_acl
        elif znode.path == root or not skip_denied:
            advice = "--auth gives an identity, --skip-denied leaves it out"
            raise RequestFailed(znode.path, NoAuthError(), f"permission denied by an ACL; {advice}")
        else:
            yield znode, False


@contextmanager
def _open_output(output: str) -> Iterator[IO[str]]:
    """Yield a seekable file whose content goes to `output` if the block succeeds; "-" is standard output."""
    if output == "-":
        with _buffered(sys.stdout) as file:
            yield file
        return
    try:
        if os.path.exists(output) and not os.path.isfile(output):
            with open(output, "w") as device, _buffered(device) as file:
                yield file
            return
        with atomic_file(os.path.realpath(output)) as binary, io.TextIOWrapper(binary) as file:
            yield file
    except OSError as error:
        raise click.ClickException(f"cannot write {output}: {error.strerror}") from error


@contextmanager
def _buffered(stream: IO[str]) -> Iterator[IO[str]]:
    with tempfile.SpooledTemporaryFile(MAX_BUFFER_BYTES, "w+") as buffer:
        try:
            yield buffer
            buffer.seek(0)
        except OSError as error:
            advice = "give --output FILE, or set TMPDIR"
            raise click.ClickException(f"cannot buffer the dump in a temporary file: {error}; {advice}") from error
        shutil.copyfileobj(buffer, stream)
