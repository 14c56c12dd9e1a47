"""Measures the whole tree, and refuses writes that exceed `limits.keyspace_bytes` or a voter's memory.

A znode counts its path, its data, a fixed 72 bytes (Stat and data length), and its ACL unless that is open. The limits
are replicated, so every member refuses the same writes. Feature level 1 has no limits.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from znoded.jute.errors import ErrorCode, Refused
from znoded.tree import memory
from znoded.tree.acl import Acls, size_bytes

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

DEFAULT_LIMIT_BYTES = 2 << 30
NO_LIMIT = memory.NO_LIMIT
#: The setting that selects the cluster's default limit. A setting of 0 means no limit.
UNSET = -1


def acl_bytes(acl: Acls | None) -> int:
    """Return the bytes that a znode's ACL adds to the keyspace size; 0 for None, the open ACL."""
    return 0 if acl is None else size_bytes(acl)


def measure(tree: Tree) -> int:
    """Compute the keyspace size from scratch. Startup waits for this, so it avoids a Python-level loop."""
    return sum(map(len, tree.nodes)) + sum(map(len, tree.nodes.values())) + sum(map(size_bytes, tree.acls.values()))


def check(tree: Tree, added_bytes: int, added_overhead_bytes: int = 0) -> None:
    """Raise Refused if this growth exceeds the tree's size or memory limit. A multi may reuse space that it freed."""
    undo, total_bytes = tree.undo, tree.keyspace_bytes + added_bytes
    is_freed = undo is not None and total_bytes <= undo.keyspace_bytes
    if added_bytes > 0 and total_bytes > tree.keyspace_limit_bytes and not is_freed:
        tree.keyspace_refusals += 1
        raise Refused(ErrorCode.QUOTA_EXCEEDED, "limits.keyspace_bytes", tree.keyspace_limit_bytes)
    added_bytes += added_overhead_bytes
    total_bytes += tree.overhead_bytes + added_overhead_bytes
    is_freed = undo is not None and total_bytes <= undo.keyspace_bytes + undo.overhead_bytes
    if added_bytes > 0 and total_bytes > tree.memory_limit_bytes and not is_freed:
        tree.refusals["memory_bytes"] += 1
        raise Refused(ErrorCode.QUOTA_EXCEEDED, "tree_memory_bytes", tree.memory_limit_bytes)


def set_limit(tree: Tree, setting_bytes: int) -> None:
    """Set the limit on the tree's size from the leader's `limits.keyspace_bytes`: 0 is none, negative is the default.

    The default is computed once per cluster, high enough that a large upgraded or imported tree can double in size.
    """
    if not tree.keyspace_default_bytes:
        tree.keyspace_default_bytes = max(DEFAULT_LIMIT_BYTES, 2 * tree.keyspace_bytes)
    tree.keyspace_limit_bytes = tree.keyspace_default_bytes if setting_bytes < 0 else setting_bytes or NO_LIMIT
