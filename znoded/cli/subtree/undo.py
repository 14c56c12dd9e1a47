"""Prints the command that takes back a plan's writes: a `revert`, or an `apply` of the old znodes in a file."""

from __future__ import annotations

import os
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace

from znoded.cli.connection.options import FLAGS, given_flags
from znoded.cli.connection.zk_client import Connection, NamedBy
from znoded.cli.output import shell_word, warn
from znoded.cli.subtree.acl_comparison import hides_hashes
from znoded.cli.subtree.acl_text import lacks_hash
from znoded.cli.subtree.dump_format import temporary_dump
from znoded.cli.subtree.footprint import Footprint, only_arguments
from znoded.cli.subtree.history_limit import HistoryLimit, deletion_bytes, revert_bytes
from znoded.cli.subtree.paths import common_root, parent_path, with_ancestors
from znoded.cli.subtree.plan import Difference, State, stat_of
from znoded.cli.subtree.present import Present
from znoded.cli.subtree.protected_values import Protected
from znoded.cli.subtree.tree_reader import LiveTree, Znode
from znoded.cli.subtree.writer import Writer
from znoded.cli.subtree.writes import Plan
from znoded.common.acl_rule import unmasked

HEADING = "to undo this"
_NOT_REPEATED = ("auth", "add_auth", "admin_urls", "cluster_id", "timeout_s")


@dataclass
class Undo:
    """The command that takes back the changes in `footprint`, all of which are within `root`."""

    connection: Connection
    footprint: Footprint
    root: str
    admin_url: str
    #: The history that has to hold the change. None if `file` has the old znodes.
    limit: HistoryLimit | None
    file: str = ""
    skips_denied: bool = False
    #: Whether a password could be guessed from the checksums in the footprint, so that it goes into a private file.
    is_secret: bool = False
    heading: str = HEADING
    #: The command line. None before the first write, or if the change cannot be undone.
    command: str | None = field(default=None, init=False)

    @contextmanager
    def around(self, writer: Writer) -> Iterator[None]:
        """Print the command before the writer runs, and a corrected one if it did not make all changes.

        If the history may be too small, the command is printed afterwards, provided that its revision is still there.
        """
        fits = self.limit is None or self.limit.fits
        if self.limit and self.limit.is_of_proxy and not fits:
            self._use_member()
        if fits:
            self._print()
        is_lost = False
        try:
            yield
            is_lost = bool(self.limit and self.limit.is_exceeded)  # a partial change may fit
        finally:
            if self._correct(writer) and fits:
                self._print()
            if self.limit and not is_lost:
                self._check(self.limit, is_held_back=not fits)

    def _correct(self, writer: Writer) -> bool:
        """If a planned write was not made, limit the undo to the paths that were written, and return True."""
        written, footprint = writer.written, self.footprint
        planned = {znode.path for _, znode, *_ in writer.plan.writes if not (znode.stat and znode.stat.ephemeral_owner)}
        if not written:
            warn("no znode was changed, so there is nothing to undo")
        elif (planned if footprint.deletes_all else planned & footprint.paths) - written:
            warn("not all changes were made as planned; the next command takes back just those that were")
            self.footprint, self.heading = footprint.limited_to(written), HEADING
        return self.footprint is not footprint

    def _check(self, limit: HistoryLimit, is_held_back: bool) -> None:
        revision = self.footprint.revision
        is_kept = limit.keeps(revision, self.connection.timeout_s)
        if is_kept is False and limit.is_of_proxy:
            warn(f"this proxy's history no longer has revision {revision}, but a member may keep more")
            self._use_member()
            self._print(is_certain=False)
        elif is_kept is False:
            warn(f"this cannot be undone after all: the server's history no longer has revision {revision}")
            self.command = None
        elif is_held_back:
            self._print(is_certain=bool(is_kept))

    def _use_member(self) -> None:
        """Point the printed `revert` at a member, whose URL the user must supply, instead of at this proxy."""
        self.admin_url, self.limit = "", HistoryLimit(None, 0)

    def _print(self, is_certain: bool = True) -> None:
        words = ["apply", self.root, self.file] if self.file else ["revert", self.root, "--to", self.footprint.revision]
        words += only_arguments(self.footprint, is_secret=self.is_secret) + ["--skip-denied"] * self.skips_denied
        self.command = command_line(self.connection, list(map(str, words)), self.admin_url)
        option = "--admin" if self.connection.profile else "ZNODED_ADMIN"
        where = "" if self.admin_url or self.file else f", with the URL of a member's admin listener in {option}"
        condition = "" if is_certain else ", if the history still has that revision"
        print_command(self.connection, self.heading + where + condition, self.command)


def deletion_undo(tree: LiveTree, znodes: Sequence[Znode], subtree: str | None = None) -> Undo | None:
    """Return the undo for deleting `znodes`, which may be all of `subtree`, and warn if they are too large for it.

    Return None against ZooKeeper, which has no history.
    """
    connection, paths = tree.connection, [znode.path for znode in znodes]
    servers = [each for each in connection.cluster.sources.values() if each.is_znoded]
    if not (servers and znodes):
        return None
    admin = connection.admin_if_found()
    limit = HistoryLimit(admin, deletion_bytes(tree, znodes), servers[0])
    limit.warn_if_too_small()
    revision = tree.sync()
    footprint = Footprint(connection.cluster.cluster_id, connection.chroot, revision, deleted=paths)
    if subtree:
        footprint = replace(footprint, deleted=(), deletes_all=True)
    url = admin.url if admin else connection.admin_urls or next(servers[0].admin_urls(), "")
    root, has_denied = subtree or common_root(paths), not all(znode.stat for znode in znodes)
    heading = f"the subtree is whole at revision {revision}; to get it back"
    return Undo(connection, footprint, root, url, limit, skips_denied=has_denied, heading=heading)


def change_undo(
    present: Present, difference: Difference, plan: Plan, protected: Protected, *, moved: Sequence[str] = ()
) -> Undo | None:
    """Return the undo for `plan`, or None if it changes no znode. Raises OSError if saving the old znodes fails.

    The checksums of `protected` values are kept secret.
    """
    connection, history = present.live.connection, present.history
    footprint = replace(Footprint.of(difference, present.rights, connection, present.revision), moved=moved)
    if not footprint.paths:
        return None
    is_secret = not footprint.values.keys().isdisjoint(protected.paths)
    if hidden := [path for path in difference.deleted if hides_hashes(difference.now[path])]:
        for path in [path for path in hidden if not unmasked(difference.now[path].acl, present.rights.caller)][:1]:
            warn(f"the undo needs --narrow-acls, since you may not read the password hashes in the ACL of {path}")
    elif history and (limit := HistoryLimit(history, revert_bytes(present.live, plan, difference))).fits:
        return Undo(connection, footprint, common_root(footprint.paths), history.url, limit, is_secret=is_secret)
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
    if footprint.moved:  # `mv` clears the kinds of the originals
        copies = {path: difference.then[footprint.moved_to(path)] for path in difference.deleted}
        old |= {path: old[path]._replace(kind=copy.kind) for path, copy in copies.items()}
    if not footprint.cluster_id:
        staying = [path for path in known if path in old and path not in gone]
        landmarks = {path: stat_of(old[path]).ctime for path in staying[:1]}
        hosts = [] if landmarks else list(map(str, present.live.connection.addresses))
        footprint = replace(footprint, landmarks=landmarks, hosts=hosts)
    top = common_root([*paths, *gone])
    saved = [old[path] for path in sorted(old) if path in paths or path in gone]
    return footprint, top, temporary_dump("undo", top, _restorable(saved, {*gone, *difference.acls}))


def _restorable(znodes: Sequence[Znode], needing_acl: set[str]) -> Iterator[tuple[Znode, bool]]:
    """Yield (znode, whether to dump its ACL). An ACL with hidden hashes is dumped only for those `needing_acl`."""
    return ((znode, znode.path in needing_acl or not any(map(lacks_hash, znode.acl))) for znode in znodes)


def _deleted_or_emptied(difference: Difference, old: State) -> set[str]:
    """Return the paths that `difference` deletes, and each ancestor all of whose children are in the result too."""
    gone, lost_children = set(difference.deleted), Counter[str]()
    lost_children.subtract(map(parent_path, difference.created))
    for path in sorted(old, key=len, reverse=True):
        if path in gone or 0 < lost_children[path] == stat_of(old[path]).num_children:
            gone.add(path)
            lost_children[parent_path(path)] += 1
    return gone


def command_line(connection: Connection, arguments: Sequence[str], admin_url: str = "") -> str:
    """Return a shell-quoted `znoded` command line that repeats the current connection options, without passwords."""
    words, defaults = ["znoded", *arguments], Connection()
    if cluster_id := _pinned_id(connection):
        words += ["--cluster-id", cluster_id]
    is_by_admin = connection.named_by is NamedBy.ADMIN
    if not (connection.hosts or connection.profile or is_by_admin):
        words += ["--hosts", str(connection.addresses[0])]
    names = {"profile", *given_flags()} if connection.profile else FLAGS
    for name, flag in FLAGS.items():
        value = getattr(connection, name)
        if name in names and name not in _NOT_REPEATED and value != getattr(defaults, name):
            words += [flag] if value is True else [flag, value]
    if connection.auth == "kerberos" and "auth" in names:
        words += ["--auth", "kerberos"]
    if "admin_urls" in names and (urls := connection.admin_urls if is_by_admin and admin_url else admin_url):
        words += ["--admin", urls]
    return subprocess.list2cmdline(words) if sys.platform == "win32" else " ".join(map(shell_word, words))


def _pinned_id(connection: Connection) -> str:
    """Return the `--cluster-id` that ties a printed undo command to the connected cluster.

    If a host reports no id, the option would reject that host, so fall back to the id that the user gave, if any.
    """
    cluster = connection.cluster
    return cluster.cluster_id if all(each.cluster_id for each in cluster.servers.values()) else cluster.pinned_id


def print_command(connection: Connection, heading: str, command: str) -> None:
    """Print a heading and a command line to standard error, with a reminder if the command needs a password."""
    flags = given_flags()
    has_password = "add_auth" in flags or flags.get("auth") not in (None, "kerberos", os.environ.get("ZNODED_AUTH"))
    place = "--auth" if connection.profile else "ZNODED_AUTH"
    warn(f"{heading}, with your login in {place}:" if has_password else f"{heading}:")
    warn(f"  {command}")
