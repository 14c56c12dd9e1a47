"""`znoded load`: creates the znodes of a dump."""

from __future__ import annotations

import posixpath
import secrets
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import nullcontext, suppress
from functools import partial
from typing import Any, BinaryIO

import click
from kazoo.exceptions import BadVersionError, NoAuthError, NodeExistsError, NoNodeError
from kazoo.security import OPEN_ACL_UNSAFE, make_digest_acl

from znoded.cli.connection.options import path_argument, session_options
from znoded.cli.connection.repeats import repeated, repeated_result
from znoded.cli.connection.zk_client import Connection, errors_for
from znoded.cli.output import json_option, print_json, print_line, printable, warn
from znoded.cli.progress import count_progress
from znoded.cli.subtree.access_rights import Rights, has_no_other_readers, intersection
from znoded.cli.subtree.conditional_writes import MAX_SEQUENCE_STEPS, Writer, steps
from znoded.cli.subtree.dump_format import BadDump, Entry, read_dump
from znoded.cli.subtree.limits import require_target
from znoded.cli.subtree.new_acls import open_acl_warning, warn_of_wider_acls
from znoded.cli.subtree.tree_reader import SYSTEM, LiveTree, parent_path, read_one, server_path
from znoded.cli.znodes.writing import create_path, write_each
from znoded.common.login_schemes import AUTH, DIGEST
from znoded.common.units import counted
from znoded.tree.znode import created_count

#: The user name of the loader's temporary digest login. See `_Loader`.
USER = "znoded-load"
#: A setACL with this version fails, but only after the server has validated the ACL.
IMPOSSIBLE_VERSION = -2

sequence_steps_option = click.option(
    "--max-sequence-steps",
    metavar="N",
    type=click.IntRange(0),
    default=MAX_SEQUENCE_STEPS,
    show_default=True,
    help="Leave a sequence counter that is farther behind, with a warning. Each step is two writes.",
)


@click.command()
@path_argument()
@click.argument("file", type=click.File("rb"), default="-")
@click.option("--overwrite", is_flag=True, help="Replace the values and ACLs of znodes that exist.")
@click.option("--skip-existing", is_flag=True, help="Leave znodes that exist as they are.")
@click.option("--no-acl", is_flag=True, help="Ignore the ACLs of the dump: new znodes get the open ACL.")
@sequence_steps_option
@click.option("-n", "--dry-run", is_flag=True, help="Only check and count.")
@json_option
@session_options
def load(
    connection: Connection,
    path: str,
    file: BinaryIO,
    overwrite: bool,
    skip_existing: bool,
    no_acl: bool,
    max_sequence_steps: int,
    dry_run: bool,
    as_json: bool,
) -> None:
    """Create the znodes of a dump, with its root at PATH. FILE is standard input by default."""
    if overwrite and skip_existing:
        raise click.ClickException("give only one of --overwrite and --skip-existing")
    try:
        dump = read_dump(file, with_acls=not no_acl)
    except BadDump as error:
        raise click.ClickException(printable(f"{getattr(file, 'name', '-')}: {error}")) from error
    prefix = path.rstrip("/")
    require_target(connection.chroot + prefix, len(dump.implied) + len(dump.entries))
    for denied in dump.denied:
        warn(f"warning: {prefix}{denied} and its children are not loaded: `dump --skip-denied` left them out")
    entries = [each._replace(path=prefix + each.path or "/") for each in dump.entries if not each.is_ephemeral]
    if any(server_path(connection, each.path) == SYSTEM for each in entries):
        raise click.ClickException(f"refusing to load {SYSTEM}: it belongs to the server")
    with connection.open(writes=True) as client, errors_for(path):
        tree = LiveTree(connection, client)
        existing = {znode.path: znode.acl for znode in tree.read((each.path for each in entries), full=overwrite)}
        if not (overwrite or skip_existing) and (conflicts := existing.keys() - {"/"}):
            advice = "nothing was loaded; use --overwrite or --skip-existing"
            raise click.ClickException(f"{printable(min(conflicts))} exists already: {advice}")
        counts = {
            "created": len(entries) - len(existing),
            "overwritten": len(existing) if overwrite else 0,
            "skipped_existing": 0 if overwrite else len(existing),
            "skipped_ephemeral": len(dump.entries) - len(entries),
        }
        if any(map(_has_auth_entry, entries)):  # resolve now, or `auth` would include the loader's temporary login
            rights = Rights.of(connection, client)
            entries = [each._replace(acl=rights.resolved(each.acl)) for each in entries]
        warn_of_wider_acls(existing, {each.path: each.acl for each in entries})
        with open_acl_warning(tree, {each.path: each.acl for each in entries if each.path not in existing}):
            if not dry_run:
                _Loader(tree, entries, existing, overwrite).run(max_sequence_steps)
    if as_json:
        print_json(counts)
    else:
        summary = ", ".join(f"{count} {name.replace('_', ' ')}" for name, count in counts.items())
        print_line(f"dry run: {summary}" if dry_run else summary)


def _has_auth_entry(entry: Entry) -> bool:
    return any(each.id.scheme == AUTH.text for each in entry.acl)


class _Loader:
    """Writes a dump's entries to the tree.

    As a parent's ACL may forbid creating children, the loader adds an ACL entry for a temporary login with a random
    password. Using the open ACL instead would expose the parent's value. An existing znode whose current readers must
    not see its new value also gets that entry, and those readers are removed before the value is written.
    """

    def __init__(
        self, tree: LiveTree, entries: Sequence[Entry], existing: Mapping[str, Sequence[Any]], overwrite: bool
    ) -> None:
        self._tree = tree
        self._entries = entries
        self._existing = existing
        self._written = [each for each in entries if overwrite or each.path not in existing]
        parents = Counter(parent_path(each.path) for each in entries if each.path != "/")
        #: The entries whose sequence counter will not reach the dumped value just by creating their children.
        self._behind = [
            each for each in self._written if each.next_sequence > (0 if each.path in existing else parents[each.path])
        ]
        self._too_open = {
            each.path
            for each in self._written
            if each.acl and not has_no_other_readers(existing.get(each.path, ()), each.acl)
        }
        self._guarded = {
            each.path
            for each in self._written
            if each.acl
            and each.acl != OPEN_ACL_UNSAFE
            and (each.path in parents or each.next_sequence or each.path in self._too_open)
        }
        self._password = secrets.token_hex(16)
        #: Path -> final ACL, for the znodes that may currently have the temporary ACL entry.
        self._extended: dict[str, Sequence[Any]] = {}

    def run(self, max_steps: int) -> None:
        connection, client = self._tree.connection, self._tree.client
        if self._guarded:
            self._require_login()
            repeated_result(connection, client, lambda: client.add_auth_async(DIGEST.text, f"{USER}:{self._password}"))
        try:
            with count_progress("loading", len(self._written)) as advance:
                sent = repeated(
                    connection, client, self._with_parents(), self._send, lambda each: len(each.value or b"")
                )
                for entry, requests, is_repeated in sent:
                    with errors_for(entry.path), suppress(NodeExistsError) if is_repeated else nullcontext():
                        for request in requests:
                            connection.result(request)
                    advance(1)
            for entry in self._behind:
                with errors_for(entry.path):
                    self._advance_sequence(entry, max_steps)
        finally:
            paths = list(reversed(self._extended))
            done = write_each(
                self._tree,
                "setting ACLs",
                paths,
                lambda each: client.set_acls_async(each, self._extended[each]),
                missing_is_done=True,
                may_repeat=True,
                is_done=self._lacks_extra_entry,
            )
        if done < len(paths):
            raise click.ClickException(f"the ACLs of {counted(len(paths) - done, 'znode')} could not be set")

    def _require_login(self) -> None:
        """Raise ClickException if the dump has an `auth` ACL entry but this client has no login. Writes nothing."""
        connection, client = self._tree.connection, self._tree.client
        if entry := next(filter(_has_auth_entry, self._written), None):
            send = partial(client.set_acls_async, entry.path, list(entry.acl), IMPOSSIBLE_VERSION)
            with errors_for(entry.path), suppress(BadVersionError, NoAuthError, NoNodeError):
                repeated_result(connection, client, send)

    def _lacks_extra_entry(self, path: str) -> bool:
        """Return whether this command's temporary ACL entry is gone. If so, a denied retry of setACL counts as done."""
        connection, client = self._tree.connection, self._tree.client
        try:
            acl, _ = repeated_result(connection, client, lambda: client.get_acls_async(path))
        except (NoAuthError, NoNodeError):
            return True
        return not any(entry.id.id.startswith(f"{USER}:") for entry in acl)

    def _with_parents(self) -> Iterator[Entry]:
        """Yield each entry to write. First create its missing parents, and lock out readers that its new ACL drops."""
        known, previous = {each.path for each in self._entries}, "/"
        for entry in self._written:
            parent = parent_path(entry.path)
            if parent not in known:
                existing = posixpath.commonpath([previous, parent or "/"])
                create_path(self._tree.connection, self._tree.client, parent, existing)
                previous = parent or "/"
                known.add(parent)
            if entry.path in self._too_open:
                self._restrict_acl(entry)
            yield entry

    def _restrict_acl(self, entry: Entry) -> None:
        """Limit a znode's ACL to what both its old and new ACL grant, plus this command. Raises ClickException."""
        connection, client = self._tree.connection, self._tree.client
        acl = [*intersection(self._existing[entry.path], entry.acl), make_digest_acl(USER, self._password, all=True)]
        self._extended[entry.path] = self._existing[entry.path]
        with errors_for(entry.path):
            repeated_result(connection, client, partial(client.set_acls_async, entry.path, acl))

    def _send(self, entry: Entry) -> list[Any]:
        client, acl = self._tree.client, list(entry.acl)
        is_new = entry.path not in self._existing and entry.path != "/"
        requests = [] if is_new else self._set_value(entry)
        if entry.path in self._guarded:
            acl.append(make_digest_acl(USER, self._password, all=True))
            self._extended[entry.path] = entry.acl
        if is_new:
            return [client.create_async(entry.path, entry.value, acl or None)]
        return [*requests, *([client.set_acls_async(entry.path, acl)] if acl else [])]

    def _set_value(self, entry: Entry) -> list[Any]:
        """Send a setData for `entry`. Return its pending result in a list, or [] if it has already completed.

        If the entry's ACL adds readers, wait for the reply: after a failed write, that ACL would expose the old value.
        """
        send = partial(self._tree.client.set_async, entry.path, entry.value)
        if has_no_other_readers(entry.acl, self._existing.get(entry.path, ())):
            return [send()]
        with errors_for(entry.path):
            repeated_result(self._tree.connection, self._tree.client, send)
        return []

    def _advance_sequence(self, entry: Entry, max_steps: int) -> None:
        counter = created_count(read_one(self._tree, entry.path)[1])
        if (count := entry.next_sequence - counter) > max_steps:
            advice = f"--overwrite --max-sequence-steps {count} restores it"
            warn(f"{entry.path}: sequence counter not restored ({count} behind), so numbers repeat; {advice}")
        else:
            Writer(self._tree, {}).run(steps(entry.path, counter, entry.next_sequence))
