"""Converts the tree to and from the checkpoint's key-value tables, and tracks which keys are dirty.

nodes      path -> the znode as it is stored
created    path -> int: the number of children ever created
acls       path -> vector of ACL entries; absent for the open ACL
kinds      path -> long: 0 for a container, the time to live in ms for a TTL node; absent for others
sessions   id -> int timeout_ms, long attach, long sequence, then the password
meta       zxid, term, cell_secret, options, session_numbers, history_oldest, roster (the membership), config_version;
           base and jumps, once the zxid has jumped; level and keyspace, from feature level 2; migration, during one;
           tenants, the zxid of the first policy, once there has been one;
           receipts, while a session has one; moves and ending_sessions, from feature level 3, while used;
           alarms, from feature level 4, while there is one;
           from feature level 5, history_time, and voter_memory while a voter has any

The history has its own tables (see `history.log` and `history.segment`).
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from itertools import chain
from typing import TYPE_CHECKING, TypeAlias

from znoded.common.feature_level import CURRENT, Level, UpgradeNeeded
from znoded.jute.primitives import INT, LONG, JuteError, Reader, encode_buffer
from znoded.jute.records import ACL_VECTOR
from znoded.tree import alarms, keyspace, memory, quota, receipts
from znoded.tree.acl import Acls, Identities, SharedAcls, encode_acl, size_bytes
from znoded.tree.commands import CACHED_SHORT_IDENTITIES, SHORT_IDENTITIES_BYTES, cached_identities
from znoded.tree.history.authors import client_author
from znoded.tree.jumps import Jumps
from znoded.tree.migration.state import Migration
from znoded.tree.moves.state import Moves
from znoded.tree.paths import names_bytes
from znoded.tree.sessions import Session
from znoded.tree.tenants.state import Tenants
from znoded.tree.znode import NO_OWNER_BYTES, OWNER_SLICE, owner_of

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

NODES, CREATED, ACLS, KINDS = b"nodes", b"created", b"acls", b"kinds"
SESSIONS, META = b"sessions", b"meta"
#: The tables that the state digest covers, beside most of `meta`.
COMPARED = (NODES, CREATED, ACLS, KINDS, SESSIONS)
HISTORY_OLDEST, HISTORY_TIME = b"history_oldest", b"history_time"

#: Key -> new value, or None for a deleted key.
Changed: TypeAlias = dict[bytes, bytes | None]
#: Table name -> its changed keys.
Changes: TypeAlias = Mapping[bytes, Mapping[bytes, bytes | None]]
#: Takes a table's name and returns all its (key, value) pairs.
ReadTable: TypeAlias = Callable[[bytes], Iterable[tuple[bytes, bytes]]]

SESSION = struct.Struct(">iqq")
_SESSION_NUMBER = struct.Struct(">Bq")
#: The keyspace limit in force, and its default.
_KEYSPACE = struct.Struct(">qq")
#: Keys of `meta` that may differ between members with the same state. The zxid at a given index implies the base.
_NOT_COMPARED = (HISTORY_OLDEST, HISTORY_TIME, b"base", b"jumps")

#: A command's sender: (encoded identities, decoded identities or None, encoded author for the history).
Writer: TypeAlias = tuple[bytes, Identities | None, bytes]


class Dirty:
    """The keys that changed since the last checkpoint, with their encoded values (None: deleted).

    Values are kept encoded so that a checkpoint can take them in constant time. Sessions change with every write, so
    only their ids are kept, and the checkpoint encodes them.
    """

    __slots__ = (
        "_last_acl", "_last_encoded", "acls", "created", "kinds", "nodes", "parent_bytes", "sessions", "writers",
    )  # fmt: skip

    def __init__(self) -> None:
        self.nodes: Changed = {}
        self.created: Changed = {}
        self.acls: Changed = {}
        self.kinds: Changed = {}
        self.sessions: set[int] = set()
        #: Session id -> the cached result of `add_writer`, for some of the dirty sessions.
        self.writers: dict[int, Writer] = {}
        #: The total size of the large znodes that are dirty because their children changed.
        self.parent_bytes = 0
        self._last_acl: Acls | None = None
        self._last_encoded = b""

    def add_writer(self, session_id: int, encoded: bytes) -> Writer:
        """Mark a writing session for the next checkpoint, and return (`encoded`, its decoded identities, author).

        The identities are None if malformed or not cached. The author names the sender in the history of changes.
        """
        self.sessions.add(session_id)
        author = client_author(session_id, encoded)
        if len(self.writers) < CACHED_SHORT_IDENTITIES and len(encoded) <= SHORT_IDENTITIES_BYTES:
            with suppress(JuteError):  # malformed identities fail only a command that needs them
                writer = self.writers[session_id] = encoded, cached_identities(encoded), author
                return writer
        return encoded, None, author

    def put_acl(self, path: bytes, acl: Acls | None) -> None:
        """Mark a znode's ACL dirty. Consecutive calls with the same ACL share one encoding."""
        if acl is not None and acl is not self._last_acl:
            self._last_acl, self._last_encoded = acl, encode_acl(acl)
        self.acls[path] = None if acl is None else self._last_encoded


def mark_all_dirty(tree: Tree) -> None:
    """Mark the whole state dirty, so that it can be written to an empty checkpoint."""
    dirty = tree.dirty = Dirty()
    dirty.nodes.update(tree.nodes)
    dirty.created.update(zip(tree.created, map(INT.pack, tree.created.values()), strict=True))
    dirty.kinds.update(zip(tree.kinds, map(LONG.pack, tree.kinds.values()), strict=True))
    for path, acl in tree.acls.items():
        dirty.put_acl(path, acl)
    dirty.sessions.update(tree.sessions)


def take_changes(tree: Tree, dirty: Dirty) -> Changes:
    """Return what the next checkpoint must write, by table: the keys in `dirty`, new history, and the metadata."""
    return {**_state_changes(tree, dirty), **tree.history.log.take(tree.time_ms), META: meta_of(tree)}


def take_everything(tree: Tree) -> Changes:
    """Return the tree's whole state, to fill an empty checkpoint. Discards the history, which was in the old one."""
    mark_all_dirty(tree)
    tree.history.log.reset(tree.zxid)
    return tree.take_changes()


def digest_input(tree: Tree) -> tuple[dict[bytes, Changed], bytes]:
    """Return what members hash to detect divergence: the keys changed since the last checkpoint, and the metadata.

    The changes are copied, not consumed, and the cost does not depend on the size of the tree. Members of different
    versions compare hashes, so a new key or table must not appear until all members support it (its feature level).
    """
    changes = _state_changes(tree, tree.dirty)
    return {table: values.copy() for table, values in changes.items()}, compared_meta(tree)


def take_compared(tree: Tree) -> dict[bytes, Changed]:
    """Return and clear the tree's changed keys, by table. A proxy hashes them to detect that its copy has diverged."""
    dirty, tree.dirty = tree.dirty, Dirty()
    return _state_changes(tree, dirty)


def compared_meta(tree: Tree) -> bytes:
    """Encode the part of the `meta` table that the state digest covers."""
    meta = sorted(
        (key, value) for key, value in meta_of(tree).items() if value is not None and key not in _NOT_COMPARED
    )
    return b"".join(encode_buffer(key) + encode_buffer(value) for key, value in meta)


def _state_changes(tree: Tree, dirty: Dirty) -> dict[bytes, Changed]:
    return {
        NODES: dirty.nodes,
        CREATED: dirty.created,
        ACLS: dirty.acls,
        KINDS: dirty.kinds,
        SESSIONS: {
            LONG.pack(session_id): _encode_session(tree.sessions.get(session_id)) for session_id in dirty.sessions
        },
    }


def meta_of(tree: Tree) -> Changed:
    """Encode the tree's global state (zxid, term, options, membership...) as checkpoint keys. None means absent."""
    return {
        b"zxid": LONG.pack(tree.zxid),
        b"term": LONG.pack(tree.term),
        b"cell_secret": tree.cell_secret,
        b"options": tree.options.encode(tree.level),
        b"session_numbers": _encode_numbers(tree.session_numbers),
        HISTORY_OLDEST: LONG.pack(tree.history.oldest),
        HISTORY_TIME: LONG.pack(tree.history.log.dropped_time_ms) if tree.level >= Level.HEALING else None,
        b"roster": tree.membership,
        b"config_version": LONG.pack(tree.config_version),
        b"migration": tree.migration.encode() if tree.migration else None,
        b"receipts": receipts.encode(tree.receipts) or None,
        b"tenants": LONG.pack(tree.tenants.since_zxid) if tree.tenants else None,
        b"alarms": alarms.encode(tree.alarms.values()) if tree.alarms else None,
        b"voter_memory": memory.encode(tree.voter_memory) or None,
        **tree.moves.meta(),
        **_zxid_mapping(tree),
        **_level_fields(tree),
    }


def _zxid_mapping(tree: Tree) -> Changed:
    """Encode the checkpoint keys `base` (zxid minus log index) and `jumps` (the ranges of zxids that were skipped).

    Both are None (absent) if they can be inferred from the zxid, so that old and new versions store equal tables.
    """
    if not tree.base and tree.jumps in (Jumps(), Jumps.of_format_1(tree.zxid)):
        return {b"base": None, b"jumps": None}
    return {b"base": LONG.pack(tree.base), b"jumps": tree.jumps.encode()}


def _level_fields(tree: Tree) -> Changed:
    if tree.level == Level.BASE:
        return {}
    return {
        b"level": INT.pack(tree.level) + tree.level_version.encode(),
        b"keyspace": _KEYSPACE.pack(tree.keyspace_limit_bytes, tree.keyspace_default_bytes),
    }


def _load_level(tree: Tree, meta: Mapping[bytes, bytes]) -> None:
    stored = meta.get(b"level", INT.pack(Level.BASE))
    level, version = INT.unpack_from(stored)[0], stored[INT.size :].decode(errors="replace")
    if level > CURRENT:
        raise UpgradeNeeded.for_level("the checkpoint", level, version)
    tree.level, tree.level_version = level, version
    limits = _KEYSPACE.unpack(meta[b"keyspace"]) if b"keyspace" in meta else (keyspace.NO_LIMIT, 0)
    tree.keyspace_limit_bytes, tree.keyspace_default_bytes = limits


def restore_changes(tree: Tree, changes: Changes) -> None:
    """Mark `changes` dirty again after a checkpoint failed to store them."""
    dirty = tree.dirty
    dirty.nodes = {**changes[NODES], **dirty.nodes}
    dirty.created = {**changes[CREATED], **dirty.created}
    dirty.acls = {**changes[ACLS], **dirty.acls}
    dirty.kinds = {**changes[KINDS], **dirty.kinds}
    dirty.sessions.update(LONG.unpack(key)[0] for key in changes[SESSIONS])
    dirty.parent_bytes += sum(len(node or b"") for path, node in changes[NODES].items() if path in tree.children)
    tree.history.log.restore()
    items = chain.from_iterable(changes[table].items() for table in (*COMPARED, META))
    tree.dirty_bytes += sum(len(key) + len(value or b"") for key, value in items)


def load(tree: Tree, read_table: ReadTable) -> None:
    """Replace the state of `tree` with a checkpoint's tables. Does nothing if they have no zxid (a new cluster).

    The old znodes are dropped before the new ones are read, because both may not fit in memory.
    """
    meta = dict(read_table(META))
    if b"zxid" not in meta:
        return
    _load_level(tree, meta)
    tree.zxid = LONG.unpack(meta[b"zxid"])[0]
    tree.base = LONG.unpack(meta[b"base"])[0] if b"base" in meta else 0
    tree.jumps = Jumps.decode(meta[b"jumps"]) if b"jumps" in meta else Jumps.of_format_1(tree.zxid - tree.base)
    tree.migration = Migration.decode(meta[b"migration"]) if b"migration" in meta else None
    tree.term = LONG.unpack(meta[b"term"])[0]
    tree.cell_secret = meta[b"cell_secret"]
    tree.options = tree.options.with_encoded(meta[b"options"], tree.level)
    tree.session_numbers = _decode_numbers(meta[b"session_numbers"])
    tree.membership = meta[b"roster"]
    tree.config_version = LONG.unpack(meta[b"config_version"])[0]
    tree.nodes, tree.children, tree.children_bytes, tree.sessions = {}, {}, {}, {}
    tree.created, tree.acls, tree.kinds, tree.dirty = {}, {}, {}, Dirty()
    tree.shared_acls = shared = SharedAcls()
    tree.indexes.clear()
    tree.child_lists.clear()
    tree.nodes = dict(read_table(NODES))
    tree.created = {path: INT.unpack(value)[0] for path, value in read_table(CREATED)}
    tree.acls = {path: shared.add(ACL_VECTOR.read(Reader(value)) or ()) for path, value in read_table(ACLS)}
    if kinds := dict(read_table(KINDS)):  # reuse the key objects of `nodes`, to save a copy of each path
        tree.kinds = {path: LONG.unpack(kinds[path])[0] for path in filter(kinds.__contains__, tree.nodes)}
    tree.sessions = {session.id: session for session in map(_decode_session, read_table(SESSIONS))}
    tree.receipts = receipts.decode(meta.get(b"receipts", b""))
    tree.alarms = alarms.decode(meta[b"alarms"]) if b"alarms" in meta else {}
    tree.history.log.load(read_table, LONG.unpack(meta[HISTORY_OLDEST])[0])
    tree.history.log.dropped_time_ms = (
        tree.history.log.dropped_time_ms or LONG.unpack(meta.get(HISTORY_TIME, bytes(8)))[0]
    )
    tree.history.acl_changed(tree.zxid)  # unknown, so assume the latest zxid
    tree.dirty_bytes = 0
    _find_children_and_owners(tree)
    tree.keyspace_bytes = keyspace.measure(tree)
    tree.largest_bytes = max(chain(map(len, tree.nodes.values()), map(size_bytes, set(tree.acls.values()))))
    tree.overhead_bytes = memory.measure_overhead(tree)
    memory.load(tree, meta.get(b"voter_memory", b""))
    quota.find_quotas(tree)
    tree.moves = Moves.of_meta(tree, meta)
    tree.tenants = Tenants(tree, LONG.unpack(meta[b"tenants"])[0]) if b"tenants" in meta else None


def _find_children_and_owners(tree: Tree) -> None:
    """Rebuild the child lists and the ephemerals of each session. This visits every znode and delays startup."""
    children: dict[bytes, dict[bytes, None]] = {}
    tree.kept = {}
    last_parent = None
    for path, node in tree.nodes.items():
        parent = path.rpartition(b"/")[0]
        if parent != last_parent:  # a table is sorted, so that siblings mostly follow each other
            last_parent = parent
            siblings = children.setdefault(parent or b"/", {})
        siblings[path] = None
        if node[OWNER_SLICE] != NO_OWNER_BYTES:
            owner = owner_of(node)
            session = tree.sessions.get(owner)
            if session is not None:
                session.add_ephemeral(path)
            else:
                tree.kept[path] = owner
    del children[b"/"][b"/"]  # the loop added the root as its own child
    tree.children = {parent: paths for parent, paths in children.items() if paths}
    tree.children_bytes = {parent: names_bytes(parent, paths) for parent, paths in tree.children.items()}


def _encode_numbers(numbers: Mapping[int, int]) -> bytes:
    return b"".join(_SESSION_NUMBER.pack(*each) for each in sorted(numbers.items()))


def _decode_numbers(data: bytes) -> dict[int, int]:
    return dict(_SESSION_NUMBER.iter_unpack(data))


def _encode_session(session: Session | None) -> bytes | None:
    if session is None:
        return None
    fields = session.timeout_ms, session.attach, session.sequence
    return SESSION.pack(*fields) + session.password


def _decode_session(item: tuple[bytes, bytes]) -> Session:
    key, value = item
    timeout_ms, attach, sequence = SESSION.unpack_from(value)
    return Session(LONG.unpack(key)[0], timeout_ms, value[SESSION.size :], attach, sequence)
