"""Generates valid ZooKeeper histories, and writes their snapshots."""

import struct
from zlib import adler32

import cramjam

from tests.migrate import zookeeper_files as files
from znoded.jute.ops import Op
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


def sealed(*sections):
    """A snapshot file of these sections, each with the checksum of all that comes before it."""
    content = b""
    for section in sections:
        content += section
        content += adler32(content).to_bytes(8) + encode_buffer(b"/")
    return content


def body_of(state):
    """The first section of a snapshot that a server wrote, which is not marked as an export."""
    return b"ZKSN" + struct.pack(">iq", 2, -1) + dump(state)[16:-46]


def digest_section(zxid, digest, version=2):
    return struct.pack(">qiq", zxid, version, digest)


def opened(session, timeout_ms=10_000):
    return Op.CREATE_SESSION, timeout_ms.to_bytes(4), session


def ephemeral(path, session):
    return *files.create(path, ephemeral=True), session


def container(path):
    return Op.CREATE_CONTAINER, files.create(path)[1][:-5] + struct.pack(">i", -1)


def timed(path, ttl_ms):
    return Op.CREATE_TTL, container(path)[1] + ttl_ms.to_bytes(8)
