"""A deterministic estimate of the tree's memory use, and its limit: the smallest memory capacity among the voters.

The estimate is `Tree.keyspace_bytes` plus `Tree.overhead_bytes`. Its constants cover CPython's objects and hash tables
at their lowest load factor. They decide which writes are refused, so changing one needs a new feature level.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from typing import TYPE_CHECKING

from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.primitives import LONG
from znoded.tree.acl import Acls, size_bytes
from znoded.tree.commands import Command, encode_command

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

NO_LIMIT = (1 << 63) - 1
#: The overhead per znode, per parent and per znode with an ACL. Each also costs a copy of the path, as a table key.
ZNODE_BYTES = 400
PARENT_BYTES = 400
ACL_BYTES = 144
#: The overhead per distinct ACL and per entry in it, however many znodes share the ACL.
DISTINCT_ACL_BYTES = 176
ACL_ENTRY_BYTES = 176
#: An ACL with more entries is an `acl.LongAcl`, whose index and encoding cost ACL_INDEX_BYTES plus twice its size.
UNINDEXED_ACL_ENTRIES = 4
ACL_INDEX_BYTES = 2048

_VOTER = struct.Struct(">Bq")


def estimate(tree: Tree) -> int:
    return tree.keyspace_bytes + tree.overhead_bytes


def spare_bytes(tree: Tree) -> int:
    """Return how much of the memory that this process allows for the tree is still unused."""
    return max(0, tree.options.capacity_bytes - estimate(tree))


def smallest_voter(tree: Tree) -> int:
    """Return the number of the voter with the least memory for the tree (the lowest on a tie), or -1 if unknown."""
    return next((number for number, size in tree.voter_memory.items() if size == tree.memory_limit_bytes), -1)


def link_overhead(tree: Tree, path: bytes, parent: bytes) -> int:
    """Return the memory overhead of adding `path` as a new child of `parent`."""
    return ZNODE_BYTES + len(path) + (0 if parent in tree.children else PARENT_BYTES + len(parent))


def acl_overhead(tree: Tree, path: bytes, acl: Acls | None, *, is_set: bool = False) -> int:
    """Return the memory that `acl` costs on a znode beyond its encoded size. Pass `is_set` if it is already there."""
    if acl is None:
        return 0
    is_shared = tree.shared_acls.znodes_with(acl) > is_set
    return ACL_BYTES + len(path) + (0 if is_shared else _distinct_acl_bytes(acl))


def _distinct_acl_bytes(acl: Acls) -> int:
    index_bytes = ACL_INDEX_BYTES + 2 * size_bytes(acl) if len(acl) > UNINDEXED_ACL_ENTRIES else 0
    return DISTINCT_ACL_BYTES + ACL_ENTRY_BYTES * len(acl) + index_bytes


def measure_overhead(tree: Tree) -> int:
    """Estimate from scratch the memory that the tree's objects and tables take beyond paths, znodes and ACLs."""
    nodes, parents, acls = tree.nodes, tree.children, tree.acls
    return (
        (ZNODE_BYTES * (len(nodes) - 1) + sum(map(len, nodes)) - len(b"/"))
        + (PARENT_BYTES * len(parents) + sum(map(len, parents)))
        + (ACL_BYTES * len(acls) + sum(map(len, acls)))
        + sum(map(_distinct_acl_bytes, set(acls.values())))
    )


def encode(voter_memory: Mapping[int, int]) -> bytes:
    return b"".join(_VOTER.pack(*each) for each in sorted(voter_memory.items()))


def load(tree: Tree, encoded: bytes) -> None:
    """Decode and store how much memory each voter has for the tree. The smallest amount becomes the tree's limit."""
    tree.voter_memory = dict(_VOTER.iter_unpack(encoded))
    tree.memory_limit_bytes = min(tree.voter_memory.values(), default=NO_LIMIT)


def command(time_ms: int, term: int, voter_memory: Mapping[int, int]) -> bytes:
    """Build the log command that records how much memory each voter has for the tree.

    It is ignored once the Raft `term` is over, since the next leader may have newer values.
    """
    return encode_command(time_ms, 0, 0, 0, Command.SET_MEMORY, b"", LONG.pack(term) + encode(voter_memory))


def set_memory(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    """Apply SET_MEMORY: store how much memory each voter has for the tree. Ignored if from another Raft term."""
    if tree.level < Command.SET_MEMORY.level:
        raise Refused(ErrorCode.UNIMPLEMENTED)
    if len(record) % _VOTER.size != LONG.size:
        raise Refused(ErrorCode.MARSHALLING_ERROR)
    if LONG.unpack_from(record)[0] == tree.term:
        load(tree, record[LONG.size :])
