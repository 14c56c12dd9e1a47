"""Tells how to undo `rm -r`, or that it cannot be undone."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache
from typing import Any, NamedTuple

import click

from znoded.cli.connection.admin_client import (
    DEFAULT_URL,
    URL_VARIABLE,
    AdminClient,
    AdminError,
    admin_client,
    use_files,
)
from znoded.cli.connection.admin_discovery import (
    ADMIN_KEY,
    ask_server,
    environment_of,
    has_session,
    named_listener,
    reached,
)
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S
from znoded.cli.connection.zk_client import Connection
from znoded.cli.history.change_size import deletion_bytes
from znoded.cli.history.history_limit import HistoryLimit
from znoded.cli.history.undo_command import UndoNotice, present_revision
from znoded.cli.znodes.tree_reader import LiveTree, Walk
from znoded.feature_level import BUILD_ID


class _Source(NamedTuple):
    """The server that a revert would read from. An unknown `url` is empty, not guessed: a login would be sent there."""

    url: str
    listener: AdminClient | None = None
    environment: dict[str, str] | None = None


@contextmanager
def deletion_notice(tree: LiveTree, path: str, walk: Walk) -> Iterator[Callable[[], None]]:
    """Warn if the subtree is too large for the history. The block gets a function to call before its deletions.

    That prints the command, and again if a denied znode has changed it. Nothing is printed for ZooKeeper.
    """
    connection = tree.connection
    if (source := _find_source(connection, tree.client)) is None:
        yield lambda: None
        return
    limit = HistoryLimit(source.listener, connection.timeout_s, source.environment)
    notice = UndoNotice(connection, source.url, limit, deletion_bytes(tree, path, source.listener, limit.size_bytes))
    notice.warn()
    first_revision = cache(lambda: present_revision(connection, tree.client))

    def show() -> None:
        revision = first_revision()
        notice.begin(f"the subtree is whole at revision {revision}; to get it back", path, revision, bool(walk.denied))

    with notice.checked_afterwards():
        yield show


def _find_source(connection: Connection, client: Any) -> _Source | None:
    """Take the user's admin listener, or else the one that the server names. None: it is not znoded."""
    environment = environment_of(connection, client)
    is_znoded = "znoded.version" in environment or (
        "zookeeper.version" not in environment and BUILD_ID in ask_server(connection, client, b"srvr")
    )
    if not is_znoded:
        return None
    named_url = reached(environment.get(ADMIN_KEY, ""), client)
    if given := os.environ.get(URL_VARIABLE):
        with suppress(click.ClickException):
            _borrow_tls_files(connection, given)
            admin = admin_client(given, connection.auth, connection.token_dir)
            source = _Source(admin.url, None, environment if admin.url == named_url else None)
            try:
                if has_session(admin, client, DIAGNOSIS_TIMEOUT_S):
                    return source._replace(listener=admin)
            except AdminError as error:  # a tenant may read the history, but not the sessions
                return source._replace(listener=admin if error.status else None)
            if not named_url:
                return source
    if not named_url:
        return _Source("" if connection.hosts else DEFAULT_URL, None, environment)
    _borrow_tls_files(connection, named_url)
    with suppress(click.ClickException):
        return _Source(named_url, named_listener(connection, client), environment)
    return _Source(named_url, None, environment)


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
