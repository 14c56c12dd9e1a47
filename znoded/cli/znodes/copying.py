"""`znoded cp` and `mv`: copy or move a znode or a subtree."""

from __future__ import annotations

from functools import partial

import click
from kazoo.exceptions import NoAuthError, NoNodeError

from znoded.cli.connection.kazoo_errors import failure
from znoded.cli.connection.options import connection_options, path_argument
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import json_option, print_json, stacked, warn
from znoded.cli.subtree.change import ALLOW_REUSE, Change, sequence_options, with_near_counters
from znoded.cli.subtree.kinds import require_no_ephemeral
from znoded.cli.subtree.limits import require_target
from znoded.cli.subtree.new_acls import AclChooser, Origin, answer_options, as_compared
from znoded.cli.subtree.parent_acl import CREATE_FIRST
from znoded.cli.subtree.paths import is_within
from znoded.cli.subtree.plan import AUTH_ADVICE, Difference, State, compare, stat_of, with_counters
from znoded.cli.subtree.plan_text import print_difference
from znoded.cli.subtree.present import Present, missing_parents, require_outside_system, warn_if_forbidden
from znoded.cli.subtree.protected_values import Protected, protected_in, show_option
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import EMPTY_STAT, Znode, report_denied, typo_hints
from znoded.cli.subtree.undo import Undo, change_undo
from znoded.cli.subtree.writes import MAX_SEQUENCE_STEPS
from znoded.common.acl_rule import Answer
from znoded.common.units import counted
from znoded.jute.ops import Perm

_BY_COPY = "`znoded cp -r` and then `znoded rm -r` move it in several steps"

_shared_options = stacked(
    path_argument(name="source", metavar="FROM"),
    path_argument(name="target", metavar="TO"),
    click.option("--overwrite", is_flag=True, help="Replace the znodes that exist. Other children of TO stay."),
    answer_options,
    click.option("-n", "--dry-run", is_flag=True, help="Only show the changes."),
    show_option,
    json_option,
    connection_options,
)


@click.command()
@click.option("-r", "-R", "--recursive", is_flag=True, help="Copy the whole subtree, but for its ephemerals.")
@click.option("--no-children", is_flag=True, help="Copy only the znode itself, although it has children.")
@sequence_options
@_shared_options
def cp(
    connection: Connection,
    source: str,
    target: str,
    recursive: bool,
    no_children: bool,
    max_sequence_steps: int,
    allow_sequence_reuse: bool,
    overwrite: bool,
    answer: Answer | None,
    dry_run: bool,
    show_values: bool,
    as_json: bool,
) -> None:
    """Copy a znode or a subtree, with values and ACLs. TO is the path of the copy, not of its parent."""
    if recursive and no_children:
        raise click.UsageError("give only one of --recursive and --no-children")
    if source == target or (recursive and (is_within(target, source) or is_within(source, target))):
        raise Refusal(f"{source} and {target} overlap", "use `znoded dump` and `znoded load`")
    require_target(connection.chroot + target)
    origin = Origin(target, connection.server_path(source))
    with connection.open(writes=not dry_run) as client:
        present, depth, undo = Present(connection, client), None if recursive else 0, None
        originals = _read_source(present, source, depth)
        if stat_of(originals[source]).ephemeral_owner:
            raise Refusal(f"{source} is ephemeral", "`znoded get` and `znoded create` copy its value")
        if stat_of(originals[source]).num_children and not (recursive or no_children):
            raise Refusal(f"{source} has children", "-r copies them too, and --no-children only the znode")
        existing = present.read(target, depth)
        copies, replaced = _copies(connection, originals, source, target, existing, overwrite)
        difference, above = _difference(present, origin, copies, replaced, answer)
        protected = (
            protected_in(present, difference, origin, is_shown=show_values) if dry_run or replaced else Protected()
        )
        if recursive or not stat_of(originals[source]).num_children:
            difference = with_near_counters(difference, max_sequence_steps, allow_sequence_reuse)
        change = Change(present, difference, target, above, is_dry_run=dry_run)
        if skipped := len(originals) - len(copies):
            warn(f"{counted(skipped, 'ephemeral znode')} left out")
        if not dry_run:
            undo = change_undo(present, difference, change.plan, protected) if replaced else None
            change.write("copying", undo, "once the cause is mended, repeat the command with --overwrite")
    _report(difference, protected, dry_run, undo, as_json, atomic=change.is_atomic, skipped_ephemeral=skipped)


@click.command()
@click.option(ALLOW_REUSE, is_flag=True, help="Do not keep sequence counters, so their numbers repeat.")
@_shared_options
def mv(
    connection: Connection,
    source: str,
    target: str,
    allow_sequence_reuse: bool,
    overwrite: bool,
    answer: Answer | None,
    dry_run: bool,
    show_values: bool,
    as_json: bool,
) -> None:
    """Move a subtree in one transaction, with values and ACLs. TO is its new path, not its new parent."""
    if is_within(target, source) or is_within(source, target):
        raise Refusal(f"{source} and {target} overlap", "TO is the whole new path, and lies outside FROM")
    require_outside_system(connection, source, "move")
    require_target(connection.chroot + target)
    origin = Origin(target, connection.server_path(source))
    with connection.open(writes=not dry_run) as client:
        present, undo = Present(connection, client), None
        originals = _read_source(present, source, None)
        for path, znode in originals.items():
            if stat_of(znode).ephemeral_owner:
                raise Refusal(f"{path} is ephemeral, and belongs to its session", "stop its client first")
        copies, replaced = _copies(connection, originals, source, target, present.read(target), overwrite)
        # Clear `kind`, so that a container that vanishes meanwhile is a conflict like any other znode.
        now = {path: znode._replace(kind=None) for path, znode in originals.items()} | replaced
        (difference, above), far = _difference(present, origin, copies, now, answer, is_move=True), dict[str, int]()
        protected = protected_in(present, difference, origin, is_shown=show_values)
        if not allow_sequence_reuse:
            difference, far = with_counters(difference, {}, MAX_SEQUENCE_STEPS)
        steps = sum(map(len, difference.counters.values())) + sum(far.values())
        plan_change = partial(Change, present, difference, target, None, is_dry_run=dry_run)
        if steps > MAX_SEQUENCE_STEPS or not (change := plan_change()).fits:
            counters = f"; {ALLOW_REUSE} saves {counted(steps, 'step')} of sequence counters" if steps else ""
            raise Refusal(f"{source} is too large for one multi", _BY_COPY + counters)
        for path in (*difference.acls, *change.plan.temporary):
            raise Refusal(f"the ACL of {path} would have to be set, which a multi cannot do", _BY_COPY)
        if dry_run:
            warn_if_forbidden(present.rights, missing_parents(present.live, source)[1], Perm.DELETE)
            warn_if_forbidden(present.rights, None if target in replaced else above, Perm.CREATE)
        else:
            try:
                undo = change_undo(present, difference, change.plan, protected, moved=(source, target))
            except OSError as error:
                warn(f"no undo can be saved in a temporary file: {error.strerror}")
            change.write("moving", undo, f"check {source} and {target}")
    _report(difference, protected, dry_run, undo, as_json, deleted=len(difference.deleted), atomic=True)


def _read_source(present: Present, root: str, depth: int | None) -> State:
    """Read the subtree to copy or move. If any znodes are unreadable, list them and raise Refusal."""
    with typo_hints(present.live, root):
        if not (found := present.read(root, depth, consistent=True)):
            raise NoNodeError
    if report_denied(present.live, denied := [path for path in found if not found[path].stat]):
        raise Refusal(
            f"{counted(len(denied), 'znode')} cannot be read",
            f"{AUTH_ADVICE}, or use `dump` and `load` with --skip-denied",
        )
    return found


def _difference(
    present: Present, origin: Origin, copies: State, now: State, answer: Answer | None, *, is_move: bool = False
) -> tuple[Difference, Znode | None]:
    """Return the changes from `now` to `copies` and their missing parents, and the znode above if it is readable."""
    missing, above = missing_parents(present.live, origin.target)
    wanted = {**{path: Znode(path, EMPTY_STAT, b"") for path in missing}, **copies}
    chooser = AclChooser(present.live, present.roles, origin, answer, CREATE_FIRST)
    given = {path: znode.acl for path, znode in wanted.items()}
    existing = as_compared(now, given) | ({above.path: above} if above else {})
    acls = chooser.choose(given, existing, now, is_exact=is_move)
    wanted |= {path: wanted[path]._replace(acl=acl) for path, acl in acls.items() if acl != given[path]}
    difference = compare(wanted, now, skip_denied=True)
    for path, reason in difference.left.items():
        raise Refusal(f"{path}: {reason}", AUTH_ADVICE)
    return difference, above


def _copies(
    connection: Connection, originals: State, source: str, target: str, existing: State, overwrite: bool
) -> tuple[dict[str, Znode], dict[str, Znode]]:
    """Return (copies to write under `target`, `existing` znodes that they replace), by path. Ephemerals are skipped."""
    require_outside_system(connection, target, "write to")
    require_target(connection.chroot + target, len(originals))
    if existing and not existing[target].stat:
        raise failure(target, NoAuthError())
    if existing and not overwrite:
        raise Refusal(f"{target} exists already", "give the whole new path, or --overwrite")
    moved = (Znode(target + path[len(source) :], *each[1:]) for path, each in originals.items())
    copies = {each.path: each for each in moved if not stat_of(each).ephemeral_owner}
    replaced = {path: znode for path, znode in existing.items() if path in copies}
    require_no_ephemeral(copies, existing)
    return copies, replaced


def _report(
    difference: Difference, protected: Protected, is_dry_run: bool, undo: Undo | None, as_json: bool, **fields: object
) -> None:
    if as_json:
        counts = {"created": len(difference.created), "overwritten": len({*difference.values, *difference.acls})}
        print_json({**counts, **fields, "undo": undo and undo.command, "dry_run": is_dry_run})
    elif is_dry_run:
        print_difference(difference, protected)
