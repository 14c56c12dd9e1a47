"""A token bucket with a fair queue, through which the members enforce one cluster-wide rate.

Each member refills its own bucket at the full rate, and deducts both its own usage and the usage that the others
report, so a bucket can go negative (into debt). A member that stopped serving while in debt would leave the whole rate
to the others. Instead, it slows down: to half speed when it owes one full bucket, to a quarter when it owes two, and so
on. The debt then settles at the level where all members together serve the configured rate.

The members' debts drift apart, since clocks differ and reports get lost. So no debt slows a member to less than half of
an equal share. Together those halves stay below the rate, so the debts still control the total.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field

#: A bucket's capacity, in seconds of its rate. It always holds at least one token.
BURST_S = 0.5
#: The senders of this many latest reports count as sharing the rate.
RECENT_REPORTS = 256

#: A request's fair-queueing key, from the widest group to the narrowest: (protocol, client, connection).
Flow = tuple[Hashable, ...]


@dataclass(slots=True, eq=False)
class Claim:
    """A request's demand for rate-limit tokens. `count` is how many it still lacks.

    `on_granted` is called when the request may proceed, and must not call back into the bucket.
    """

    bucket: Bucket
    flow: Flow
    count: int
    paid: int = 0
    is_granted: bool = False
    on_granted: Callable[[], object] = lambda: None

    def grant(self) -> None:
        """Let the rate-limited request proceed by calling `on_granted`. Further calls do nothing."""
        if not self.is_granted:
            self.is_granted = True
            self.on_granted()


@dataclass(slots=True)
class _Queue:
    """A node in the tree of requests that wait for rate-limit tokens, grouped by protocol, client and connection.

    An inner node shares tokens equally among its `groups`. A leaf has one connection's requests (`claims`) in FIFO
    order. `count` is the number of tokens that all requests below this node still need.
    """

    count: int = 0
    groups: OrderedDict[Hashable, _Queue] = field(default_factory=OrderedDict)
    claims: dict[Claim, None] = field(default_factory=dict)


class Bucket:
    """A token bucket that queues the requests (claims) for which it has no tokens yet.

    `level` is the number of tokens left. It is below 1 whenever a request waits, and even negative if usage has
    exceeded the rate. The counters `served` and `throttled` cover this member only.
    """

    __slots__ = ("_credit", "_overdrafts", "_queue", "_senders", "level", "rate", "reported", "served", "throttled")

    def __init__(self, rate: float) -> None:
        self.rate = rate
        self.level = self.capacity
        self.reported = self.served = self.throttled = 0
        self._queue = _Queue()
        #: The tokens that the queue may spend even while the bucket is in debt.
        self._credit = 0.0
        #: One claim per protocol is granted at its first token, and stays queued until it has paid the rest.
        self._overdrafts: dict[Hashable, Claim] = {}
        self._senders: deque[int] = deque(maxlen=RECENT_REPORTS)

    @property
    def capacity(self) -> float:
        """The number of tokens in a full bucket."""
        return max(1.0, self.rate * BURST_S)

    @property
    def is_full(self) -> bool:
        return self.level >= self.capacity

    def wait_s(self, flow: Flow) -> float:
        """Return the least time that a new request would wait for a token, behind the queued requests of `flow`.

        `flow` is (protocol, client, connection), or a prefix of that for a wider group.
        """
        queue = self._queue
        for key in flow:
            queue = queue.groups.get(key) or _Queue()
        return max(0.0, queue.count + 1 - max(self.level, self._credit)) / self.rate

    def take(self, count: int) -> None:
        """Deduct `count` tokens that were used at this member, even if the bucket's level goes negative."""
        self.level -= count
        self.served += count

    def charge(self, sender: int, count: int) -> None:
        """Deduct `count` tokens that another member has reported as used."""
        self.level -= count
        self._senders.append(sender)

    def claim(self, flow: Flow, count: int) -> Claim:
        """Ask for `count` tokens for a request of the connection `flow`. The request is queued if it has to wait."""
        if self.level >= count:
            self.take(count)
            return Claim(self, flow, 0, is_granted=True)
        claim = Claim(self, flow, 0)
        self._add_unpaid(claim, count)
        self._spend(int(self.level))
        return claim

    def withdraw(self, claim: Claim) -> None:
        """Cancel a request that still waits for tokens, and pass the tokens it has collected to other waiting ones."""
        if not claim.is_granted:
            self._add_unpaid(claim, -claim.count)
            self._share(self._queue.groups.get(claim.flow[0], self._queue), claim.paid)

    def refill(self, elapsed_s: float) -> None:
        """Add the tokens earned in `elapsed_s`, and distribute them among the requests that are waiting."""
        added, speed = elapsed_s * self.rate, self._speed() if self._queue.count else 0.0
        self.level = min(self.capacity, self.level + added)
        credit = min(self.capacity, max(self.level, self._credit + added * speed)) if self._queue.count else 0.0
        self._credit = credit % 1
        self._spend(int(credit))

    def lift(self) -> None:
        """Let all waiting requests proceed, because the rate limit has been removed."""
        self._spend(self._queue.count)

    def _speed(self) -> float:
        """Return the share of the rate that the queue may spend at the present debt."""
        slowed: float = 0.5 ** max(0.0, -self.level / self.capacity)
        equal_share = 1 / (1 + len(set(self._senders)))
        return max(slowed, equal_share / 2)

    def _spend(self, count: int) -> None:
        self.take(max(0, min(count, self._queue.count)))
        self._share(self._queue, count)

    def _share(self, queue: _Queue, count: int) -> None:
        """Distribute up to `count` tokens among the requests that wait in `queue`, equally among its subgroups."""
        unpaid = max(0, queue.count - count)
        while (left := queue.count - unpaid) > 0:
            if queue.claims:
                self._pay(next(iter(queue.claims)), left)
            else:
                key, group = next(iter(queue.groups.items()))
                queue.groups.move_to_end(key)
                self._share(group, max(1, left // len(queue.groups)))

    def _pay(self, claim: Claim, limit: int) -> None:
        count = min(claim.count, limit)
        claim.paid += count
        self._add_unpaid(claim, -count)
        is_overdraft = self._overdrafts.setdefault(claim.flow[0], claim) is claim
        if is_overdraft and not claim.count:
            del self._overdrafts[claim.flow[0]]
        if is_overdraft or not claim.count:
            claim.grant()

    def _add_unpaid(self, claim: Claim, added: int) -> None:
        """Add `added` to the number of tokens that a request still needs. It stays queued until that number is 0."""
        queue = self._queue
        claim.count += added
        queue.count += added
        for key in claim.flow:
            groups = queue.groups
            queue = groups[key] = groups.get(key) or _Queue()
            queue.count += added
            if not queue.count:
                del groups[key]
        queue.claims[claim] = None
        if not claim.count:
            del queue.claims[claim]
