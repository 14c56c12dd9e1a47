"""Classifies the differences between a ZooKeeper server's tree and the cluster's. No I/O, but it walks both trees.

Servers that committed the same txns can still differ in these ways, because each replays its own fuzzy snapshots:

    a pzxid, and the create count that cversion is based on  ZOOKEEPER-3125, 3145, 3249
    an ACL that is missing from the cache, or is wrong       ZOOKEEPER-3306
    /zookeeper/config, and quota usage                       no txn writes them identically

Everything else with a zxid up to the cluster's last txn must be equal on both sides.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from enum import Enum, auto
from typing import NamedTuple

from znoded.jute.stat import Stat
from znoded.migrate.errors import quote_path
from znoded.tree.paths import parent_of
from znoded.tree.reconfig import CONFIG
from znoded.tree.tree import Tree
from znoded.tree.znode import czxid_of, data_of, lead, owner_of, parsed_stat

_QUOTA_USAGE = re.compile(rb"/zookeeper/quota/.*/zookeeper_stats", re.DOTALL)
_SEQUENCE_NUMBER = re.compile(rb"[0-9]{10}\Z")


class Kind(Enum):
    #: One side lacks a committed write.
    LOST_WRITE = auto()
    #: The ACLs differ although the aversions are equal. There is no way to tell which side is right.
    ACL = auto()
    #: The server's counter for sequential names is higher or lower. The lower side would reissue numbers.
    COUNTER_AHEAD = auto()
    COUNTER_BEHIND = auto()
    HARMLESS = auto()


class Difference(NamedTuple):
    """One difference between a ZooKeeper server's tree and znoded's. `text` reads like "lacks /a of zxid 0x5"."""

    kind: Kind
    path: bytes
    text: str


def _counter_lead(stat: Stat, other: Stat) -> int:
    """Return how many more child creates `stat` counts than `other`, given cversion = 2 * creates - children."""
    return lead(stat.cversion + stat.num_children, other.cversion + other.num_children) // 2


def differences(
    theirs: Tree, ours: Tree, our_zxid: int, later: Tree | None = None, is_mixed: bool = False
) -> Iterator[Difference]:
    """Yield the differences between a ZooKeeper server's tree, `theirs`, and the cluster's tree at `our_zxid`.

    Each znode of `theirs` must have been read at or after `our_zxid`. `later`, if given, is a newer tree of the cluster
    that is at least as recent as those reads. `is_mixed` means that some znodes of `ours` are ahead of `our_zxid`,
    after an interrupted load of a ZooKeeper snapshot. Only the trees' znodes, ACLs and sessions are read.
    """
    gone, added = list(ours.nodes.keys() - theirs.nodes.keys()), []
    for path, node in theirs.nodes.items():
        own = ours.nodes.get(path)
        if own == node and ours.acls.get(path) == theirs.acls.get(path):
            continue
        if path == CONFIG or _QUOTA_USAGE.fullmatch(path):
            continue
        their = parsed_stat(node)
        if own is not None and is_same_znode(node, own):
            yield from _znode_differences(path, theirs, ours, our_zxid, later, is_mixed)
        elif their.czxid > our_zxid:
            added.append(path)
            gone += [path] if own else []
        else:
            yield _lost_write(path, f"has {quote_path(path)} of zxid {their.czxid:#x}, which the cluster does not have")
    if later is None:
        yield from _unseen_changes(theirs, ours, our_zxid, sorted(gone), [] if is_mixed else added)
        return
    for path in sorted(gone):
        if path != CONFIG and path in later.nodes and is_same_znode(ours.nodes[path], later.nodes[path]):
            yield _lost_write(path, f"lacks {quote_path(path)} of zxid {czxid_of(ours.nodes[path]):#x}")


def is_same_znode(node: bytes, other: bytes) -> bool:
    """Return whether two encoded znodes stem from the same create, going by czxid and ctime."""
    one, two = parsed_stat(node), parsed_stat(other)
    return (one.czxid, one.ctime) == (two.czxid, two.ctime)


def _lost_write(path: bytes, text: str) -> Difference:
    return Difference(Kind.LOST_WRITE, path, text)


def _znode_differences(
    path: bytes, theirs: Tree, ours: Tree, our_zxid: int, later: Tree | None, is_mixed: bool
) -> Iterator[Difference]:
    node, own, name = theirs.nodes[path], ours.nodes[path], quote_path(path)
    their, our = parsed_stat(node), parsed_stat(own)
    newest = later.nodes.get(path) if later else None
    last = parsed_stat(newest) if newest and is_same_znode(newest, own) else None
    if their.mzxid <= our_zxid and (their.mzxid, their.version) != (our.mzxid, our.version):
        yield _lost_write(path, f"has {name} as of zxid {their.mzxid:#x}, the cluster as of {our.mzxid:#x}")
    elif their.mzxid <= our_zxid and data_of(node) != data_of(own):
        yield _lost_write(path, f"has other data in {name} than the cluster, both as of zxid {our.mzxid:#x}")
    elif lead(their.version, our.version) < (their.mzxid > our_zxid and not is_mixed):
        yield _lost_write(path, f"lacks changes of {name}: version {their.version} there, {our.version} here")
    elif our.ephemeral_owner not in (0, their.ephemeral_owner):
        yield _lost_write(path, f"has another owner of {name} than the cluster")
    elif lead(their.aversion, our.aversion) < 0:
        yield _lost_write(path, f"lacks changes of the ACL of {name}")
    elif last and lead(their.aversion, last.aversion) > 0:
        yield _lost_write(path, f"has changes of the ACL of {name} that the cluster lacks")
    if their.aversion == our.aversion and theirs.acls.get(path) != ours.acls.get(path):
        yield Difference(Kind.ACL, path, f"has another ACL of {name} than the cluster: set the right one again")
    behind, ahead = -_counter_lead(their, our), _counter_lead(their, last) if last else 0
    if behind > 0 or ahead > 0:
        kind, by = (Kind.COUNTER_BEHIND, f"{behind} less") if behind > 0 else (Kind.COUNTER_AHEAD, f"{ahead} more")
        remedy = f"create and delete {max(behind, ahead)} children of it that are not sequential"
        counts = f"counts {by} creates below {name} than the cluster, so sequence numbers could repeat"
        yield Difference(kind, path, f"{counts}: {remedy}")
    elif their.pzxid != our.pzxid and their.pzxid <= our_zxid:
        yield Difference(Kind.HARMLESS, path, f"has pzxid {their.pzxid:#x} at {name}, the cluster {our.pzxid:#x}")


def _unseen_changes(
    theirs: Tree, ours: Tree, our_zxid: int, gone: list[bytes], added: list[bytes]
) -> Iterator[Difference]:
    """Yield the writes that ZooKeeper's tree has lost: znodes that are `gone`, and sequence numbers `added` twice.

    A missing znode may also have been deleted after `our_zxid`, by a txn that the cluster has not seen. Only the
    parent's Stat shows whether there was such a delete.
    """
    added_below = Counter(map(parent_of, added))

    def lacks_creates(parent: bytes) -> bool:
        node, own = theirs.nodes.get(parent), ours.nodes.get(parent)
        if node is None or own is None or not is_same_znode(node, own):
            return False
        return _counter_lead(parsed_stat(node), parsed_stat(own)) < added_below[parent]

    for path in gone:
        own, parent = ours.nodes[path], parent_of(path)
        if parent not in theirs.nodes:
            continue
        pzxid, owner = parsed_stat(theirs.nodes[parent]).pzxid, owner_of(own)
        # Before 3.6 a closeSession lists no paths, so replaying it may leave the parent's pzxid stale. Replaying a
        # delete can too, but that is indistinguishable from a server that has lost a live child.
        if pzxid <= our_zxid and not (owner and owner not in theirs.sessions):
            yield _lost_write(path, f"lacks {quote_path(path)}, and has not deleted it")
        elif lacks_creates(parent):
            yield _lost_write(path, f"lacks creates below {quote_path(parent)}, and children that the cluster has")
    for path in added:
        number, parent = _SEQUENCE_NUMBER.search(path), parent_of(path)
        if number and lacks_creates(parent) and int(number[0]) < ours.created.get(parent, 0):
            yield _lost_write(path, f"has given out the sequence number of {quote_path(path)} a second time")
