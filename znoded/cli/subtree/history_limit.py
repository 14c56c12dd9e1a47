"""Estimates whether a change fits into a server's history (`tree/history/block.py`), so that it can be reverted."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import groupby, islice
from typing import Any

import click
from kazoo.exceptions import NoAuthError, NoNodeError

from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S
from znoded.cli.connection.repeats import repeated
from znoded.cli.connection.servers import Server
from znoded.cli.output import warn
from znoded.cli.subtree.access_rights import stored_acl
from znoded.cli.subtree.paths import parent_path
from znoded.cli.subtree.plan import EMPTY_STAT, State
from znoded.cli.subtree.sizes import Query, fetch_sizes
from znoded.cli.subtree.tree_reader import LiveTree, Znode
from znoded.cli.subtree.writes import Action, Plan
from znoded.tree.acl import encode_acl
from znoded.tree.history.log import BLOCK_BYTES, BLOCK_CHANGES, MIN_SEGMENTS, SEGMENT_BYTES
from znoded.tree.sizes import ORDERS

#: The minimum of `history.bytes`. Assumed for a server that does not report its limit, such as znoded 0.5.
MIN_LIMIT_BYTES = 1 << 20
#: The fixed overhead of a history record: the Stat, part of the parent's Stat, the revision, the time and lengths.
RECORD_BYTES = 140


class HistoryLimit:
    """The size limit of a server's history of past changes, which bounds how much `znoded revert` can undo."""

    def __init__(self, listener: AdminClient | None, timeout_s: float, server: Server | None = None) -> None:
        """Ask the admin listener for the history's size limit. Without an answer, use the limit noted in `server`."""
        self._listener = listener
        self._timeout_s = timeout_s
        reply, server = self._fetch_status(DIAGNOSIS_TIMEOUT_S), server or Server()
        self._known_bytes: int | None = reply.get("history_limit_bytes") if reply else server.history_limit_bytes
        self.is_of_proxy = bool(reply.get("is_proxy") if reply else server.is_proxy)
        self.size_bytes = self._known_bytes or MIN_LIMIT_BYTES

    def can_hold(self, change_bytes: int) -> bool:
        """Return whether the server's change history can hold this many bytes, though it drops old data in segments."""
        return change_bytes <= self.size_bytes - min(SEGMENT_BYTES, self.size_bytes // MIN_SEGMENTS) - BLOCK_BYTES

    def is_exceeded(self, change_bytes: int) -> bool:
        """Return whether the change is larger than the history's limit. False if the limit is unknown."""
        return self._known_bytes is not None and change_bytes > self._known_bytes

    def warn_if_too_small(self, change_bytes: int) -> None:
        """Warn if a change of this size may be too large for `znoded revert` to undo."""
        doubt = "it may not be possible to undo this"
        limit = f"the server's history of {self.size_bytes / (1 << 20):.1f} MiB (history.bytes)"
        if self.can_hold(change_bytes):
            return
        if self._known_bytes is None:
            warn(f"{doubt}: it is large, and the size of the server's history is unknown")
        elif self.is_of_proxy:
            warn(f"{doubt}: this proxy's history is too small, but a member may keep more")
        elif self.is_exceeded(change_bytes):
            warn(f"this cannot be undone without a backup: it is larger than {limit}")
        else:
            warn(f"{doubt}: it is about as large as {limit}")

    def keeps(self, revision: int) -> bool | None:
        """Ask the server whether its history still contains `revision`. Return None if it does not say."""
        oldest = self._fetch_status(self._timeout_s).get("oldest_revision")
        return None if oldest is None else oldest <= revision

    def _fetch_status(self, timeout_s: float) -> dict[str, Any]:
        if self._listener is not None:
            with suppress(AdminError):
                return dict(self._listener.json("GET", "/znode/revision", timeout_s=timeout_s))
        return {}


def deletion_bytes(tree: LiveTree, znodes: Sequence[Znode], listener: AdminClient | None, limit_bytes: int) -> int:
    """Estimate how many bytes deleting `znodes` adds to the history. May stop past `limit_bytes`.

    The size of ACLs is extrapolated from a sample. Leaves that were not read have EMPTY_STAT; asking `listener` for the
    size of their values is far faster than reading them.
    """
    sizes = {znode.path: record_bytes(tree, znode.path) + znode.stat.data_length for znode in znodes if znode.stat}
    sample = dict(islice(sizes.items(), BLOCK_CHANGES))
    acl_bytes = _acl_bytes(list(_acls(tree, sample)), sum(sample.values())) * len(sizes) // (len(sample) or 1)
    total_bytes = sum(sizes.values()) + acl_bytes
    for parent, paths in groupby((znode.path for znode in znodes if znode.stat is EMPTY_STAT), parent_path):
        if listener is not None:
            with suppress(click.ClickException):
                report = fetch_sizes(tree.connection, listener, Query(parent, 0, 1, ORDERS[0]))
                if not report["denied_count"]:  # the client port may allow more
                    total_bytes += report["bytes"]
                    continue
        for znode in tree.read(paths):
            if total_bytes > limit_bytes:
                return total_bytes
            total_bytes += znode.stat.data_length if znode.stat else 0
    return total_bytes


def revert_bytes(tree: LiveTree, plan: Plan, then: State, now: State) -> int:
    """Estimate how many bytes `plan` adds to the history. `now` is the state before it, `then` the state after."""
    total_bytes, acls = 0, []
    for action, znode, _, numbers, _ in plan.writes:
        ends = [state[znode.path] for state in (now, then) if znode.path in state]
        if action is Action.STEP:  # a step creates and deletes an empty child
            ends = [Znode(znode.path, None)] * 2
        elif action is Action.SET_ACL:
            ends = [ends[0], ends[-1]]
        total_bytes += len(numbers) * sum(record_bytes(tree, each.path) + len(each.value or b"") for each in ends)
        acls.append(ends[0].acl)
    return total_bytes + _acl_bytes(acls, total_bytes)


def record_bytes(tree: LiveTree, path: str) -> int:
    """Estimate a history record's size without value and ACL. The path counts twice: a segment also indexes it."""
    return RECORD_BYTES + 2 * len(tree.connection.server_path(path).encode())


def _acl_bytes(acls: Sequence[Sequence[Any]], records_bytes: int) -> int:
    """Estimate the history bytes for these ACLs. Each distinct ACL is stored once per block of records."""
    per_block = max(1, min(BLOCK_CHANGES, len(acls) * BLOCK_BYTES // (records_bytes or 1)))
    distinct = {(index // per_block, tuple(acl)) for index, acl in enumerate(acls)}
    return sum(len(encode_acl(stored_acl(acl))) for _, acl in distinct)


def _acls(tree: LiveTree, paths: Iterable[str]) -> Iterator[Sequence[Any]]:
    connection, client = tree.connection, tree.client
    for _, (request,), _ in repeated(connection, client, paths, lambda path: [client.get_acls_async(path)]):
        with suppress(NoAuthError, NoNodeError):
            yield connection.result(request)[0]
