"""`znoded load`: creates the znodes of a dump."""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import cache, partial
from typing import Any, BinaryIO

import click
from kazoo import exceptions
from kazoo.exceptions import BadVersionError, NoAuthError, NodeExistsError, NoNodeError
from kazoo.security import make_digest_acl

from znoded.cli.connection.kazoo_errors import errors_for, failure
from znoded.cli.connection.options import connection_options, path_argument
from znoded.cli.connection.zk_client import WINDOW, Connection
from znoded.cli.output import json_option, print_json, print_line, printable, warn
from znoded.cli.subtree.access_rights import Rights
from znoded.cli.subtree.acl_comparison import without_hashes
from znoded.cli.subtree.acl_text import lacks_hash
from znoded.cli.subtree.change import check_far_counters, sequence_options
from znoded.cli.subtree.dump_format import BadDump, Entry, read_dump
from znoded.cli.subtree.kinds import require_no_ephemeral, require_same_kinds, require_supported_kinds
from znoded.cli.subtree.limits import require_target
from znoded.cli.subtree.new_acls import FLAGS, AclChooser, Origin, answer_options
from znoded.cli.subtree.parent_acl import CREATE_FIRST, surroundings
from znoded.cli.subtree.paths import SYSTEM, parent_path, tree_order, with_ancestors
from znoded.cli.subtree.plan import AUTH_ADVICE, State, require_perms, stat_of
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tenant_roles import TenantRoles, require_policies_kept
from znoded.cli.subtree.tree_reader import LiveTree, Znode
from znoded.cli.subtree.writer import Writer
from znoded.cli.subtree.writes import REFUSALS, Action, Plan, Write
from znoded.cli.znodes.parents import create_path
from znoded.common.acl_rule import Answer
from znoded.common.acls import grants_more, has_no_other_readers, intersection, is_open
from znoded.common.lock_queue import sequence_of
from znoded.common.login_schemes import AUTH, DIGEST
from znoded.common.units import counted
from znoded.jute.ops import Perm
from znoded.tree.create import CONTAINER
from znoded.tree.znode import created_count

#: The user name of the loader's temporary digest login. See `_Loader`.
USER = "znoded-load"
#: A setACL with this version fails, but only after the server has validated the ACL.
IMPOSSIBLE_VERSION = -2
_NEEDED = {Action.CREATE: Perm.CREATE, Action.SET_VALUE: Perm.WRITE, Action.SET_ACL: Perm.ADMIN}
#: After these errors the next znodes are still loaded. A later write to a refused znode is left out.
_SKIPPED = (*REFUSALS, exceptions.QuotaExceededError, exceptions.InvalidACLError, exceptions.BadArgumentsError)


@click.command()
@path_argument()
@click.argument("file", type=click.File("rb"), default="-")
@click.option("--overwrite", is_flag=True, help="Replace the values of znodes that exist, and ACLs with stricter ones.")
@click.option("--skip-existing", is_flag=True, help="Leave znodes that exist as they are.")
@click.option("--no-acl", is_flag=True, help="Ignore the dump's ACLs and roles: new znodes get their parent's ACL.")
@click.option("--skip-denied", is_flag=True, help="Accept a dump in which `dump --skip-denied` left znodes out.")
@answer_options
@sequence_options
@click.option("-n", "--dry-run", is_flag=True, help="Only check and count.")
@json_option
@connection_options
def load(
    connection: Connection,
    path: str,
    file: BinaryIO,
    overwrite: bool,
    skip_existing: bool,
    no_acl: bool,
    skip_denied: bool,
    answer: Answer | None,
    max_sequence_steps: int,
    allow_sequence_reuse: bool,
    dry_run: bool,
    as_json: bool,
) -> None:
    """Create the znodes of a dump, with its root at PATH. FILE is standard input by default."""
    if overwrite and skip_existing:
        raise click.ClickException("give only one of --overwrite and --skip-existing")
    if no_acl and answer:
        raise click.ClickException(f"give only one of --no-acl and {FLAGS[answer]}")
    try:
        dump = read_dump(file, with_acls=not no_acl)
    except BadDump as error:
        raise click.ClickException(printable(f"{getattr(file, 'name', '-')}: {error}")) from error
    prefix = path.rstrip("/")
    require_target(connection.chroot + prefix, len(dump.implied) + len(dump.entries))
    for denied in dump.denied:
        if not skip_denied:
            reason = f"the dump lacks {prefix}{denied} and its children, which its author could not read"
            raise Refusal(reason, "--skip-denied loads the others")
        warn(f"warning: {prefix}{denied} and its children are not loaded: `dump --skip-denied` left them out")
    entries = [Entry(prefix + each.path or "/", *each[1:]) for each in dump.entries if not each.is_ephemeral]
    if any(connection.server_path(each.path) == SYSTEM for each in entries):
        raise click.ClickException(f"refusing to load {SYSTEM}: it belongs to the server")
    with connection.open(writes=not dry_run) as client, errors_for(path):
        tree, rights = LiveTree(connection, client), cache(partial(Rights.of, connection, client))
        missing_chroot, root = surroundings(tree, connection.server_path("/"))
        existing = {znode.path: znode for znode in tree.read((each.path for each in entries), full=overwrite)}
        if not (overwrite or skip_existing) and (conflicts := existing.keys() - {"/"}):
            advice = "nothing was loaded; use --overwrite or --skip-existing"
            raise click.ClickException(f"{printable(min(conflicts))} exists already: {advice}")
        kinds = {each.path: each.kind for each in entries if each.kind is not None and each.path in existing}
        require_no_ephemeral(existing if overwrite else (), existing)
        if overwrite and tree.tells_kinds:
            require_same_kinds(kinds, existing)
        counts = {
            "created": len(entries) - len(existing),
            "overwritten": len(existing) if overwrite else 0,
            "skipped_existing": 0 if overwrite else len(existing),
            "skipped_ephemeral": len(dump.entries) - len(entries),
        }
        if any(map(_has_auth_entry, entries)):  # resolve now, or `auth` would include the loader's temporary login
            entries = [each._replace(acl=rights().resolved(each.acl)) for each in entries]
        above = {"" if missing_chroot else "/": root} if root else {}
        advice = f"give it an ACL in the dump, or {CREATE_FIRST}"
        roles = TenantRoles(tree)
        chooser = AclChooser(tree, roles, Origin.of_dump(dump, path, connection, roles), answer, advice)
        written, present = _with_acls(tree, entries, existing, above, chooser, overwrite=overwrite)
        counters, far = _counters(entries, written, existing, max_sequence_steps)
        check_far_counters(far, allow_sequence_reuse)
        require_policies_kept(tree, {each.path: each.value for each in written if each.path in existing})
        loader = _Loader(tree, written, existing, rights)
        plan = loader.plan({each.path for each in written}.difference(each.path for each in entries))
        roles.require_for(plan, loader.extended, is_dry_run=dry_run)
        writer = loader.writer(plan)
        require_supported_kinds(tree, plan)
        if written and not dry_run:
            loader.require_rights(plan, present)
            if missing_chroot[1:]:
                create_path(tree, missing_chroot[-2])
            loader.run(writer, counters)
    if as_json:
        print_json(counts)
    else:
        summary = ", ".join(f"{count} {name.replace('_', ' ')}" for name, count in counts.items())
        print_line(f"dry run: {summary}" if dry_run else summary)


def _has_auth_entry(entry: Entry) -> bool:
    return any(each.id.scheme == AUTH.text for each in entry.acl)


def _counters(
    entries: Sequence[Entry], written: Sequence[Entry], existing: State, max_steps: int
) -> tuple[dict[str, int], dict[str, int]]:
    """Return the sequence counters to reach, and the steps that those beyond `max_steps` would take instead.

    A znode that is not written counts only if it gets sequential children, whose numbers must not be given out again.
    """
    created = [each.path for each in written if each.path not in existing]
    reached = Counter(map(parent_path, created))
    reached.update({path: created_count(znode.stat) for path, znode in existing.items() if znode.stat})
    paths = {parent_path(path) for path in created if sequence_of(path.encode()) is not None}
    paths.update(each.path for each in written)
    wanted = {each.path: each.next_sequence for each in entries if each.next_sequence and each.path in paths}
    far = {path: number - reached[path] for path, number in wanted.items() if number - reached[path] > max_steps}
    near, parents = {path: wanted[path] for path in wanted if path not in far}, set(map(parent_path, created))
    for each in written if far else ():
        if each.kind == CONTAINER and each.path not in parents and each.path not in existing:
            far.pop(each.path, None)  # the server was about to remove this empty container, with its counter
    return near, far


def _with_acls(
    tree: LiveTree, entries: Sequence[Entry], existing: State, above: State, chooser: AclChooser, *, overwrite: bool
) -> tuple[list[Entry], State]:
    """Return the entries to write and their missing parents, with the ACLs to set, and the znodes around them.

    An existing znode that keeps its ACL has none in the result. `above` has the root or, at the path "", the znode
    above a missing chroot. Raises Refusal.
    """
    listed = {each.path: each for each in entries}
    paths = with_ancestors(listed if overwrite else listed.keys() - existing.keys())
    unread = (path for path in paths if path != "/" and (path not in listed or (path in existing and not overwrite)))
    present = {**existing, **above, **{znode.path: znode for znode in tree.read_acls(unread)}}
    given = {path: listed[path].acl if path in listed else () for path in paths}
    acls = chooser.choose(given, present, existing if overwrite else ())
    written = [listed.get(path, Entry(path))._replace(acl=acl) for path, acl in acls.items() if path not in present]
    for path, old in existing.items() if overwrite else ():
        acl = acls.get(path, ())
        written.append(listed[path]._replace(acl=acl if acl == given[path] or set(acl) != set(old.acl) else ()))
    return written, present


class _Loader:
    """Writes a dump's entries to the tree.

    If a parent's ACL may forbid creating children, the loader adds an ACL entry for a temporary login with a random
    password. Using the open ACL instead would expose the parent's value. An existing znode whose current readers must
    not see its new value also gets that entry, and those readers are removed before the value is written.
    """

    def __init__(self, tree: LiveTree, written: Sequence[Entry], existing: State, rights: Callable[[], Rights]) -> None:
        self._tree = tree
        self._existing = existing
        self._written = written
        self._rights = rights
        self._password = secrets.token_hex(16)
        self._own_entry = make_digest_acl(USER, self._password, all=True)
        self._too_open = {
            each.path
            for each in self._written
            if each.acl and each.path in existing and not has_no_other_readers(existing[each.path].acl, each.acl)
        }
        parents = set(map(parent_path, with_ancestors(each.path for each in written)))

        @cache
        def may_deny(acl: tuple[Any, ...], needed: int) -> bool:
            return bool(acl and not is_open(acl) and rights().unproved(acl, needed))

        #: Path -> final ACL, for the znodes that get the temporary ACL entry.
        self.extended = {
            each.path: each.acl
            for each in self._written
            if each.path in self._too_open
            or (each.path in parents and may_deny(tuple(each.acl), Perm.CREATE))
            or (each.next_sequence and may_deny(tuple(each.acl), Perm.CREATE | Perm.DELETE | Perm.READ))
        }

    def require_rights(self, plan: Plan, present: State) -> None:
        """Raise Refusal if an ACL would deny one of the writes, when its turn comes."""
        acls, probed = {path: znode.acl for path, znode in present.items()}, set[tuple[Action, str]]()
        for action, znode, *_ in plan.writes:
            path = parent_path(znode.path) if action is Action.CREATE else znode.path
            if (acl := acls.get(path)) and not is_open(acl) and self._own_entry not in acl:
                require_perms(self._rights(), Znode(path, None, acl=acl), _NEEDED[action])
            elif path in acls and not acl and (action, path) not in probed:
                probed.add((action, path))
                if self._is_denied(action, znode):
                    raise Refusal(f"{znode.path}: permission denied by an ACL or a tenant's roles", AUTH_ADVICE)
            if action is Action.SET_ACL:
                acls[path] = znode.acl

    def _is_denied(self, action: Action, znode: Znode) -> bool:
        """Ask the server about a write whose ACL cannot be read, by a request that fails in any case."""
        client = self._tree.client

        def send() -> Any:
            if action is Action.SET_ACL:
                return client.set_acls_async(znode.path, list(znode.acl), IMPOSSIBLE_VERSION)
            transaction = client.transaction()
            (transaction.create if action is Action.CREATE else transaction.set_data)(znode.path, b"")
            transaction.check("/", IMPOSSIBLE_VERSION)
            return transaction.commit_async()

        try:
            return isinstance(self._tree.result(send)[0], NoAuthError)
        except (BadVersionError, *_SKIPPED) as error:
            return isinstance(error, NoAuthError)

    def writer(self, plan: Plan) -> Writer:
        """Return the writer for `plan`. Raises Refusal if a write is too large for the server."""
        writer = Writer(self._tree, plan)
        if split := {each.znode.path for each, _ in writer.too_large()} & self.extended.keys():
            writer = Writer(self._tree, plan.creating_empty(split))
        writer.require_sizes()
        return writer

    def run(self, writer: Writer, counters: Mapping[str, int]) -> None:
        """Write the entries, and advance the sequence counters to `counters`."""
        if self.extended:
            self._require_login()
            self._tree.result(lambda: self._tree.client.add_auth_async(DIGEST.text, f"{USER}:{self._password}"))
        try:
            writer.run("loading")
            if writer.refusal:
                raise writer.refusal
            Writer(self._tree, self._counter_plan(counters)).run("advancing counters")
        finally:
            failed = self._remove_own_entries()
        if failed:
            raise click.ClickException(f"the ACLs of {counted(failed, 'znode')} could not be set")

    def _require_login(self) -> None:
        """Raise ClickException if the dump has an `auth` ACL entry but this client has no login. Writes nothing."""
        if entry := next(filter(_has_auth_entry, self._written), None):
            send = partial(self._tree.client.set_acls_async, entry.path, list(entry.acl), IMPOSSIBLE_VERSION)
            with errors_for(entry.path), suppress(BadVersionError, NoAuthError, NoNodeError):
                self._tree.result(send)

    def plan(self, implied: Collection[str]) -> Plan:
        """Order the writes as the dump does, so that a watcher of its last znode finds the others loaded.

        Old readers are removed first. An ACL that nothing depends on is set last, since a setACL ends a transaction.
        `implied` are the parents that the dump leaves out, which another client may create.
        """
        closing, writes, last = list[Write](), list[Write](), list[Write]()
        parents_of_new = {parent_path(each.path) for each in self._written if each.path not in self._existing}
        for entry in self._written:
            path, old = entry.path, self._existing.get(entry.path)
            znode = Znode(
                path, None, entry.value, [*entry.acl, *[self._own_entry] * (path in self.extended)], entry.kind
            )
            if old is None:
                writes.append(Write(Action.CREATE, znode, (NodeExistsError,) if path in implied else ()))
                continue
            if path in self._too_open:
                acl = [*intersection(old.acl, entry.acl), self._own_entry]
                closing.append(Write(Action.SET_ACL, Znode(path, None, acl=acl)))
            writes.append(Write(Action.SET_VALUE, znode))
            if entry.acl and list(znode.acl) != list(old.acl):
                is_needed = grants_more(entry.acl, old.acl) or (path in parents_of_new and not is_open(old.acl))
                (writes if is_needed else last).append(Write(Action.SET_ACL, znode))
        writes.sort(key=lambda write: tree_order(write.znode.path))
        ordered = (Write(action, znode, skips + _SKIPPED) for action, znode, skips, _, _ in (*closing, *writes, *last))
        return Plan(tuple(ordered), writes_after_refusal=WINDOW)

    def _counter_plan(self, wanted: Mapping[str, int]) -> Plan:
        """Read the sequence counters of the loaded znodes, and plan the steps for those that are behind the dump."""
        steps, may_vanish = [], {each.path for each in self._written if each.kind is not None}
        for znode in self._tree.read(wanted):
            if znode.stat is None:
                raise failure(znode.path, NoAuthError())
            if numbers := range(created_count(znode.stat), wanted[znode.path]):
                steps.append(Write(Action.STEP, znode, (NoNodeError,) if znode.path in may_vanish else (), numbers))
        return Plan(tuple(steps))

    def _remove_own_entries(self) -> int:
        """Give each znode with the temporary entry its final ACL, or its old one if it still has its old value.

        Return how many were refused.
        """
        writes = []
        for znode in self._tree.read(reversed(self.extended), full=True):
            hidden = without_hashes(list(filter(lacks_hash, znode.acl)))  # from a tenant's writer who is not its admin
            if self._own_entry in znode.acl or hidden & without_hashes([self._own_entry]):
                old = self._existing.get(znode.path)
                has_old_value = old and old.stat and old.stat.mzxid == stat_of(znode).mzxid
                acl = old.acl if old and has_old_value else self.extended[znode.path]
                writes.append(Write(Action.SET_ACL, Znode(znode.path, None, acl=acl), REFUSALS))
        writer = Writer(self._tree, Plan(tuple(writes)))
        writer.run("setting ACLs")
        return writer.warn_of_skipped(missing_is_done=True)
