"""Generates valid ZooKeeper histories, and writes their snapshots."""

import cramjam

from tests.migrate import zookeeper_files as files
from znoded.jute.primitives import encode_buffer
from znoded.jute.records import Acl
from znoded.jute.txns import decode_txn
from znoded.migrate.files.snapshot import write_snapshot
from znoded.migrate.files.state import STAT_AT, STORED_STAT, ZooKeeperState
from znoded.tree.acl import OPEN_ACL
from znoded.tree.paths import parent_of

PATHS = [b"/a", b"/b", b"/a/x", b"/a/y", b"/a/x/z", b"/b/x"]
ACLS = [OPEN_ACL, (Acl(1, b"ip", b"10.0.0.1"),), (Acl(31, b"digest", b"u:h"),)]


def valid_history(steps):
    """The transactions that a server would log for those of the steps that succeed."""
    state, payloads = ZooKeeperState.new(), []
    for kind, path, acl in steps:
        data = b"%d" % len(payloads)
        if path in state.nodes:
            stat = STORED_STAT.unpack(state.nodes[path][STAT_AT:])
            changes = {"s": files.set_data(path, data, stat[4] + 1), "a": files.set_acl(path, acl, stat[6] + 1)}
            change = changes.get(kind, None if state.children.get(path) else files.delete(path))
        elif parent := state.nodes.get(parent_of(path)):
            change = files.create(path, data, STORED_STAT.unpack(parent[STAT_AT:])[5] + 1, acl)
        else:
            change = None
        if change:
            payloads.append(files.txn(len(payloads) + 1, *change))
            state.replay(decode_txn(payloads[-1]))
    return payloads, state


def dump(state, between=lambda: None):
    """As ZooKeeper: each znode and its list of children as they are at the moment it is reached."""
    acls, nodes, waiting = {}, [], [b"/"]
    while waiting:
        between()
        if (path := waiting.pop()) in state.nodes:
            nodes.append((path, state.nodes[path]))
            acls |= {path: state.acls[path]} if path in state.acls else {}
            waiting += state.children.get(path, ())
    return b"".join(write_snapshot(state.zxid, state.sessions, acls, nodes))


def snappy(content):
    blocks = (bytes(cramjam.snappy.compress_raw(content[at : at + 100])) for at in range(0, len(content), 100))
    return b"\x82SNAPPY\0\0\0\0\1\0\0\0\1" + b"".join(map(encode_buffer, blocks))
