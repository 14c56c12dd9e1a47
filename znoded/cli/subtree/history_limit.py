"""Estimates whether a change fits into a server's history (`tree/history/block.py`), so that it can be reverted."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import islice
from typing import Any

from znoded.admin.responses.znodes import REVISION, RevisionLookup
from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S
from znoded.cli.connection.servers import Server
from znoded.cli.output import warn
from znoded.cli.subtree.access_rights import stored_acl
from znoded.cli.subtree.plan import Difference
from znoded.cli.subtree.tree_reader import LiveTree, Znode
from znoded.cli.subtree.writes import Action, Plan
from znoded.tree.acl import encode_acl
from znoded.tree.history.log import BLOCK_BYTES, BLOCK_CHANGES, MIN_SEGMENTS, SEGMENT_BYTES

#: The minimum of `history.bytes`. It is assumed if no server has reported its limit.
MIN_LIMIT_BYTES = 1 << 20
#: The fixed overhead of a history record: the Stat, part of the parent's Stat, the revision, the time and lengths.
RECORD_BYTES = 140


class HistoryLimit:
    """Whether a server's history can hold a change of `change_bytes`, so that `znoded revert` can undo it."""

    def __init__(self, listener: AdminClient | None, change_bytes: int, server: Server | None = None) -> None:
        """Ask the admin listener for the history's size limit. Without an answer, use the limit noted in `server`."""
        self._listener = listener
        reply, server = self._fetch_status(DIAGNOSIS_TIMEOUT_S), server or Server()
        self._known_bytes: int | None = reply["history_limit_bytes"] if reply else server.history_limit_bytes
        self.is_of_proxy = reply["is_proxy"] if reply else server.is_proxy
        size_bytes = self._known_bytes or MIN_LIMIT_BYTES
        free_bytes = (
            size_bytes - min(SEGMENT_BYTES, size_bytes // MIN_SEGMENTS) - BLOCK_BYTES
        )  # it drops whole segments
        self.fits, self.fits_twice = change_bytes <= free_bytes, 2 * change_bytes <= free_bytes
        self.is_exceeded = change_bytes > (self._known_bytes or change_bytes)

    def warn_if_too_small(self) -> None:
        """Warn if the change may be too large for `znoded revert` to undo."""
        doubt = "it may not be possible to undo this"
        limit = f"the server's history of {(self._known_bytes or 0) / (1 << 20):.1f} MiB (history.bytes)"
        if self.fits:
            return
        if self._known_bytes is None:
            warn(f"{doubt}: it is large, and the size of the server's history is unknown")
        elif self.is_of_proxy:
            warn(f"{doubt}: this proxy's history is too small, but a member may keep more")
        elif self.is_exceeded:
            warn(f"this cannot be undone without a backup: it is larger than {limit}")
        else:
            warn(f"{doubt}: it is about as large as {limit}")

    def keeps(self, revision: int, timeout_s: float) -> bool | None:
        """Ask the server whether its history still contains `revision`. Return None if it does not say."""
        reply = self._fetch_status(timeout_s)
        return reply["oldest_revision"] <= revision if reply else None

    def _fetch_status(self, timeout_s: float) -> RevisionLookup | None:
        if self._listener is not None:
            with suppress(AdminError):
                return self._listener.json(REVISION, timeout_s=timeout_s)
        return None


def deletion_bytes(tree: LiveTree, znodes: Sequence[Znode]) -> int:
    """Estimate how many bytes deleting `znodes` adds to the history. The ACLs of the first stand for the others."""
    sizes = {znode.path: _record_bytes(tree, znode.path) + znode.stat.data_length for znode in znodes if znode.stat}
    sample = dict(islice(sizes.items(), BLOCK_CHANGES))
    acls = [each.acl for each in tree.read_acls(sample) if each.stat]
    return sum(sizes.values()) + _acl_bytes(acls, sum(sample.values())) * len(sizes) // (len(sample) or 1)


def revert_bytes(tree: LiveTree, plan: Plan, difference: Difference) -> int:
    """Estimate how many bytes the plan for `difference` adds to the history."""
    total_bytes, acls = 0, []
    for action, znode, _, numbers, _ in plan.writes:
        ends = [state[znode.path] for state in (difference.now, difference.then) if znode.path in state]
        if action is Action.STEP:  # a step creates and deletes an empty child
            ends = [Znode(znode.path, None)] * 2
        elif action is Action.SET_ACL:
            ends = [ends[0], ends[-1]]
        total_bytes += len(numbers) * sum(_record_bytes(tree, each.path) + len(each.value or b"") for each in ends)
        acls.append(ends[0].acl)
    return total_bytes + _acl_bytes(acls, total_bytes)


def _record_bytes(tree: LiveTree, path: str) -> int:
    """Estimate a history record's size without value and ACL. The path counts twice: a segment also indexes it."""
    return RECORD_BYTES + 2 * len(tree.connection.server_path(path).encode())


def _acl_bytes(acls: Sequence[Sequence[Any]], records_bytes: int) -> int:
    """Estimate the history bytes for these ACLs. Each distinct ACL is stored once per block of records."""
    per_block = max(1, min(BLOCK_CHANGES, len(acls) * BLOCK_BYTES // (records_bytes or 1)))
    distinct = {(index // per_block, tuple(acl)) for index, acl in enumerate(acls)}
    return sum(len(encode_acl(stored_acl(acl))) for _, acl in distinct)
