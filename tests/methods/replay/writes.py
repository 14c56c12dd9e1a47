"""Makes a log of writes to a few paths, which mostly succeed, so that transactions fail late and limits are reached.

The seed decides whether the log has ACLs, quotas, tenants, limits and counters near 2^31: other code runs with each.
"""

import json
from dataclasses import replace

from tests.methods.replay import hostile, malformed
from tests.methods.replay.generator import Generator
from znoded.common.feature_level import CURRENT, Level
from znoded.jute.multi_header import MULTI_END, MULTI_HEADER
from znoded.jute.ops import Op, Perm
from znoded.jute.primitives import encode_buffer, encode_int
from znoded.jute.records import (
    Acl,
    CheckRequest,
    CreateRequest,
    CreateTtlRequest,
    DeleteRequest,
    SetAclRequest,
    SetDataRequest,
)
from znoded.jute.stat import STAT
from znoded.tree import lock_delay, memory, quota
from znoded.tree.acl import OPEN_ACL
from znoded.tree.commands import HEAD, HEAD_BYTES, TXN, encode_command
from znoded.tree.migration import pieces
from znoded.tree.options import TreeOptions
from znoded.tree.paths import check_path, numbered, parent_of
from znoded.tree.tenants.state import ROOT as POLICIES
from znoded.tree.tree import Tree
from znoded.tree.txn_records import Compare, Kind, Parents, TxnOp, TxnRequest
from znoded.tree.znode import aversion_of, czxid_of, data_of, mzxid_of, owner_of, version_of

TOPS = [b"/a", b"/t", b"/u"]
NAMES = [b"a", b"A", b"b", b"lock-"]
ROOMY = TreeOptions(sasl_ids=True, x509_ids=True, keyspace_bytes=0)
SUPERUSER = hostile.IDENTITIES[-1]
INT32_MAX = (1 << 31) - 1
FAILING = Op.CHECK, CheckRequest(b"/", -7)


class WriteGenerator:
    def __init__(self, seed, top_level=CURRENT):
        self._base = base = Generator(seed, top_level)
        self.tree, self.chance, self.pick = base.tree, base.chance, base.pick
        self._has_acls, self._has_quotas, self._has_tenants, self._has_limits = (seed >> bit & 1 for bit in range(4))
        self._identities = SUPERUSER
        #: The znodes as the request that is being made would leave them: whether each can have children.
        self._paths = {}
        base.take_over(map(self._near_overflow, [*TOPS, b"/a/a", b"/t/a", b"/t/b"]))
        base.begin_term(ROOMY)

    def generate(self, length):
        base = self._base
        steps = {
            self._single: 40,
            self._multi: 25,
            self._txn: 15,
            self._set_acl: 6 * self._has_acls,
            self._malformed_once: 6,
            self._malformed_every_way: 0.25,
            self._wrong_head: 1,
            self._wide: 0.3,
            self._large: 0.3,
            self._quota: 3 * self._has_quotas,
            self._setting_by_client: 8 * self._has_quotas * self._has_acls,
            self._policy: 3 * self._has_tenants,
            self._limits: 3 * self._has_limits,
            self._exactly_at_limit: 1.5 * self._has_limits,
            base.move: 3 * self._has_tenants * self._has_acls,
            base.change_session: 2,
            base.contend: 0.1,
            base.sweep: 0.5,
            base.repeat: 1,
        }
        while len(base.log) < length:
            self._paths = {path: not owner_of(node) for path, node in self.tree.nodes.items()}
            if self._sometimes(0.3):
                self._identities = self.pick([SUPERUSER] * 3 + hostile.IDENTITIES + hostile.MORE_IDENTITIES)
            self.chance.choices(list(steps), list(steps.values()))[0]()
        return base.log

    def _sometimes(self, odds):
        return self.chance.random() < odds

    def _send(self, op, record):
        self._base.add(self._base.command(op, record, identities=self._identities))

    def _near_overflow(self, path):
        version, cversion, aversion, created = (
            self.pick([INT32_MAX - self.chance.randrange(6)] * 3 + [-3, -INT32_MAX - 1]) for _ in range(4)
        )
        theirs = Tree()
        theirs.nodes[path] = encode_buffer(b"") + STAT.pack(1, 1, 5, 5, version, cversion, aversion, 0, 0, 0, 1)
        theirs.created[path] = created
        return pieces.node_item(theirs, path)

    # ---- fields

    def _odd_path(self):
        top, settings = self.pick(TOPS), []
        if self._has_quotas:
            settings += [quota.ROOT + top + rest for rest in (b"", b"/zookeeper_limits", b"/zookeeper_stats")] * 3
        if self._has_tenants:
            settings += [POLICIES, POLICIES + top, POLICIES + top + b"/a", b"/zookeeper/lock_delay" + top] * 3
        return self.pick(hostile.ODD_PATHS + settings)

    def _path(self, is_wanted=lambda path: True):
        """Mostly one that is there; often the newest, which may be of the same transaction."""
        paths = [path for path in self._paths if not path.startswith(b"/zookeeper") and is_wanted(path)]
        if not paths or self._sometimes(0.05):
            return self.pick([self._odd_path(), self._odd_path(), self.pick(list(self._paths)), b"/no/such"])
        return self.pick([paths[-1], self.pick(paths[:8]), self.pick(paths)])

    def _new_path(self):
        if self._sometimes(0.06):
            return self._odd_path()
        for _ in range(4):
            parent = self._path(lambda path: path.count(b"/") < 3 and (self._paths[path] or self._sometimes(0.1)))
            path = self.pick(TOPS) if parent in (b"/", None) else parent + b"/" + self.pick(NAMES)
            if path not in self._paths:
                break
        return path

    def _value(self, path):
        path = path or b""
        if path.startswith(POLICIES) and self._sometimes(0.9):
            return self._policy_text(path.rpartition(b"/")[2])
        if path.endswith(b"_limits"):
            return self._limits_text(path[len(quota.ROOT) : path.rfind(b"/")])
        return self.pick(hostile.VALUES) if self._sometimes(0.15) else b"v" * self.chance.randrange(5)

    def _acl(self):
        if self._sometimes(0.03):
            return self.pick(hostile.BAD_ACLS)
        return (
            self.pick(hostile.STRICT_ACLS + hostile.ACLS[14:19]) if self._sometimes(0.4 * self._has_acls) else OPEN_ACL
        )

    def _version(self, path, read=version_of):
        version = read(self.tree.nodes[path]) if path in self.tree.nodes else 0
        wrong = self.pick([-2, 0, 1, version ^ 1, INT32_MAX])
        return self.chance.choices([-1, version, wrong], [12, 7, 1])[0]

    # ---- operations

    def _create(self, path=None):
        path = path or self._new_path()
        op = self.pick([Op.CREATE] * 4 + [Op.CREATE2] * 3 + [Op.CREATE_CONTAINER, Op.CREATE_TTL])
        flags = self.pick({Op.CREATE_CONTAINER: [4], Op.CREATE_TTL: [5, 6]}.get(op, [0, 0, 0, 1, 2, 3]))
        if self._sometimes(0.08):
            flags = self.pick([*range(-1, 8), INT32_MAX])
        if path and path.startswith(b"/"):
            made = numbered(path, self.tree.created.get(parent_of(path), 0)) if flags in (2, 3, 6) else path
            self._paths[made] = flags not in (1, 3)
        fields = path, self._value(path), self._acl(), flags
        if op == Op.CREATE_TTL:
            return op, CreateTtlRequest(*fields, self.pick([9000] * 8 + [1, 0, -1, (1 << 40) - 1, 1 << 40]))
        return op, CreateRequest(*fields)

    def _set_data(self, path=None):
        path = path or self._path()
        return Op.SET_DATA, SetDataRequest(path, self._value(path), self._version(path))

    def _delete(self, path=None):
        parents = set(map(parent_of, self._paths))
        path = path or self._path(lambda path: path not in parents)
        if path != b"/":
            self._paths.pop(path, None)
        return Op.DELETE, DeleteRequest(path, self._version(path))

    def _check(self, path=None):
        path = path or self._path()
        return Op.CHECK, CheckRequest(path, self._version(path))

    def _write(self):
        creates = [self._create] * (2 if len(self._paths) < 25 else 1)
        return self.pick([*creates, self._set_data, self._delete])()

    def _operations(self):
        """Some of them change one path again and again, or change a quota or a policy that the next ones are under."""
        operations = []
        for _ in range(self.pick([0, 1, 1, 2, 2, 3, 3, 4, 6])):
            operations.append(self._check() if self._sometimes(0.1) else self._write())
            path = operations[-1][1].path
            if self._sometimes(0.08 * (self._has_quotas or self._has_tenants)):
                path = self._setting()
            elif not path or self._sometimes(0.75):
                continue
            for _ in range(self.chance.randint(1, 3)):
                again = [self._delete, self._delete, self._set_data, self._check]
                operations.append(self.pick(again if path in self._paths else [self._create])(path))
        return operations

    def _setting(self):
        top = self.pick(TOPS)
        of_quota = [quota.ROOT + top + b"/zookeeper_limits", quota.ROOT + top + b"/zookeeper_stats"]
        of_tenant = [POLICIES + top if POLICIES in self._paths else POLICIES] * 2
        return self.pick(of_quota * self._has_quotas + of_tenant * self._has_tenants)

    # ---- requests

    def _single(self):
        op, request = self._write()
        self._send(op, request.encode())

    def _set_acl(self):
        """The same write before and after it: a decision must not outlive the ACL."""
        path = self._path()
        op, request = self.pick([self._set_data(path), self._create((path or b"") + b"/b"), self._write()])
        self._send(op, request.encode())
        record = SetAclRequest(path, self._acl(), self._version(path, aversion_of)).encode()
        self._base.add(self._base.command(Op.SET_ACL, record, identities=self.pick([SUPERUSER, self._identities])))
        self._send(op, request.encode())

    def _multi(self):
        """Often twice, of which the first fails at its end."""
        operations = self._operations()
        if self._sometimes(0.5):
            self._send(Op.MULTI, _multi([*operations, FAILING, *operations[:1]]))
        if self._sometimes(0.7):
            self._send(Op.MULTI, _multi(operations))

    def _txn_op(self, op, request):
        path, version = request.path, getattr(request, "version", -1)
        kinds = {Op.SET_DATA: [Kind.SET, Kind.PUT], Op.DELETE: [Kind.DELETE], Op.CHECK: [Kind.GET]}
        kind = self.pick([-1, 5, *Kind] if self._sometimes(0.02) else kinds.get(op, [Kind.CREATE, Kind.PUT]))
        flags, has_parents = getattr(request, "flags", 0), self._sometimes(0.4)
        if op not in kinds and has_parents and self._sometimes(0.3):
            path = (path or b"") + self.pick([b"/b", b"/a/b", b"/a/b", b"//b", b"/./b", b"/b/"])
        acl = self.pick([None, getattr(request, "acl", ())])
        infix = self.pick([None, None, None, b"", b"__lock__", b"/", b"-\0-"])
        flags = flags if self._sometimes(0.2) else flags % 4
        parents = self.pick([Parents.PERSISTENT, Parents.CONTAINER]) if has_parents else Parents.NONE
        return TxnOp(kind, path, getattr(request, "data", None), acl, flags, version, infix, parents)

    def _compare(self):
        path = self._path()
        target, relation = (self.pick([-1, 4] if self._sometimes(0.02) else range(4)) for _ in range(2))
        node = self.tree.nodes.get(path)
        value, *numbers = [read(node) for read in (data_of, version_of, czxid_of, mzxid_of)] if node else [b"", -1, 0]
        number = self.pick(numbers) + self.pick([0, 0, 1, -1])
        return Compare(path, target, relation, self.pick([value, value, None, b"vv"]), number)

    def _txn_request(self):
        compares = tuple(self._compare() for _ in range(self.pick([0, 0, 1, 1, 2])))
        then = tuple(self._txn_op(*each) for each in self._operations())
        if self._sometimes(0.35):
            then += (TxnOp(Kind.SET, b"/", b"", None, 0, -7, None, False),)
        owner = self.pick([0, *self.tree.sessions] * 6 + [77])
        return TxnRequest(owner, compares or self.pick([None, ()]), then or None, self.pick([then[:-1], then, None]))

    def _txn(self):
        self._send(TXN, self._txn_request().encode())

    def _malformed(self):
        """An op, and the wrong records for it. In a multi, the wrong part may follow a success or a refusal."""
        op, request = self._write()
        form = self.pick(["alone", "alone", "in a multi", "in a multi", "multi", "header", "txn", "set ACL"])
        before = _multi(self.pick([[], [self._write()], [FAILING], [self._write(), FAILING]]))[: -len(MULTI_END)]
        if form == "alone":
            return op, malformed.variants(request.encode())
        if form == "set ACL":
            return Op.SET_ACL, malformed.variants(SetAclRequest(self._path(), OPEN_ACL, -1).encode())
        if form == "txn":
            txn = TxnRequest(0, self.pick([(), (self._compare(),)]), (self._txn_op(op, request),), ())
            return TXN, malformed.variants(txn.encode())
        op, request = self.pick([(op, request)] * 3 + [self._check()])
        if form == "multi":
            return Op.MULTI, [before + each for each in malformed.variants(_multi([(op, request)]))]
        after = _multi(self.pick([[], [self._check()], [FAILING]]))
        if form == "header":
            heads = [encode_int(kind) + done + bytes(4) for kind in range(-1, 23) for done in (b"\0", b"\1", b"\2")]
            return Op.MULTI, [before + head + request.encode() + after for head in heads]
        head = MULTI_HEADER.pack(op, False, -1)
        return Op.MULTI, [before + head + each + after for each in malformed.variants(request.encode())]

    def _malformed_once(self):
        op, records = self._malformed()
        self._send(op, self.pick(records))

    def _malformed_every_way(self):
        op, records = self._malformed()
        for record in records if len(records) < 500 else ():
            self._send(op, record)

    def _wrong_head(self):
        """A wrong session, attach, sequence or length of the identities, or identities that are missing or cut."""
        op, request = self._write()
        op, record = self.pick([(op, request.encode()), (Op.MULTI, _multi([(op, request)]))])
        command = self._base.command(op, record, identities=self._identities)
        head = list(HEAD.unpack_from(command))
        if self._sometimes(0.4):
            identities = command[HEAD_BYTES : HEAD_BYTES + self.pick([0, self.chance.randrange(head[5])])]
            self._base.add(encode_command(*head[:5], identities, record))
        else:
            at = self.pick([1, 2, 3, 5])
            head[at] = self.pick([head[at] - 1, head[at] + 1, -4, len(command)])
            self._base.add(HEAD.pack(*head) + command[HEAD_BYTES:])

    def _wide(self):
        """Enough children for the tree to keep the totals of their subtree; some are deleted again."""
        parent = self._path(self._paths.get) or b""
        paths = [b"%s/%d" % (parent.rstrip(b"/"), number) for number in range(70)]
        self._send(Op.MULTI, _multi([(Op.CREATE, CreateRequest(path, b"w", OPEN_ACL, 0)) for path in paths]))
        for _ in range(6):
            self._paths = {path: not owner_of(node) for path, node in self.tree.nodes.items()}
            if self._sometimes(0.5):  # this counts the subtree, even without a quota
                self._base.put(quota.ROOT + b"/" + parent[1:].partition(b"/")[0] + b"/zookeeper_stats", b"recount")
            self._single()
            self._multi()
        there = [path for path in paths if path in self.tree.nodes and path not in self.tree.children]
        self._send(Op.MULTI, _multi([(Op.DELETE, DeleteRequest(path, -1)) for path in there]))

    def _large(self):
        """At the limits of one transaction: levels of parents, bytes read, and ACL entries that `auth` adds."""
        extra, kind = self.pick([0, 1]), self.pick(["levels", "bytes", "entries"])
        if kind == "entries":
            self._identities = (*((b"digest", b"%d:x" % number) for number in range(501)), *SUPERUSER)
            create = Op.CREATE, CreateRequest(b"/n", b"", (Acl(Perm.ALL, b"auth", b""),), 2)
            self._send(Op.MULTI, _multi([*[create] * (200 + extra), FAILING]))
            self._identities = SUPERUSER
            return
        paths = [b"/a" * 1000, b"/a" * (1000 + extra)]
        if kind == "bytes":
            self._base.put(b"/large", b"x" * (16384 - 72 + extra))
            paths = [b"/large"] * 256
        gets = [TxnOp(Kind.GET, path, None, None, 0, -1, None, True) for path in paths]
        self._send(
            TXN, TxnRequest(0, (), (*gets, TxnOp(Kind.DELETE, b"/", None, None, 0, -1, None, False)), ()).encode()
        )
        self._send(Op.DELETE, DeleteRequest(b"/large", -1).encode())

    # ---- quotas, tenants and limits

    def _usage_and_more(self, top):
        nodes = [node for path, node in self.tree.nodes.items() if (path + b"/").startswith(top + b"/")]
        data_bytes = sum(len(data_of(node)) for node in nodes)
        return max(1, len(nodes) + self.pick([-1, 0, 1, 2, 30])), max(1, data_bytes + self.pick([-1, 0, 2, 5, 9000]))

    def _limits_text(self, top):
        return self.pick([b"countHardLimit=%d,byteHardLimit=%d" % self._usage_and_more(top)] * 12 + hostile.LIMITS)

    def _policy_text(self, name):
        if self._sometimes(0.3):
            return self.pick(hostile.POLICIES)
        policy = dict(zip(("max_znodes", "max_bytes"), self._usage_and_more(b"/" + name), strict=True))
        policy |= {"max_value_bytes": 3, "secrets": self.pick(["warn", "refuse"])}
        who = ["world:anyone", "ip:10.0.0.0/8", f"digest:{hostile.ALICE.decode()}"]
        roles = {role: [self.pick(who)] for role in ("reader", "writer", "admin")}
        policy |= {"roles": roles, "prefixes": {f"/{name.decode('latin-1')}/a": {"roles": {"writer": who[1:2]}}}}
        return json.dumps({key: value for key, value in policy.items() if self._sometimes(0.4)}).encode()

    def _quota(self):
        top = self.pick([*TOPS, *TOPS, b"/a/a", b"/t/a", b"/zookeeper"])
        self._base.put(quota.ROOT + top + b"/zookeeper_limits", self._limits_text(top))
        if self._sometimes(0.8):
            self._base.put(quota.ROOT + top + b"/zookeeper_stats", self.pick([b"", b"", b"", b"count=1,bytes=-5"]))

    def _setting_by_client(self):
        """A quota, a lock-delay or a znode that leads to one, by a client who may lack ADMIN on the path."""
        subject = self.pick([b"", *TOPS, self._path() or b"", self._new_path() or b""])
        names = self.pick([b"", b"", b"/zookeeper_limits", b"/zookeeper_limits", b"/zookeeper_stats"])
        path = self.pick([quota.ROOT + subject + names] * 2 + [lock_delay.ROOT + subject])
        if self._sometimes(0.5) and parent_of(path) not in self._paths and check_path(path):
            self._base.put(parent_of(path), b"")
        op, request = self.pick([self._set_data, self._delete] if path in self._paths else [self._create])(path)
        if self._sometimes(0.2):
            op, request = Op.SET_ACL, SetAclRequest(path, self._acl(), -1)
        self._identities = self.pick(hostile.IDENTITIES[:-1] + hostile.MORE_IDENTITIES)
        if op == Op.SET_ACL or self._sometimes(0.6):
            self._send(op, request.encode())
        elif self._sometimes(0.5):
            self._send(Op.MULTI, _multi([*self._operations(), (op, request)]))
        else:
            self._send(TXN, TxnRequest(0, (), (self._txn_op(op, request),), ()).encode())

    def _policy(self):
        """As `_set_acl`, for roles."""
        top = self.pick(TOPS[1:])
        op, request = self._set_data(self._path(lambda path: path.startswith(top)))
        self._send(op, request.encode())
        if self.tree.tenants is None and self._sometimes(0.7):  # the first policy switches tenants on
            self._base.put(POLICIES, b"")
            first = Op.CREATE, CreateRequest(POLICIES + top, self._policy_text(top[1:]), OPEN_ACL, 0)
            self._send(Op.MULTI, _multi([first, (op, request), FAILING]))
        else:
            self._base.put(POLICIES + top, self._policy_text(top[1:]))
        self._send(op, request.encode())

    def _set_limits(self, memory_bytes=None, **options):
        self._base.begin_term(replace(ROOMY, **options))
        if self.tree.level >= Level.HEALING:
            self._base.add(
                memory.command(self._base.time_ms(), self.tree.term, {1: memory_bytes} if memory_bytes else {})
            )

    def _limits(self):
        limits = {
            "keyspace_bytes": self.tree.keyspace_bytes + self.pick([-200, -1, 0, 3, 90, 300, 3000]),
            "memory_bytes": memory.estimate(self.tree) + self.pick([-900, -1, 0, 3, 600, 2000, 6000]),
            "children_bytes": self.chance.randrange(40),
            "acl_entries": self.chance.randrange(5),
            "ttl_nodes": False,
            "enforce_quota": False,
            "sasl_ids": False,
        }
        self._set_limits(**{key: value for key, value in limits.items() if self._sometimes(0.25)})

    def _exactly_at_limit(self):
        """A write is made and taken back, to learn what it needs. Then it gets one byte less, and just enough."""
        tree, path = self.tree, self._new_path() or b"/b"
        key, measure = self.pick(
            [
                ("keyspace_bytes", lambda: tree.keyspace_bytes),
                ("memory_bytes", lambda: memory.estimate(tree)),
                ("children_bytes", lambda: tree.children_bytes.get(parent_of(path), 0)),
            ]
        )
        write = Op.CREATE, CreateRequest(path, b"", self._acl(), self.pick([0, 1]))
        back = Op.DELETE, DeleteRequest(path, -1)
        if key != "children_bytes" and self._sometimes(0.4):
            path = self._path()
            write, back = ((Op.SET_DATA, SetDataRequest(path, data, -1)) for data in (b"v" * 9, b""))
        op, record = self.pick([(write[0], write[1].encode()), (Op.MULTI, _multi([write]))])
        self._set_limits()
        self._send(op, record)
        needed = measure()
        self._send(back[0], back[1].encode())
        for limit in (needed - 1, needed):
            self._set_limits(**{key: limit})
            self._send(op, record)
        self._set_limits(**{key: needed - 5})
        self._send(Op.MULTI, _multi([back, write]))


def _multi(operations):
    return b"".join(MULTI_HEADER.pack(op, False, -1) + request.encode() for op, request in operations) + MULTI_END
