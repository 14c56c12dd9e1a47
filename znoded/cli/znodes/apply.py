"""`znoded apply`: makes a subtree equal to a directory of files, or to a dump."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping, Sequence
from typing import Any, BinaryIO, cast

import click

from znoded.cli.connection.options import path_argument, session_options
from znoded.cli.connection.zk_client import Connection, about, checked_path
from znoded.cli.output import json_option, print_json, print_line, warn
from znoded.cli.subtree.access_rights import Rights
from znoded.cli.subtree.acl_text import parse_arguments
from znoded.cli.subtree.change import BLANK_STAT, Change, Present, keep_near_counters, named_denied
from znoded.cli.subtree.dump_format import BadDump, Entry, read_dump
from znoded.cli.subtree.plan import Difference, Refusal, State, hides_hashes, stat_of, without_subtrees
from znoded.cli.subtree.plan_text import difference_fields, print_changed_lines, print_difference, summary
from znoded.cli.subtree.tree_reader import Znode, is_within, parent_path, require_outside_system
from znoded.cli.znodes.load import sequence_steps_option
from znoded.cli.znodes.source_directory import GIT, read_directory
from znoded.login_schemes import scheme_of
from znoded.units import counted

#: By path, parents first. None is a znode that must exist, with any value.
Source = Mapping[str, Entry | None]


@click.command()
@path_argument()
@click.argument("source", type=click.Path(allow_dash=True, readable=False))
@click.option("--prune", is_flag=True, help="Also delete the znodes that SOURCE lacks.")
@click.option(
    "--delete", "unwanted", metavar="PATH", multiple=True, help="Delete this part of the subtree; repeatable."
)
@click.option("--allow-empty", is_flag=True, help="Let --prune delete everything for an empty SOURCE.")
@click.option(
    "--acl",
    "entries",
    metavar="SCHEME:ID:PERMISSIONS",
    multiple=True,
    help="For new znodes, in place of their parent's ACL; repeatable.",
)
@click.option("--skip-denied", is_flag=True, help="Leave what cannot be read as it is, instead of refusing.")
@sequence_steps_option
@click.option("-n", "--dry-run", is_flag=True, help="Only show the difference.")
@json_option
@session_options
def apply(
    connection: Connection,
    path: str,
    source: str,
    prune: bool,
    unwanted: Sequence[str],
    allow_empty: bool,
    entries: Sequence[str],
    skip_denied: bool,
    max_sequence_steps: int,
    dry_run: bool,
    as_json: bool,
) -> None:
    """Make a subtree equal to a directory of files or to a dump. SOURCE - reads a dump from standard input."""
    given, new_acl, undo = _read_source(source, path), parse_arguments(entries), None
    deleted = set(map(checked_path, unwanted))
    if not all(is_within(each, path) for each in deleted):
        raise click.UsageError(f"--delete takes paths in {path}")
    for each in given:
        require_outside_system(connection, each, "write to")
    with connection.open(writes=not dry_run) as client, about(path):
        present = Present(connection, client)
        before, (parents, above) = present.read(path), present.parents(path)
        denied = named_denied(before)
        given, staying = without_subtrees(given, deleted), without_subtrees(before, deleted)
        now = {each: znode for each, znode in before.items() if prune or each in given or each not in staying}
        wanted = _wanted(dict.fromkeys(parents) | given, now, above, new_acl, present.rights)
        difference = Difference(wanted, now, skip_denied=skip_denied)
        if prune and difference.deleted and not allow_empty and _is_empty(given, path):
            count = counted(len(difference.deleted), "znode")
            raise Refusal(f"{source} is empty, so --prune would delete {count}", "--allow-empty allows that")
        if any(entry and entry.next_sequence for entry in given.values()):
            keep_near_counters(difference, max_sequence_steps)
        change = Change(present, difference, path, above)
        extra = [
            each for each, znode in before.items() if each not in now and znode.stat and not znode.stat.ephemeral_owner
        ]
        if not as_json:
            print_difference(difference)
            print_changed_lines(difference)
            how = "in one transaction" if change.is_atomic else "in several steps"
            left = ", but for what is left" if difference.left else ""
            headline = f"{summary(difference)}, {how}" if change.plan else f"nothing to do{left}"
            print_line(f"{'dry run: ' if dry_run else ''}{path}: {headline}")
            sys.stdout.flush()
            if extra:
                warn(f"--prune would delete what the source lacks: {counted(len(extra), 'znode')}, such as {extra[0]}")
        if not dry_run:
            undo = change.print_undo(bool(denied))
            change.write("applying", "once the cause is mended, repeat the command to do the rest")
    if as_json:
        outcome = {"dry_run": dry_run, "changed": bool(change.plan), "atomic": change.is_atomic, "undo": undo}
        print_json({"path": path, **outcome, **difference_fields(difference), "extra": extra, "denied": denied})


def _read_source(source: str, root: str) -> dict[str, Entry | None]:
    """Read all of the source, and put it at `root`."""
    if source != "-" and os.path.isdir(source):
        found = read_directory(source)
    else:
        try:
            with click.open_file(source, "rb") as file:
                found = {each.path: each for each in read_dump(cast(BinaryIO, file)) if not each.is_ephemeral}
        except (BadDump, OSError) as error:
            raise Refusal(
                f"'{source}': {getattr(error, 'strerror', error)}", "SOURCE is a directory or a dump"
            ) from error
    found.setdefault("", None)
    for path in list(found):  # a dump may leave out parents
        while (path := path.rpartition("/")[0]) not in found:
            found[path] = None
    return {root.rstrip("/") + path or "/": found[path] for path in sorted(found, key=lambda each: each.split("/"))}


def _is_empty(given: Source, root: str) -> bool:
    """Whether there is nothing but directories and git's own files, such as .gitkeep."""
    return all(entry is None or path == root or f"/{GIT}" in entry.path for path, entry in given.items())


def _wanted(given: Source, now: State, above: Znode | None, new_acl: Sequence[Any], rights: Rights) -> State:
    """Complete the source: a znode keeps what the source does not say, and a new one gets its parent's ACL."""
    wanted: dict[str, Znode] = {}
    unreadable = {path for path, znode in now.items() if not znode.stat}
    for path, entry in given.items():
        if path in unreadable or parent_path(path) in unreadable:
            unreadable.add(path)
            continue
        znode = now.get(path) or Znode(path, BLANK_STAT, b"", new_acl)
        acl = rights.resolved(entry.acl if entry and entry.acl else znode.acl)
        if not acl:
            if (parent := wanted.get(parent_path(path), above)) is None or hides_hashes(parent):
                raise Refusal(
                    f"{path} would get its parent's ACL, which this identity may not read whole", "give --acl"
                )
            acl = list(parent.acl)
        for _, (scheme, name) in acl:
            if (is_valid := scheme_of(scheme.encode()).is_valid) and not is_valid((name or "").encode()):
                raise Refusal(f"{path}: '{name}' is no valid id of the ACL scheme {scheme}")
        counter = entry.next_sequence if entry else 0
        stat = stat_of(znode)._replace(cversion=counter, num_children=counter, ephemeral_owner=0)
        wanted[path] = znode._replace(stat=stat, value=(entry or znode).value, acl=acl)
    return wanted
