"""The memory that the tree takes, as an estimate that is equal at all members, and how much of it the voters have.

The estimate is `Tree.keyspace_bytes` plus `Tree.overhead_bytes`. Its constants cover CPython's objects and hash tables
at their emptiest. They decide which writes are refused, so changing one needs a new feature level.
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
#: Each of the first three comes with one more copy of the path, as a key of another table.
ZNODE_BYTES = 400
PARENT_BYTES = 400
ACL_BYTES = 144
#: These count once for all znodes that have equal ACLs.
DISTINCT_ACL_BYTES = 176
ACL_ENTRY_BYTES = 176
#: With more entries an ACL also keeps an index and its encoded form (`acl.LongAcl`): this, and twice its size.
UNINDEXED_ACL_ENTRIES = 4
ACL_INDEX_BYTES = 2048

_VOTER = struct.Struct(">Bq")


def estimate(tree: Tree) -> int:
    return tree.keyspace_bytes + tree.overhead_bytes


def spare_bytes(tree: Tree) -> int:
    """What the tree does not use of its room in this process."""
    return max(0, tree.options.room_bytes - estimate(tree))


def smallest_voter(tree: Tree) -> int:
    """The number of the member that sets the limit, the lowest among equals; -1 without a limit."""
    return next((number for number, size in tree.voter_memory.items() if size == tree.memory_limit_bytes), -1)


def link_overhead(tree: Tree, path: bytes, parent: bytes) -> int:
    """What a znode that is not among its parent's children adds when it is put there."""
    return ZNODE_BYTES + len(path) + (0 if parent in tree.children else PARENT_BYTES + len(parent))


def acl_overhead(tree: Tree, path: bytes, acl: Acls | None, *, has_it: bool = False) -> int:
    """What an ACL would add to a znode, or adds to one that `has_it`. None is the open one."""
    if acl is None:
        return 0
    is_shared = tree.shared_acls.znodes_with(acl) > has_it
    return ACL_BYTES + len(path) + (0 if is_shared else _distinct_acl_bytes(acl))


def _distinct_acl_bytes(acl: Acls) -> int:
    index_bytes = ACL_INDEX_BYTES + 2 * size_bytes(acl) if len(acl) > UNINDEXED_ACL_ENTRIES else 0
    return DISTINCT_ACL_BYTES + ACL_ENTRY_BYTES * len(acl) + index_bytes


def measure_overhead(tree: Tree) -> int:
    """`Tree.overhead_bytes`, counted from scratch. The root is nobody's child."""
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
    """Put in force what `encode` gave."""
    tree.voter_memory = dict(_VOTER.iter_unpack(encoded))
    tree.memory_limit_bytes = min(tree.voter_memory.values(), default=NO_LIMIT)


def command(time_ms: int, term: int, voter_memory: Mapping[int, int]) -> bytes:
    """Of no effect after `term`: the next leader may know better."""
    return encode_command(time_ms, 0, 0, 0, Command.SET_MEMORY, b"", LONG.pack(term) + encode(voter_memory))


def set_memory(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    """The internal op SET_MEMORY."""
    if tree.level < Command.SET_MEMORY.level:
        raise Refused(ErrorCode.UNIMPLEMENTED)
    if len(record) % _VOTER.size != LONG.size:
        raise Refused(ErrorCode.MARSHALLING_ERROR)
    if LONG.unpack_from(record)[0] == tree.term:
        load(tree, record[LONG.size :])
