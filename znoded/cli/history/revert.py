"""`znoded revert`: puts a subtree back as it was at a revision, or as it is in a backup."""

from __future__ import annotations

import json
import posixpath
import sys
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

import click
from kazoo.handlers.threading import KazooTimeoutError

from znoded.cli.backup.source import BackupSource, source_options
from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.options import connection_options, given_flags, path_argument
from znoded.cli.connection.repeats import when_available
from znoded.cli.connection.zk_client import CONNECTION_LOST, Connection, RequestFailed, errors_for
from znoded.cli.history.deletions import Deletions, hint_with_deleted
from znoded.cli.output import is_terminal, json_option, print_json, print_line, printable, warn
from znoded.cli.progress import count_progress
from znoded.cli.subtree.access_rights import Rights
from znoded.cli.subtree.change import fits_one_multi
from znoded.cli.subtree.change_size import revert_bytes
from znoded.cli.subtree.conditional_writes import BATCH_BYTES, MAX_SEQUENCE_STEPS, Writer
from znoded.cli.subtree.dump_writer import temporary_dump
from znoded.cli.subtree.footprint import Footprint, only_arguments, only_option
from znoded.cli.subtree.history_limit import HistoryLimit
from znoded.cli.subtree.moment import FORMS, BeyondHistory, Moment, MomentType, Point, history_reach, point_of
from znoded.cli.subtree.plan import AUTH_ADVICE, Difference, Plan, Refusal, State, only_deleted, stat_of
from znoded.cli.subtree.plan_text import difference_fields, print_difference, summary, warn_of_stop
from znoded.cli.subtree.present import read_paths, read_subtree
from znoded.cli.subtree.tree_reader import (
    LiveTree,
    PastTree,
    TreeReader,
    Znode,
    existing_depth,
    parent_path,
    path_hint,
    require_outside_system,
    server_path,
    with_ancestors,
)
from znoded.cli.subtree.undo_command import UndoNotice, present_revision, print_command, revert_command
from znoded.cli.subtree.undo_plan import undo_difference
from znoded.common.platforms import require_posix
from znoded.common.units import counted

#: The maximum size of the paths in one request for counters. The admin listener accepts a body of 64 KiB.
PATHS_BYTES = 60_000
COUNTERS_ROUTE = "/znode/counters"
ALLOW_REUSE = "--allow-sequence-reuse"


@click.command()
@path_argument()
@click.option("--to", type=MomentType(), help=f"The point in the history: {FORMS}.")
@click.option("--from-backup", "backup", metavar="FILE", help="Anything that `znoded restore` takes.")
@source_options
@click.option("--deleted-only", is_flag=True, help="Only bring back the znodes deleted since, as they last were.")
@only_option
@click.option("-y", "--yes", is_flag=True, help="Do not ask.")
@click.option("-n", "--dry-run", is_flag=True, help="Only show the difference.")
@click.option("--skip-denied", is_flag=True, help="Leave what cannot be read as it is, instead of refusing.")
@click.option(
    "--max-sequence-steps",
    metavar="N",
    type=click.IntRange(0),
    default=MAX_SEQUENCE_STEPS,
    show_default=True,
    help="Refuse if a sequence counter is farther behind. Each step is two writes.",
)
@click.option(ALLOW_REUSE, is_flag=True, help="Leave such a counter behind instead, so that its numbers repeat.")
@json_option
@connection_options
def revert(
    connection: Connection,
    path: str,
    to: Moment | None,
    backup: str | None,
    identity: str | None,
    s3_endpoint: str | None,
    deleted_only: bool,
    only: Footprint | None,
    yes: bool,
    dry_run: bool,
    skip_denied: bool,
    max_sequence_steps: int,
    allow_sequence_reuse: bool,
    as_json: bool,
) -> None:
    """Put a subtree back as it was, from the history or from a backup. It shows the difference, and asks."""
    if (to is None) == (backup is None):
        raise click.UsageError("give either --to or --from-backup")
    if backup is None and (identity or s3_endpoint):
        raise click.UsageError("--identity and --s3-endpoint need --from-backup")
    if as_json and not (yes or dry_run):
        raise click.UsageError("--json needs --yes or --dry-run")
    require_outside_system(connection, path, "revert")
    history = connection.admin
    connection.check()
    past = partial(PastTree, connection, history, own_hash=True)
    target: TreeReader | None = None
    if backup is not None:
        require_posix("znoded revert --from-backup")
        from znoded.cli.backup.znodes import BackupTree

        target = stored = BackupTree(connection, BackupSource(backup, identity, s3_endpoint))
        point, name = Point(stored.revision, when=f" (revision {stored.revision})"), stored.name
        source = ["--from-backup", "-" if backup == "-" else stored.place]
        source += [
            *(["--identity", identity] if identity else []),
            *(["--s3-endpoint", s3_endpoint] if s3_endpoint else []),
        ]
    undo, has_begun = None, False
    with _explain_failure(connection, lambda: has_begun), connection.open(writes=True) as client, errors_for(path):
        live = LiveTree(connection, client)
        with _before_the_first_write(history):
            when_available(connection, partial(connection.require_same_cluster, client))
            if only:
                only.require_same_tree(connection)
            if backup is not None and len({stored.cluster_id, connection.cluster.cluster_id} - {""}) > 1:
                which = f"{name} is of cluster {stored.cluster_id}, and this is {_cluster_name(connection)}"
                warn(f"warning: different clusters (a restore or a recovery makes a new one): {which}")
            if target is None:
                assert to is not None
                point = when_available(connection, lambda: point_of(history, to))
                target, name, source = past(point.revision), f"revision {point.revision}", ["--to", str(point.revision)]
            revision, rights = point.revision, Rights.of(connection, client)
            present = present_revision(connection, client)
            deletions = Deletions(connection, history, revision, present) if deleted_only and backup is None else None
            if only and not deleted_only:
                then, now = _undo_states(only, target, past(present), live, path)
                difference = undo_difference(only, path, then, now, rights, skip_denied=skip_denied)
            else:
                then, now = _states(target, deletions, past(present), path, skip_denied)
                difference = _difference(then, now, path, rights, deleted_only, only, skip_denied)
            counters = _Counters(history, connection, max_sequence_steps, allow_sequence_reuse)
            counters.plan(difference, revision, is_backup=backup is not None)
        above = parent_path(min([path, *then], key=len)) or "/"
        plan = Plan(difference, rights, path, *_readable(live, above))
        if not as_json:
            print_difference(difference)
            print_line(_headline(difference, plan, path, name + point.when, dry_run, deleted_only, bool(only)))
        if not (then or now):
            warn(f"{path}: no such znode{path_hint(target, path) or hint_with_deleted(connection, history, path)}")
        if deleted_only and backup is not None:
            warn("a backup lacks the values and znodes that were written after it; --to finds them in the history")
        flags = ["--deleted-only"] * deleted_only + ["--skip-denied"] * skip_denied
        limit = HistoryLimit(history, connection.timeout_s)
        change_bytes = revert_bytes(live, plan, difference.then, difference.now)
        notice = UndoNotice(connection, history.url, limit, change_bytes)
        notice.warn()
        if plan and not dry_run:
            if not yes:
                _ask(connection)
                with _before_the_first_write(history):
                    present = present_revision(connection, client)
                    if not (deleted_only or only):  # with these options, the per-write checks suffice
                        _require_unchanged(now, _read_again(past(present), live, path))
            has_begun = True
            footprint = Footprint.of(difference, rights, connection, present)
            top = posixpath.commonpath(list(footprint.paths) or [path])
            notice.begin("to undo this", top, footprint, ["--skip-denied"] * skip_denied)

            def resume_command() -> str | None:
                if backup is None and limit.keeps(revision) is False:
                    return None
                options = [*source, *(only_arguments(only) if only else ()), *flags, *counters.options]
                return revert_command(connection, history.url, path, options)

            # The history also holds the change that is reverted, which is about as large.
            saved = _save(difference, path) if backup is None and not limit.can_hold(2 * change_bytes) else None
            with notice.checked_afterwards():
                _write(
                    live,
                    plan,
                    difference,
                    notice,
                    path=path,
                    resume_command=resume_command,
                    has_copy=bool(saved) or backup not in (None, "-"),
                )
            if saved:
                Path(saved).unlink(missing_ok=True)
            undo = notice.command
    if as_json:
        taken = {"path": path, "revision": revision, "time_ms": point.time_ms, "deleted_only": deleted_only}
        print_json({**taken, "dry_run": dry_run, "undo": undo, **difference_fields(difference)})
    elif plan and not dry_run:
        outcome = _outcome(difference, path, name, deleted_only, bool(only))
        print_line(outcome if is_terminal() or not undo else f"{outcome}; to undo this: {undo}")


@contextmanager
def _explain_failure(connection: Connection, has_begun: Callable[[], bool]) -> Iterator[None]:
    """Extend a RequestFailed message: say if nothing was changed yet, and what to do if the member is down."""
    try:
        yield
    except RequestFailed as failed:
        message = failed.message
        if not has_begun():
            message = f"{message.removesuffix('; a write may have been applied')}; nothing was changed"
        if connection.token_dir and isinstance(failed.error, (*CONNECTION_LOST, KazooTimeoutError)):
            message += "; if this member stays down, repeat the command on another, with its --data-dir"
        raise click.ClickException(message) from failed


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


def _readable(tree: TreeReader, path: str) -> Iterator[Znode]:
    return (znode for znode in tree.read([path], full=True) if znode.stat)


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
    if then and not now and path != "/":
        count = path.count("/") - existing_depth(present, path) - len(list(present.read(["/"])))  # a chroot may be gone
        missing = [path := parent_path(path) for _ in range(count)]
        old = deletions.of_ancestors(set(missing)) if deletions else target.read(missing, full=True)
        parents = {each.path: each for each in old if each.stat or deletions}
        for each in missing:
            if each not in parents:
                raise Refusal(f"the parent {each} is missing, and this identity may not read what it was", AUTH_ADVICE)
        then = dict(sorted(parents.items())) | then
    return then, now


def _undo_states(
    only: Footprint, target: TreeReader, present: PastTree, live: LiveTree, root: str
) -> tuple[State, State]:
    """Return the old state (from `target`) and current state (from `present`) of the `--only` znodes and ancestors."""
    old = read_paths(target, root, with_ancestors([root, *only.paths.difference(only.created)]))
    if only.deletes_all:
        return old | read_subtree(target, root), read_paths(present, root, list(old)) | read_subtree(present, root)
    existing = live.read(
        with_ancestors([*old, *only.paths_to_read])
    )  # skip missing znodes, which would cost one history request each
    return old, read_paths(present, root, [each.path for each in existing])


def _difference(
    then: State, now: State, root: str, rights: Rights, deleted_only: bool, only: Footprint | None, skip_denied: bool
) -> Difference:
    if not deleted_only:
        return Difference(then, now, skip_denied=skip_denied)
    if only and not only.deletes_all:
        then = {path: then[path] for path in with_ancestors(only.deleted) if path in then}
    return only_deleted(then, now, min([root, *then], key=len), rights, skip_denied=skip_denied)


class _Counters:
    """Decides how far a revert advances the counters of sequential znodes, so that no number is used twice."""

    def __init__(self, history: AdminClient, connection: Connection, max_steps: int, may_reuse: bool) -> None:
        self._history = history
        self._connection = connection
        self._max_steps = max_steps
        self._may_reuse = may_reuse
        self.options = [] if max_steps == MAX_SEQUENCE_STEPS else ["--max-sequence-steps", str(max_steps)]
        self.options += [ALLOW_REUSE] if may_reuse else []

    def plan(self, difference: Difference, revision: int, *, is_backup: bool) -> None:
        """Plan in `difference` how far to advance each sequence counter, so that sequential znodes reuse no number.

        Counters deleted since `revision` count too; for a backup, which may be another cluster's, all in the history.
        """
        replaced = difference.replaced
        highest, oldest = self._fetch_highest(replaced, 0 if is_backup else revision)
        difference.plan_counters(highest, self._max_steps)
        behind = Counter({path: wanted - reached for path, (reached, wanted) in difference.counters.items()})
        for path, count in behind.most_common():  # largest first: its suggested limit covers the rest
            if count > self._max_steps:
                advice = f"--max-sequence-steps {count} advances it, with two writes for each step"
                self._give_up(f"{path}: its sequence counter would be {count} behind", advice)
                del difference.counters[path]
        if oldest is None:
            warn(f"{self._history.url} runs znoded 0.4: sequence numbers given out after that point may repeat")
        elif oldest > revision and difference.created:
            warn(f"sequence numbers given out between the backup and revision {oldest} are unknown, and may repeat")

    def _fetch_highest(self, paths: Sequence[str], after: int) -> tuple[dict[str, int], int | None]:
        """Fetch the highest sequence counter of each path's deleted znodes, and the oldest revision (None on 0.4)."""
        connection, found, oldest = self._connection, dict[str, int](), 0
        for part in _path_batches([server_path(connection, path) for path in paths]):
            body = {"paths": part, "after": after}
            request = partial(self._history.json_if_found, "POST", COUNTERS_ROUTE, body, connection.timeout_s)
            if (reply := when_available(connection, request)) is None:
                return {}, None
            oldest = reply["oldest_revision"]
            if after and oldest > after:
                raise BeyondHistory(f"the history was compacted meanwhile: {history_reach(self._history)}")
            for key, counter in reply["counters"].items():
                path = key.removeprefix(connection.chroot) or "/"
                if counter is None:
                    self._give_up(
                        f"{path}: this identity may not read the sequence counter that it had later", AUTH_ADVICE
                    )
                else:
                    found[path] = counter
        return found, oldest

    def _give_up(self, reason: str, advice: str) -> None:
        if not self._may_reuse:
            raise Refusal(reason, f"{advice}; {ALLOW_REUSE} lets its numbers repeat")
        warn(f"{reason}, so its numbers may repeat")


def _path_batches(paths: Sequence[str]) -> Iterator[list[str]]:
    part: list[str] = []
    size_bytes = 0
    for path in paths:
        path_bytes = len(json.dumps(path)) + 2
        if part and size_bytes + path_bytes > PATHS_BYTES:
            yield part
            part, size_bytes = [], 0
        part.append(path)
        size_bytes += path_bytes
    if part:
        yield part


def _headline(
    difference: Difference, plan: Plan, path: str, name: str, is_dry_run: bool, deleted_only: bool, is_undo: bool
) -> str:
    start, left = "dry run: " if is_dry_run else "", ", but for what is left" if difference.left else ""
    if deleted_only and plan:
        return f"{start}{path}, deleted since {name}: {summary(difference)}"
    if deleted_only:
        return f"nothing to do: {path} lacks no persistent znode that was deleted since {name}{left}"
    if is_undo and not plan:
        return f"nothing to do: {path} has none of that command's changes{left}"
    if not (difference.then or difference.now or difference.left):
        return f"nothing to do: {path} exists neither now nor in {name}"
    if not plan:
        return f"nothing to do: {path} is as in {name}{left}"
    absent = "" if difference.then else ", where it does not exist"
    return f"{start}{path} to {name}{absent}: {summary(difference)}"


def _outcome(difference: Difference, path: str, name: str, deleted_only: bool, is_undo: bool) -> str:
    left = f", but for {counted(len(difference.left), 'znode')} left" if difference.left else ""
    if deleted_only:
        return f"{path} has back {counted(len(difference.created), 'znode')} deleted since {name}{left}"
    return f"that command's changes in {path} are undone{left}" if is_undo else f"{path} is back at {name}{left}"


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
    first, second = (
        {
            (path, stat.czxid, stat.mzxid, stat.aversion)
            for path, znode in state.items()
            if (stat := znode.stat) and not stat.ephemeral_owner
        }
        for state in (shown, now)
    )
    if first != second:
        path = min(first ^ second)[0]
        raise Refusal(f"{path} was changed by another client meanwhile", "repeat the command to see the new difference")


def _write(
    live: LiveTree,
    plan: Plan,
    difference: Difference,
    notice: UndoNotice,
    *,
    path: str,
    resume_command: Callable[[], str | None],
    has_copy: bool,
) -> None:
    """Execute the writes that put the subtree back. Undoing a `mv` is atomic if it fits in one multi request.

    If it stops partway, save the old state unless `has_copy`, and print `resume_command()` if a retry is possible.
    """
    sys.stdout.flush()
    writer = Writer(live, {each: stat_of(difference.now[each]) for each in difference.guarded})
    is_atomic = difference.is_move and fits_one_multi(live, writer, plan)
    plan.deletes_last = difference.is_move and not is_atomic
    try:
        with count_progress("reverting", len(plan)) as advance:
            writer.run(plan, advance, None if is_atomic else BATCH_BYTES)
    except (click.ClickException, KeyboardInterrupt):
        warn_of_stop(plan, writer.done)
        notice.correct(writer.written)
        if writer.done and not has_copy:
            _save(difference, path)
        if command := resume_command():
            print_command(live.connection, "to do the rest", command)
        else:
            warn("the history no longer has the old state, so this command cannot be repeated")
        raise


def _save(difference: Difference, root: str) -> str | None:
    """Save the old state to a file, as the revert may push it out of the history. Return the file's name, or None."""
    with_acl = {*difference.created, *difference.acls}
    paths = with_acl.union(difference.values)
    if not paths:
        return None
    root = posixpath.commonpath([root, *paths])  # it moves up to a missing parent
    old = ((each, path in with_acl) for path, each in difference.then.items() if path in paths)
    try:
        name = temporary_dump("revert", root, old)
    except OSError as error:
        warn(f"cannot save the old values and ACLs in a temporary file: {error.strerror}")
        return None
    warn(f"if this revert cannot be finished, `znoded load --overwrite` takes the old state for {root} from {name}")
    return name
