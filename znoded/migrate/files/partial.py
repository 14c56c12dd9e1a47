"""Makes a consistent state of a fuzzy snapshot whose logs are missing or end too early. No I/O.

ZooKeeper writes a snapshot's sessions, its ACLs and then each znode while it keeps applying writes. Only the logs make
these parts agree. Without them, each znode is as it was at some moment of the snapshot.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from znoded.jute.records import Acl
from znoded.migrate.errors import quote_path
from znoded.migrate.files.state import STAT_AT, STORED_STAT, ZooKeeperState
from znoded.tree.reconfig import CONFIG
from znoded.tree.znode import INT32_MAX

#: Replaces an ACL that is in no file. Only the superuser passes it, so no znode becomes more open.
CLOSED_ACL = (Acl(0, b"world", b"anyone"),)
MAX_NAMED_PATHS = 100
#: A number further than this ahead of the parent's counter is part of a name, such as a time, and no sequence number.
MAX_COUNTER_LAG = 1 << 20
_SEQUENCE_NUMBER = re.compile(rb"[0-9]{10}")


def highest_zxid(state: ZooKeeperState) -> int:
    """Return the highest zxid in any znode's Stat. /zookeeper/config is left out: ZooKeeper sets it without a txn."""
    stats = (STORED_STAT.unpack(node[STAT_AT:]) for path, node in state.nodes.items() if path != CONFIG)
    return int(max(max(czxid, mzxid, pzxid) for czxid, mzxid, _, _, _, _, _, _, pzxid in stats))


def make_consistent(state: ZooKeeperState, end_zxid: int) -> list[str]:
    """Repair `state`, which has all writes up to its zxid and some up to `end_zxid`, and move it to `end_zxid`.

    Returns notes for the operator. Ephemerals without a session and the usage of quotas are left to every import.
    """
    complete_zxid, state.zxid = state.zxid, end_zxid
    notes = [_describe_loss(complete_zxid, end_zxid), *_close_unknown_acls(state)]
    if dropped := state.remove_children_of_ephemerals():
        notes.append(f"{dropped} znodes were dropped, because their parent was later replaced by an ephemeral znode")
    if raised := sum(_catch_up_with_children(state, parent, complete_zxid) for parent in state.children):
        notes.append(f"{raised} znodes were behind their children, so their cversion or pzxid was raised")
    return notes


def _describe_loss(complete_zxid: int, end_zxid: int) -> str:
    ends = f"up to {end_zxid:#x}" if end_zxid > complete_zxid else "while it took the snapshot"
    return (
        f"the data is complete only up to zxid {complete_zxid:#x}. Writes that ZooKeeper applied after that, {ends}, "
        "may be partial: a write may be missing although a later one is there, and a multi may be half applied. "
        "All later writes are lost, so their versions and sequence numbers can be given out again; their zxids cannot"
    )


def _close_unknown_acls(state: ZooKeeperState) -> Iterator[str]:
    paths = sorted(state.unknown_acls)
    for path in paths:
        state.set_acl(path, CLOSED_ACL)
    if paths:
        named = ", ".join(map(quote_path, paths[:MAX_NAMED_PATHS])) + ", ..." * (len(paths) > MAX_NAMED_PATHS)
        yield (
            f"{len(paths)} znodes have an ACL that is in no file, so only the superuser (auth.super_digest) can use "
            f"them until it sets one with `znoded acl`: {named}"
        )


def _catch_up_with_children(state: ZooKeeperState, parent: bytes, complete_zxid: int) -> bool:
    """Make `parent` count the children that were created after it was written. Return whether it changed."""
    node = state.nodes[parent]
    *first, creates, aversion, owner, pzxid = STORED_STAT.unpack(node[STAT_AT:])
    czxids = {child: STORED_STAT.unpack(state.nodes[child][STAT_AT:])[0] for child in state.children[parent]}
    late = {child: czxid for child, czxid in czxids.items() if czxid > complete_zxid}
    if not late:
        return False
    if creates >= 0:  # otherwise the counter has wrapped
        numbers = (int(child[-10:]) for child in late if _SEQUENCE_NUMBER.fullmatch(child[-10:]))
        unused = max((number + 1 for number in numbers if number < creates + MAX_COUNTER_LAG), default=0)
        uncounted = sum(czxid > pzxid for czxid in late.values())
        existing = sum(czxid > 0 for czxid in czxids.values())  # no txn created ZooKeeper's own znodes
        creates = min(max(creates + uncounted, existing, unused), INT32_MAX)
    stat = STORED_STAT.pack(*first, creates, aversion, owner, max(pzxid, *late.values()))
    state.nodes[parent] = node[:STAT_AT] + stat
    return stat != node[STAT_AT:]
