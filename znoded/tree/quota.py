"""ZooKeeper's quotas: limits on a subtree, and the tracking of its usage (protocol.md 11).

Clients create two znodes in /zookeeper/quota/PATH: zookeeper_limits puts a quota on /PATH, and zookeeper_stats holds
its usage as text. The usage is stored only there, so it is in every checkpoint and the same at every member.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple

from znoded.common.path_index import PathIndex
from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.primitives import encode_buffer
from znoded.tree.znode import data_bytes_of, data_of, with_data_only

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

ROOT = b"/zookeeper/quota"
#: The prefix of all limits and stats znodes.
ROOT_SLASH = b"/zookeeper/quota/"
#: The end of the range of paths with that prefix ("0" follows "/"). Comparing is 3 times as fast as `startswith`.
AFTER_ROOT = b"/zookeeper/quota0"
_LIMITS = b"/zookeeper_limits"
_STATS = b"/zookeeper_stats"
#: A quota on this path counts nothing, as in ZooKeeper.
_EXEMPT = b"/zookeeper"

#: Soft limits in a longer text are ignored, because they are parsed on each use. zkCli writes up to about 120 bytes.
_MAX_SOFT_LIMITS_BYTES = 256

_UNLIMITED = -1
_INT64 = range(-(1 << 63), 1 << 63)
_NUMBER = re.compile(rb"[+-]?[0-9]{1,20}")
_USAGE = re.compile(rb"count=(-?[0-9]{1,18}),bytes=(-?[0-9]{1,18})")


class HardLimits(NamedTuple):
    """The hard limits of a quota; -1 means unlimited. Only hard limits refuse writes."""

    nodes: int = _UNLIMITED
    data_bytes: int = _UNLIMITED


class Usage(NamedTuple):
    """The number of znodes in a subtree, including its root, and the total size of their data."""

    nodes: int
    data_bytes: int


def check(tree: Tree, path: bytes, added_nodes: int, added_bytes: int) -> None:
    """Raise Refused if this growth at `path` would exceed a hard quota. Shrinking is never refused."""
    if tree.options.enforce_quota and (top := exceeded(tree, path, added_nodes, added_bytes)):
        tree.quota_refusals[namespace_of(top)] += 1
        if exceeded(tree, path, added_nodes, 0):
            raise Refused(ErrorCode.QUOTA_EXCEEDED, "countHardLimit", tree.quotas[top].nodes)
        raise Refused(ErrorCode.QUOTA_EXCEEDED, "byteHardLimit", tree.quotas[top].data_bytes)


def exceeded(tree: Tree, path: bytes, added_nodes: int, added_bytes: int) -> bytes | None:
    """Return the root of the subtree whose hard quota this growth at `path` would exceed, or None."""
    top = _deepest_quota(tree, path)
    usage = None if top is None else usage_of(tree, top)
    if top is None or usage is None:
        return None
    limits = tree.quotas[top]
    has_too_many = added_nodes > 0 and 0 <= limits.nodes < usage.nodes + added_nodes
    is_too_large = added_bytes > 0 and 0 <= limits.data_bytes < usage.data_bytes + added_bytes
    return top if has_too_many or is_too_large else None


def count(tree: Tree, path: bytes, added_nodes: int, added_bytes: int) -> None:
    """Add a change at `path` to the usage of the deepest quota that covers it."""
    top = _deepest_quota(tree, path)
    usage = None if top is None else usage_of(tree, top)
    if top is not None and usage is not None:
        _write_usage(tree, top, Usage(usage.nodes + added_nodes, usage.data_bytes + added_bytes))


def node_created(tree: Tree, path: bytes) -> None:
    """Handle a new znode in /zookeeper/quota: load a zookeeper_limits, or write the usage to a zookeeper_stats."""
    limits_changed(tree, path)
    top = _quota_path(path, _STATS)
    if top:
        _write_usage(tree, top, _count_subtree(tree, top))


def node_set(tree: Tree, path: bytes) -> None:
    """Handle a setData below /zookeeper/quota: reload limits, or replace malformed stats with the real usage."""
    limits_changed(tree, path)
    top = _quota_path(path, _STATS)
    if top and not _USAGE.fullmatch(data_of(tree.nodes[path])):
        _write_usage(tree, top, _count_subtree(tree, top))


def limits_changed(tree: Tree, path: bytes) -> None:
    """If `path` is a quota's zookeeper_limits znode, reload the quota, or remove it if the znode was deleted."""
    top = _quota_path(path, _LIMITS)
    if top:
        node = tree.nodes.get(path)
        put(tree, top, None if node is None else parse_limits(data_of(node)))


def put(tree: Tree, top: bytes, limits: HardLimits | None) -> None:
    """Set the quota on the subtree at `top`, or remove it if `limits` is None."""
    if tree.undo is not None:
        tree.undo.quotas.setdefault(top, tree.quotas.get(top))
    if limits is None:
        tree.quotas.pop(top, None)
        tree.quota_paths.discard(top)
    else:
        tree.quotas[top] = limits
        tree.quota_paths.add(top)


def find_quotas(tree: Tree) -> None:
    """Rebuild `tree.quotas` from the limits znodes of a loaded tree."""
    tree.quotas.clear()
    tree.quota_paths = PathIndex()
    waiting = [ROOT]
    while waiting:
        for path in tree.children.get(waiting.pop(), ()):
            limits_changed(tree, path)
            waiting.append(path)


def recount(tree: Tree) -> None:
    """Recompute the usage of every quota after an import, because the usage in ZooKeeper's data files is stale."""
    for top in tree.quotas:
        if ROOT + top + _STATS in tree.nodes:
            _write_usage(tree, top, _count_subtree(tree, top))


def is_stats(path: bytes) -> bool:
    """Return whether `path` is a stats znode, which holds a quota's usage."""
    return bool(_quota_path(path, _STATS))


def parse_limits(text: bytes) -> HardLimits:
    """Parse the hard limits in a limits znode. Malformed text means no limits; in ZooKeeper it makes writes fail."""
    values = _parse_values(text)
    return HardLimits(values.get(b"countHardLimit", _UNLIMITED), values.get(b"byteHardLimit", _UNLIMITED))


def soft_limits(tree: Tree, top: bytes) -> tuple[int, int]:
    """Return the (znodes, bytes) above which the quota on `top` only warns; -1 means no limit."""
    node = tree.nodes.get(ROOT + top + _LIMITS)
    values = _parse_values(data_of(node)) if node and data_bytes_of(node) <= _MAX_SOFT_LIMITS_BYTES else {}
    return values.get(b"count", _UNLIMITED), values.get(b"bytes", _UNLIMITED)


def namespace_of(top: bytes) -> bytes:
    """Return the first component of a quota's path, by which ZooKeeper's metrics group quotas."""
    return top.split(b"/", 2)[1]


def _parse_values(text: bytes) -> dict[bytes, int]:
    values: dict[bytes, int] = {}
    for item in re.split(rb"[,;]+", text.rstrip(b",;")) if text else ():
        key, value = (*item.split(b"="), b"")[:2]
        if not _NUMBER.fullmatch(value) or int(value) not in _INT64:
            return {}
        values[key] = int(value)
    return values


def _quota_path(path: bytes, name: bytes) -> bytes:
    """Return /PATH if `path` is /zookeeper/quota/PATH plus the suffix `name`, such as /zookeeper_stats; else b""."""
    return path[len(ROOT) : -len(name)] if path.startswith(ROOT_SLASH) and path.endswith(name) else b""


def _deepest_quota(tree: Tree, path: bytes) -> bytes | None:
    """Return the deepest path at or above `path` that has a quota, or None."""
    tops = tree.quota_paths.at_or_above(path)
    return tops[-1] if tops and tops[-1] != _EXEMPT else None


def usage_of(tree: Tree, top: bytes) -> Usage | None:
    """Return the usage in the stats znode of the quota on `top`; None if that znode is missing or malformed."""
    node = tree.nodes.get(ROOT + top + _STATS)
    match = _USAGE.fullmatch(data_of(node)) if node is not None else None
    return Usage(int(match[1]), int(match[2])) if match else None


def _write_usage(tree: Tree, top: bytes, usage: Usage) -> None:
    """Write `usage` to a quota's stats znode, without changing its version or mtime and without firing watches."""
    path = ROOT + top + _STATS
    tree.large.flush(path)
    tree.replace(path, with_data_only(tree.nodes[path], encode_buffer(b"count=%d,bytes=%d" % usage)))


def _count_subtree(tree: Tree, top: bytes) -> Usage:
    totals = tree.indexes.totals(top)
    return Usage(totals.nodes, totals.data_bytes)
