"""`znoded acl`: shows or replaces the ACL of a znode."""

from __future__ import annotations

from collections.abc import Sequence

import click

from znoded.cli.connection.options import path_argument
from znoded.cli.connection.repeats import MAX_REPEATS
from znoded.cli.output import json_option, print_json, print_table
from znoded.cli.subtree.acl_text import entry_texts, parse_arguments
from znoded.cli.subtree.reader_options import reader_options
from znoded.cli.subtree.tree_reader import LiveTree, TreeReader, Znode, read_one, report_denied
from znoded.cli.subtree.walk import Walk
from znoded.cli.subtree.writer import Writer
from znoded.cli.subtree.writes import REFUSALS, Action, Plan, Write


@click.command()
@path_argument()
@click.argument("entries", metavar="[SCHEME:ID:PERMISSIONS]...", nargs=-1)
@click.option("-r", "-R", "--recursive", is_flag=True, help="The whole subtree.")
@click.option("--version", type=click.IntRange(0, 2**31 - 1), help="Set it only if the znode's aversion is this.")
@json_option
@reader_options
def acl(
    tree: TreeReader, path: str, entries: Sequence[str], recursive: bool, version: int | None, as_json: bool
) -> int:
    """Show the ACL of a znode, or replace it by the given entries, such as world:anyone:r auth::cdrwa."""
    if version is not None and (recursive or not entries):
        raise click.ClickException("--version needs new entries, and cannot be used with --recursive")
    if not entries:
        return _show(tree, path, recursive, as_json)
    if not isinstance(tree, LiveTree):
        raise click.ClickException("--at only reads: the past cannot be changed")
    new = parse_arguments(entries)
    tree.connection.before_write()
    walk = Walk(tree, path, system=False, label="reading")
    znodes = [znode for znode, _ in walk] if recursive else [Znode(path, None)]
    expected = -1 if version is None else version
    writes = tuple(
        Write(Action.SET_ACL, Znode(each.path, each.stat, acl=new), REFUSALS, version=expected) for each in znodes[::-1]
    )
    writer = Writer(tree, Plan(writes, repeats=MAX_REPEATS if recursive else 0))
    writer.run("setting ACLs")
    failed = writer.warn_of_skipped(missing_is_done=recursive)
    if as_json:
        print_json({"changed": len(writer.changed)})
    return report_denied(tree, [each for each in walk.denied if each not in writer.skipped]) or int(bool(failed))


def _show(tree: TreeReader, path: str, recursive: bool, as_json: bool) -> int:
    walk = Walk(tree, path, full=True, label="reading")
    znodes = (znode for znode, _ in walk) if recursive else [read_one(tree, path, full=True)[0]]
    acls = {znode.path: entry_texts(znode.acl) for znode in znodes if znode.stat}
    if as_json:
        print_json(acls if recursive else acls[path])
    elif recursive:
        print_table(("PATH", "ENTRY"), ((each, entry) for each, entries in acls.items() for entry in entries))
    else:
        print_table((), ([entry] for entry in acls[path]))
    return report_denied(tree, walk.denied)
