"""Enforces tenants' rate limits and watch quotas in the HTTP API, and tells clients why a tenant denied access."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import partial

from twisted.internet.defer import CancelledError, Deferred, TimeoutError

from znoded.access.rates import Claim, Flow
from znoded.api import errors
from znoded.api.calls import CALL_BYTES, Call
from znoded.api.items import Fields, text_of
from znoded.api.schema import PATH_FIELDS, WAITS, WRITES
from znoded.api.transport.multiplexer import ACTIVE_BYTES
from znoded.api.waiting import Waiting
from znoded.tenants.tenancy import Costs, Tenancy
from znoded.tree.acl import READ, WRITE, Identities
from znoded.tree.moves.state import Phase
from znoded.tree.tree import Tree

#: The longest that a call waits for rate tokens. Adding a write's 10 s stays within a client's 15 s timeout.
MAX_WAIT_S = 4.0
#: The maximum size of a connection's throttled calls, so that it can still start a lock release or a keep-alive.
WAITING_BYTES = ACTIVE_BYTES // 2
#: Replaces `WAITING_BYTES` once half of the memory for calls is in use, to leave the rest for other tenants.
SMALL_BYTES = 2 * CALL_BYTES


class ApiRules:
    """Applies tenants' limits to one server's HTTP API calls. Implements `TenantRules`."""

    def __init__(self, tree: Tree, tenancy: Tenancy, waiting: Waiting) -> None:
        self._tree = tree
        self._tenancy = tenancy
        self._waiting = waiting

    async def charge(self, call: Call, operation: str, request: Fields, identities: Identities) -> None:
        """Charge a call to the rate limits of the tenants it touches. Wait for tokens, or raise rate_limited.

        A transaction pays for the longer of `then` and `else`, at least one token per tenant. Lock releases never wait.
        """
        tenancy = self._tenancy
        paths = Counter(request[field].encode() for field in PATH_FIELDS if field in request)
        branches = [
            Counter(op["key"].encode() for op in request.get(field, ())) for field in ("then", "else", "compare")
        ]
        costs = tenancy.costs(WRITE if operation in WRITES else READ, paths, identities)
        for branch in branches:
            writes, reads = tenancy.costs(WRITE, branch, identities), tenancy.costs(READ, branch, identities)
            written = {usage for usage, _ in writes}
            costs |= writes + Counter({key: count for key, count in reads.items() if key[0] not in written})
        if operation == "lock_release":
            for usage, bucket in costs:
                if bucket.level > -bucket.capacity:  # cap the debt, or a flood of releases would block all writes
                    bucket.take(1)
                    tenancy.activate(usage)
                else:
                    request["is_over_rate"] = True
            return
        try:
            waited_s = await self._take_tokens(call, costs, identities)
        except CancelledError:
            raise errors.withdrawn() if operation in WAITS else errors.stopping() from None
        if operation in WAITS:
            request["timeout_ms"] = max(0, request["timeout_ms"] - int(waited_s * 1000))

    def charge_root_range(self, call: Call, items: list[Fields], identities: Identities) -> Deferred[float]:
        """Charge a range read of / as one read per tenant in `items`. Fires with seconds waited, or rate_limited."""
        by_top = {item["key"].split("/")[1]: item["key"].encode() for item in items}
        costs = self._tenancy.costs(READ, Counter(by_top.values()), identities)
        return Deferred.fromCoroutine(self._take_tokens(call, costs, identities))

    async def _take_tokens(self, call: Call, costs: Costs, identities: Identities) -> float:
        """Wait until the tenants' rate limits allow a call with these `costs`, and return the seconds waited."""
        flow = "HTTP", identities, call.channel
        for _, bucket in costs:
            if bucket.level < 1:
                bucket.throttled += 1
                if bucket.wait_s(flow) > MAX_WAIT_S or not _can_wait(call):
                    raise _rate_limited(costs, flow)
        claims = self._tenancy.claim(costs, flow)
        if not claims:
            return 0.0
        channel, reactor = call.channel, call.channel.site.reactor
        began_s = reactor.seconds()
        channel.throttled_bytes += call.size_bytes
        try:
            await Deferred.fromCoroutine(_wait_for_claims(claims)).addTimeout(MAX_WAIT_S, reactor)
        except TimeoutError:
            raise _rate_limited(costs, flow[:-1]) from None
        finally:
            channel.throttled_bytes -= call.size_bytes
            for claim in claims:
                claim.bucket.withdraw(claim)
        with channel.delayed():  # resume outside the refill, but before the connection's later calls
            await self._waiting.sleep(0)
        return reactor.seconds() - began_s

    def count_stream(self, path: bytes, on_end: Callable[[Callable[[], object]], None]) -> None:
        """Count a watch stream against its tenant's `max_watches`, or raise quota_exceeded.

        `on_end` registers a callback for the end of the stream, which then stops counting.
        """
        tenancy, tenants = self._tenancy, self._tree.tenants
        tenant = None if tenants is None else tenants.of(path)
        if tenant is None:
            return
        if tenant.policy.max_watches is not None and not tenancy.may_watch((path,)):
            raise errors.quota_exceeded(text_of(path), "max_watches", tenant.policy.max_watches)
        usage = tenancy.of(tenant)
        usage.streams += 1

        def ended() -> None:
            usage.streams -= 1

        on_end(ended)

    def explain(self, error: errors.ApiError, operation: str, identities: Identities) -> errors.ApiError:
        """Return `error`, or a clearer one if access was denied by a tenant's roles or its move between clusters."""
        if error.code != "no_auth":
            return error
        key = str(error.body["key"])
        path = key.encode(errors="replace")
        placement = self._tree.moves.at(path)
        if placement.phase not in (Phase.SETTLED, Phase.FROZEN):
            detailed = errors.tenant_moved(key) if placement.has_left else errors.tenant_moving(key)
        elif "op" in error.body or self._tree.roles_let_read(path, identities):
            return error  # for a transaction's op, the tree has already reported the cause
        else:
            detailed = errors.no_role(key, is_write=operation in WRITES and operation != "txn")
        detailed.body = error.body | detailed.body
        return detailed


async def _wait_for_claims(claims: list[Claim]) -> None:
    for claim in claims:
        if not claim.is_granted:
            granted: Deferred[None] = Deferred()
            claim.on_granted = partial(granted.callback, None)
            await granted


def _can_wait(call: Call) -> bool:
    """Return whether a rate-limited call may wait, given the memory that waiting and running calls already hold."""
    site, waiting_bytes = call.channel.site, call.channel.throttled_bytes
    if site.bodies_bytes > site.bodies_limit_bytes // 2:
        return waiting_bytes + call.size_bytes <= SMALL_BYTES
    return not waiting_bytes or waiting_bytes + call.size_bytes <= WAITING_BYTES


def _rate_limited(costs: Costs, flow: Flow) -> errors.ApiError:
    """Build the rate_limited error, naming the token bucket in `costs` at which the client would wait longest."""
    usage, bucket = max(costs, key=lambda key: key[1].wait_s(flow))
    limit = "reads_per_second" if bucket is usage.reads else "writes_per_second"
    return errors.rate_limited(text_of(usage.name), limit, bucket.rate, bucket.wait_s(flow))
