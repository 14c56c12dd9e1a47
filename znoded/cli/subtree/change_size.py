"""Estimates how many bytes a command's writes add to the server's change history (format: `tree/history/block.py`)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import groupby, islice
from typing import Any

import click
from kazoo.exceptions import NoAuthError, NoNodeError

from znoded.cli.connection.admin_client import AdminClient
from znoded.cli.connection.repeats import repeated
from znoded.cli.subtree.access_rights import stored_acl
from znoded.cli.subtree.plan import EMPTY_STAT, State
from znoded.cli.subtree.sizes import Query, fetch_sizes
from znoded.cli.subtree.tree_reader import LiveTree, Znode, parent_path, server_path
from znoded.cli.subtree.writes import Action, Plan
from znoded.tree.acl import encode_acl
from znoded.tree.history.log import BLOCK_BYTES, BLOCK_CHANGES
from znoded.tree.sizes import ORDERS

#: The fixed overhead of a history record: the Stat, part of the parent's Stat, the revision, the time and lengths.
RECORD_BYTES = 140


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
    return RECORD_BYTES + 2 * len(server_path(tree.connection, path).encode())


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
