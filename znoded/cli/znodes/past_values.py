"""Reads from the history the values that `znoded watch` came too late for."""

from __future__ import annotations

import time
from urllib.parse import urlencode

import click

from znoded.cli.connection.admin_client import AdminError
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree.tree_reader import Znode, server_path, znode_of

#: The time for the lookups of one batch of changes. They are slower than writes, and the watch has to keep up.
BUDGET_S = 2.0
#: How long the history is left alone after no admin listener has served it.
RETRY_S = 60.0


class PastValues:
    """Asks an admin listener, if there is one. Never raises."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._remaining_s = BUDGET_S
        self._retry_at_s = 0.0

    def begin_batch(self) -> None:
        """Renew the budget."""
        self._remaining_s = BUDGET_S

    def read(self, path: str, revision: int) -> Znode | None:
        """The znode at a revision; None if it cannot be read now."""
        start_s = time.monotonic()
        if self._remaining_s <= 0 or start_s < self._retry_at_s:
            return None
        query = urlencode({"path": server_path(self._connection, path), "revision": revision})
        try:
            return znode_of(path, self._connection.admin.json("GET", f"/znode?{query}", timeout_s=BUDGET_S))
        except (click.ClickException, KeyError, TypeError) as error:  # another program may have the port
            if not (isinstance(error, AdminError) and error.code in ("no_node", "no_auth", "compacted")):
                self._retry_at_s = time.monotonic() + RETRY_S
            return None
        finally:
            self._remaining_s -= time.monotonic() - start_s
