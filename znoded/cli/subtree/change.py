"""Carries out a difference for `cp`, `mv` and `apply`: in one multi where that fits, and also on ZooKeeper."""

from __future__ import annotations

import posixpath
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import filterfalse
from typing import Any

import click
from kazoo.exceptions import BadArgumentsError, NoAuthError
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.security import OPEN_ACL_UNSAFE

from znoded.cli.connection.admin_client import AdminError
from znoded.cli.connection.zk_client import CONNECTION_LOST, Connection, failure
from znoded.cli.output import warn
from znoded.cli.progress import count_progress
from znoded.cli.subtree.access_rights import Rights
from znoded.cli.subtree.acl_text import lacks_hash
from znoded.cli.subtree.change_size import revert_bytes
from znoded.cli.subtree.conditional_writes import BATCH_BYTES, Action, Writer
from znoded.cli.subtree.dump_writer import temporary_dump
from znoded.cli.subtree.history_limit import HistoryLimit
from znoded.cli.subtree.plan import Difference, Plan, Refusal, State, hides_hashes, stat_of
from znoded.cli.subtree.plan_text import warn_of_stop
from znoded.cli.subtree.tree_reader import (
    LiveTree,
    PastTree,
    TreeReader,
    Walk,
    Znode,
    parent_path,
    server_path,
)
from znoded.cli.subtree.undo_command import command_line, present_revision, print_command, revert_command
from znoded.jute.ops import Op
from znoded.jute.records import PathWatchRequest
from znoded.jute.stat import Stat
from znoded.recipes.connection import send_request

#: The body of the largest request that servers take by default, and of one that any server takes.
MULTI_BYTES = 0xFFFFF - 8
SMALL_BYTES = 1000
#: Of a znode that does not exist yet.
BLANK_STAT = Stat(*[0] * len(Stat._fields))


def read_subtree(tree: TreeReader, root: str, depth: int | None = None) -> dict[str, Znode]:
    """Read a subtree with its values and ACLs, and show progress. It is empty if it does not exist."""
    found: dict[str, Znode] = {}
    if list(tree.read([root])):
        with count_progress("reading", None) as advance:
            for znode, _ in Walk(tree, root, full=True, depth=depth, system=False):
                found[znode.path] = znode
                advance(1)
    return found


class Present:
    """Reads subtrees before a change. A history gives them at one revision, with their containers and TTL znodes."""

    def __init__(self, connection: Connection, client: Any) -> None:
        self.live = LiveTree(connection, client)
        self.rights = Rights.of(connection, client)
        self.revision = present_revision(connection, client)
        #: None once the history has failed to serve a read.
        self.history = connection.admin_if_found() if connection.is_znoded else None

    def read(self, root: str, depth: int | None = None) -> dict[str, Znode]:
        """Return a subtree; empty if it does not exist."""
        connection = self.live.connection
        if self.history is not None:
            with suppress(AdminError):
                connection.require_same_cluster(self.live.client)
                found = read_subtree(PastTree(connection, self.history, self.revision, own_hash=True), root, depth)
                unclear = [path for path, each in found.items() if not each.stat or any(map(lacks_hash, each.acl))]
                # The client port may know more of the caller's identities.
                if not any(
                    each.stat and not any(map(lacks_hash, each.acl)) for each in self.live.read(unclear, full=True)
                ):
                    return found
            self.history = None
        return read_subtree(self.live, root, depth)

    def parents(self, path: str) -> tuple[dict[str, Znode], Znode | None]:
        """Return the missing ancestors, to be created with the open ACL, and the one above them if it can be read."""
        missing: dict[str, Znode] = {}
        while path := parent_path(path):
            for znode in self.live.read([path], full=True):
                if znode.stat and znode.stat.ephemeral_owner:
                    raise Refusal(f"{path} is ephemeral, and cannot have children")
                return missing, znode if znode.stat else None
            missing = {path: Znode(path, BLANK_STAT, b"", OPEN_ACL_UNSAFE), **missing}
        if not list(self.live.read(["/"])):
            raise Refusal(f"the chroot {self.live.connection.chroot} does not exist", "create it first")
        return missing, None


def named_denied(state: State) -> list[str]:
    """Return the paths that could not be read, and name them on standard error."""
    for path in (denied := [path for path, znode in state.items() if not znode.stat]):
        warn(failure(path, NoAuthError()).message)
    return denied


def keep_near_counters(difference: Difference, steps_most: int) -> None:
    """Plan to advance the sequence counters, and warn of those that are too far behind."""
    difference.keep_counters({}, steps_most)
    for path, (reached, wanted) in list(difference.counters.items()):
        if (count := wanted - reached) > steps_most:
            warn(f"{path}: its sequence numbers will repeat; --max-sequence-steps {count} advances the counter")
            del difference.counters[path]


class Change:
    """The writes that remove a difference. Raises Refusal if an ACL forbids one, or if no request can hold it."""

    def __init__(self, present: Present, difference: Difference, root: str, above: Znode | None) -> None:
        self._present, self._live = present, present.live
        self._difference = difference
        self.plan = Plan(difference, present.rights, root, above)
        if self.plan.temporary and not present.rights.own_entries():  # ZooKeeper before 3.7 names no identities
            raise Refusal(f"{self.plan.temporary[0]} needs a temporary ACL", "give --auth with any digest login")
        self._writer = Writer(self._live, {path: stat_of(znode) for path, znode in difference.now.items()})
        writes = [each for each in self.plan if each.action is not Action.SET_ACL]
        self.fits = (size_bytes := self._writer.request_bytes(writes)) <= MULTI_BYTES and self._server_takes(size_bytes)
        self.is_atomic = self.fits and len(writes) == len(self.plan)
        if not self.fits:
            largest = max(writes, key=lambda each: len(each.znode.value or b"") + len(each.znode.path))
            if not self._server_takes(size_bytes := self._writer.request_bytes([largest])):
                limit = "the server's limits.frame_bytes or jute.maxbuffer"
                raise Refusal(f"{largest.znode.path}: its request of {size_bytes} bytes is larger than {limit}")

    def _server_takes(self, body_bytes: int) -> bool:
        """Try a read that is padded to this size, since no server tells its limit. A failover gets a second try."""
        connection, client = self._live.connection, self._live.client
        if body_bytes <= SMALL_BYTES:
            return True
        body = PathWatchRequest(server_path(connection, "/").encode(), False).encode().ljust(body_bytes, b"\0")
        for _ in range(2):
            with suppress(BadArgumentsError, *CONNECTION_LOST):
                with suppress(NoAuthError):
                    connection.result(send_request(client, Op.EXISTS, body, lambda _data, _at: None))
                return True
            present_revision(connection, client)  # waits for the next connection
        return False

    def print_undo(self, has_denied: bool) -> str | None:
        """Print and return the command that undoes it. If no history can serve that, it saves the old znodes."""
        connection, history, difference = self._live.connection, self._present.history, self._difference
        created, old = set(difference.created), {*difference.deleted, *difference.values, *difference.acls}
        if not (created or old):
            return None
        top = posixpath.commonpath([*created, *old])
        if hidden := [path for path in difference.deleted if hides_hashes(difference.now[path])]:
            warn(f"an undo puts your identity in place of password hashes that you may not read, as for {hidden[0]}")
        size_bytes = revert_bytes(self._live, self.plan, difference.then, difference.now)
        if history and not hidden and HistoryLimit(history, connection.timeout_s).has_room(size_bytes):
            warn(f"an undo also takes back what others write in {top} from now on")
            flags = ["--to", str(self._present.revision), *["--skip-denied"] * has_denied]
            command = revert_command(connection, history.url, top, flags)
        else:
            words = ["apply", top, temporary_dump("undo", top, self._restorable(old))]
            words += [f"--delete={path}" for path in difference.created if parent_path(path) not in created]
            command = command_line(connection, words, connection.admin_urls or "")
        print_command(connection, "to undo this", command)
        return command

    def _restorable(self, paths: Iterable[str]) -> Iterator[tuple[Znode, bool]]:
        """Each old znode, and whether an undo has to write its ACL."""
        with_acl = {*self._difference.deleted, *self._difference.acls}
        for path in sorted(paths):
            znode = self._difference.now[path]
            own = self._present.rights.own_entries() if any(map(lacks_hash, znode.acl)) else []
            yield znode._replace(acl=[*filterfalse(lacks_hash, znode.acl), *own]), path in with_acl

    def write(self, doing: str, way_on: str) -> None:
        """Make the writes. If they stop halfway, say so with `way_on`."""
        sys.stdout.flush()
        batch_bytes = None if self.fits else BATCH_BYTES if self._server_takes(BATCH_BYTES) else SMALL_BYTES
        try:
            with count_progress(doing, len(self.plan)) as advance:
                self._writer.run(self.plan, advance, batch_bytes)
        except (click.ClickException, KeyboardInterrupt) as error:
            if isinstance(error.__cause__, KazooTimeoutError):
                warn("a tenant's rate can delay a large transaction; repeat the command with a longer --timeout")
            if self._writer.done:
                warn_of_stop(self.plan, self._writer.done)
                warn(way_on)
            raise
