"""Decides whether this member would have refused a change that ZooKeeper has committed.

The tree is only read, and must be in its state before the change. The rules come from the member's own configuration,
which is in force whenever that member leads. A txn carries no identities, so permissions and roles are not checked.
"""

from __future__ import annotations

from collections.abc import Iterator

from znoded.common.login_schemes import scheme_of
from znoded.config import Config
from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.ops import Op
from znoded.jute.primitives import JuteError
from znoded.jute.txns import Change, Check, Create, CreateSession, Delete, SetAcl, SetData
from znoded.server.state import tree_options
from znoded.tree import keyspace, quota
from znoded.tree.acl import OPEN_ACL, Acls, fix_acl
from znoded.tree.options import REPLICATED
from znoded.tree.paths import check_name
from znoded.tree.tenants import writes as tenant_writes
from znoded.tree.tenants.state import is_policy_path
from znoded.tree.tree import Tree
from znoded.tree.znode import STAT_BYTES, data_bytes_of

#: Rule name -> a message with the cause of the refusal and its remedy.
RULES = {
    **{name: option.refusal for name, option in REPLICATED.items() if option.refusal},
    "frame_bytes": "the request is too large: raise limits.frame_bytes",
    "sessions": "there are too many sessions: raise limits.sessions",
    "keyspace_bytes": "the tree is too large: raise limits.keyspace_bytes",
    "acl": "the ACL has a scheme or an id that is not valid here: set auth.sasl_users or client.tls.client_ca",
    "quota": "it exceeds a hard quota: raise the quota, or set tree.enforce_quota = false",
    "name": "the name has a character that ZooKeeper 3.9 refuses too",
    "tenant_quota": "it exceeds a limit of its tenant: change the tenant's policy",
    "tenant_value": "the value is a secret that the tenant refuses, or an invalid policy",
    "tenant_policy": "/zookeeper/tenants has the policies of tenants, and only the superuser may write there",
}

_REQUEST_HEADER_BYTES, _MULTI_HEADER_BYTES = 8, 9
_SEQUENCE_DIGITS = 10
_AUTH_ENTRY_BYTES = 16


class Rules:
    """Checks ZooKeeper's committed changes against the write limits of one member's configuration."""

    def __init__(self, config: Config) -> None:
        self._limits, self._options = config.limits, tree_options(config)

    def broken_by(self, tree: Tree, change: Change, session_id: int = 0) -> Iterator[str]:
        """Yield the name (a key of `RULES`) of each limit or policy for which this member would refuse `change`."""
        if type(change) is CreateSession and len(tree.sessions) >= self._limits.sessions:
            yield "sessions"
        elif type(change) is Create:
            yield from self._create(tree, change, session_id if change.is_ephemeral else 0)
        elif type(change) is SetData and change.path in tree.nodes:
            added_bytes = len(change.data or b"") - data_bytes_of(tree.nodes[change.path])
            yield from self._growth(tree, change.path, change.data or b"", 0, added_bytes, 0)
        elif type(change) is SetAcl:
            yield from self._acl(change.acl)
            added_bytes = _acl_bytes(change.acl) - keyspace.acl_bytes(tree.acls.get(change.path))
            if self._is_full(tree, added_bytes):
                yield "keyspace_bytes"
            if tenant_writes.exceeded_overhead(tree, change.path, 0, added_bytes, 0):
                yield "tenant_quota"
        if (
            tree.tenants is None
            and isinstance(change, Create | SetData | SetAcl | Delete)
            and is_policy_path(change.path)
        ):
            yield "tenant_policy"

    def _create(self, tree: Tree, create: Create, owner: int) -> Iterator[str]:
        path, data = create.path, create.data or b""
        if create.op == Op.CREATE_TTL and not self._options.ttl_nodes:
            yield "ttl_nodes"
        yield from self._acl(create.acl)
        if not check_name(path.rpartition(b"/")[2]):
            yield "name"
        yield from self._options.exceeded_by_create(tree, path, owner)
        yield from self._growth(tree, path, data, 1, len(data), _acl_bytes(create.acl))

    def _acl(self, acl: Acls | None) -> Iterator[str]:
        try:
            if acl != OPEN_ACL:
                fix_acl(acl, (), self._options)
        except Refused as refused:
            yield "acl_entries" if refused.err == ErrorCode.QUOTA_EXCEEDED else "acl"
        except JuteError:
            yield "acl"

    def _growth(
        self, tree: Tree, path: bytes, value: bytes, added_nodes: int, added_bytes: int, acl_bytes: int
    ) -> Iterator[str]:
        if self._options.enforce_quota and tree.quotas and quota.exceeded(tree, path, added_nodes, added_bytes):
            yield "quota"
        stored_bytes = added_bytes + acl_bytes + added_nodes * (len(path) + 4 + STAT_BYTES)
        if self._is_full(tree, stored_bytes):
            yield "keyspace_bytes"
        if tree.tenants is not None:
            tenant = tree.tenants.of(path)
            is_full = tenant is not None and tenant.exceeded(len(value), added_nodes, added_bytes)
            if is_full or tenant_writes.exceeded_overhead(tree, path, added_nodes, acl_bytes, len(value)):
                yield "tenant_quota"
            if tenant_writes.explain(tree, path, value):
                yield "tenant_value"

    def _is_full(self, tree: Tree, added_bytes: int) -> bool:
        """Return whether `added_bytes` would take the tree over its size limit. A multi may reuse space it frees."""
        setting_bytes = self._limits.keyspace_bytes
        limit_bytes = (tree.keyspace_default_bytes if setting_bytes is None else setting_bytes) or keyspace.NO_LIMIT
        before_bytes = tree.keyspace_bytes if tree.undo is None else tree.undo.keyspace_bytes
        return added_bytes > 0 and tree.keyspace_bytes + added_bytes > max(limit_bytes, before_bytes)


def request_bytes(op: int, changes: tuple[Change, ...]) -> int:
    """Return a lower bound on the size of the client request behind a txn, omitting what the server may have added."""
    headers_bytes = _MULTI_HEADER_BYTES * (len(changes) + 1) if op == Op.MULTI else 0
    return _REQUEST_HEADER_BYTES + headers_bytes + sum(map(_record_bytes, changes))


def _record_bytes(change: Change) -> int:
    if type(change) is SetData:
        return 12 + len(change.path) + len(change.data or b"")
    if type(change) is Create:
        number_bytes = _SEQUENCE_DIGITS * change.path[-_SEQUENCE_DIGITS:].isdigit()
        fixed_bytes = 20 if change.op == Op.CREATE_TTL else 12
        return fixed_bytes + len(change.path) - number_bytes + len(change.data or b"") + _sent_bytes(change.acl)
    if type(change) is SetAcl:
        return 8 + len(change.path) + _sent_bytes(change.acl)
    return 8 + len(change.path) if isinstance(change, Delete | Check) else 0


def _sent_bytes(acl: Acls | None) -> int:
    literal = [entry for entry in acl or () if not scheme_of(entry.scheme).is_user]
    auth_bytes = _AUTH_ENTRY_BYTES * (len(literal) < len(acl or ()))
    return 4 + auth_bytes + sum(12 + len(entry.scheme or b"") + len(entry.id or b"") for entry in literal)


def _acl_bytes(acl: Acls | None) -> int:
    return keyspace.acl_bytes(None if acl == OPEN_ACL else acl)
