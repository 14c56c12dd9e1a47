"""`Tree`, the state that is identical at every member, and the dispatch of the commands that change it.

`Tree.apply` is total and deterministic: it never raises, whatever the bytes of a command, and all members that apply
the same commands hold the same state, return the same replies and fire the same events.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final, TypeAlias

from znoded import __version__
from znoded.common.feature_level import Level, UpgradeNeeded
from znoded.common.path_index import PathIndex
from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.ops import Op
from znoded.jute.primitives import INT, LONG, JuteError, encode_buffer
from znoded.jute.stat import STAT
from znoded.tree import alarms, keyspace, memory, tables
from znoded.tree.acl import (
    ADMIN,
    OPEN_ACL,
    READ,
    READ_ONLY_ACL,
    SUPER,
    Acls,
    Identities,
    LongAcl,
    SharedAcls,
    allowed,
)
from znoded.tree.child_lists import ChildLists
from znoded.tree.commands import ATTACH, EXPIRY_SEQUENCE, HEAD, HEAD_BYTES, TXN, Command, cached_identities
from znoded.tree.create import create, create2, create_container, create_ttl
from znoded.tree.delete import delete
from znoded.tree.history.authors import UNKNOWN, Cause, encode_author
from znoded.tree.history.history import History
from znoded.tree.history.log import nothing_stored
from znoded.tree.history.segment import ReadStored
from znoded.tree.indexes import Indexes
from znoded.tree.jumps import Jumps
from znoded.tree.large_znodes import LargeZnodes
from znoded.tree.migration import phases
from znoded.tree.migration.state import Migration, Phase
from znoded.tree.moves import commands as move_commands
from znoded.tree.moves.state import Moves
from znoded.tree.multi import multi
from znoded.tree.options import TreeOptions
from znoded.tree.paths import names_bytes, parent_of
from znoded.tree.pulse import no_pulse
from znoded.tree.quota import HardLimits
from znoded.tree.receipts import record_receipts
from znoded.tree.reconfig import CONFIG, decided_reconfig, reconfig, set_membership
from znoded.tree.sessions import Session, attach_session, close_session, create_session, expire_session
from znoded.tree.set_acl import set_acl
from znoded.tree.set_data import set_data
from znoded.tree.sweep import delete_container
from znoded.tree.tenants.state import Tenants, is_policy_path
from znoded.tree.tenants.writes import check_frozen
from znoded.tree.term import begin_term, require_known_level
from znoded.tree.txn import txn
from znoded.tree.undo import Undo
from znoded.tree.znode import data_bytes_of, next_count, parsed_stat

#: A watch event: (type, path, the ACL that must grant the watcher READ, or None for the open ACL).
Event: TypeAlias = tuple[int, bytes, Acls | None]
#: A command's result: (session id, attach, sequence, error code, reply record or empty on an error).
Applied: TypeAlias = tuple[int, int, int, int, bytes]

#: The limit on ACL entries that expanding `auth` entries may add in one multi or TXN, from feature level 5.
MAX_ADDED_ACL_ENTRIES = 100_000
# Looked up once, because they are on the path of every command.
_CLOSE_SESSION = int(Op.CLOSE_SESSION)
_BY_SERVER = encode_author(Cause.SERVER, 0)
_ZNODE_BYTES, _PARENT_BYTES = memory.ZNODE_BYTES, memory.PARENT_BYTES
unpack_head = HEAD.unpack_from


class Tree:
    """The replicated state machine: znodes, sessions, ACLs and quotas. Paths are bytes; the root is b"/"."""

    # Slots, because CPython is slower to read the attributes of a plain object that has over 30.
    __slots__ = (
        "__dict__", "__weakref__", "_encoded_sender", "_sender", "acls", "alarms", "author", "base", "cell_secret",
        "child_lists", "children", "children_bytes", "config_version", "created", "dirty", "dirty_bytes", "events",
        "history", "indexes", "jumps", "kept", "keyspace_bytes", "keyspace_default_bytes", "keyspace_limit_bytes",
        "keyspace_refusals", "kinds", "large", "largest_bytes", "level", "level_version", "membership",
        "memory_limit_bytes", "migration", "moves", "nodes", "options", "overhead_bytes", "pulse", "quota_paths",
        "quota_refusals", "quotas", "receipts", "refusals", "session_numbers", "sessions", "shared_acls",
        "shown_config", "tenants", "term", "time_ms", "txn_refusals", "undo", "voter_memory", "zxid",
    )  # fmt: skip

    def __init__(
        self,
        options: TreeOptions = TreeOptions(),
        pulse: Callable[[], None] = no_pulse,
        read_stored: ReadStored = nothing_stored,
    ) -> None:
        self.options = options
        #: Path -> the znode, encoded as a getData reply.
        self.nodes: dict[bytes, bytes] = {}
        self.large = LargeZnodes(self)
        #: An upper bound on the size of any znode or ACL since the tree was loaded; not replicated.
        self.largest_bytes = 0
        #: Path -> the full paths of its children; no entry for a leaf.
        self.children: dict[bytes, dict[bytes, None]] = {}
        #: Path -> the total length of its children's names; no entry for a leaf.
        self.children_bytes: dict[bytes, int] = {}
        self.child_lists = ChildLists(self, options.child_lists_bytes)
        #: Path -> the number of children ever created, which is the next sequence number; no entry for 0.
        self.created: dict[bytes, int] = {}
        #: Path -> its ACL; no entry for the open ACL.
        self.acls: dict[bytes, Acls] = {}
        self.shared_acls = SharedAcls()
        #: Path -> 0 for a container, the time to live in ms for a TTL node; no entry for others.
        self.kinds: dict[bytes, int] = {}
        #: Path -> the limits of the quota on it.
        self.quotas: dict[bytes, HardLimits] = {}
        self.quota_paths = PathIndex()
        self.indexes = Indexes(self)
        #: None until the superuser writes the first tenant policy.
        self.tenants: Tenants | None = None
        self.moves = Moves(self)
        self.sessions: dict[int, Session] = {}
        #: Path -> session id, for the ephemerals that outlive their session (see `lock_delay`).
        self.kept: dict[bytes, int] = {}
        #: Session id -> the zxid up to which its client has received its watch events (see `receipts`).
        self.receipts: dict[int, int] = {}
        #: Divergence alarms, by the name of the process whose state differed.
        self.alarms: dict[bytes, alarms.Alarm] = {}
        #: Called from long loops, so that the member keeps sending heartbeats.
        self.pulse = pulse
        #: At a proxy, the znode that clients see in place of /zookeeper/config; not replicated.
        self.shown_config: bytes | None = None
        #: Limit name -> count of refused writes, except for quotas and the keyspace limit; not replicated.
        self.refusals: Counter[str] = Counter()
        #: Top-level znode name -> count of writes refused by a hard quota; not replicated.
        self.quota_refusals: Counter[bytes] = Counter()
        #: The zxids of the last refused transactions, with the rule that each broke (see `Refused`); not replicated.
        self.txn_refusals: deque[tuple[int, tuple[str, int] | tuple[()]]] = deque(maxlen=1024)
        self.history = History(self, read_stored)
        #: The watch events of applied commands, in firing order. The caller clears the list after delivering them.
        self.events: list[Event] = []
        #: The zxid of the last command applied, and its time.
        self.zxid = 0
        self.time_ms = 0
        #: The zxid of a command is its log index plus this. It is 0 until `move_zxid` changes it.
        self.base = 0
        self.jumps = Jumps()
        #: Set during a live migration from ZooKeeper. The log must then be applied by `migration.apply.runs`.
        self.migration: Migration | None = None
        self.term = 0
        #: The cluster's feature level, and the version of znoded that raised it.
        self.level: int = Level.BASE
        self.level_version = ""
        #: The size of all znodes, the limit in force, and the cluster's default limit (see `keyspace`).
        self.keyspace_bytes = 0
        self.keyspace_limit_bytes = keyspace.NO_LIMIT
        self.keyspace_default_bytes = 0
        #: The count of writes refused by the keyspace limit; not replicated.
        self.keyspace_refusals = 0
        #: The tree's estimated memory use in addition to `keyspace_bytes` (see `memory`).
        self.overhead_bytes = 0
        #: Member number -> that voter's memory capacity for the tree. The smallest capacity is the limit.
        self.voter_memory: dict[int, int] = {}
        self.memory_limit_bytes = memory.NO_LIMIT
        self.cell_secret = b""
        #: The encoded `Membership`, opaque here, and the zxid of its last change; empty and 0 if standalone.
        self.membership = b""
        self.config_version = 0
        #: Member number -> the counter in the last session id that the member issued.
        self.session_numbers: dict[int, int] = {}
        self.dirty = tables.Dirty()
        #: The size of the commands applied since the last checkpoint, as an estimate of the next checkpoint's size.
        self.dirty_bytes = 0
        #: The undo log of the multi or TXN in progress.
        self.undo: Undo | None = None
        #: The encoded author that the history records for the current command (see `history.authors`).
        self.author = UNKNOWN
        #: The identities of the client's command that is being applied; None until `sender` has decoded them.
        self._sender: Identities | None = ()
        self._encoded_sender = b""
        self._make_reserved_nodes()

    def _make_reserved_nodes(self) -> None:
        """Create the built-in znodes. They have zxid 0 and use no sequence numbers (protocol.md 4)."""
        for path, aversion, children in (
            (b"/", 0, (b"/zookeeper",)),
            (b"/zookeeper", 0, (CONFIG, b"/zookeeper/quota")),
            (CONFIG, -1, ()),
            (b"/zookeeper/quota", 0, ()),
        ):
            count = len(children)
            self.nodes[path] = encode_buffer(b"") + STAT.pack(0, 0, 0, 0, 0, -count, aversion, 0, 0, count, 0)
            if children:
                self.children[path] = dict.fromkeys(children)
                self.children_bytes[path] = names_bytes(path, children)
        self.acls[CONFIG] = self.shared_acls.add(READ_ONLY_ACL)
        self.dirty.nodes.update(self.nodes)
        self.dirty.put_acl(CONFIG, READ_ONLY_ACL)
        self.keyspace_bytes = keyspace.measure(self)
        self.overhead_bytes = memory.measure_overhead(self)

    @property
    def is_unused(self) -> bool:
        """Whether no client has ever written, and nothing was restored, imported or migrated."""
        return not (self.base or self.jumps.gaps or self.has_writes)

    @property
    def has_writes(self) -> bool:
        """Whether the tree shows any client's write, including restored or imported ones. True during a migration."""
        if self.migration is not None:
            return True
        for path, node in self.nodes.items():  # a deletion shows in the parent's pzxid
            stat = parsed_stat(node)
            if path != CONFIG:
                is_written = stat.mzxid or stat.aversion
            else:  # the server's own writes leave the version at -1
                is_written = (stat.mzxid and stat.version != -1) or stat.aversion != -1
            if is_written or stat.pzxid:
                return True
        return False

    # ---- commands

    def apply(self, index: int, command: bytes) -> Applied:
        """Apply the command at a log index. Its watch events are appended to `events`, and its changes to `history`."""
        return next(self._apply_each(index, (command,), stops_at_unknown=False))

    def apply_batch(self, first_index: int, commands: Iterable[bytes]) -> Iterator[Applied]:
        """Apply consecutive commands lazily: each step of the iterator applies one command and yields its result.

        Between steps, the caller may read the tree and clear `events`, but not modify it or call `take_changes`.
        Raises UpgradeNeeded at a command from a newer version: the state must not be served or stored after that.
        """
        return self._apply_each(first_index, commands, stops_at_unknown=True)

    def _apply_each(self, index: int, commands: Iterable[bytes], stops_at_unknown: bool) -> Iterator[Applied]:
        session: Session | None = None  # cached, since consecutive commands often share a session
        writer: tables.Writer | None = None
        for command in commands:
            self.zxid = self.base + index
            index += 1
            command_bytes = len(command)
            self.dirty_bytes += command_bytes
            if command_bytes < HEAD_BYTES:
                yield 0, 0, 0, ErrorCode.MARSHALLING_ERROR, b""
                continue
            self.time_ms, session_id, attach, sequence, op, identities_bytes = unpack_head(command)
            record_at = HEAD_BYTES + identities_bytes
            try:
                if identities_bytes < 0 or record_at > command_bytes:
                    raise Refused(ErrorCode.MARSHALLING_ERROR)
                if op not in CLIENT_OPS or sequence == EXPIRY_SEQUENCE:
                    session, body = None, b""  # an internal op may end the cached session
                    self.author = _BY_SERVER
                    INTERNAL_OPS.get(op, _unknown)(self, session_id, attach, command[record_at:])
                else:
                    if session is None or session.id != session_id:
                        session, writer = self.sessions.get(session_id), self.dirty.writers.get(session_id)
                        if session is None:
                            raise Refused(ErrorCode.SESSION_EXPIRED)
                    identities = command[HEAD_BYTES:record_at]
                    if writer is None or writer[0] != identities:
                        writer = self.dirty.add_writer(session_id, identities)
                    if attach != session.attach or sequence != session.sequence + 1:
                        raise Refused(ErrorCode.SESSION_MOVED)
                    session.sequence = sequence
                    self._encoded_sender, self._sender, self.author = writer
                    body = CLIENT_OPS[op](self, session, command, record_at)
                    if op == _CLOSE_SESSION:
                        session = None
                err = 0
            except Refused as refused:
                err, body = refused.err, b""
                if stops_at_unknown and err == ErrorCode.UNIMPLEMENTED:
                    self.require_known(command)
            except JuteError:
                err, body = ErrorCode.MARSHALLING_ERROR, b""
            yield session_id, attach, sequence, err, body

    def require_known(self, command: bytes) -> None:
        """Raise UpgradeNeeded if `command` needs a newer znoded. Call this when `apply` has returned UNIMPLEMENTED.

        Other members have applied the command, so this member must not skip it.
        """
        *_, op, identities_bytes = unpack_head(command)
        if op not in CLIENT_OPS and op not in INTERNAL_OPS:
            raise UpgradeNeeded(
                f"the log has a command of type {op} at zxid {self.zxid:#x}, which znoded {__version__} does not know; "
                "upgrade this member to the newest version that any member of the cluster runs"
            )
        if op == Command.NEW_TERM:
            require_known_level(command[HEAD_BYTES + identities_bytes :])

    def move_zxid(self, zxid: int) -> None:
        """Set the tree's zxid, which also renumbers a command that is being applied. Later ones count up from it."""
        self.base += zxid - self.zxid
        self.zxid = zxid

    @property
    def orders_writes(self) -> bool:
        """Whether this cluster commits writes itself. False while a migration sends them to ZooKeeper or stops them."""
        return self.migration is None or self.migration.phase is Phase.OWN

    # ---- permissions

    def sender(self) -> Identities:
        """Return the identities of the client whose command is being applied, decoded lazily. Raises JuteError."""
        if self._sender is None:
            self._sender = cached_identities(self._encoded_sender)
        return self._sender

    def require(self, perm: int, path: bytes) -> None:
        """Raise Refused unless the znode's ACL grants `perm` to the sender of the current command."""
        acl = self.acls.get(path)
        if acl is None:
            return
        if type(acl) is LongAcl:
            self.pulse()
        if not allowed(acl, perm, self.sender()):
            raise Refused(ErrorCode.NO_AUTH)

    def requested_acl(self, acl: Acls | None) -> Acls | None:
        """Validate a request's ACL and return the ACL to store; None for the open ACL. Raises Refused or JuteError."""
        undo, sender = self.undo, self.sender()
        if acl is OPEN_ACL and self.options.acl_entries > 0:
            return None
        try:
            stored = self.shared_acls.resolve(acl, sender, self.options, self.level)
            if undo is not None and stored is not None:
                undo.added_acl_entries += max(0, len(stored) - len(acl or ()))
            if undo is not None and undo.added_acl_entries > MAX_ADDED_ACL_ENTRIES and self.level >= Level.HEALING:
                raise Refused(ErrorCode.QUOTA_EXCEEDED, "txn_acl_entries", MAX_ADDED_ACL_ENTRIES)
            return stored
        except Refused as refused:
            self.refusals["acl_entries"] += refused.err == ErrorCode.QUOTA_EXCEEDED
            raise

    def require_role(self, perm: int, path: bytes) -> None:
        """Raise Refused unless the tenant at `path` grants `perm` to the client whose command is being applied.

        Writes are also refused while the tenant moves to another cluster. Call this before other checks, so that the
        error does not reveal which znodes exist.
        """
        if self.tenants is not None:
            is_allowed = self.tenants.allows(perm, path, self.sender())
        else:
            is_reserved = perm != READ and is_policy_path(path) and self.level >= Level.ONE_ENGINE
            is_allowed = not is_reserved or SUPER in self.sender()
        if not is_allowed:
            raise Refused(ErrorCode.NO_AUTH, "role", perm)
        if self.moves.frozen:
            check_frozen(self, perm, path)

    def roles_let_read(self, path: bytes, identities: Identities) -> bool:
        """Return whether the tenant that has `path`, if any, lets `identities` read it. The znode need not exist."""
        return self.tenants is None or self.tenants.allows(READ, path, identities)

    def may_see_hashes(self, path: bytes, acl: Acls | None, identities: Identities) -> bool:
        """Return whether `identities` may see an ACL's password hashes: `acl` and the tenant must both grant ADMIN."""
        return allowed(acl, ADMIN, identities) and (
            self.tenants is None or self.tenants.allows(ADMIN, path, identities)
        )

    def may_read(self, path: bytes, acl: Acls | None, identities: Identities) -> bool:
        """Return whether both the znode's tenant and `acl` (its current or a past ACL; None is open) grant READ."""
        return allowed(acl, READ, identities) and self.roles_let_read(path, identities)

    # ---- primitive updates, used by the operations

    def replace(self, path: bytes, node: bytes) -> None:
        """Store `node` at `path`, and update the undo log, the dirty set and the size counters."""
        before = self.nodes.get(path)
        if self.undo is not None:
            self.undo.nodes.setdefault(path, before)
        self.keyspace_bytes += len(path) + len(node) if before is None else len(node) - len(before)
        self.nodes[path] = self.dirty.nodes[path] = node
        self.largest_bytes = max(self.largest_bytes, len(node))
        if self.indexes.credit:
            self.indexes.update(path, before is None, len(node) - len(before) if before else data_bytes_of(node))

    def replace_acl(self, path: bytes, acl: Acls | None) -> None:
        """Store a znode's ACL. Pass None for the open ACL or a deleted znode."""
        before = self.acls.pop(path, None)
        if self.undo is not None and path not in self.undo.acls:
            self.undo.acls[path] = before, path in self.dirty.acls
        acl_bytes = keyspace.acl_bytes(acl)
        added_bytes = acl_bytes - keyspace.acl_bytes(before)
        self.largest_bytes = max(self.largest_bytes, acl_bytes)
        if before is not None:
            self.overhead_bytes -= memory.acl_overhead(self, path, before, is_set=True)
            self.shared_acls.remove(before)
        if acl is not None:
            self.overhead_bytes += memory.acl_overhead(self, path, acl)
            self.acls[path] = acl = self.shared_acls.add(acl)
        self.keyspace_bytes += added_bytes
        self.dirty.put_acl(path, acl)
        if self.indexes.credit:
            self.indexes.update(path, 0, 0, added_bytes)
        if self.tenants is not None:
            self.tenants.count_overhead(path, 0, added_bytes)

    def next_created(self, path: bytes) -> int:
        """Return the number of children ever created below `path`, after one more.

        It is negative past 2^31 - 1. From level 7 it stops at -1, so that no sequence number is used twice.
        """
        count = self.created.get(path, 0)
        return count if count == -1 and self.level >= Level.SEQUENCE_LIMIT else next_count(count)

    def replace_created(self, path: bytes, count: int | None) -> None:
        """Store the number of children ever created below `path`. Pass None for zero or a deleted znode."""
        if self.undo is not None:
            self.undo.created.setdefault(path, self.created.get(path))
        if count is not None:
            self.created[path], self.dirty.created[path] = count, INT.pack(count)
        elif self.created.pop(path, None) is not None:
            self.dirty.created[path] = None

    def has_parents_acl(self, path: bytes) -> bool:
        return set(self.acls.get(path, ())) == set(self.acls.get(parent_of(path), ()))

    def replace_kind(self, path: bytes, kind: int | None) -> None:
        """Mark a znode as a container (0) or a TTL node (its TTL in ms). Pass None for a plain or deleted znode."""
        if self.undo is not None:
            self.undo.kinds.setdefault(path, self.kinds.get(path))
        if kind is not None:
            self.kinds[path], self.dirty.kinds[path] = kind, LONG.pack(kind)
        elif self.kinds.pop(path, None) is not None:
            self.dirty.kinds[path] = None

    def link(self, path: bytes, parent: bytes, owner: int) -> None:
        """Add `path` to its parent's children and, if `owner` is not 0, to that session's ephemerals."""
        name_bytes = len(path) - (len(parent) + 1 if parent != b"/" else 1)
        self.overhead_bytes += _ZNODE_BYTES + len(path)
        siblings = self.children.get(parent)
        if siblings is None:
            self.children[parent] = {path: None}
            self.children_bytes[parent] = name_bytes
            self.overhead_bytes += _PARENT_BYTES + len(parent)
        else:
            siblings[path] = None
            self.children_bytes[parent] += name_bytes
        if parent in self.child_lists.cached:
            self.child_lists.added(parent, path)
        if owner in self.sessions:
            self.sessions[owner].add_ephemeral(path)
        elif owner:
            self.kept[path] = owner

    def unlink(self, path: bytes, parent: bytes, owner: int) -> None:
        """Remove `path` from its parent's children and from its owner's ephemerals."""
        self.overhead_bytes -= _ZNODE_BYTES + len(path)
        siblings = self.children[parent]
        del siblings[path]
        if siblings:
            self.children_bytes[parent] -= len(path) - (len(parent) + 1 if parent != b"/" else 1)
        else:
            del self.children[parent]
            del self.children_bytes[parent]
            self.overhead_bytes -= _PARENT_BYTES + len(parent)
        if parent in self.child_lists.cached:
            self.child_lists.removed(parent, path)
        if owner in self.sessions:
            self.sessions[owner].remove_ephemeral(path)
        elif owner:
            self.kept.pop(path, None)

    # ---- the checkpoint

    @property
    def unstored_bytes(self) -> int:
        """The memory that the next checkpoint will free: recent change history, and rewritten large parent znodes."""
        return self.history.log.unstored_bytes + self.dirty.parent_bytes

    def take_changes(self) -> tables.Changes:
        """Return the changes since the last call, by table, for a checkpoint. A value of None is a deletion."""
        dirty, self.dirty = self.dirty, tables.Dirty()
        self.dirty_bytes = 0
        return tables.take_changes(self, dirty)

    def take_history(self) -> tables.Changes:
        """Return the new records of the change history, for a proxy to store. Forget which znodes have changed."""
        self.dirty = tables.Dirty()
        self.dirty_bytes = 0
        return self.history.log.take(self.time_ms)

    def restore_changes(self, changes: tables.Changes) -> None:
        """Mark `changes` dirty again after a failed checkpoint. Values written since then take precedence."""
        tables.restore_changes(self, changes)

    def load(self, read_table: tables.ReadTable) -> None:
        """Replace the tree's state with the contents of a checkpoint."""
        tables.load(self, read_table)


def _unknown(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    raise Refused(ErrorCode.UNIMPLEMENTED)


#: The handler of a client's op: (tree, session, command, offset of the request record) -> reply record.
ClientOp: TypeAlias = Callable[[Tree, Session, bytes, int], bytes]
CLIENT_OPS: Final[Mapping[int, ClientOp]] = {
    int(op): act
    for op, act in {
        Op.CREATE: create,
        Op.DELETE: delete,
        Op.SET_DATA: set_data,
        Op.SET_ACL: set_acl,
        Op.MULTI: multi,
        Op.CREATE2: create2,
        Op.RECONFIG: reconfig,
        Op.CREATE_CONTAINER: create_container,
        Op.CREATE_TTL: create_ttl,
        Op.CLOSE_SESSION: close_session,
        Command.DECIDED_RECONFIG: decided_reconfig,
        TXN: txn,
        Op.SYNC: phases.sync,
    }.items()
}

#: The handler of an op that a server proposes. It takes the tree, the session id, the attach and the record.
InternalOp: TypeAlias = Callable[[Tree, int, int, bytes], None]
INTERNAL_OPS: Final[Mapping[int, InternalOp]] = {
    Op.CREATE_SESSION: create_session,
    Op.CLOSE_SESSION: expire_session,
    Op.DELETE_CONTAINER: delete_container,
    Command.NEW_TERM: begin_term,
    Command.SET_MEMBERSHIP: set_membership,
    ATTACH: attach_session,
    Command.RECEIPTS: record_receipts,
    Command.SET_MEMORY: memory.set_memory,
    **phases.INTERNAL_OPS,
    **move_commands.INTERNAL_OPS,
    **alarms.INTERNAL_OPS,
}
