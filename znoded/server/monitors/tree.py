"""Warns of exceeded quotas and of sequence counters that are nearly used up. It changes no replicated state."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from heapq import nsmallest

from twisted.logger import Logger

from znoded.common.metrics.metric import PARENT, Metric, counter, gauge
from znoded.tree import quota
from znoded.tree.tree import Tree
from znoded.tree.znode import INT32_MAX

#: Warn when a sequence counter reaches 3/4 of its range. At 1,000 creates a second, six days are left.
SEQUENCE_WARNING = 3 << 29
#: The pause between scans of the sequence counters, as a multiple of the last scan's duration.
SEARCH_PAUSE_FACTOR = 1_000
QUOTAS_PER_CHECK = 200
#: Limits on the number and name length of top-level znodes with quota metrics. Exceeded quotas have priority.
MAX_NAMESPACES = 200
MAX_NAME_BYTES = 255
#: While its cause lasts, a warning is repeated at this interval. At most `MAX_WARNINGS` of a kind are logged in it.
REPEAT_MS = 600_000
MAX_WARNINGS = 100
MAX_LOGGED_PATH_BYTES = 1024

log = Logger()


@dataclass(slots=True)
class _Namespace:
    """The summed usage and limits of the quotas under one top-level znode. An unset limit has no key in `limits`."""

    usage: Counter[str] = field(default_factory=Counter)
    limits: Counter[str] = field(default_factory=Counter)
    exceeded: int = 0


class TreeMonitor:
    """Scans the tree for exceeded quotas and nearly exhausted sequence counters. Call `check` once a second."""

    def __init__(self, tree: Tree, monotonic_ms: Callable[[], int]) -> None:
        self._tree = tree
        self._monotonic_ms = monotonic_ms
        #: The warnings already logged in this interval, by kind.
        self._warned: dict[str, set[tuple[bytes, object]]] = {}
        self._repeat_at_ms = 0
        self._highest_counter = 0
        self._search_at_ms = 0
        #: The quotas left to check in the current pass, that pass's sums so far, and the sums of the last full pass.
        self._unseen: list[bytes] = []
        self._summing: dict[bytes, _Namespace] = {}
        self._namespaces: dict[bytes, _Namespace] = {}
        self._exceeded = 0

    def check(self) -> None:
        """Warn of exceeded quotas, checking some per call, and now and then of sequence counters near their end."""
        now_ms = self._monotonic_ms()
        if now_ms >= self._repeat_at_ms:
            self._warned, self._repeat_at_ms = {}, now_ms + REPEAT_MS
        if now_ms >= self._search_at_ms:
            self._search_counters()
            self._search_at_ms = now_ms + SEARCH_PAUSE_FACTOR * (self._monotonic_ms() - now_ms)
        self._check_quotas()

    def metrics(self) -> Iterator[Metric]:
        """Yield the highest counter for sequential znodes, and the quota metrics by top-level znode (label `key`)."""
        self.check()
        yield gauge("sequence_number_max", self._highest_counter, "creates", "The highest sequence counter", PARENT)
        yield gauge("quotas_exceeded", self._exceeded, "quotas", "Quotas with a usage above a limit", PARENT)
        for name, sums in self._namespaces.items():
            yield from _namespace_metrics(_text(name), sums, self._tree.quota_refusals[name])

    def _should_warn(self, kind: str, path: bytes, detail: object = None) -> bool:
        warned = self._warned.setdefault(kind, set())
        if (path, detail) in warned or len(warned) >= MAX_WARNINGS:
            return False
        warned.add((path, detail))
        return True

    def _search_counters(self) -> None:
        counters = self._tree.created
        self._highest_counter = max(counters.values(), default=0)
        if self._highest_counter < SEQUENCE_WARNING and min(counters.values(), default=0) >= 0:
            return
        for path, signed in counters.items():
            if (count := signed % (1 << 32)) < SEQUENCE_WARNING:
                continue
            self._highest_counter = max(self._highest_counter, count)
            if self._should_warn("sequence", path, count >= INT32_MAX):
                log.warn(
                    "the sequence counter of {path} {state}; at its end, nobody can wait for a lock there, and "
                    "persistent sequential creates are refused. Recreate a lock's or queue's znode while it has no "
                    "children, but never one whose numbers are ids, such as BookKeeper's idgen",
                    path=_text(path),
                    state="is used up" if count >= INT32_MAX else f"is at {count} of {INT32_MAX}",
                )

    def _check_quotas(self) -> None:
        if not self._unseen:
            self._unseen, self._summing = list(self._tree.quotas), {}
        for _ in range(min(QUOTAS_PER_CHECK, len(self._unseen))):
            if (top := self._unseen.pop()) in self._tree.quotas:
                self._check_quota(top)
        if not self._unseen:
            self._end_pass()

    def _check_quota(self, top: bytes) -> None:
        usage = quota.usage_of(self._tree, top)
        if usage is None:
            return
        name = quota.namespace_of(top)
        sums = self._summing.setdefault(name, _Namespace())
        is_exceeded = False
        limits = zip(("count", "bytes"), usage, quota.soft_limits(self._tree, top), self._tree.quotas[top], strict=True)
        for what, used, soft, hard in limits:
            sums.usage[what] += used
            if max(soft, hard) >= 0:
                sums.limits[what] += hard if hard >= 0 else soft
            for kind, limit in ("soft", soft), ("hard", hard):
                if 0 <= limit < used:
                    is_exceeded = True
                    if self._should_warn("quota", top, (what, kind)):
                        text = "Quota exceeded: {path} {what}={used}, {kind} limit {limit}"
                        log.warn(text, path=_text(top), what=what, used=used, kind=kind, limit=limit)
        sums.exceeded += is_exceeded

    def _end_pass(self) -> None:
        refusals = self._tree.quota_refusals
        for name in [name for name in refusals if name not in self._summing]:
            del refusals[name]
        named = (name for name in self._summing if len(name) <= MAX_NAME_BYTES)
        exported = nsmallest(MAX_NAMESPACES, named, key=lambda name: (not self._summing[name].exceeded, name))
        self._exceeded = sum(each.exceeded for each in self._summing.values())
        self._namespaces = {name: self._summing[name] for name in exported}


def _namespace_metrics(key: str, sums: _Namespace, refusals: int) -> Iterator[Metric]:
    usage, limit, used = sums.usage, "Limits of the quotas in a top-level znode", "Usage of those quotas"
    yield gauge("quota_count_limit_per_namespace", sums.limits.get("count", -1), "znodes", limit, PARENT, key=key)
    yield gauge("quota_bytes_limit_per_namespace", sums.limits.get("bytes", -1), "bytes", limit, PARENT, key=key)
    yield gauge("quota_count_usage_per_namespace", usage["count"], "znodes", used, PARENT, key=key)
    yield gauge("quota_bytes_usage_per_namespace", usage["bytes"], "bytes", used, PARENT, key=key)
    yield counter("quota_exceeded_error_per_namespace", refusals, "writes", "Refused by a hard quota", PARENT, key=key)


def _text(path: bytes) -> str:
    text = path[:MAX_LOGGED_PATH_BYTES].decode(errors="backslashreplace")
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text)
