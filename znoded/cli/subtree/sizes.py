"""Asks an admin listener for the sizes of a subtree."""

from __future__ import annotations

import http.client
from typing import NamedTuple
from urllib.parse import urlencode

from znoded.admin.responses.znodes import SIZES
from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.admin_listener import MAX_RESPONSE_BYTES
from znoded.cli.connection.kazoo_errors import failure
from znoded.cli.connection.zk_client import Connection
from znoded.cli.progress import count_progress
from znoded.cli.subtree.past_tree import ADMIN_REFUSALS
from znoded.tree.sizes import SizeReport


class Query(NamedTuple):
    """The parameters of a size report: the subtree, the levels and number of rows to list, and the sort order."""

    path: str
    depth: int
    limit: int
    order: str


def fetch_sizes(connection: Connection, admin: AdminClient, query: Query) -> SizeReport:
    """Fetch a subtree's size report from the admin listener, showing progress. Raises ClickException."""
    root = connection.server_path(query.path)
    parameters = urlencode({"path": root, "depth": query.depth, "limit": query.limit, "sort": query.order})
    try:
        with (
            admin.open(SIZES.method, SIZES.with_query(parameters).path, timeout_s=connection.timeout_s) as response,
            count_progress("Counting znodes", None) as advance,
        ):
            done = 0
            while "progress" in (line := SIZES.decode(response.readline(MAX_RESPONSE_BYTES))):
                advance(line["progress"] - done)
                done = line["progress"]
            start = len(connection.chroot)
            return {
                **line,
                "path": query.path,
                "children": [{**row, "path": row["path"][start:]} for row in line["children"]],
                "denied": [path[start:] or "/" for path in line["denied"]],
            }
    except AdminError as error:
        if error.code in ADMIN_REFUSALS:
            raise failure(query.path, ADMIN_REFUSALS[error.code]()) from error
        raise
    except (OSError, ValueError, KeyError, TypeError, http.client.HTTPException) as error:
        raise AdminError(f"{admin.url} did not finish counting: the answer is cut off or malformed") from error
