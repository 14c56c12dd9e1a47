"""The `znoded revert` command that undoes a change, as a line to paste into a shell."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from functools import cached_property
from itertools import groupby
from typing import Any

import click

from znoded.cli.connection.admin_client import (
    DEFAULT_URL,
    URL_VARIABLE,
    AdminClient,
    AdminError,
    admin_client,
    given_files,
    use_files,
)
from znoded.cli.connection.admin_discovery import ADMIN_KEY, ask_server, environment_of, has_session, reached
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S
from znoded.cli.connection.repeats import repeated
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import warn
from znoded.feature_level import BUILD_ID

#: The fields of a `Connection` whose options are repeated. The others hold passwords.
_FLAGS = {"token_dir": "--data-dir"} | {
    name: f"--{name.replace('_', '-')}"
    for name in (
        *("hosts", "kerberos_service", "tls", "tls_ca", "tls_cert", "tls_key", "tls_any_name"),
        *("tls_password_file", "tls_ca_password_file"),
    )
}


def present_revision(connection: Connection, client: Any) -> int:
    """A revision that has all that was committed before the call, also if the server was behind."""
    _, (request,), _ = next(repeated(connection, client, ["/"], lambda path: [client.sync_async(path)]))
    connection.result(request)
    return int(client.last_zxid)


def revert_command(connection: Connection, admin_url: str, path: str, source: Sequence[str]) -> str:
    """With the connection options of the running command, but no password."""
    words, defaults = ["znoded", "revert", path, *source], Connection()
    for name, flag in _FLAGS.items():
        if (value := getattr(connection, name)) and value != getattr(defaults, name):
            words += [flag] if value is True else [flag, value]
    if connection.auth == "kerberos":
        words += ["--auth", "kerberos"]
    if admin_url and (connection.hosts or admin_url != DEFAULT_URL or os.environ.get(URL_VARIABLE)):
        words += ["--admin", admin_url]
    for name, file in given_files().items():
        words += [f"--admin-{name}", file]
    return subprocess.list2cmdline(words) if sys.platform == "win32" else " ".join(map(_quoted, words))


def _quoted(word: str) -> str:
    """Characters that a terminal would not show as they are come from `printf`."""
    parts = [(is_shown, "".join(part)) for is_shown, part in groupby(word, str.isprintable)]
    return "".join(
        shlex.quote(part) if is_shown else "\"$(printf '" + "".join(map("\\{:03o}".format, os.fsencode(part))) + "')\""
        for is_shown, part in parts
    )


def print_command(connection: Connection, heading: str, command: str) -> None:
    """On standard error, with the command in a line of its own."""
    has_password = connection.add_auth or connection.auth not in (None, "kerberos", os.environ.get("ZNODED_AUTH"))
    warn(f"{heading}, with your login in ZNODED_AUTH:" if has_password else f"{heading}:")
    warn(f"  {command}")


class DeletionNotice:
    """Tells how to undo `rm -r`. It prints nothing for ZooKeeper, which has no history."""

    def __init__(self, connection: Connection, client: Any, path: str) -> None:
        self._connection = connection
        self._client = client
        self._path = path
        self._printed = ""

    @cached_property
    def _start(self) -> tuple[str, int] | None:
        if (admin_url := _admin_url(self._connection, self._client)) is None:
            return None
        _borrow_tls_files(self._connection, admin_url)
        return admin_url, present_revision(self._connection, self._client)

    def show(self, *, skip_denied: bool) -> None:
        """To be called before deletions. It prints again only if a denied znode has changed the command."""
        if self._start is not None:
            admin_url, revision = self._start
            options = ["--to", str(revision), *["--skip-denied"] * skip_denied]
            if (command := revert_command(self._connection, admin_url, self._path, options)) != self._printed:
                heading = f"the subtree is whole at revision {revision}; to get it back"
                heading += "" if admin_url else f", with the URL of a member's admin listener in {URL_VARIABLE}"
                print_command(self._connection, heading, command)
                self._printed = command


def _borrow_tls_files(connection: Connection, admin_url: str) -> None:
    """`rm` has no options for the admin listener, so those of the client port are tried."""
    if not admin_url.startswith("https:") or any(os.environ.get(f"{URL_VARIABLE}_{name}") for name in ("CA", "CERT")):
        return
    trust = {"ca": connection.tls_ca}
    for files in {**trust, "cert": connection.tls_cert, "key": connection.tls_key}, trust, {}:
        use_files(files)
        try:
            AdminClient(admin_url).json("GET", "/znode", timeout_s=DIAGNOSIS_TIMEOUT_S)
        except click.ClickException as error:
            if isinstance(error, AdminError) and error.status:  # any answer shows that the handshake worked
                return


def _admin_url(connection: Connection, client: Any) -> str | None:
    """The user's admin listener, or else the one that the server names. None: it is not znoded.

    Empty if it is unknown. It is not guessed: the command would send its login there.
    """
    environment = environment_of(connection, client)
    is_znoded = "znoded.version" in environment or (
        "zookeeper.version" not in environment and BUILD_ID in ask_server(connection, client, b"srvr")
    )
    if not is_znoded:
        return None
    told, given = environment.get(ADMIN_KEY), os.environ.get(URL_VARIABLE)
    if given:
        with suppress(click.ClickException):
            admin = admin_client(given, connection.auth, connection.token_dir)
            with suppress(AdminError):
                if told and not has_session(admin, client, DIAGNOSIS_TIMEOUT_S):
                    return reached(told, client)
            return admin.url
    if told:
        return reached(told, client)
    return "" if connection.hosts else DEFAULT_URL
