"""Fetches values from the history that were overwritten or deleted before `znoded watch` could read them."""

from __future__ import annotations

import time
from urllib.parse import urlencode

import click

from znoded.admin.responses.znodes import ZNODE
from znoded.cli.connection.admin_client import AdminError
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree.past_tree import znode_of
from znoded.cli.subtree.tree_reader import Znode

#: The time budget for the lookups of one batch of changes. Lookups are slower than writes, and the watch must keep up.
BUDGET_S = 2.0
#: How long to suspend lookups after the admin listener was unavailable.
RETRY_S = 60.0


class PastValues:
    """Best-effort lookup of past znode values through the admin listener, within a time budget. Never raises."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._remaining_s = BUDGET_S
        self._retry_at_s = 0.0

    def begin_batch(self) -> None:
        """Reset the time that may be spent on fetching old values, for a new batch of changes."""
        self._remaining_s = BUDGET_S

    def read(self, path: str, revision: int) -> Znode | None:
        """Return the znode as it was at `revision`. None on failure, soon after one, or if the time budget is spent."""
        start_s = time.monotonic()
        if self._remaining_s <= 0 or start_s < self._retry_at_s:
            return None
        query = urlencode({"path": self._connection.server_path(path), "revision": revision})
        try:
            return znode_of(path, self._connection.admin.json(ZNODE.with_query(query), timeout_s=BUDGET_S))
        except (click.ClickException, KeyError, TypeError) as error:  # another program may have the port
            if not (isinstance(error, AdminError) and error.code in ("no_node", "no_auth", "compacted")):
                self._retry_at_s = time.monotonic() + RETRY_S
            return None
        finally:
            self._remaining_s -= time.monotonic() - start_s
