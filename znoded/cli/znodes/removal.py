"""`znoded rm`: deletes znodes or subtrees."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import nullcontext

import click
from kazoo.exceptions import NoNodeError

from znoded.cli.connection.options import connection_options, path_argument
from znoded.cli.connection.repeats import MAX_REPEATS
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import json_option, print_json, warn
from znoded.cli.subtree.paths import SYSTEM, is_within, tree_order
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import EMPTY_STAT, LiveTree, Znode, missing_hint, path_hint, typo_hints
from znoded.cli.subtree.walk import Walk
from znoded.cli.subtree.writer import Writer
from znoded.cli.subtree.writes import REFUSALS, Action, Plan, Write
from znoded.cli.znodes.writing import version_option
from znoded.common.units import counted


@click.command()
@path_argument(name="paths", metavar="PATH...", nargs=-1)
@click.option("-r", "-R", "--recursive", is_flag=True, help="Delete the whole subtree.")
@click.option("-f", "--force", is_flag=True, help="A missing znode is no error.")
@click.option("--everything", is_flag=True, help=f"Allow -r on /. {SYSTEM} stays.")
@click.option("-n", "--dry-run", is_flag=True, help="Only print what would be deleted.")
@version_option
@json_option
@connection_options
def rm(
    connection: Connection,
    paths: Sequence[str],
    recursive: bool,
    force: bool,
    everything: bool,
    dry_run: bool,
    version: int,
    as_json: bool,
) -> int:
    """Delete znodes, or with -r subtrees. On znoded, -r or several paths print one undo, or warn that there is none."""
    paths = sorted(set(paths), key=tree_order)
    if "/" in paths and not (recursive and everything):
        raise click.ClickException("refusing to delete /; rm -r / --everything deletes all znodes below it")
    if any(connection.server_path(path) == SYSTEM for path in paths):
        raise click.ClickException(f"refusing to delete {SYSTEM}: it belongs to the server")
    is_single = len(paths) == 1 and not recursive
    if version != -1 and not is_single:
        raise click.ClickException(f"--version cannot be used with {'--recursive' if recursive else 'several paths'}")
    with connection.open(writes=not dry_run) as client, typo_hints(tree := LiveTree(connection, client), paths[0]):
        znodes = [Znode(paths[0], EMPTY_STAT)] if is_single and not (force or dry_run) else _read(tree, paths, force)
        if recursive:
            znodes = _with_descendants(tree, znodes)
        if any(is_within(connection.server_path(path), SYSTEM) for path in paths):
            from znoded.cli.subtree.tenant_roles import require_policies_kept  # slow to import

            require_policies_kept(tree, dict.fromkeys(each.path for each in znodes))
        undo = None
        if not is_single:
            from znoded.cli.subtree.undo import deletion_undo  # slow to import, and one znode gets no undo

            undo = deletion_undo(tree, znodes, None if paths[1:] else paths[0])
        for path in (path for path, stat, *_ in znodes if not stat and (dry_run or not is_single)):
            warn(f"{path} cannot be read: if it has no children it is deleted, and this identity cannot bring it back")
        writes = tuple(Write(Action.DELETE, znode, REFUSALS, version=version) for znode in reversed(znodes))
        writer = Writer(tree, Plan(writes, repeats=0 if is_single else MAX_REPEATS))
        if dry_run:
            from znoded.cli.znodes.removal_preview import print_plan

            print_plan(tree, writer.plan, recursive, as_json)
            return 0
        with undo.around(writer) if undo else nullcontext():
            writer.run("deleting")
            failed = writer.warn_of_skipped(missing_is_done=force or not is_single)
    if as_json:
        print_json({"deleted": len(writer.changed)})
    if failed and not is_single:
        warn(f"{counted(failed, 'znode')} not deleted")
    return int(bool(failed))


def _read(tree: LiveTree, paths: Sequence[str], force: bool) -> list[Znode]:
    """Read the named znodes. A missing one is refused, since a mistyped space makes two paths of one."""
    found = {znode.path: znode for znode in tree.read(paths)}
    if (missing := next((path for path in paths if path not in found), None)) is not None:
        if not (force or paths[1:]):
            raise NoNodeError
        if not force:
            raise Refusal(f"{missing}: no such znode{missing_hint(tree, missing)}", "--force deletes the others")
        if hint := path_hint(tree, missing):
            warn(f"{missing}: no such znode{hint}")
    return list(found.values())


def _with_descendants(tree: LiveTree, znodes: Sequence[Znode]) -> list[Znode]:
    """Return the subtrees of `znodes` in tree order, without "/"."""
    tops: list[Znode] = []
    for znode in znodes:
        if not (tops and is_within(znode.path, tops[-1].path)):
            tops.append(znode)
    walk = Walk(tree, "/", system=False, label="reading")
    return [znode for znode, _ in walk.starting_at(tops) if znode.path != "/"]
