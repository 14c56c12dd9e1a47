"""Tracks tenants' request rates and watch counts, which servers share through reports instead of the log.

A report has a row per tenant: its name, the reads and writes since the last report, and its watch count. A row with an
empty name is a header: in place of a read count, it holds the id of the process that sent the following rows.
"""

from __future__ import annotations

import struct
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress

from twisted.logger import Logger

from znoded.access.rates import Bucket, Claim, Flow
from znoded.jute.primitives import JuteError, Reader, encode_buffer
from znoded.net.rate_limited_log import printable
from znoded.net.reactor.interface import Reactor
from znoded.server.availability import Availability
from znoded.server.backend import Backend
from znoded.server.hooks import TreeObserver
from znoded.server.state import ServerState
from znoded.tree.acl import READ, Identities
from znoded.tree.tenants.state import Tenant, Tenants

log = Logger()

#: The interval between token bucket refills. The timer runs only while a bucket is not full or watches need reporting.
TICK_S = 0.02
REPORT_MS = 100
#: When a sender's delayed reports arrive in a burst, only this many ms of them are charged. The tokens that would have
#: paid for the rest were lost while the bucket was full, so a tenant at its full rate could never repay that debt.
BACKLOG_MS = 1000
WATCH_REPORT_MS = 1000
#: How long another server's reported watch count stays valid.
WATCH_REPORT_TTL_MS = 3000
_ROW = struct.Struct(">qqq")


class Usage:
    """A tenant's token buckets and watch counts at this server. A bucket is None if that rate is unlimited."""

    __slots__ = ("elsewhere", "name", "policy", "reads", "streams", "writes")

    def __init__(self, name: bytes) -> None:
        self.name = name
        self.policy: object = None
        self.reads: Bucket | None = None
        self.writes: Bucket | None = None
        #: The number of open watch streams of the HTTP API.
        self.streams = 0
        #: Sender -> (watch count, report time in ms). Each report advances the time by at least REPORT_MS.
        self.elsewhere: dict[int, tuple[int, int]] = {}


Costs = Counter[tuple[Usage, Bucket]]


class Tenancy(TreeObserver):
    """Enforces tenants' rate limits and watch quotas at one server. It sends its usage to the others via `share`."""

    def __init__(
        self,
        state: ServerState,
        availability: Availability,
        backend: Backend,
        reactor: Reactor,
        share: Callable[[bytes], None],
        has_proxies: bool,
    ) -> None:
        self._state = state
        self._availability = availability
        self._backend = backend
        self._reactor = reactor
        self._share = share
        self._has_proxies = has_proxies
        #: Callbacks to run after every refill. Each is removed when it returns False: it has no more waiting requests.
        self.waiting: set[Callable[[], bool]] = set()
        self.usage: dict[bytes, Usage] = {}
        #: The tenants with a bucket that is not full, or with used tokens that are not yet reported.
        self.active: set[Usage] = set()
        self._watched: set[Usage] = set()
        self._is_ticking = False
        self._refilled_ms = self._reported_ms = self._watches_reported_ms = 0
        self._policies_zxid = 0

    def of(self, tenant: Tenant) -> Usage:
        """Return a tenant's rate-limit buckets and watch counts, created or updated to match its current policy."""
        usage = self.usage.get(tenant.name)
        if usage is None:
            usage = self.usage[tenant.name] = Usage(tenant.name)
        if usage.policy is not tenant.policy:
            usage.policy = policy = tenant.policy
            usage.reads = _with_rate(usage.reads, policy.reads_per_second)
            usage.writes = _with_rate(usage.writes, policy.writes_per_second)
            if not (_is_full(usage.reads) and _is_full(usage.writes)):
                self.activate(usage)
        return usage

    def activate(self, usage: Usage) -> None:
        """Start refilling a tenant's rate-limit buckets and reporting its usage. Call this after taking tokens."""
        self.active.add(usage)
        self._start()

    def costs(self, perm: int, paths: Counter[bytes], identities: Identities) -> Costs:
        """Count the rate-limit tokens needed for `paths`, by tenant and bucket. Accesses that roles deny are free."""
        tenants = self._state.tree.tenants
        costs: Costs = Counter()
        for path, count in paths.items():
            if (
                tenants is not None
                and (tenant := tenants.of(path))
                and is_charged(tenants, tenant, perm, path, identities)
            ):
                usage = self.of(tenant)
                if bucket := usage.reads if perm == READ else usage.writes:
                    costs[usage, bucket] += count
        return costs

    def claim(self, costs: Costs, flow: Flow) -> list[Claim]:
        """Take the rate-limit tokens in `costs` from the tenants' buckets. Return the claims not granted at once.

        Those wait at their buckets in the queue named `flow`, which identifies the client.
        """
        for usage, _ in costs:
            self.activate(usage)
        claims = [bucket.claim(flow, count) for (_, bucket), count in costs.items()]
        return [claim for claim in claims if not claim.is_granted]

    def state_replaced(self) -> None:
        self.before_replies()

    def before_replies(self) -> None:
        """After commands are applied, adopt changed rate limits, and log writes that seemed to contain secrets."""
        tenants = self._state.tree.tenants
        if tenants is None:
            return
        if tenants.changed_zxid != self._policies_zxid:
            self._policies_zxid = tenants.changed_zxid
            for name, usage in list(self.usage.items()):
                if name in tenants.by_name:
                    self.of(tenants.by_name[name])
                else:
                    usage.reads, usage.writes = _with_rate(usage.reads, None), _with_rate(usage.writes, None)
                    self._watched.discard(self.usage.pop(name))
        while tenants.findings:
            path, kind, is_refused = tenants.findings.popleft()
            tenant = printable(path[1:].partition(b"/")[0].decode(errors="replace"))
            # Stay silent during log replay.
            if self._availability.serving and self._state.client_log.allows(f"secret in {tenant}"):
                log.warn(
                    "secret scanner: {kind} in a value for {path}; the write was {outcome}",
                    kind=kind,
                    path=printable(path.decode(errors="replace")),
                    outcome="refused" if is_refused else "allowed",
                )

    # ---- watches

    def watches_here(self, tenant: Tenant) -> int:
        """Return the number of watches and HTTP watch streams that this server's clients have in a tenant."""
        return self._state.watches.count_in(tenant.name) + self.of(tenant).streams

    def may_watch(self, paths: Iterable[bytes], are_restored: bool = False) -> bool:
        """Return whether the tenants' quotas allow new watches on these paths.

        Watches restored after a reconnect may still be counted at the client's previous server, so with `are_restored`
        only local watches count against the quota.
        """
        tenants = self._state.tree.tenants
        if tenants is None:
            return True
        counts: dict[Tenant, int] = {}  # creating a Counter would take longer than the read itself
        for tenant in filter(None, map(tenants.of, paths)):
            counts[tenant] = counts.get(tenant, 0) + 1
        for tenant, count in counts.items():
            if tenant.policy.max_watches is None:
                continue
            usage = self.of(tenant)
            if not are_restored:
                fresh_ms = self._state.monotonic_ms() - WATCH_REPORT_TTL_MS
                count += sum(watches for watches, at_ms in usage.elsewhere.values() if at_ms > fresh_ms)
            if self.watches_here(tenant) + count > tenant.policy.max_watches:
                tenant.quota_refusals += 1
                return False
            if not self._backend.standalone or self._has_proxies:
                self._watched.add(usage)
                self._start()
        return True

    # ---- refills and usage reports

    def _start(self) -> None:
        if not self._is_ticking:
            self._is_ticking = True
            self._refilled_ms = self._state.monotonic_ms()
            self._reactor.callLater(TICK_S, self._tick)

    def _tick(self) -> None:
        now_ms = self._state.monotonic_ms()
        elapsed_s, self._refilled_ms = (now_ms - self._refilled_ms) / 1000, now_ms
        for usage in self.active:
            if usage.reads is not None:
                usage.reads.refill(elapsed_s)
            if usage.writes is not None:
                usage.writes.refill(elapsed_s)
        if now_ms - self._reported_ms >= REPORT_MS:
            self._reported_ms = now_ms
            self._report(now_ms)
        self._is_ticking = False
        if self.active or self._watched:  # reschedule first, so that an exception below cannot stop the refills
            self._is_ticking = True
            self._reactor.callLater(TICK_S, self._tick)
        for resume in list(self.waiting) if self._availability.serving else ():
            if resume():
                self._start()
            else:
                self.waiting.remove(resume)

    def _report(self, now_ms: int) -> None:
        due = {usage for usage in self.active if _unreported(usage.reads) or _unreported(usage.writes)}
        if now_ms - self._watches_reported_ms >= WATCH_REPORT_MS:
            self._watches_reported_ms = now_ms
            due |= self._watched
        rows = []
        for usage in due:
            watches = self._state.watches.count_in(usage.name) + usage.streams if usage in self._watched else 0
            rows.append(
                encode_buffer(usage.name) + _ROW.pack(_take_count(usage.reads), _take_count(usage.writes), watches)
            )
            if not watches:
                self._watched.discard(usage)
        if rows:
            self._share(b"".join(rows))
        self.active -= {usage for usage in self.active if _is_full(usage.reads) and _is_full(usage.writes)}

    def reported(self, sender: int, report: bytes) -> None:
        """Take another server's report of tenants' usage: charge its requests to rate limits, note its watches."""
        tenants, now_ms = self._state.tree.tenants, self._state.monotonic_ms()
        reader = Reader(report)
        with suppress(JuteError):
            while tenants is not None and reader.remaining:
                name = reader.buffer() or b""
                reads, writes, watches = reader.unpack(_ROW)
                if not name:
                    sender = reads
                if (tenant := tenants.by_name.get(name)) is None:
                    continue
                usage = self.of(tenant)
                if sender not in usage.elsewhere:  # each start of a proxy is a new sender
                    fresh_ms = now_ms - WATCH_REPORT_TTL_MS
                    usage.elsewhere = {key: each for key, each in usage.elsewhere.items() if each[1] > fresh_ms}
                due_ms = max(now_ms, usage.elsewhere[sender][1] + REPORT_MS) if sender in usage.elsewhere else now_ms
                usage.elsewhere[sender] = watches, min(due_ms, now_ms + BACKLOG_MS)
                if due_ms > now_ms + BACKLOG_MS:
                    continue
                for bucket, count in ((usage.reads, reads), (usage.writes, writes)):
                    if bucket is not None and count:
                        bucket.charge(sender, count)
                        self.activate(usage)


def from_sender(sender: int, report: bytes) -> bytes:
    """Prefix a report of tenants' usage with its sender's id, for forwarding. A prefix that it already has wins."""
    return encode_buffer(b"") + _ROW.pack(sender, 0, 0) + report


def is_charged(tenants: Tenants, tenant: Tenant, perm: int, path: bytes, identities: Identities) -> bool:
    """Return whether a request counts against the tenant's rate limit. Requests that its roles deny do not.

    A write also counts if the roles allow `path` with a suffix, since it may be a sequential create.
    """
    return tenants.grants(tenant, perm, path, identities) or (
        perm != READ and tenants.grants(tenant, perm, path + b"\0", identities)
    )


def _with_rate(bucket: Bucket | None, rate: float | None) -> Bucket | None:
    if bucket is None:
        return None if rate is None else Bucket(rate)
    if rate is None:
        bucket.lift()
        return None
    bucket.level = max(bucket.level, bucket.level * min(1, rate / bucket.rate))  # a lower rate must not prolong a debt
    bucket.rate = rate
    bucket.refill(0)
    return bucket


def _unreported(bucket: Bucket | None) -> int:
    return 0 if bucket is None else bucket.served - bucket.reported


def _take_count(bucket: Bucket | None) -> int:
    """Return the rate-limit tokens used since the last report to the other servers, and mark them as reported."""
    if bucket is None:
        return 0
    count, bucket.reported = _unreported(bucket), bucket.served
    return count


def _is_full(bucket: Bucket | None) -> bool:
    return bucket is None or bucket.is_full
