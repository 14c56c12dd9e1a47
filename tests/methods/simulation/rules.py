"""An independent model of tenant roles and size limits, computed from the znodes. Each write is checked against it.

- tenant roles: a request gets NoAuth if and only if the roles forbid it, or the tenant is not in this cluster
- settings: a quota needs the role admin, and so does a lock-delay from feature level 7
- frozen tenant: a tenant that is frozen for a move accepts no write, except the delete of an ephemeral
- size limits: a write gets QuotaExceeded only if it would exceed a limit, and never succeeds if it would
- usage is counted: the tree's usage counters equal the sums over its znodes
- no secrets: no value with a secret is stored where the tenant's policy refuses secrets
"""

from __future__ import annotations

import json
from bisect import bisect_right
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from tests.methods.simulation.calls import STAT_BYTES
from tests.methods.simulation.reference import NOT_ADMITTED, Step
from tests.zab_raft.core.history import require
from znoded.common.feature_level import Level
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import CreateFlags, Op
from znoded.jute.primitives import Reader
from znoded.jute.records import Acl
from znoded.tree import keyspace, memory
from znoded.tree.acl import SUPER, Identity
from znoded.tree.commands import HEAD_BYTES, cached_identities
from znoded.tree.options import TreeOptions
from znoded.tree.tree import Tree
from znoded.tree.znode import data_of, owner_of

if TYPE_CHECKING:
    from tests.methods.simulation.simulation import Simulation

NAME = b"t"
TOP = b"/t"
POLICY = b"/zookeeper/tenants/t"
NOTICE = b"/zookeeper/moves/t"
#: Has a ZooKeeper quota, and may have roles of its own.
INNER = b"/t/q"
QUOTA = b"/zookeeper/quota/t/q"
INNER_ZNODES, INNER_BYTES = 3, 12
LOCK = b"/t/l"
LIMITS, DELAY = QUOTA + b"/zookeeper_limits", b"/zookeeper/lock_delay" + LOCK
#: The values of the tenant's quota and lock-delay. Clients write them again, which changes nothing.
SETTINGS = {LIMITS: b"countHardLimit=%d,byteHardLimit=%d" % (INNER_ZNODES, INNER_BYTES), DELAY: b"300"}
ROLES = "reader", "writer", "admin"
SECRET = b"AKIAQ7RT2M4X5K6PZ3WB"
#: What a znode counts for in the keyspace, beside its path and data.
ZNODE_BYTES = STAT_BYTES + 4

_CREATES = (Op.CREATE, Op.CREATE_TTL)
_SEQUENTIAL = (CreateFlags.PERSISTENT_SEQUENTIAL, CreateFlags.EPHEMERAL_SEQUENTIAL)
Nodes = Mapping[bytes, bytes]


def is_within(path: bytes, top: bytes) -> bool:
    return path == top or path.startswith(top + b"/")


def usage(nodes: Nodes, top: bytes) -> tuple[int, int]:
    """The znodes of a subtree, and the bytes of their values."""
    sizes = [len(data_of(node)) for path, node in nodes.items() if is_within(path, top)]
    return len(sizes), sum(sizes)


def _free_memory_bytes(tree: Tree) -> int:
    return tree.memory_limit_bytes - memory.estimate(tree)


class Access(NamedTuple):
    """Decides who may read and write the tenant's znodes, from its policy (empty if none) and the phase of its move."""

    policy: dict[str, Any]
    phase: str

    @classmethod
    def of(cls, nodes: Nodes) -> Access:
        policy, notice = (json.loads(data_of(nodes[path])) if path in nodes else {} for path in (POLICY, NOTICE))
        return cls(policy, notice.get("phase", "settled"))

    def allows(self, identities: Collection[Identity], path: bytes, role: str) -> bool:
        """Whether the identities have `role` at `path`, or a higher one."""
        if not is_within(path, TOP):
            return True
        if self.phase not in ("settled", "frozen"):
            return False
        inner = self.policy.get("prefixes", {}).get(INNER.decode()) if is_within(path, INNER) else None
        roles = (inner or self.policy).get("roles")
        if roles is None or SUPER in identities:
            return True
        granted = {name for each in ROLES[ROLES.index(role) :] for name in roles[each]}
        return any(b":".join(identity).decode() in granted for identity in identities)


class Before(NamedTuple):
    """The state just before a command, from which the model predicts whether a write exceeds a limit."""

    nodes: Nodes
    access: Access
    options: TreeOptions
    free_keyspace_bytes: int
    free_memory_bytes: int
    #: Of the tenant's paths, stats and settings. It has to leave as much memory free.
    tenant_overhead_bytes: int

    def exceeded(self, path: bytes, data: bytes, is_create: bool) -> str:
        """The limit that this write would exceed; empty for none."""
        added_bytes = len(data) - (0 if is_create else len(data_of(self.nodes[path])))
        parent = path.rpartition(b"/")[0]
        if is_create:
            names = [each.rpartition(b"/") for each in (*self.nodes, path)]
            if sum(len(name) for above, _, name in names if above == parent) > self.options.children_bytes:
                return "children_bytes"
        if max(self.free_keyspace_bytes, 0) < added_bytes + is_create * (len(path) + ZNODE_BYTES):
            return "keyspace_bytes"
        is_first_child = not any(each.startswith(parent + b"/") for each in self.nodes)
        new_bytes = 2 * len(path) + ZNODE_BYTES + 400 + is_first_child * (400 + len(parent))
        if max(self.free_memory_bytes, 0) < added_bytes + is_create * new_bytes:
            return "memory_bytes"

        def is_above(top: bytes, max_znodes: int, max_bytes: int) -> bool:
            znodes, data_bytes = usage(self.nodes, top)
            return (is_create and znodes >= max_znodes) or added_bytes > max(max_bytes - data_bytes, 0)

        has_quota = self.options.enforce_quota and QUOTA + b"/zookeeper_stats" in self.nodes
        if has_quota and is_within(path, INNER) and is_above(INNER, INNER_ZNODES, INNER_BYTES):
            return "a ZooKeeper quota"
        policy = self.access.policy
        if not policy or not is_within(path, TOP):
            return ""
        free_bytes = self.free_memory_bytes - new_bytes + ZNODE_BYTES - STAT_BYTES
        if is_create and self.tenant_overhead_bytes + len(path) + STAT_BYTES > free_bytes:
            return "a tenant's share of the memory"
        is_large = len(data) > policy["max_value_bytes"]
        return "a tenant's quota" if is_large or is_above(TOP, policy["max_znodes"], policy["max_bytes"]) else ""


class Rules:
    """Checks each command against the model when it is first applied. Keeps each zxid's `Access` to check reads."""

    def __init__(self, simulation: Simulation) -> None:
        self._reached = simulation.reached
        self._before: Before | None = None
        #: The access from each of these zxids on.
        self._zxids, self._accesses = [0], [Access.of({})]
        self.nodes: Nodes = {}
        self.level = 0

    def forget(self) -> None:
        """Skip the check of the next write: a new cluster does not continue from the state after the last command."""
        self._before = None

    def access_at(self, zxid: int) -> Access:
        return self._accesses[bisect_right(self._zxids, zxid) - 1]

    def read_verdicts(self, identities: Collection[Identity], path: bytes, first: int, last: int) -> set[bool]:
        """Whether the path could be read, at the zxids from `first` to `last`."""
        if path.startswith((b"/zookeeper/tenants", b"/zookeeper/quota/", b"/zookeeper/lock_delay/")):
            return {False, True}  # the tests of `tree` cover the rules for these
        accesses = self._accesses[max(bisect_right(self._zxids, first) - 1, 0) : bisect_right(self._zxids, last)]
        return {access.allows(identities, path, "reader") for access in accesses}

    def applied(self, tree: Tree, step: Step) -> None:
        before, nodes = self._before, step.state.nodes
        if before is not None and step.result[3] not in NOT_ADMITTED:
            if step.op in (*_CREATES, Op.SET_DATA, Op.DELETE):
                self._check_write(before, tree, step)
            elif step.op == Op.MULTI:
                grown_bytes = before.free_keyspace_bytes - (tree.keyspace_limit_bytes - tree.keyspace_bytes)
                require(
                    grown_bytes <= max(before.free_keyspace_bytes, 0),
                    "size limits",
                    f"zxid {tree.zxid} exceeds the keyspace limit",
                )
                is_within_memory = _free_memory_bytes(tree) >= min(before.free_memory_bytes, 0)
                require(is_within_memory, "size limits", f"zxid {tree.zxid} exceeds the memory limit")
        access = Access.of(nodes)
        if access != self._accesses[-1]:
            self._zxids.append(tree.zxid)
            self._accesses.append(access)
        self._check_usage(tree, access)
        free_bytes = tree.keyspace_limit_bytes - tree.keyspace_bytes
        tenant = tree.tenants.by_name.get(NAME) if tree.tenants else None
        overhead_bytes = tenant.overhead_bytes if tenant else 0
        self._before = Before(nodes, access, tree.options, free_bytes, _free_memory_bytes(tree), overhead_bytes)
        self.nodes, self.level = nodes, tree.level

    def _check_write(self, before: Before, tree: Tree, step: Step) -> None:
        reader, error = Reader(step.record), step.result[3]
        path = reader.ustring() or b""
        text = f"{Op(step.op).name} of {path.decode()} gets {error} at zxid {tree.zxid}"
        identities = cached_identities(step.command[HEAD_BYTES : len(step.command) - len(step.record)])
        if step.op == Op.SET_DATA and path in SETTINGS and before.access.phase == "settled":
            role = "writer" if path == DELAY and tree.level < Level.SETTINGS_NEED_ADMIN else "admin"
            is_allowed = before.access.allows(identities, LOCK if path == DELAY else INNER, role)
            require((error == ErrorCode.NO_AUTH) != is_allowed, "settings", f"{text} for {identities}")
            is_writer = path == DELAY and before.access.allows(identities, LOCK, "writer")
            self._reached["lock-delay refused to a writer"] += is_writer and not is_allowed
        if path.startswith(b"/zookeeper") or error == ErrorCode.UNIMPLEMENTED:
            require(path.startswith(b"/zookeeper") or not before.options.ttl_nodes, "settings are the leader's", text)
            return
        is_allowed = before.access.allows(identities, path, "writer")
        require(
            (error == ErrorCode.NO_AUTH) != is_allowed, "tenant roles", f"{text} for {identities} under {before.access}"
        )
        is_unlock = step.op == Op.DELETE and (path not in before.nodes or owner_of(before.nodes[path]))
        is_frozen = is_allowed and before.access.phase == "frozen" and is_within(path, TOP) and not is_unlock
        require((error == ErrorCode.NOT_READ_ONLY) == is_frozen, "frozen tenant", text)
        self._reached["write refused by a role"] += not is_allowed and before.access.phase == "settled"
        self._reached["write to a frozen tenant"] += is_frozen
        if step.op == Op.DELETE:
            return
        data = reader.buffer() or b""
        is_refused_secret = SECRET in data and before.access.policy.get("secrets") == "refuse"
        require(not is_refused_secret or error, "no secrets", text)
        self._reached["secret refused"] += is_refused_secret and error == ErrorCode.BAD_ARGUMENTS
        if error not in (ErrorCode.OK, ErrorCode.QUOTA_EXCEEDED):
            return
        if step.op in _CREATES:
            reader.vector(Acl.decode, min_item_bytes=12)
            path += b"0" * 10 * (reader.int() in _SEQUENTIAL)
        limit = before.exceeded(path, data, step.op in _CREATES)
        require(bool(limit) == bool(error), "size limits", f"{text}, and it exceeds {limit or 'no limit'}")
        if limit:
            self._reached[f"refused by {limit}"] += 1

    def _check_usage(self, tree: Tree, access: Access) -> None:
        at = f"at zxid {tree.zxid}"
        require(
            tree.keyspace_bytes == keyspace.measure(tree), "usage is counted", f"the size of the keyspace is wrong {at}"
        )
        require(
            tree.overhead_bytes == memory.measure_overhead(tree),
            "usage is counted",
            f"the memory estimate is wrong {at}",
        )
        if not access.policy or access.phase not in ("settled", "frozen"):
            return
        tenant = tree.tenants.by_name[NAME]
        require(
            (tenant.znodes, tenant.data_bytes) == usage(tree.nodes, TOP),
            "usage is counted",
            f"the tenant's usage is wrong {at}",
        )
        if (stats := tree.nodes.get(QUOTA + b"/zookeeper_stats")) is not None:
            is_right = data_of(stats) == b"count=%d,bytes=%d" % usage(tree.nodes, INNER)
            require(is_right, "usage is counted", f"the quota's usage is {data_of(stats)!r} {at}")
