"""`znoded revert`: puts a subtree back as it was at a revision, or as it is in a backup."""

from __future__ import annotations

import json
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import click
from kazoo.handlers.threading import KazooTimeoutError

from znoded.admin.responses.znodes import COUNTERS
from znoded.cli.backup.source import BackupSource, source_options
from znoded.cli.connection.admin_access import when_available
from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.kazoo_errors import CONNECTION_LOST, RequestFailed, errors_for
from znoded.cli.connection.options import connection_options, given_flags, path_argument
from znoded.cli.connection.zk_client import Connection
from znoded.cli.history.deletions import Deletions, hint_with_deleted
from znoded.cli.output import is_terminal, json_option, print_json, print_line, printable, warn
from znoded.cli.subtree.change import ALLOW_REUSE, Change, check_far_counters, refuse_reuse, sequence_options
from znoded.cli.subtree.dump_format import temporary_dump
from znoded.cli.subtree.footprint import Footprint, only_arguments, only_option
from znoded.cli.subtree.history_limit import HistoryLimit, revert_bytes
from znoded.cli.subtree.kinds import require_no_ephemeral, require_same_kinds
from znoded.cli.subtree.moment import FORMS, Moment, MomentType
from znoded.cli.subtree.new_acls import FLAGS, AclChooser, Origin, answer_options
from znoded.cli.subtree.parent_acl import CREATE_FIRST, surroundings
from znoded.cli.subtree.past_tree import PastTree
from znoded.cli.subtree.paths import common_root, parent_path, with_ancestors
from znoded.cli.subtree.plan import AUTH_ADVICE, Difference, State, compare, stat_of, with_counters
from znoded.cli.subtree.plan_text import difference_fields, print_difference, summary
from znoded.cli.subtree.present import Present, read_paths, read_subtree, require_outside_system
from znoded.cli.subtree.protected_values import protected_in, show_option
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.revisions import BeyondHistory, Point, history_reach, point_of
from znoded.cli.subtree.tenant_roles import TenantRoles
from znoded.cli.subtree.tree_reader import LiveTree, TreeReader, missing_hint, missing_levels
from znoded.cli.subtree.undo import Undo, command_line, print_command
from znoded.cli.subtree.undo_plan import only_deleted, undo_difference
from znoded.cli.subtree.writes import MAX_SEQUENCE_STEPS
from znoded.common.acl_rule import Answer
from znoded.common.acls import is_open
from znoded.common.lock_queue import sequence_of
from znoded.common.platforms import require_posix
from znoded.common.units import counted
from znoded.tree.znode import created_count

#: The maximum size of the paths in one request for counters. The admin listener accepts a body of 64 KiB.
PATHS_BYTES = 60_000
ALLOW_OTHER_CLUSTER = "--allow-other-cluster"


@dataclass(frozen=True)
class _Options:
    """The arguments of `znoded revert`."""

    path: str
    to: Moment | None
    backup: str | None
    identity: str | None
    s3_endpoint: str | None
    allow_other_cluster: bool
    deleted_only: bool
    only: Footprint | None
    answer: Answer | None
    yes: bool
    dry_run: bool
    show_values: bool
    skip_denied: bool
    max_sequence_steps: int
    allow_sequence_reuse: bool
    as_json: bool


class _Source(NamedTuple):
    """Where the old state is: a revision of the history, or a backup. `arguments` select it on a command line."""

    tree: TreeReader
    point: Point
    name: str
    arguments: Sequence[str]
    #: The id of the cluster that a backup was taken from.
    cluster_id: str = ""


@click.command()
@path_argument()
@click.option("--to", type=MomentType(), help=f"The point in the history: {FORMS}.")
@click.option("--from-backup", "backup", metavar="FILE", help="Anything that `znoded restore` takes.")
@source_options
@click.option(ALLOW_OTHER_CLUSTER, is_flag=True, help="Accept a backup with another cluster id.")
@click.option("--deleted-only", is_flag=True, help="Only bring back the znodes deleted since, as they last were.")
@only_option
@answer_options
@click.option("-y", "--yes", is_flag=True, help="Do not ask.")
@click.option("-n", "--dry-run", is_flag=True, help="Only show the difference.")
@show_option
@click.option("--skip-denied", is_flag=True, help="Leave what cannot be read as it is, instead of refusing.")
@sequence_options
@json_option
@connection_options
def revert(connection: Connection, **given: Any) -> None:
    """Put a subtree back as it was, from the history or from a backup. It shows the difference, and asks."""
    options = _Options(**given)
    if (options.to is None) == (options.backup is None):
        raise click.UsageError("give either --to or --from-backup")
    if options.backup is None and (options.identity or options.s3_endpoint or options.allow_other_cluster):
        raise click.UsageError(f"--identity, --s3-endpoint and {ALLOW_OTHER_CLUSTER} need --from-backup")
    if options.as_json and not (options.yes or options.dry_run):
        raise click.UsageError("--json needs --yes or --dry-run")
    require_outside_system(connection, options.path, "revert")
    connection.check()
    backup, run = None if options.backup is None else _read_backup(connection, options.backup, options), None
    try:
        with connection.open(writes=not options.dry_run) as client, errors_for(options.path):
            with _before_the_first_write(connection.admin):
                run = _Revert(LiveTree(connection, client), options, backup)
            run.carry_out()
    except RequestFailed as failed:
        message = failed.message if run and run.has_begun else f"{failed.cause}; nothing was changed"
        if connection.token_dir and isinstance(failed.error, (*CONNECTION_LOST, KazooTimeoutError)):
            message += "; if this member stays down, repeat the command on another, with its --data-dir"
        raise click.ClickException(message) from failed
    run.report()


def _read_backup(connection: Connection, place: str, options: _Options) -> _Source:
    require_posix("znoded revert --from-backup")
    from znoded.cli.backup.znodes import BackupTree

    tree = BackupTree(connection, BackupSource(place, options.identity, options.s3_endpoint))
    arguments = ["--from-backup", "-" if place == "-" else tree.place]
    arguments += ["--identity", options.identity] if options.identity else []
    arguments += ["--s3-endpoint", options.s3_endpoint] if options.s3_endpoint else []
    arguments += [ALLOW_OTHER_CLUSTER] * options.allow_other_cluster
    point = Point(tree.revision, when=f" (revision {tree.revision})")
    return _Source(tree, point, tree.name, arguments, tree.cluster_id)


class _Revert:
    """One run of `znoded revert`. Creating it reads both states and compares them."""

    def __init__(self, live: LiveTree, options: _Options, backup: _Source | None) -> None:
        self._live, self._options = live, options
        connection = self._connection = live.connection
        self._past = partial(PastTree, connection, connection.admin, own_hash=True)
        when_available(connection, partial(connection.require_same_cluster, live.client))
        if options.only:
            options.only.require_same_tree(connection)
        if backup and backup.cluster_id not in ("", connection.cluster.cluster_id) and not options.allow_other_cluster:
            which = f"{backup.name} is of cluster {backup.cluster_id}, and this is {_cluster_name(connection)}"
            advice = f"if that is intended, as after a restore or a recovery, give {ALLOW_OTHER_CLUSTER}"
            raise Refusal(f"different clusters: {which}", advice)
        self._source = backup or self._find_revision()
        self._present = Present(connection, live.client)
        self._origin = Origin("/", connection.server_path("/"))
        if backup:
            roles = TenantRoles(backup.tree).in_subtree(connection.server_path(options.path))
            self._origin = self._origin._replace(
                roles=roles, is_here=backup.cluster_id == connection.cluster.cluster_id
            )
        self._then, self._now, difference = self._compare()
        if not options.only:  # an undo leaves what would be there without the command
            difference = self._with_acls(difference)
        self._difference = _with_counters(connection, difference, self._source.point.revision, options)
        self._protected = protected_in(self._present, difference, self._origin, is_shown=options.show_values)
        self._undo: Undo | None = None
        self.has_begun = False

    def _find_revision(self) -> _Source:
        assert self._options.to is not None
        point = when_available(self._connection, partial(point_of, self._connection.admin, self._options.to))
        return _Source(self._past(point.revision), point, f"revision {point.revision}", ["--to", str(point.revision)])

    def _compare(self) -> tuple[State, State, Difference]:
        """Return the old state, the current state, and the changes to make."""
        options, old, present = self._options, self._source.tree, self._past(self._present.revision)
        path, only, skip_denied, rights = options.path, options.only, options.skip_denied, self._present.rights
        if only and not options.deleted_only:
            then: State = read_paths(old, path, with_ancestors([path, *only.paths.difference(only.created)]))
            then = {**then, **read_subtree(old, path)} if only.deletes_all else then
            now: State = read_paths(present, path, with_ancestors([path, *then, *only.paths_to_read]))
            return then, now, undo_difference(only, path, then, now, rights, skip_denied=skip_denied)
        deletions = None
        if options.deleted_only and options.backup is None:
            after, until = self._source.point.revision, self._present.revision
            deletions = Deletions(self._connection, self._connection.admin, after, until)
        then, now = _states(old, deletions, present, path, skip_denied)
        if not options.deleted_only:
            difference = compare(then, now, skip_denied=skip_denied)
            persistent = (each for each, znode in then.items() if znode.stat and not znode.stat.ephemeral_owner)
            require_no_ephemeral(persistent, now)
            require_same_kinds({each: znode.kind for each, znode in difference.then.items()}, difference.now)
            return then, now, difference
        chosen = then
        if only and not only.deletes_all:
            chosen = {each: then[each] for each in with_ancestors(only.deleted) if each in then}
        top = min([path, *chosen], key=len)
        return then, now, only_deleted(chosen, now, top, rights, skip_denied=skip_denied)

    def _with_acls(self, difference: Difference) -> Difference:
        """Return `difference` with the ACLs that the rule chooses for the znodes that get their old ones back."""
        then, now, old = difference.then, difference.now, self._source.tree
        written = {*difference.created, *difference.acls, *difference.values}
        tops = sorted({parent_path(path) for path in difference.created}.difference(difference.created))
        existing = {**now, **{each.path: each for each in self._live.read_acls(filter(None, tops))}}
        closed = [path for path in tops if path in existing and not is_open(existing[path].acl)]
        if "" in tops and (above := surroundings(self._live, self._connection.chroot)[1]):  # the chroot is missing
            existing[""] = above
        given = {each.path: each.acl for each in old.read(closed, full=True) if each.path not in written}
        given |= {path: znode.acl for path, znode in then.items() if path in written}
        chooser = AclChooser(self._live, self._present.roles, self._origin, self._options.answer, CREATE_FIRST)
        acls = chooser.choose(given, existing, written, is_exact=True)
        changed = {path: then[path]._replace(acl=acl) for path, acl in acls.items() if acl != then[path].acl}
        differing = [path for path in difference.acls if path not in changed or set(acls[path]) != set(now[path].acl)]
        differing += (path for path in difference.values if path in changed and path not in difference.acls)
        return replace(difference, then={**then, **changed}, acls=differing)

    def carry_out(self) -> None:
        """Show the difference, ask, and write it. Only the undo of a `mv` is atomic, if it fits into one request."""
        connection, live, options, difference = self._connection, self._live, self._options, self._difference
        path, history = options.path, connection.admin
        parents = live.read([parent_path(min([path, *self._then], key=len)) or "/"], full=True)
        above = next((each for each in parents if each.stat), None)
        restoring, in_steps = replace(difference, restores=True), not difference.is_move
        change = Change(self._present, restoring, path, above, is_dry_run=options.dry_run, in_steps=in_steps)
        if not options.as_json:
            print_difference(difference, self._protected)
            print_line(_headline(difference, bool(change.plan), self._source, options))
        if not (self._then or self._now):
            hint = missing_hint(self._source.tree, path) or hint_with_deleted(connection, history, path)
            warn(f"{path}: no such znode{hint}")
        if options.deleted_only and options.backup is not None:
            warn("a backup lacks the values and znodes that were written after it; --to finds them in the history")
        limit = HistoryLimit(history, revert_bytes(live, change.plan, difference))
        limit.warn_if_too_small()
        if options.dry_run or not change.plan:
            return
        revision = self._present.revision
        if not options.yes:
            _ask(connection)
            with _before_the_first_write(history):
                revision = live.sync()
                if not (options.deleted_only or options.only):  # with these options, the per-write checks suffice
                    _require_unchanged(self._now, _read_again(self._past(revision), live, path))
        self.has_begun = True
        footprint = Footprint.of(difference, self._present.rights, connection, revision)
        top = common_root(footprint.paths or [path])
        is_secret = not footprint.values.keys().isdisjoint(self._protected.paths)
        self._undo = Undo(connection, footprint, top, history.url, limit, "", options.skip_denied, is_secret)
        self._write(change, limit)

    def _write(self, change: Change, limit: HistoryLimit) -> None:
        """Send the writes. If they stop partway, keep the old state, and print the command that does the rest."""
        options, is_history = self._options, self._options.backup is None
        # The history also holds the change that is reverted, which is about as large.
        saved = _save(self._difference, options.path) if is_history and not limit.fits_twice else None
        try:
            change.write("reverting", self._undo)
        except (click.ClickException, KeyboardInterrupt):
            if change.writer.done and not saved and options.backup in (None, "-"):
                _save(self._difference, options.path)
            if is_history and limit.keeps(self._source.point.revision, self._connection.timeout_s) is False:
                warn("the history no longer has the old state, so this command cannot be repeated")
                raise
            words = ["revert", options.path, *self._source.arguments]
            words += only_arguments(options.only, is_secret=bool(self._protected.paths)) if options.only else []
            words += [FLAGS[options.answer]] if options.answer else []
            words += ["--deleted-only"] * options.deleted_only + ["--skip-denied"] * options.skip_denied
            if options.max_sequence_steps != MAX_SEQUENCE_STEPS:
                words += ["--max-sequence-steps", str(options.max_sequence_steps)]
            words += [ALLOW_REUSE] * options.allow_sequence_reuse
            command = command_line(self._connection, words, self._connection.admin.url)
            print_command(self._connection, "to do the rest", command)
            raise
        if saved:
            Path(saved).unlink(missing_ok=True)

    def report(self) -> None:
        """Print the outcome."""
        options, difference, (_, point, name, *_) = self._options, self._difference, self._source
        path, undo = options.path, self._undo and self._undo.command
        if options.as_json:
            taken = {"path": path, "revision": point.revision, "time_ms": point.time_ms}
            flags = {"deleted_only": options.deleted_only, "dry_run": options.dry_run}
            print_json({**taken, **flags, "undo": undo, **difference_fields(difference, self._protected)})
        elif self.has_begun:
            outcome = f"that command's changes in {path} are undone" if options.only else f"{path} is back at {name}"
            if options.deleted_only:
                outcome = f"{path} has back {counted(len(difference.created), 'znode')} deleted since {name}"
            outcome += f", but for {counted(len(difference.left), 'znode')} left" if difference.left else ""
            print_line(outcome if is_terminal() or not undo else f"{outcome}; to undo this: {undo}")


@contextmanager
def _before_the_first_write(history: AdminClient) -> Iterator[None]:
    """Convert any CLI error into a Refusal, which tells the user that nothing was changed."""
    try:
        yield
    except Refusal:
        raise
    except click.ClickException as error:
        reason, is_too_old = error.message, isinstance(error, BeyondHistory)
        if isinstance(error, AdminError) and error.code == "compacted":
            reason, is_too_old = error.reason, True
            with suppress(AdminError):
                reason += f" ({history_reach(history)})"
        advice = "another member may keep more, and --from-backup takes an older state" if is_too_old else ""
        raise Refusal(reason, advice) from error


def _read_again(present: PastTree, live: LiveTree, root: str) -> State:
    """Re-read the subtree once the user has confirmed: at the admin listener (`present`) or, if it is down, `live`."""
    try:
        return read_subtree(present, root)
    except AdminError as error:
        if error.status:
            raise
        return read_subtree(live, root)


def _states(
    target: TreeReader, deletions: Deletions | None, present: PastTree, path: str, skip_denied: bool
) -> tuple[State, State]:
    """Return a subtree's (old, current) states. The old state includes any ancestors that are missing now.

    The old state is read from the tree `target` or, to bring back only deleted znodes, from `deletions` if given.
    """
    if deletions is None:
        then = read_subtree(target, path)
    else:
        list(target.read([path]))  # fails for a revision that the history does not have
        then = deletions.of_subtree(path)
        if deletions.has_hidden:
            reason = f"{path}: permission denied: ACLs hide changes that may be deletions from this identity"
            if not skip_denied:
                raise Refusal(reason, f"{AUTH_ADVICE}; --skip-denied brings back the others")
            warn(reason)
    now = read_subtree(present, path)
    if then and not now:
        missing = list(missing_levels(present, path))[:-1]
        old = deletions.of_ancestors(set(missing)) if deletions else target.read(missing, full=True)
        parents = {each.path: each for each in old if each.stat or deletions}
        for each in reversed(missing):
            if each not in parents:
                raise Refusal(f"the parent {each} is missing, and this identity may not read what it was", AUTH_ADVICE)
        then = dict(sorted(parents.items())) | then
    return then, now


def _with_counters(connection: Connection, difference: Difference, revision: int, options: _Options) -> Difference:
    """Add how far to advance each sequence counter, so that sequential znodes reuse no number.

    Counters deleted since `revision` count too; for a backup, which may be another cluster's, all in the history.
    """
    found, oldest = _fetch_highest(connection, difference.replaced, revision if options.backup is None else 0)
    highest = {path: counter for path, counter in found.items() if counter is not None}
    difference, far = with_counters(difference, highest, options.max_sequence_steps)
    for path in (path for path in found if path not in highest):
        reason = f"{path}: this identity may not read the sequence counter that it had later"
        refuse_reuse(reason, AUTH_ADVICE, options.allow_sequence_reuse)
    check_far_counters(far, options.allow_sequence_reuse)
    if oldest > revision and difference.created:
        gap = f"between the backup and revision {oldest}"
        if parents := _sequence_parents(difference):
            reason = f"{parents[0]}: its sequence counter {gap} is unknown"
            refuse_reuse(reason, "check that no client relies on its numbers", options.allow_sequence_reuse)
        else:
            warn(f"sequence numbers given out {gap} are unknown, and may repeat")
    return difference


def _sequence_parents(difference: Difference) -> list[str]:
    """Return the znodes to recreate that have sequential children, or may have had some, like an empty queue."""
    then = difference.then
    parents = {parent_path(path) for path in then if sequence_of(path.encode()) is not None}
    stats = ((path, stat_of(then[path])) for path in difference.created)
    return [path for path, stat in stats if path in parents or 0 == stat.num_children < created_count(stat)]


def _fetch_highest(connection: Connection, paths: Sequence[str], after: int) -> tuple[dict[str, int | None], int]:
    """Fetch the highest counter of each path's past znodes (None if denied), and the history's oldest revision."""
    history, found, oldest = connection.admin, dict[str, int | None](), 0
    full_paths = list(map(connection.server_path, paths))
    count = max(1, PATHS_BYTES // max((len(json.dumps(path)) + 2 for path in full_paths), default=1))
    for start in range(0, len(paths), count):
        body = {"paths": full_paths[start : start + count], "after": after}
        reply = when_available(connection, partial(history.json, COUNTERS, body, connection.timeout_s))
        oldest = reply["oldest_revision"]
        if after and oldest > after:
            raise BeyondHistory(f"the history was compacted meanwhile: {history_reach(history)}")
        found |= {key.removeprefix(connection.chroot) or "/": counter for key, counter in reply["counters"].items()}
    return found, oldest


def _headline(difference: Difference, has_writes: bool, source: _Source, options: _Options) -> str:
    path, name = options.path, source.name + source.point.when
    start, left = "dry run: " if options.dry_run else "", ", but for what is left" if difference.left else ""
    if options.deleted_only and has_writes:
        return f"{start}{path}, deleted since {name}: {summary(difference)}"
    if options.deleted_only:
        return f"nothing to do: {path} lacks no persistent znode that was deleted since {name}{left}"
    if options.only and not has_writes:
        return f"nothing to do: {path} has none of that command's changes{left}"
    if not (difference.then or difference.now or difference.left):
        return f"nothing to do: {path} exists neither now nor in {name}"
    if not has_writes:
        return f"nothing to do: {path} is as in {name}{left}"
    absent = "" if difference.then else ", where it does not exist"
    return f"{start}{path} to {name}{absent}: {summary(difference)}"


def _cluster_name(connection: Connection) -> str:
    """Describe the cluster for the user: its id, its hosts, and the `--profile` file if they came from it."""
    cluster_id, hosts = connection.cluster.cluster_id, connection.hosts or connection.admin.url
    has_profile = connection.profile and not given_flags().keys() & {"hosts", "admin_urls"}
    profile = f" (profile {connection.profile})" if has_profile else ""
    return printable(f"{f'cluster {cluster_id}' if cluster_id else 'the cluster'} at {hosts}{profile}")


def _ask(connection: Connection) -> None:
    sys.stdout.flush()
    print(f"This is {_cluster_name(connection)}. Make these changes? [y/N] ", end="", file=sys.stderr, flush=True)
    answer = sys.stdin.buffer.readline(100) if sys.stdin else b""
    if not (answer and sys.stdin.isatty()):  # no newline was echoed
        print(file=sys.stderr)
    if not answer:
        raise Refusal("there was no answer", "--yes makes these changes without asking")
    if answer.strip().lower() not in (b"y", b"yes"):
        raise click.ClickException("nothing was changed")


def _require_unchanged(shown: State, now: State) -> None:
    """Raise Refusal if a persistent znode differs between the state that the user confirmed (`shown`) and `now`."""
    stats = [(path, znode.stat) for state in (shown, now) for path, znode in state.items() if znode.stat]
    seen = Counter((path, stat.czxid, stat.mzxid, stat.aversion) for path, stat in stats if not stat.ephemeral_owner)
    for path, *_ in sorted(version for version, count in seen.items() if count == 1):
        raise Refusal(f"{path} was changed by another client meanwhile", "repeat the command to see the new difference")


def _save(difference: Difference, root: str) -> str | None:
    """Save the old state to a file, as the revert may push it out of the history. Return the file's name, or None."""
    with_acl = {*difference.created, *difference.acls}
    paths = with_acl.union(difference.values)
    if not paths:
        return None
    root = common_root([root, *paths])  # it moves up to a missing parent
    old = ((each, path in with_acl) for path, each in difference.then.items() if path in paths)
    try:
        name = temporary_dump("revert", root, old)
    except OSError as error:
        warn(f"cannot save the old values and ACLs in a temporary file: {error.strerror}")
        return None
    command = "znoded load --overwrite --widen-acls"
    warn(f"if this revert cannot be finished, `{command}` takes the old state for {root} from {name}")
    return name
