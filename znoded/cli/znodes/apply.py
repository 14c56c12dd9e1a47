"""`znoded apply`: makes a subtree equal to a directory of files, or to a dump."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from itertools import filterfalse
from typing import Any, BinaryIO, TypeVar, cast

import click

from znoded.cli.connection.kazoo_errors import errors_for
from znoded.cli.connection.options import connection_options, path_argument
from znoded.cli.connection.zk_client import Connection, checked_path
from znoded.cli.output import json_option, print_json, print_line, warn
from znoded.cli.subtree.access_rights import Rights
from znoded.cli.subtree.acl_text import acl_option, lacks_hash, parse_arguments
from znoded.cli.subtree.change import Change, sequence_options, with_near_counters
from znoded.cli.subtree.dump_format import BadDump, Entry, read_dump
from znoded.cli.subtree.footprint import Footprint, only_option
from znoded.cli.subtree.kinds import require_no_ephemeral
from znoded.cli.subtree.limits import require_length, require_target
from znoded.cli.subtree.new_acls import NARROW, WIDEN, AclChooser, Origin, answer_options, as_compared
from znoded.cli.subtree.paths import is_within, tree_order, with_ancestors
from znoded.cli.subtree.plan import Difference, State, compare, stat_of, without_subtrees
from znoded.cli.subtree.plan_text import (
    difference_fields,
    print_changed_lines,
    print_difference,
    summary,
    warn_of_names,
)
from znoded.cli.subtree.present import Present, missing_parents, read_paths, require_outside_system
from znoded.cli.subtree.protected_values import Protected, protected_in, show_option
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import EMPTY_STAT, Znode, report_denied
from znoded.cli.subtree.undo import change_undo
from znoded.cli.subtree.undo_plan import undo_difference
from znoded.cli.znodes.exclusions import Exclusions
from znoded.cli.znodes.source import Entries, Source, exposing_links, is_empty, require_complete, scope_of
from znoded.cli.znodes.source_directory import MOUNT_LINK, read_directory
from znoded.common.acl_rule import Answer, unmasked
from znoded.common.login_schemes import scheme_of
from znoded.common.units import counted
from znoded.jute.stat import Stat

T = TypeVar("T")
#: The exit statuses with --exit-code, which are those of diff.
DIFFERS, FAILED = 1, 2


@contextmanager
def _failure_status() -> Iterator[None]:
    """With --exit-code, give a failure its own exit status, so that a script does not take it for a difference."""
    try:
        yield
    except click.ClickException as error:
        if click.get_current_context().params["exit_code"]:
            vars(error)["exit_code"] = FAILED
        raise


@click.command()
@path_argument()
@click.argument("source", type=click.Path(allow_dash=True, readable=False))
@click.option("--prune", is_flag=True, help="Also delete the znodes that SOURCE lacks.")
@click.option(
    "--delete", "unwanted", metavar="PATH", multiple=True, help="Delete this part of the subtree; repeatable."
)
@click.option("--exclude", "globs", metavar="GLOB", multiple=True, help="Neither write nor delete these; repeatable.")
@click.option("--tracked", is_flag=True, help="Take only the files that git tracks.")
@click.option("--assume-complete", is_flag=True, help="Take an incomplete SOURCE as it is, instead of refusing.")
@click.option("--allow-empty", is_flag=True, help="Let --prune delete everything for an empty SOURCE.")
@acl_option("For new znodes, in place of their parent's ACL; repeatable.")
@answer_options
@click.option("--skip-denied", is_flag=True, help="Leave what cannot be read as it is, instead of refusing.")
@only_option
@sequence_options
@click.option("-n", "--dry-run", is_flag=True, help="Only show the difference.")
@click.option("--exit-code", is_flag=True, help="With --dry-run: exit with 1 for a difference, and 2 for a failure.")
@show_option
@json_option
@_failure_status()
@connection_options
def apply(
    connection: Connection,
    path: str,
    source: str,
    prune: bool,
    unwanted: Sequence[str],
    globs: Sequence[str],
    tracked: bool,
    assume_complete: bool,
    allow_empty: bool,
    entries: Sequence[str],
    answer: Answer | None,
    skip_denied: bool,
    only: Footprint | None,
    max_sequence_steps: int,
    allow_sequence_reuse: bool,
    dry_run: bool,
    exit_code: bool,
    show_values: bool,
    as_json: bool,
) -> int:
    """Make a subtree equal to a directory of files or to a dump. If SOURCE is `-`, read a dump from standard input."""
    if exit_code and not dry_run:
        raise click.UsageError("--exit-code needs --dry-run")
    prefix = path.rstrip("/")
    require_target(connection.chroot + prefix)
    if only and (prune or unwanted or globs or entries):
        raise click.UsageError("--only cannot be used with --prune, --delete, --exclude or --acl")
    exclusions = Exclusions(path, globs, source)
    content = _read_source(source, path, exclusions, tracked, assume_complete, is_undo=bool(only))
    require_target(connection.chroot + prefix, len(content.entries))
    new_acl, undo = parse_arguments(entries), None
    deleted = set(map(checked_path, unwanted))
    if not all(is_within(each, path) for each in deleted):
        raise click.UsageError(f"--delete takes paths in {path}")
    if not (assume_complete or only):  # an undo's dump has only the znodes that were changed
        require_complete(content, "the dump" if source == "-" else source, deleted)
    for each in content.entries:
        require_outside_system(connection, each, "write to")
    with connection.open(writes=not dry_run) as client, errors_for(path):
        present = Present(connection, client)
        parents, above = missing_parents(present.live, path)
        origin = content.dump and Origin.of_dump(content.dump, path, connection, present.roles)
        if only:
            listed, denied, extra = content.entries, [], list[str]()
            difference = _undo_difference(present, only, path, listed, skip_denied, answer)
        else:
            before = present.read(path)
            report_denied(present.live, denied := [each for each in before if not before[each].stat])
            listed, now, spared, extra = scope_of(content, before, exclusions, deleted, prune=prune)
            require_no_ephemeral(listed, now)
            chooser = AclChooser(present.live, present.roles, origin or Origin(path, ""), answer, "give --acl")
            wanted = _wanted_state(dict.fromkeys(parents) | listed, now, above, new_acl, present.rights, chooser)
            difference = compare(wanted, now, skip_denied=skip_denied)
            difference = replace(difference, left={**difference.left, **spared})
            if prune and difference.deleted and not allow_empty and is_empty(listed, path):
                count = counted(len(difference.deleted), "znode")
                raise Refusal(f"{source} is empty, so --prune would delete {count}", "--allow-empty allows that")
            if answer is not Answer.WIDEN:
                _require_no_exposure(content, before, difference)
            warn_of_names("warning: these patterns of --exclude match no file and no znode", exclusions.unmatched)
            _warn_of_secrets(content, before, extra)
        if difference.is_move or any(entry and entry.next_sequence for entry in listed.values()):
            difference = with_near_counters(difference, max_sequence_steps, allow_sequence_reuse)
        change = Change(present, difference, path, above, is_dry_run=dry_run)
        protected = protected_in(present, difference, origin, is_shown=show_values)
        if not as_json:
            _print_plan(difference, protected, change, f"dry run: {path}" if dry_run else path, extra)
        if not dry_run:
            undo = change_undo(present, difference, change.plan, protected)
            change.write("applying", undo, "once the cause is mended, repeat the command to do the rest")
    if as_json:
        outcome: dict[str, object] = {"dry_run": dry_run, "changed": bool(change.plan), "atomic": change.is_atomic}
        outcome |= {"undo": undo and undo.command, **difference_fields(difference, protected)}
        print_json({"path": path, **outcome, "extra": extra, "denied": denied, "ignored": content.ignored})
    return DIFFERS if exit_code and change.plan else 0


def _print_plan(
    difference: Difference, protected: Protected, change: Change, subject: str, extra: Sequence[str]
) -> None:
    print_difference(difference, protected)
    print_changed_lines(difference, protected)
    how = "in one transaction" if change.is_atomic else "in several steps"
    left = ", but for what is left" if difference.left else ""
    print_line(f"{subject}: {summary(difference)}, {how}" if change.plan else f"{subject}: nothing to do{left}")
    sys.stdout.flush()
    if extra:
        warn(f"--prune would delete what the source lacks: {counted(len(extra), 'znode')}, such as {extra[0]}")


def _read_source(
    source: str, root: str, exclusions: Exclusions, tracked: bool, assume_complete: bool, *, is_undo: bool
) -> Source:
    """Read a directory or a `znoded dump` file as znodes under `root`. `tracked` takes only files that git tracks."""
    if source != "-" and os.path.isdir(source):
        return read_directory(source, root, exclusions, tracked_only=tracked, assume_complete=assume_complete)
    if tracked:
        raise Refusal(f"'{source}' is not a directory", "--tracked needs one in a git repository")
    return _read_dump(source, root, exclusions, is_undo)


def _read_dump(source: str, root: str, exclusions: Exclusions, is_undo: bool) -> Source:
    try:
        with click.open_file(source, "rb") as file:
            dump = read_dump(cast(BinaryIO, file), is_undo=is_undo)
    except (BadDump, OSError) as error:
        reason = getattr(error, "strerror", error)
        raise Refusal(f"'{source}': {reason}", "SOURCE is a directory or a dump") from error

    require_length(root, len(dump.entries) + len(dump.implied))

    def at_root(by_path: Mapping[str, T]) -> dict[str, T]:
        moved = ((root.rstrip("/") + path or "/", by_path[path]) for path in sorted(by_path, key=tree_order))
        return {path: each for path, each in moved if not exclusions.covers(path)}

    found = dict.fromkeys(["", *dump.implied]) | {each.path: each for each in dump.entries if not each.is_ephemeral}
    gaps = dict.fromkeys(dump.denied, "left out by dump --skip-denied")
    if dump.is_partial:
        gaps[""] = "a partial dump: if a command saved it, run the command that was printed with it"
    return Source(at_root(found), at_root(gaps), dump=dump)


def _require_no_exposure(content: Source, before: State, difference: Difference) -> None:
    """Raise Refusal if a link would store the value of a protected znode under a more open ACL."""
    written = {*difference.created, *difference.values}
    for path, protected in exposing_links(content, before, difference.then):
        if path in written:
            reason = f"{path} is the same file as {protected}, and would show that value to more readers"
            raise Refusal(reason, f"--exclude leaves it out, and {WIDEN} writes it")


def _warn_of_secrets(content: Source, before: State, extra: Sequence[str]) -> None:
    """Name the files that git ignores, and the znodes that may hold secrets which are not part of the source."""
    warn_of_names("git ignores these, so they are left out", content.ignored)
    warn_of_names(
        "warning: the znodes of these ignored files exist, and only --delete removes them",
        [path for path in content.ignored if path in before],
    )
    warn_of_names(
        "warning: these and their dated siblings are old copies of a mounted volume's values, "
        "which --prune or --delete removes",
        [path for path in extra if path.endswith(f"/{MOUNT_LINK}")],
    )


def _undo_difference(
    present: Present, only: Footprint, root: str, saved: Entries, skip_denied: bool, answer: Answer | None
) -> Difference:
    """Return the changes that undo the earlier command recorded in `only`, using the old znodes that it `saved`."""
    only.require_same_tree(present.live.connection)
    old = {
        path: Znode(path, _stat(EMPTY_STAT, each), each.value, each.acl, each.kind)
        for path, each in saved.items()
        if each
    }
    now = read_paths(present.live, root, with_ancestors(only.paths_to_read))
    for path, znode in old.items():
        if acl := unmasked(znode.acl, present.rights.caller):
            old[path] = znode._replace(acl=acl)
        elif znode.acl:
            if path not in now and answer is not Answer.NARROW:
                exact = f"on znoded, the superuser's `revert --deleted-only --to {only.revision}` restores them"
                reason = f"{path}: the undo lacks the password hashes in its ACL, so their users would lose access"
                raise Refusal(reason, f"{NARROW} puts your identity in their place; {exact}")
            old[path] = znode._replace(acl=[*filterfalse(lacks_hash, znode.acl), *present.rights.own_entries()])
    return replace(undo_difference(only, root, old, now, present.rights, skip_denied=skip_denied), restores=True)


def _wanted_state(
    entries: Entries, now: State, above: Znode | None, new_acl: Sequence[Any], rights: Rights, chooser: AclChooser
) -> State:
    """Return the znodes as they should be after `apply` has written `entries`.

    What an entry omits is kept from the existing znode. A new znode gets `new_acl` if given, or else its parent's ACL.
    """
    entries = without_subtrees(entries, {path for path, znode in now.items() if not znode.stat})
    given = {path: rights.resolved(entry.acl) if entry and entry.acl else () for path, entry in entries.items()}
    existing = as_compared(now, given) | ({above.path: above} if above else {})
    acls = chooser.choose(given, existing, now, default=rights.resolved(new_acl))
    wanted: dict[str, Znode] = {}
    for path, entry in entries.items():
        znode = now.get(path) or Znode(path, EMPTY_STAT, b"")
        kind = znode.kind if entry is None or entry.kind is None else entry.kind
        znode = znode._replace(acl=acls.get(path, znode.acl), kind=kind)
        for _, (scheme, name) in znode.acl:
            if (is_valid := scheme_of(scheme.encode()).is_valid) and not is_valid((name or "").encode()):
                raise Refusal(f"{path}: '{name}' is no valid id of the ACL scheme {scheme}")
        wanted[path] = znode._replace(stat=_stat(stat_of(znode), entry), value=(entry or znode).value)
    return wanted


def _stat(stat: Stat, entry: Entry | None) -> Stat:
    """Return `stat` as that of a persistent znode with the sequence counter of `entry`."""
    counter = entry.next_sequence if entry else 0
    return stat._replace(cversion=counter, num_children=counter, ephemeral_owner=0)
