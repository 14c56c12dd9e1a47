"""Chooses the undo of `apply`, `cp` or `mv`, and saves the old znodes in a file if the history cannot hold them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import filterfalse

from kazoo.security import OPEN_ACL_UNSAFE

from znoded.cli.connection.admin_discovery import NamedBy
from znoded.cli.output import warn
from znoded.cli.subtree.access_rights import Rights, has_no_other_readers
from znoded.cli.subtree.acl_text import lacks_hash
from znoded.cli.subtree.dump_format import temporary_dump
from znoded.cli.subtree.footprint import Footprint
from znoded.cli.subtree.history_limit import HistoryLimit, revert_bytes
from znoded.cli.subtree.paths import common_root, parent_path, with_ancestors
from znoded.cli.subtree.plan import Difference, State, hides_hashes, stat_of
from znoded.cli.subtree.present import Present
from znoded.cli.subtree.tree_reader import Znode
from znoded.cli.subtree.undo import Undo
from znoded.cli.subtree.writes import Plan


def change_undo(
    present: Present, difference: Difference, plan: Plan, *, shows_values: bool = False, moved: Sequence[str] = ()
) -> Undo | None:
    """Return the undo for `plan`, or None if it changes no znode. Raises OSError if saving the old znodes fails.

    Unless the command `shows_values` anyway, the checksums of values that an ACL protects are kept secret.
    """
    connection, history = present.live.connection, present.history
    footprint = replace(Footprint.of(difference, present.rights, connection, present.revision), moved=moved)
    if not footprint.paths:
        return None
    acls = (difference.then[path].acl for path in footprint.values)
    is_secret = not (shows_values or all(has_no_other_readers(OPEN_ACL_UNSAFE, each) for each in acls))
    if hidden := [path for path in difference.deleted if hides_hashes(difference.now[path])]:
        warn(f"an undo puts your identity in place of password hashes that you may not read, as for {hidden[0]}")
    elif history:
        limit = HistoryLimit(history, connection.timeout_s)
        if limit.can_hold(size_bytes := revert_bytes(present.live, plan, difference.then, difference.now)):
            root = common_root(footprint.paths)
            return Undo(connection, footprint, root, history.url, limit, size_bytes, is_secret=is_secret)
    footprint, root, file = _save(present, difference, footprint)
    url = connection.admin.url if connection.named_by is NamedBy.ADMIN else ""
    return Undo(connection, footprint, root, url, None, file=file, is_secret=is_secret)


def _save(present: Present, difference: Difference, footprint: Footprint) -> tuple[Footprint, str, str]:
    """Dump the znodes that are about to change. Return the footprint that knows its cluster, the root and the file.

    The dump includes parents that become empty, since the server removes them if they are containers.
    """
    paths = footprint.paths
    known = [path for path in with_ancestors(paths) if path != "/"]
    others = present.live.read((path for path in known if path not in paths), full=True)
    old = {each.path: each for each in others if each.stat}
    old |= {path: znode for path, znode in difference.now.items() if path in paths}
    gone = _deleted_or_emptied(difference, old)
    if not footprint.cluster_id:
        staying = [path for path in known if path in old and path not in gone]
        landmarks = {path: stat_of(old[path]).ctime for path in staying[:1]}
        hosts = [] if landmarks else list(map(str, present.live.connection.addresses))
        footprint = replace(footprint, landmarks=landmarks, hosts=hosts)
    top = common_root([*paths, *gone])
    saved = [old[path] for path in sorted(old) if path in paths or path in gone]
    return footprint, top, temporary_dump("undo", top, _restorable(saved, {*gone, *difference.acls}, present.rights))


def _restorable(znodes: Sequence[Znode], needing_acl: set[str], rights: Rights) -> Iterator[tuple[Znode, bool]]:
    """Yield (znode, whether to dump its ACL) for each of `znodes`, with an ACL that can be written back.

    ACL entries whose password hash the server hides are replaced with entries for this client. An ACL that was
    altered this way is dumped only for the paths in `needing_acl`.
    """
    for znode in znodes:
        is_hidden = any(map(lacks_hash, znode.acl))
        acl = [*filterfalse(lacks_hash, znode.acl), *(rights.own_entries() if is_hidden else ())]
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
