"""Prints the command that undoes `apply`, `cp` or `mv`."""

from __future__ import annotations

import posixpath
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import filterfalse

from kazoo.security import OPEN_ACL_UNSAFE

from znoded.cli.connection.admin_discovery import NamedBy
from znoded.cli.output import warn
from znoded.cli.subtree.access_rights import has_no_other_readers
from znoded.cli.subtree.acl_text import lacks_hash
from znoded.cli.subtree.change_size import revert_bytes
from znoded.cli.subtree.dump_writer import temporary_dump
from znoded.cli.subtree.footprint import Footprint, only_arguments
from znoded.cli.subtree.history_limit import HistoryLimit
from znoded.cli.subtree.plan import Difference, Plan, State, hides_hashes, stat_of
from znoded.cli.subtree.present import Present
from znoded.cli.subtree.tree_reader import Znode, parent_path, with_ancestors
from znoded.cli.subtree.undo_command import command_line, narrow_footprint, print_command


class ChangeUndo:
    """Builds the command that undoes a change: `revert` if the history can hold it, else `apply` of a saved dump."""

    def __init__(self, present: Present, difference: Difference, plan: Plan) -> None:
        self._present, self._connection = present, present.live.connection
        self._difference, self._plan = difference, plan
        self._footprint = Footprint.of(difference, present.rights, self._connection, present.revision)
        self._words: list[str] = []
        self._admin_url = ""
        self._is_secret = False

    def announce(self, *, shows_values: bool = False, moved: Sequence[str] = ()) -> str | None:
        """Print and return the undo command, before the first write. Raises OSError if saving the old znodes fails.

        The command contains checksums of the new values, from which a password could be guessed. So if an ACL protects
        any value, the checksums go into a private file instead, unless `shows_values` is set.
        """
        connection, history, difference = self._connection, self._present.history, self._difference
        if not (paths := self._footprint.paths):
            return None
        self._footprint = replace(self._footprint, moved=moved)
        acls = (difference.then[path].acl for path in self._footprint.values)
        self._is_secret = not (shows_values or all(has_no_other_readers(OPEN_ACL_UNSAFE, each) for each in acls))
        if hidden := [path for path in difference.deleted if hides_hashes(difference.now[path])]:
            warn(f"an undo puts your identity in place of password hashes that you may not read, as for {hidden[0]}")
        size_bytes = revert_bytes(self._present.live, self._plan, difference.then, difference.now)
        if history and not hidden and HistoryLimit(history, connection.timeout_s).can_hold(size_bytes):
            self._words = ["revert", posixpath.commonpath(list(paths)), "--to", str(self._present.revision)]
            self._admin_url = history.url
        else:
            self._save()
        return self._print(self._footprint)

    def correct(self, written: set[str]) -> None:
        """After the writes were interrupted, print a corrected undo command that covers only the `written` paths."""
        if self._words and (footprint := narrow_footprint(self._footprint, written)):
            self._print(footprint)

    def _print(self, footprint: Footprint) -> str:
        words = [*self._words, *only_arguments(footprint, is_secret=self._is_secret)]
        print_command(
            self._connection, "to undo this", command := command_line(self._connection, words, self._admin_url)
        )
        return command

    def _save(self) -> None:
        """Dump the znodes that are about to change to a temporary file, so that `znoded apply` can restore them.

        The dump includes parents that become empty, since the server removes them if they are containers.
        """
        connection, difference, paths = self._connection, self._difference, self._footprint.paths
        known = [path for path in with_ancestors(paths) if path != "/"]
        others = self._present.live.read((path for path in known if path not in paths), full=True)
        old = {each.path: each for each in others if each.stat}
        old |= {path: znode for path, znode in difference.now.items() if path in paths}
        gone = _deleted_or_emptied(difference, old)
        if not self._footprint.cluster_id:
            staying = [path for path in known if path in old and path not in gone]
            landmarks = {path: stat_of(old[path]).ctime for path in staying[:1]}
            hosts = [] if landmarks else list(map(str, connection.addresses))
            self._footprint = replace(self._footprint, landmarks=landmarks, hosts=hosts)
        top = posixpath.commonpath([*paths, *gone])
        saved = [old[path] for path in sorted(old) if path in paths or path in gone]
        self._words = ["apply", top, temporary_dump("undo", top, self._restorable(saved, {*gone, *difference.acls}))]
        self._admin_url = connection.admin.url if connection.named_by is NamedBy.ADMIN else ""

    def _restorable(self, znodes: Sequence[Znode], needing_acl: set[str]) -> Iterator[tuple[Znode, bool]]:
        """Yield (znode, whether to dump its ACL) for each of `znodes`, with an ACL that can be written back.

        ACL entries whose password hash the server hides are replaced with entries for this client. An ACL that was
        altered this way is dumped only for the paths in `needing_acl`.
        """
        for znode in znodes:
            is_hidden = any(map(lacks_hash, znode.acl))
            acl = [*filterfalse(lacks_hash, znode.acl), *(self._present.rights.own_entries() if is_hidden else ())]
            yield znode._replace(acl=acl), znode.path in needing_acl or not is_hidden


def _deleted_or_emptied(difference: Difference, old: State) -> set[str]:
    """Return the paths that `difference` deletes, and each ancestor all of whose children are in the result too."""
    gone, lost_children = set(difference.deleted), Counter[str]()
    lost_children.subtract(map(parent_path, difference.created))
    for path in sorted(old, key=len, reverse=True):
        if path in gone or 0 < lost_children[path] == stat_of(old[path]).num_children:
            gone.add(path)
            lost_children[parent_path(path)] += 1
    return gone
