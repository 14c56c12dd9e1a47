"""Makes a log of every kind of command from a seed. It applies them as it goes, so that most of them take effect."""

import random
from collections import Counter

from tests.methods.replay import hostile
from tests.migrate import zookeeper_files as files
from znoded.common.feature_level import CURRENT, Level
from znoded.jute.multi import MultiRequest
from znoded.jute.ops import CreateFlags, Op
from znoded.jute.primitives import encode_buffer, encode_int, encode_strings, encode_vector
from znoded.jute.records import (
    CheckRequest,
    CreateRequest,
    CreateTtlRequest,
    DeleteRequest,
    ReconfigRequest,
    SetAclRequest,
    SetDataRequest,
)
from znoded.tree import alarms, lock_delay, memory, proposals, quota
from znoded.tree.acl import OPEN_ACL
from znoded.tree.commands import ATTACH, HEAD, HEAD_BYTES, TXN, Command, encode_command, encode_identities
from znoded.tree.delete import RESERVED
from znoded.tree.history.endings import Ending, Reason
from znoded.tree.migration import commands as migration_ops
from znoded.tree.migration import pieces
from znoded.tree.migration.apply import apply_offline
from znoded.tree.migration.state import ELSEWHERE, Board, Phase
from znoded.tree.moves import commands as move_ops
from znoded.tree.moves.copy import Manifest, purge_batch
from znoded.tree.moves.state import Phase as MovePhase
from znoded.tree.options import TreeOptions
from znoded.tree.paths import parent_of
from znoded.tree.receipts import receipts_command
from znoded.tree.sessions import next_attach
from znoded.tree.tables import meta_of
from znoded.tree.tenants.state import ROOT as POLICIES
from znoded.tree.tree import Tree
from znoded.tree.txn_records import Compare, TxnOp, TxnRequest
from znoded.tree.znode import NO_OWNER, mzxid_of, new_stat, owner_of, pzxid_of, version_of

#: The sessions of ZooKeeper's own clients. Snapshots and txns bring them and take them away again and again.
OLD_SESSIONS = [11 << 56 | number for number in range(1, 4)]


class Generator:
    """`effective` counts, by op, the commands that changed the state. The log stays at or below `top_level`."""

    def __init__(self, seed, top_level=CURRENT):
        self.chance = random.Random(seed)
        self.pick = self.chance.choice
        self.tree, self.log = Tree(), []
        self.effective = Counter()
        self._now_ms = 1_700_000_000_000
        self._top_level = top_level
        self._level = self.pick([1, top_level, top_level])
        self._copies = {}
        if seed % 3 == 0:
            self.add(migration_ops.begin(self.time_ms(), Phase.FOLLOWING, 1))
        self._begin_any_term()

    def generate(self, length):
        steps = {
            self._write: 50,
            self._multi: 10,
            self._txn: 8,
            self._set_up_feature: 5,
            self.contend: 3,
            self.change_session: 8,
            self.sweep: 2,
            self.move: 8,
            self._members: 1,
            self._alarm: 1,
            self._voter_memory: 0.6 if self._top_level >= Level.HEALING else 0,
            self._begin_any_term: 0.6,
            self.repeat: 2,
            self._migrate: 0.4,
        }
        while len(self.log) < length:
            if self.tree.migration and self.chance.random() < (0.05 if self.tree.orders_writes else 0.8):
                self._migrate()
            else:
                self.chance.choices(list(steps), list(steps.values()))[0]()
        return self.log

    def add(self, command):
        before = self._summary()
        self.log.append(command)
        apply_offline(self.tree, len(self.log), [command])
        if len(command) >= HEAD_BYTES:
            self.effective[HEAD.unpack_from(command)[4]] += self._summary() != before

    def _summary(self):
        tree = self.tree
        meta = {key: value for key, value in meta_of(tree).items() if key not in (b"zxid", b"base")}
        return dict(tree.nodes), meta, [(each.id, each.attach) for each in tree.sessions.values()]

    def time_ms(self):
        self._now_ms += self.chance.randrange(2000)
        return self.pick(hostile.TIMES_MS) if self.chance.random() < 0.02 else self._now_ms

    # ---- paths and values

    def _existing(self):
        return self.pick(list(self.tree.nodes))

    def _new_path(self):
        parent = self.pick([b"/", self._existing(), self._existing(), b"/" + self.pick(hostile.TENANTS)])
        names = self.chance.choices([hostile.NAMES, hostile.NUMBERED, hostile.BAD_NAMES], [12, 3, 1])[0]
        return parent.rstrip(b"/") + b"/" + self.pick(names)

    def _value(self, path):
        if parent_of(path) == POLICIES:
            return self.pick(hostile.POLICIES)
        return self.pick(hostile.LIMITS if path.endswith(b"_limits") else hostile.VALUES)

    def _request(self):
        path, version = self._existing(), self.pick([-1, -1, -1, 0, 1])
        if self.chance.random() < 0.4:
            path, acl = self._new_path(), self.pick(hostile.ACLS)
            op = self.pick([Op.CREATE, Op.CREATE, Op.CREATE2, Op.CREATE2, Op.CREATE_CONTAINER, Op.CREATE_TTL])
            if op == Op.CREATE_TTL:
                return op, CreateTtlRequest(path, self._value(path), acl, self.pick([5, 6, 0]), self.pick([1, 9000, 0]))
            return op, CreateRequest(path, self._value(path), acl, self.pick([0, 0, 0, 1, 1, 2, 3, 4]))
        if self.chance.random() < 0.5:
            return Op.SET_DATA, SetDataRequest(path, self._value(path), version)
        return Op.DELETE, DeleteRequest(path, version)

    # ---- clients

    def live_session(self):
        if len(self.tree.sessions) < 3:
            self._new_session()
        return self.pick(list(self.tree.sessions.values()) or [None])

    def command(self, op, record, session=None, identities=None):
        session = session or self.live_session()
        head = (session.id, session.attach, session.sequence + 1) if session else (1, 1, 1)
        encoded = encode_identities(identities or self.pick(hostile.IDENTITIES))
        return encode_command(self.time_ms(), *head, op, encoded, record)

    def _write(self):
        op, request = self._request()
        if self.chance.random() < 0.08:
            op, request = Op.SET_ACL, SetAclRequest(self._existing(), self.pick(hostile.ACLS), -1)
        record = request.encode()
        if self.chance.random() < 0.03:
            at = self.chance.randrange(len(record))
            record = record[:at] + self.pick([b"", b"\xff" * 4 + record[at + 4 :]])
        self.add(self.command(op, record))

    def _multi(self):
        operations = [self._request() for _ in range(self.chance.randint(1, 4))]
        path = self._existing()
        if self.chance.random() < 0.3:
            again = CreateRequest(path, self._value(path), OPEN_ACL, self.pick([0, 1]))
            operations[:1] = (Op.DELETE, DeleteRequest(path, -1)), (Op.CREATE, again)
        operations.append((Op.CHECK, CheckRequest(path, self.pick([-1, -1, 99]))))
        self.add(self.command(Op.MULTI, MultiRequest(tuple(operations)).encode()))

    def _txn_op(self):
        path, infix = self.pick([self._existing(), self._new_path()]), self.pick([None, b"__lock__"])
        fields = self._value(path), self.pick(hostile.ACLS), self.chance.randrange(4), -1, infix
        return TxnOp(self.chance.randrange(5), path, *fields, self.chance.random() < 0.5)

    def _txn(self):
        compare = Compare(self._existing(), self.chance.randrange(4), self.chance.randrange(4), b"x", 1)
        then, otherwise = (tuple(self._txn_op() for _ in range(self.chance.randint(1, 3))) for _ in range(2))
        owner = self.pick([0, *self.tree.sessions])
        self.add(self.command(TXN, TxnRequest(owner, (compare,), then, otherwise).encode()))

    def put(self, path, data, flags=0, session=None):
        """As the superuser, with the parents."""
        if parent_of(path) not in self.tree.nodes:
            self.put(parent_of(path), b"")
        if path in self.tree.nodes:
            op, request = Op.SET_DATA, SetDataRequest(path, data, -1)
        else:
            op, request = Op.CREATE, CreateRequest(path, data, OPEN_ACL, flags)
        self.add(self.command(op, request.encode(), session, hostile.IDENTITIES[-1]))

    def _set_up_feature(self):
        name = self.pick(hostile.TENANTS)
        if self.chance.random() < 0.4:
            self.put(POLICIES + b"/" + name, self.pick(hostile.POLICIES))
        else:
            top = self.pick([b"/" + name, b"/" + name, self._existing().rstrip(b"/")])
            self.put(quota.ROOT + top + b"/zookeeper_limits", self.pick(hostile.LIMITS))
            self.put(quota.ROOT + top + b"/zookeeper_stats", self.pick(hostile.VALUES))

    def contend(self):
        """A session has several contenders of a lock with a delay, among those of others, and often expires."""
        lock, session = self.pick([b"/lock", b"/t/lock"]), self.live_session()
        self.put(lock_delay.ROOT + lock, b"1000")
        for name in self.chance.sample(hostile.NUMBERED, 4):
            self.put(lock + b"/" + name, b"", CreateFlags.EPHEMERAL, self.pick([session, session, None]))
        if session and self.chance.random() < 0.6:
            self.add(proposals.expire_session(self.time_ms(), session.id, session.attach, self.tree.term))

    # ---- servers

    def _new_session(self):
        member = self.pick([1, 2, 200])
        number = self.tree.session_numbers.get(member, 0) + 1
        session_id = int.from_bytes((member << 56 | number).to_bytes(8), signed=True)
        self.add(proposals.new_session(self.time_ms(), session_id, 1, 10_000, self.pick([None, b"p" * 16])))

    def change_session(self):
        session, time_ms = self.live_session(), self.time_ms()
        if session is None or self.chance.random() < 0.2:
            self._new_session()
            return
        attach = proposals.attach_session(time_ms, session.id, next_attach(session.attach, 1, 5), 6000)
        receipts = receipts_command(time_ms, dict.fromkeys(self.tree.sessions, self.tree.zxid))
        ending = Ending(Reason(time_ms % len(Reason)), "proxy é", "[::1]:9", b"\0" * (time_ms % 5), "ann")
        others = [
            proposals.expire_session(time_ms, session.id, session.attach, self.tree.term, ending),
            self.command(Op.CLOSE_SESSION, ending.encode()[: time_ms % 40], session),
            self.command(Op.SYNC, encode_buffer(b"/\xff"), session),
            *move_ops.end_sessions(time_ms, [session.id, 7]),
        ]
        self.add(self.pick([attach, attach, receipts, receipts, *others]))

    def sweep(self):
        for path in sorted([*self.tree.kinds, *self.tree.kept]):
            if self.chance.random() < 0.5 and (node := self.tree.nodes.get(path)):
                self.add(proposals.sweep_node(self.time_ms(), path, mzxid_of(node), pzxid_of(node)))

    def _begin_any_term(self):
        flags = [self.chance.random() < 0.8 for _ in range(5)]
        limits = {
            "children_bytes": self.pick([800, 1 << 20]),
            "acl_entries": self.pick([2, 1000]),
            "keyspace_bytes": self.pick([None, None, 0, self.tree.keyspace_bytes + 2000]),
        }
        self.begin_term(TreeOptions(*flags, **limits))

    def begin_term(self, options):
        secret = self.chance.randbytes(32)
        self.add(proposals.new_term(self.time_ms(), self.tree.term + 1, secret, options, self._level))
        self._level = min(self._level + 1, self._top_level)

    def _members(self):
        request = self.command(Op.RECONFIG, ReconfigRequest(b"server.4=h:1:2", None, None, -1).encode())
        roster, text = self.chance.randbytes(4), b"server.%d=h:1:2\n" % self.chance.randrange(1000)
        made, refused = proposals.accepted_reconfig(request, roster, text), proposals.refused_reconfig(request, -8)
        self.add(self.pick([request, made, made, refused, proposals.new_membership(self.time_ms(), roster, text)]))

    def _alarm(self):
        alarm = alarms.Alarm(self.pick(hostile.NAMES + hostile.BAD_NAMES), len(self.log), self.time_ms())
        clear = alarms.clear_command(self.time_ms(), list(self.tree.alarms.values())[:2])
        self.add(self.pick([alarms.raise_command(alarm), alarms.raise_command(alarm), clear]))

    def _voter_memory(self):
        smallest = self.pick([1 << 40, 1 << 40, memory.estimate(self.tree) + 2000])
        self.add(memory.command(self.time_ms(), self.tree.term, self.pick([{}, {1: smallest, 2: 1 << 41}])))

    def repeat(self):
        """A late copy of a command, or the beginning of one."""
        command = self.pick(self.log[-50:])
        self.add(self.pick([command, command, command[: self.chance.randrange(len(command) + 1)]]))

    def move(self):
        """The next step of a tenant's move. What left this tree comes back into it."""
        tree = self.tree
        name = self.pick(tree.moves.unfinished() or hostile.TENANTS)
        placement = tree.moves.of(name)
        step = move_ops.Step(name, placement.move_id, placement.generation, peer_url="http://é/")
        purge = Command.MOVE_PURGE, step._replace(payload=encode_strings(purge_batch(tree, name)[:9]))
        total, piece = self._copies.get(name, (0, b""))
        if placement.phase is MovePhase.SETTLED:
            if self.chance.random() < 0.7:
                return
            op, step = Command.MOVE_FREEZE, step._replace(move_id=len(self.log), number=step.generation + 1)
        elif placement.phase is MovePhase.FROZEN:
            manifest = Manifest(tree, name)
            list(manifest.survey())
            self._copies[name] = manifest.piece(0)[::-1]
            op = self.pick([Command.MOVE_THAW, Command.MOVE_RELEASE, Command.MOVE_RELEASE])
        elif placement.phase is MovePhase.AWAY:
            op = Command.MOVE_FORGET
            if self.chance.random() < 0.7:
                fields = {"generation": step.generation + 1, "number": total, "zxid": tree.zxid + 1000, "lead": 5}
                op, step = Command.MOVE_RECEIVE, step._replace(**fields)
        elif placement.phase is MovePhase.INCOMING and self.chance.random() < 0.85:
            op = Command.MOVE_LOAD if placement.loaded < total else Command.MOVE_ACTIVATE
            step = step._replace(payload=piece)
        else:
            op, step = purge
        self.add(move_ops.step_command(self.time_ms(), 1, op, step))

    # ---- a live migration

    def _decide(self, op, record=b""):
        self.add(migration_ops.decision(self.time_ms(), op, self.tree.migration.generation, record))

    def _of_link(self, op, record=b""):
        self.add(migration_ops.link_command(op, self.tree.migration.link, record))

    def _migrate(self):
        tree, migration, odds = self.tree, self.tree.migration, self.chance.random()
        if migration is None or (migration.phase is Phase.OWN and odds < 0.2):
            self.add(
                migration_ops.begin(self.time_ms(), Phase.FROZEN, tree.term, migration and migration.generation or 0)
            )
        elif migration.phase is Phase.OWN:
            self._legacy_txn() if odds < 0.5 else self._decide(Command.MIGRATION_FINISH)
        elif migration.phase is Phase.FROZEN and odds < 0.3:
            self._decide(Command.MIGRATION_THAW)
        elif migration.phase is Phase.DIVERGED:
            self._decide(*self.pick([(Command.MIGRATION_DISCARD,), (Command.CUTOVER, b"\1")]))
        elif not migration.link:
            link = tree.term << migration_ops.LINK_COUNT_BITS | len(self.log)
            self.add(migration_ops.link_command(Command.LINK, link, generation=migration.generation))
        elif not migration.is_up and odds < 0.7:
            self._of_link(Command.LINK_LOAD, b"".join(self._snapshot_item() for _ in range(3)))
        elif not migration.is_up:
            self._link_up()
        elif migration.is_holding and odds < 0.4:
            marker = migration_ops.TxnRequest(Command.CUTOVER, 0, True, self.pick([b"\1", b"\1", b"\0"]))
            self._commit(_legacy_multi([(Op.CHECK, encode_buffer(b"/") + encode_int(-1))]), 0, marker)
        elif odds < 0.85:
            self._legacy_txn()
        else:
            self._steer_migration()

    def take_over(self, items):
        """End the migration that the log began with, if any, at once, with a snapshot of these items."""
        if self.tree.migration:
            self._migrate()
            self._of_link(Command.LINK_LOAD, b"".join(items))
            self._link_up()
            self._decide(Command.DIVERGE, b"why")
            self._decide(Command.CUTOVER, b"\1")
            self._decide(Command.MIGRATION_FINISH)
            assert self.tree.migration is None

    def _link_up(self):
        zxid = max(self.tree.zxid, 1 << 32) + 3
        self._of_link(Command.LINK_UP, migration_ops.SYNCED.pack(zxid >> 32, zxid, 0) + encode_buffer(b"s"))

    def _steer_migration(self):
        time_ms = self.time_ms()
        version = self.tree.migration.board.version + self.pick([1, 1, 0, 2])
        board = Board(version, self.pick([False, False, True]), self.pick([None, 0, 2]), {2: 1, self.pick([1, 3]): 4})
        self.pick(
            [
                lambda: self.add(migration_ops.set_board(time_ms, board)),
                lambda: self._decide(Command.CUTOVER, b"\0"),
                lambda: self._decide(Command.SHOW_CONFIG, encode_buffer(self.pick([None, b"server.1=old"]))),
                lambda: self._decide(Command.DIVERGE, b"why"),
                lambda: self._of_link(Command.LINK_DOWN),
                lambda: self._of_link(Command.LINK_DOWN),
                lambda: self.add(migration_ops.barrier(time_ms, 9)),
                lambda: self.add(migration_ops.note(time_ms, b"hello")),
                lambda: self.add(receipts_command(time_ms, dict.fromkeys(self.tree.sessions, self.tree.zxid))),
            ]
        )()

    def _snapshot_item(self):
        tree, odds = self.tree, self.chance.random()
        session_id = self.pick(OLD_SESSIONS)
        if odds < 0.4:
            is_removable = session_id in tree.sessions and not tree.sessions[session_id].ephemerals
            return pieces.session_item(pieces.Item.REMOVED_SESSION if is_removable else pieces.Item.SESSION, session_id)
        if odds < 0.55 and (path := self._existing()) not in tree.children and path not in RESERVED:
            return pieces.removal_item(path)
        path = self._legacy_path()
        theirs = Tree()
        data, owner = self._value(path) or b"", self.pick([NO_OWNER] * 4 + [session_id])
        theirs.nodes[path] = encode_buffer(data) + new_stat(tree.zxid, 5, owner, len(data))
        return pieces.node_item(theirs, path)

    def _legacy_path(self):
        """One that ZooKeeper would let be created."""
        parent = self.pick([path for path, node in self.tree.nodes.items() if not owner_of(node)])
        path = parent.rstrip(b"/") + b"/" + self.pick(hostile.NAMES + hostile.NUMBERED[:3])
        return self._legacy_path() if path in self.tree.nodes else path

    def _legacy_change(self):
        tree, path, odds = self.tree, self._existing(), self.chance.random()
        if odds < 0.2 and path not in tree.children and path not in RESERVED:
            return files.delete(path)
        if odds < 0.4:
            return files.set_data(path, self._value(path), version_of(tree.nodes[path]) + 1)
        path = self._legacy_path()
        return files.create(path, self._value(path), -1, self.pick(hostile.ACLS), self.chance.random() < 0.2)

    def _legacy_txn(self):
        session_id = self.pick([*OLD_SESSIONS, *self.tree.sessions])
        session, request = self.tree.sessions.get(session_id), migration_ops.TxnRequest()
        changes = [
            *[self._legacy_change()] * 6,
            _legacy_multi([self._legacy_change(), self._legacy_change()]),
            files.set_acl(self._existing(), self.pick(hostile.ACLS), 1),
            (Op.CREATE_SESSION, encode_int(10_000)),
            (Op.CLOSE_SESSION, b""),
            (Op.ERROR, encode_int(-999)),
        ]
        if session and session.sequence == ELSEWHERE and self.chance.random() < 0.3:
            request = migration_ops.TxnRequest(ATTACH, 0, True, encode_int(6000))
        self._commit(self.pick(changes), session_id, request, next_attach(session.attach if session else 0, 1, 5))

    def _commit(self, change, session_id, request, attach=0):
        migration = self.tree.migration
        txn = files.txn(migration.legacy_zxid + 1, *change, session_id, -1 if request.op else 1)
        self.add(migration_ops.legacy_txn(migration.link, session_id, attach, 0, request, txn))


def _legacy_multi(changes):
    return Op.MULTI, encode_vector(changes, lambda each: encode_int(each[0]) + encode_buffer(each[1]))
