"""Holds ZooKeeper's state in its stored form, and replays transactions onto a fuzzy snapshot (protocol.md 14.4).

The server keeps applying writes while it takes a snapshot, so the snapshot may contain effects of later transactions.
The replay therefore tolerates conflicts: transactions assign absolute values, and the last one to touch a znode wins.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from zlib import crc32

from znoded.jute.ops import Op
from znoded.jute.primitives import INT, LONG, encode_buffer
from znoded.jute.txns import NEXT_CVERSION, CloseSession, Create, CreateSession, Delete, SetAcl, SetData, Txn
from znoded.migrate.errors import MigrationError, quote_path
from znoded.tree.acl import OPEN_ACL, Acls
from znoded.tree.paths import parent_of
from znoded.tree.sessions import as_long
from znoded.tree.znode import next_count

#: A Stat on disk: czxid, mzxid, ctime, mtime, version, number of children created, aversion, owner or mark, pzxid.
STORED_STAT = struct.Struct(">qqqqiiiqq")
STAT_AT = -STORED_STAT.size
#: Special owner values. The TTL mark fills the top three bytes, and the other five hold the TTL in ms.
CONTAINER_MARK = as_long(0x80 << 56)
TTL_MARK = as_long(0xFF << 56)
TTL_MASK = (1 << 40) - 1
ROOT = b"/"

_OWNER = slice(-16, -8)
_NO_OWNER = bytes(8)
_CVERSION_AT = -24
_VERSION_INDEX, _CREATES_INDEX = 4, 5


class ZooKeeperState:
    """ZooKeeper's znodes, ACLs and sessions, as loaded from a snapshot and updated by replaying transactions.

    `nodes` maps a path to its length-prefixed data followed by its `STORED_STAT`. `acls` omits the open ACL.
    `unknown_acls` lists the znodes whose ACL is missing from the snapshot, so that the replay must supply it.
    """

    def __init__(self) -> None:
        self.zxid = 0
        self.time_ms = 0
        self.nodes: dict[bytes, bytes] = {}
        self.children: dict[bytes, dict[bytes, None]] = {}
        self.acls: dict[bytes, Acls] = {}
        self.unknown_acls: set[bytes] = set()
        #: Session id -> timeout in ms.
        self.sessions: dict[int, int] = {}
        #: Server id -> the highest id among that server's sessions that ended during the replay.
        self.ended_sessions: dict[int, int] = {}
        #: Owner field (a session id, or a container or TTL mark) -> the paths of the znodes that have it.
        self.owned: dict[int, dict[bytes, None]] = {}
        self._interned: dict[Acls, Acls] = {}

    @classmethod
    def new(cls) -> ZooKeeperState:
        """Return the state of a server that has never been written to."""
        state = cls()
        state.add_reserved()
        return state

    def add_reserved(self) -> None:
        """Create /, /zookeeper and /zookeeper/quota if they are missing."""
        for path in (ROOT, b"/zookeeper", b"/zookeeper/quota"):
            if path not in self.nodes:
                self.add(path, encode_buffer(b"") + bytes(STORED_STAT.size))

    def add(self, path: bytes, node: bytes) -> None:
        """Add or replace a znode. Raises MigrationError if the path is invalid or its parent is missing."""
        if path != ROOT:
            parent, slash, name = path.rpartition(b"/")
            if not slash or not name or parent == ROOT or b"\0" in name:
                raise MigrationError(f"{quote_path(path)} is not a valid path")
            parent = parent or ROOT
            if parent not in self.nodes:
                raise MigrationError(f"the parent of {quote_path(path)} is missing")
            self.children.setdefault(parent, {})[path] = None
        if path in self.nodes:
            self._disown(path, self.nodes[path])
        self.nodes[path] = node
        if node[_OWNER] != _NO_OWNER:
            self.owned.setdefault(LONG.unpack(node[_OWNER])[0], {})[path] = None

    def set_acl(self, path: bytes, acl: Acls | None) -> None:
        """Set a znode's ACL. An empty ACL counts as the open ACL, as it does in ZooKeeper."""
        self.unknown_acls.discard(path)
        if not acl or acl == OPEN_ACL:
            self.acls.pop(path, None)
        else:
            self.acls[path] = self._interned.setdefault(acl, acl)

    def replay(self, txn: Txn) -> None:
        """Apply the next transaction. Raises MigrationError if it creates an invalid path."""
        self.zxid, self.time_ms = txn.zxid, txn.time_ms
        if txn.has_failed:
            return
        for change in txn.changes:
            if type(change) is SetData:
                self._set_data(txn, change)
            elif type(change) is Create:
                self._create(txn, change)
            elif type(change) is Delete:
                self._delete(change.path)
            elif type(change) is SetAcl:
                self._set_acl(change)
            elif type(change) is CreateSession:
                self.sessions[txn.session] = change.timeout_ms
            elif type(change) is CloseSession:
                self._close_session(txn.session, change.paths)

    def find_version_gap(self, txn: Txn) -> bytes | None:
        """Return the path whose version or child-create count `txn` would raise by more than one, or None.

        Such a jump reveals missing transactions, because a fuzzy snapshot can only be ahead of the log. Only the first
        change of a multi is checked, since later changes may build on it.
        """
        change = txn.changes[0] if txn.changes and not txn.has_failed else None
        if type(change) is SetData:
            path, count, index = change.path, change.version, _VERSION_INDEX
        elif type(change) is Create and change.parent_cversion != NEXT_CVERSION:
            path, count, index = parent_of(change.path), change.parent_cversion, _CREATES_INDEX
        else:
            return None
        if path not in self.nodes or (path + b"/").startswith(b"/zookeeper/"):
            return None
        stat = STORED_STAT.unpack(self.nodes[path][STAT_AT:])
        return path if stat[0] < txn.zxid and count > stat[index] + 1 else None

    def remove_orphans(self) -> int:
        """Delete the ephemerals whose session is gone, as ZooKeeper does at its start. Returns their number."""
        orphans = [path for owner, path in self._ephemerals() if owner not in self.sessions]
        for path in orphans:
            self._delete(path)
        return len(orphans)

    def remove_children_of_ephemerals(self) -> int:
        """Delete what a replay that ended early left below an ephemeral. Returns the number of deleted znodes.

        These znodes belonged to an earlier znode at that path, and the txns that delete them are missing.
        """
        count = len(self.nodes)
        for path in [child for _, parent in self._ephemerals() for child in self.children.get(parent, ())]:
            self._delete(path)
        return count - len(self.nodes)

    def _ephemerals(self) -> Iterator[tuple[int, bytes]]:
        for owner, paths in self.owned.items():
            if owner != CONTAINER_MARK and owner & ~TTL_MASK != TTL_MARK:
                yield from ((owner, path) for path in paths)

    def digest(self) -> int:
        """Compute the state's digest as ZooKeeper does (digest version 2)."""
        return as_long(sum(map(node_digest, self.nodes, self.nodes.values())) % (1 << 64))

    def _create(self, txn: Txn, create: Create) -> None:
        path, parent = create.path, parent_of(create.path)
        parent_node = self.nodes.get(parent)
        if parent_node is None:
            return
        node = self.nodes.get(path)
        if node is None:
            stat = STORED_STAT.pack(
                txn.zxid, txn.zxid, txn.time_ms, txn.time_ms, 0, 0, 0, _owner(txn, create), txn.zxid
            )
            self.add(path, encode_buffer(create.data) + stat)
        if node is None or path in self.unknown_acls or not _has_later_acl(node, txn.zxid):
            self.set_acl(path, create.acl)
        (creates,) = INT.unpack_from(parent_node, len(parent_node) + _CVERSION_AT)
        cversion = next_count(creates) if create.parent_cversion == NEXT_CVERSION else create.parent_cversion
        if cversion > creates:
            middle = parent_node[_CVERSION_AT + INT.size : -LONG.size]
            self.nodes[parent] = parent_node[:_CVERSION_AT] + INT.pack(cversion) + middle + LONG.pack(txn.zxid)

    def _delete(self, path: bytes) -> None:
        """Delete a znode and its subtree.

        Any children came from the fuzzy snapshot and belong to a later znode at this path. Later txns recreate them.
        """
        parent = parent_of(path)
        parent_node = self.nodes.get(parent)
        if parent_node is None or path == ROOT:
            return
        if LONG.unpack(parent_node[-LONG.size :])[0] < self.zxid:
            self.nodes[parent] = parent_node[: -LONG.size] + LONG.pack(self.zxid)
        if path not in self.nodes:
            return
        del self.children[parent][path]
        doomed = [path]
        while doomed:
            path = doomed.pop()
            self._disown(path, self.nodes.pop(path))
            self.set_acl(path, None)
            doomed += self.children.pop(path, ())

    def _disown(self, path: bytes, node: bytes) -> None:
        if node[_OWNER] != _NO_OWNER:
            (owner,) = LONG.unpack(node[_OWNER])
            del self.owned[owner][path]
            if not self.owned[owner]:
                del self.owned[owner]

    def _set_data(self, txn: Txn, change: SetData) -> None:
        if (node := self.nodes.get(change.path)) is not None:
            czxid, _, ctime, _, _, *others = STORED_STAT.unpack(node[STAT_AT:])
            stat = STORED_STAT.pack(czxid, txn.zxid, ctime, txn.time_ms, change.version, *others)
            self.nodes[change.path] = encode_buffer(change.data) + stat

    def _set_acl(self, change: SetAcl) -> None:
        if (node := self.nodes.get(change.path)) is not None:
            self.nodes[change.path] = node[: _CVERSION_AT + INT.size] + INT.pack(change.aversion) + node[_OWNER.start :]
            self.set_acl(change.path, change.acl)

    def _close_session(self, session: int, paths: tuple[bytes, ...]) -> None:
        self.sessions.pop(session, None)
        self.ended_sessions[session >> 56] = max(session, self.ended_sessions.get(session >> 56, session))
        for path in (*paths, *self.owned.get(session, ())):
            self._delete(path)


def node_digest(path: bytes, node: bytes) -> int:
    """Return one znode's contribution to the tree digest. `node` has the form used in `ZooKeeperState.nodes`."""
    if path.startswith(b"/zookeeper/"):
        return 0
    stat = node[STAT_AT:]
    fields = stat[:16] + stat[52:] + stat[16:52]  # the digest has pzxid as its third field
    return crc32(fields, crc32(node[INT.size : STAT_AT], crc32(b"" if path == ROOT else path)))


def _has_later_acl(node: bytes, create_zxid: int) -> bool:
    """Return whether a snapshot's znode got its ACL after this create. If the log ends early, that ACL must stay."""
    czxid, _, _, _, _, _, aversion, _, _ = STORED_STAT.unpack(node[STAT_AT:])
    return bool(czxid > create_zxid or (czxid == create_zxid and aversion))


def _owner(txn: Txn, create: Create) -> int:
    if create.op == Op.CREATE_CONTAINER:
        return CONTAINER_MARK
    if create.op == Op.CREATE_TTL:
        return TTL_MARK | create.ttl_ms & TTL_MASK
    return txn.session if create.is_ephemeral else 0
