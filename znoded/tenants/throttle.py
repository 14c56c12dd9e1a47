"""Enforces tenants' rate limits on ZooKeeper clients by delaying requests: the protocol has no "retry later" error.

Later requests on the same connection wait too, since a session's requests stay in order. Pings are still answered.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from znoded.access.rates import BURST_S, Claim, Flow
from znoded.jute.op_traits import Trait, ops_with
from znoded.jute.ops import Op
from znoded.jute.primitives import INT, JuteError
from znoded.server.connection import OPEN, UNTIL_CONFIRMED, WRITES, ClientConnection
from znoded.server.hooks import GRANTED, GRANTED_ONCE, HELD, UNCHECKED, UNLIMITED, Verdict
from znoded.server.requests.queue import HeldPings
from znoded.server.sessions.leases import Leases
from znoded.server.state import ServerState
from znoded.tenants.tenancy import TICK_S, Tenancy, is_charged
from znoded.tree.acl import READ, WRITE
from znoded.tree.reads import reads_in
from znoded.tree.request_fields import multi_ops
from znoded.tree.tenants.state import Tenants

_UNCHECKED: Verdict = (UNCHECKED, None, b"", UNLIMITED)
_HELD: Verdict = (HELD, None, b"", UNLIMITED)
#: The interval of unsolicited ping replies to a connection whose queue is full, as its pings stay unread in the socket.
KEEP_ALIVE_MS = 250

#: For each op whose record starts with a path, the permission that a request needs to be charged to the tenant.
_PERMS = {op: WRITE if op in WRITES else READ for op in ops_with(Trait.TENANT_PATH)}
_MULTIS = ops_with(Trait.MULTI)
_unpack_int = INT.unpack_from


@dataclass(slots=True)
class _Held:
    """The state of a connection that waits for a tenant's rate limit.

    `claims` are its requests for tokens. Once they are granted, its next `count` requests are paid for. `paid_at` says
    which requests qualify: those that are charged to that token bucket or, if it is `_MULTIS`, a multi.
    """

    claims: list[Claim]
    paid_at: object
    count: int
    pings: HeldPings


class Throttle:
    """Pauses ZooKeeper connections that exceed a tenant's rate limit, and resumes them when tokens are granted."""

    def __init__(self, state: ServerState, leases: Leases, tenancy: Tenancy) -> None:
        self._state = state
        self._leases = leases
        self._tenancy = tenancy
        self._held: dict[ClientConnection, _Held] = {}
        self._kept_alive_ms = 0

    def admit(
        self, tenants: Tenants, connection: ClientConnection, op: int, data: bytes, start: int, end: int
    ) -> Verdict:
        """Charge the request in `data[start:end]` to its tenant's rate limit, and return whether it may run now.

        If it must wait (HELD), the connection buffers `data[start:]`. A request that the tenant's roles forbid is free,
        so that an unauthorized client cannot use up a tenant's rate.
        """
        perm = _PERMS.get(op)
        if perm is None or end < start + 16:
            return self._admit_multi(tenants, connection, op, data, start, end) if op in _MULTIS else _UNCHECKED
        path = data[start + 16 : start + 16 + _unpack_int(data, start + 12)[0]]
        name = path[1:].partition(b"/")[0]
        tenant = tenants.by_name.get(name)
        if tenant is None:
            is_guarded = name == b"zookeeper" or name in tenants.hidden
            return _UNCHECKED if is_guarded else (GRANTED, op, b"/%s/" % name, UNLIMITED)
        if not is_charged(tenants, tenant, perm, path, connection.identities):
            return _UNCHECKED
        tenancy = self._tenancy
        usage = tenancy.usage.get(name) or tenancy.of(tenant)
        bucket = usage.reads if perm == READ else usage.writes
        if bucket is None:
            bucket = UNLIMITED
        elif connection.prepaid and connection.prepaid_at is bucket:
            connection.prepaid -= 1
            return GRANTED_ONCE
        elif bucket.level >= 1:
            bucket.level -= 1
            bucket.served += 1
            if usage not in tenancy.active:
                tenancy.activate(usage)
        elif op == Op.EXISTS and self._owns(connection, (path,)):
            return GRANTED_ONCE  # a lock holder's keep-alive is never delayed
        else:
            # Claim a tick's worth of requests at once: each resume copies the queue and, in a cluster, contacts the
            # leader. Claim less if many connections wait, since their claims are granted at about the same time.
            worth_s = min(TICK_S, BURST_S / (len(self._held) + 1))
            count = max(1, min((len(data) - start) // (end - start), int(bucket.rate * worth_s)))
            claims = tenancy.claim(Counter({(usage, bucket): count}), self._flow(connection, (path,)))
            self._hold(connection, claims, bucket, count, data[start:])
            return _HELD
        if end == len(data) or tenant.policy.prefixes:
            return GRANTED_ONCE
        return GRANTED, op, b"/%s/" % name, bucket

    def _admit_multi(
        self, tenants: Tenants, connection: ClientConnection, op: int, data: bytes, start: int, end: int
    ) -> Verdict:
        """Charge each operation of a multi to its tenant's rate limit, and hold the multi if tokens are lacking."""
        if connection.prepaid and connection.prepaid_at is _MULTIS:
            connection.prepaid = 0
            return _UNCHECKED
        perm = WRITE if op == Op.MULTI else READ
        record = data[start + 12 : end]
        try:
            if perm == WRITE:
                named = [fields[0] for _, fields in multi_ops(record, 0)]
            else:
                named = [path for _, path in reads_in(record)]
        except JuteError:
            return _UNCHECKED
        paths = Counter([path or b"" for path in named])
        costs = self._tenancy.costs(perm, paths, connection.identities)
        if costs and (claims := self._tenancy.claim(costs, self._flow(connection, paths))):
            self._hold(connection, claims, _MULTIS, 1, data[start:])
            return _HELD
        return _UNCHECKED

    def _owns(self, connection: ClientConnection, paths: Iterable[bytes]) -> bool:
        """Return whether all `paths` are ephemerals of the connection's session."""
        session = self._state.tree.sessions.get(connection.session_id)
        return session is not None and all(path in (session.ephemerals or ()) for path in paths)

    def _flow(self, connection: ClientConnection, paths: Iterable[bytes]) -> Flow:
        """Return the key of the queue in which a request waits for rate tokens.

        Requests on the session's own ephemerals get a separate queue, so that other requests do not delay a lock's
        release.
        """
        return "own ephemerals" if self._owns(connection, paths) else "ZooKeeper", connection.host, connection

    def _hold(
        self, connection: ClientConnection, claims: list[Claim], paid_at: object, count: int, data: bytes
    ) -> None:
        connection.buffer(data, UNTIL_CONFIRMED)
        for claim in claims:
            claim.bucket.throttled += count
        self._held[connection] = _Held(claims, paid_at, count, HeldPings(connection))
        self._tenancy.waiting.add(self._resume)
        if connection.is_stalled():
            connection.stop_reading()

    def _resume(self) -> bool:
        """Resume connections that the rate limit now allows, and answer the others' pings. True if any still wait."""
        self._leases.enforce()
        now_ms = self._state.monotonic_ms()
        is_keep_alive_due = now_ms - self._kept_alive_ms >= KEEP_ALIVE_MS
        if is_keep_alive_due:
            self._kept_alive_ms = now_ms
        due = []
        for connection, held in list(self._held.items()):
            if connection.buffered and connection.state is OPEN:
                held.pings.answer(self._state.zxid, is_keep_alive_due)
                if not all(claim.is_granted for claim in held.claims):
                    continue
                connection.prepaid_at, connection.prepaid = held.paid_at, held.count
                due.append(connection)
            for claim in self._held.pop(connection).claims:
                claim.bucket.withdraw(claim)
        due = [connection for connection in due if connection.buffered and connection.state is OPEN]
        if due:
            due[0].server.pipeline.serve(
                [(connection, connection.take_buffered()) for connection in due], was_held=True
            )
        for connection in due:
            connection.resume_reading()
        return bool(self._held)
