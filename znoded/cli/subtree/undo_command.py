"""Builds and prints the shell command that undoes a change."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import groupby

from znoded.cli.connection.admin_discovery import NamedBy
from znoded.cli.connection.options import FLAGS, given_flags
from znoded.cli.connection.repeats import repeated_result
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import warn
from znoded.cli.subtree.footprint import Footprint, only_arguments
from znoded.cli.subtree.history_limit import HistoryLimit
from znoded.common.kazoo_types import KazooLike

_NOT_REPEATED = ("auth", "add_auth", "admin_urls", "cluster_id", "timeout_s")


def present_revision(connection: Connection, client: KazooLike) -> int:
    """Sync, and return a revision that includes every write committed before the call, even on a lagging server."""
    repeated_result(connection, client, lambda: client.sync_async("/"))
    return int(client.last_zxid)


def revert_command(connection: Connection, admin_url: str, path: str, source: Sequence[str]) -> str:
    """Return a `znoded revert` command line. `source` has the options that say what to restore, such as `--to 42`."""
    return command_line(connection, ["revert", path, *source], admin_url)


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
    return subprocess.list2cmdline(words) if sys.platform == "win32" else " ".join(map(_quoted, words))


def _pinned_id(connection: Connection) -> str:
    """Return the `--cluster-id` that ties a printed undo command to the connected cluster.

    Fall back to the id that the user gave, if any, in two cases. If a host reports no id, the option would reject that
    host. If this command did not send the login from its connection profile, the option would make the undo send it.
    """
    cluster = connection.cluster
    is_held_back = any(
        name in connection.from_profile and not getattr(connection, name) for name in ("auth", "add_auth")
    )
    is_shown = all(each.cluster_id for each in cluster.servers.values())
    return cluster.cluster_id if is_shown and not is_held_back else cluster.pinned_id


def _quoted(word: str) -> str:
    """Quote a word for a POSIX shell, writing unprintable characters as `printf` escapes."""
    parts = [(is_shown, "".join(part)) for is_shown, part in groupby(word, str.isprintable)]
    return "".join(
        shlex.quote(part) if is_shown else "\"$(printf '" + "".join(map("\\{:03o}".format, os.fsencode(part))) + "')\""
        for is_shown, part in parts
    )


def print_command(connection: Connection, heading: str, command: str) -> None:
    """Print a heading and a command line to standard error, with a reminder if the command needs a password."""
    flags = given_flags()
    has_password = "add_auth" in flags or flags.get("auth") not in (None, "kerberos", os.environ.get("ZNODED_AUTH"))
    warn(
        f"{heading}, with your login in {'--auth' if connection.profile else 'ZNODED_AUTH'}:"
        if has_password
        else f"{heading}:"
    )
    warn(f"  {command}")


def narrow_footprint(footprint: Footprint, written: set[str]) -> Footprint | None:
    """If a command did not write all the paths in `footprint`, warn and return the part that it has `written`.

    Return None if the undo command that was printed earlier needs no correction: everything or nothing was written.
    """
    if not written:
        warn("no znode was changed, so there is nothing to undo")
    elif footprint.deletes_all or not footprint.paths <= written:
        warn("not all changes were made as planned; the next command takes back just those that were")
        return footprint.limited_to(written)
    return None


class UndoNotice:
    """Prints the `revert` command that undoes a change, or warns that the server may not keep enough history for it."""

    def __init__(self, connection: Connection, admin_url: str, limit: HistoryLimit, change_bytes: int) -> None:
        self._connection = connection
        self._change_bytes = change_bytes
        self._fits = limit.can_hold(change_bytes)
        self._warning = limit.warning(change_bytes)
        self._admin_url, self._limit = admin_url, limit
        if limit.is_of_proxy and not self._fits:
            self._use_member()
        self._heading = self._path = ""
        self._flags: Sequence[str] = ()
        self._footprint = Footprint()
        #: The undo command. None before the change begins, or if it cannot be undone.
        self.command: str | None = None

    def warn(self) -> None:
        """Warn if the server may not keep enough history to undo the coming writes. Also called in a dry run."""
        if not self._fits:
            warn(self._warning)

    def begin(self, heading: str, path: str, footprint: Footprint, flags: Sequence[str]) -> None:
        """Build the `znoded revert` command that undoes the coming writes (`footprint`), and print it under `heading`.

        It is not printed if it is the same as at the last call, or if the server may not keep enough history for it.
        """
        self._heading, self._path, self._footprint, self._flags = heading, path, footprint, flags
        previous, self.command = self.command, self._make_command()
        if self._fits and self.command != previous:
            self._print(self.command)

    def correct(self, written: set[str]) -> None:
        """If only some writes were made, print a corrected `revert` command that covers just the `written` paths."""
        if self.command and (footprint := narrow_footprint(self._footprint, written)):
            self.begin("to undo this", self._path, footprint, self._flags)

    @contextmanager
    def checked_afterwards(self) -> Iterator[None]:
        """Wrap a command's writes, and check afterwards that the server still has the history to undo them.

        If not, warn. Otherwise print the `revert` command, if `begin` held it back because the change looked too large.
        """
        try:
            yield
            if self._limit.is_exceeded(self._change_bytes):  # skipped on an error: a partial change may fit
                self.command = None
        finally:
            self._check()

    def _check(self) -> None:
        if self.command is None:
            return
        revision = self._footprint.revision
        is_kept = self._limit.keeps(revision)
        if is_kept is False and self._limit.is_of_proxy:
            warn(f"this proxy's history no longer has revision {revision}, but a member may keep more")
            self._use_member()
            self.command = self._make_command()
            self._print(self.command, is_certain=False)
        elif is_kept is False:
            warn(f"this cannot be undone after all: the server's history no longer has revision {revision}")
            self.command = None
        elif not self._fits:
            self._print(self.command, is_certain=bool(is_kept))

    def _use_member(self) -> None:
        """Point the printed `revert` at a member, whose URL the user must supply, instead of at this proxy."""
        self._admin_url, self._limit = "", HistoryLimit(None, self._connection.timeout_s)

    def _make_command(self) -> str:
        options = ["--to", str(self._footprint.revision), *only_arguments(self._footprint), *self._flags]
        return revert_command(self._connection, self._admin_url, self._path, options)

    def _print(self, command: str, is_certain: bool = True) -> None:
        option = "--admin" if self._connection.profile else "ZNODED_ADMIN"
        where = "" if self._admin_url else f", with the URL of a member's admin listener in {option}"
        condition = "" if is_certain else ", if the history still has that revision"
        print_command(self._connection, self._heading + where + condition, command)
