"""Builds and prints the shell command that undoes a change."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from collections.abc import Sequence
from itertools import groupby

from znoded.cli.connection.admin_discovery import NamedBy
from znoded.cli.connection.options import FLAGS, given_flags
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import warn

_NOT_REPEATED = ("auth", "add_auth", "admin_urls", "cluster_id", "timeout_s")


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
