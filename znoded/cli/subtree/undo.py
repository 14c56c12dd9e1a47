"""Prints the command that takes back a plan's writes: a `revert`, or an `apply` of the old znodes in a file."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace

from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import warn
from znoded.cli.subtree.footprint import Footprint, only_arguments
from znoded.cli.subtree.history_limit import HistoryLimit, deletion_bytes
from znoded.cli.subtree.paths import common_root
from znoded.cli.subtree.tree_reader import LiveTree, Znode
from znoded.cli.subtree.undo_command import command_line, print_command
from znoded.cli.subtree.writer import Writer

HEADING = "to undo this"


@dataclass
class Undo:
    """The command that takes back the changes in `footprint`, all of which are within `root`."""

    connection: Connection
    footprint: Footprint
    root: str
    admin_url: str
    #: The limit of the history that has to hold a change of `change_bytes`. None if `file` has the old znodes.
    limit: HistoryLimit | None
    change_bytes: int = 0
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
        fits = self.limit is None or self.limit.can_hold(self.change_bytes)
        if self.limit and self.limit.is_of_proxy and not fits:
            self._use_member()
        self._make_command(is_printed=fits)
        is_lost = False
        try:
            yield
            is_lost = bool(self.limit and self.limit.is_exceeded(self.change_bytes))  # a partial change may fit
        finally:
            self._correct(writer, is_printed=fits)
            if is_lost:
                self.command = None
            elif self.limit:
                self._check(self.limit, is_held_back=not fits)

    def _correct(self, writer: Writer, is_printed: bool) -> None:
        """Limit the command to the paths that were written, so that it takes back nothing that another client did."""
        written, footprint = writer.written, self.footprint
        planned = {znode.path for _, znode, *_ in writer.plan.writes if not (znode.stat and znode.stat.ephemeral_owner)}
        if not written:
            warn("no znode was changed, so there is nothing to undo")
        elif (planned if footprint.deletes_all else planned & footprint.paths) - written:
            warn("not all changes were made as planned; the next command takes back just those that were")
            self.footprint, self.heading = footprint.limited_to(written), HEADING
            self._make_command(is_printed)

    def _check(self, limit: HistoryLimit, is_held_back: bool) -> None:
        revision = self.footprint.revision
        is_kept = limit.keeps(revision)
        if is_kept is False and limit.is_of_proxy:
            warn(f"this proxy's history no longer has revision {revision}, but a member may keep more")
            self._use_member()
            self._make_command(is_printed=True, is_certain=False)
        elif is_kept is False:
            warn(f"this cannot be undone after all: the server's history no longer has revision {revision}")
            self.command = None
        elif is_held_back:
            self._make_command(is_printed=True, is_certain=bool(is_kept))

    def _use_member(self) -> None:
        """Point the printed `revert` at a member, whose URL the user must supply, instead of at this proxy."""
        self.admin_url, self.limit = "", HistoryLimit(None, self.connection.timeout_s)

    def _make_command(self, is_printed: bool, is_certain: bool = True) -> None:
        if not is_printed:
            return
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
    servers = [each for each in connection.cluster.sources.values() if each.is_znoded or each.listeners]
    if not (servers and znodes):
        return None
    admin = connection.admin_if_found()
    limit = HistoryLimit(admin, connection.timeout_s, servers[0])
    limit.warn_if_too_small(size_bytes := deletion_bytes(tree, znodes, admin, limit.size_bytes))
    revision = tree.sync()
    footprint = Footprint(connection.cluster.cluster_id, connection.chroot, revision)
    return Undo(
        connection,
        replace(footprint, deletes_all=True) if subtree else replace(footprint, deleted=paths),
        subtree or common_root(paths),
        admin.url if admin else connection.admin_urls or next(servers[0].admin_urls(), ""),
        limit,
        size_bytes,
        skips_denied=not all(znode.stat for znode in znodes),
        heading=f"the subtree is whole at revision {revision}; to get it back",
    )
