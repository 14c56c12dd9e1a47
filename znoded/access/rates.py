"""A token bucket that can go into debt, which is how members share one rate, and the queue of those who wait for it.

Every member refills its own bucket at the full rate, and takes from it what it serves and what the others report.
Debt does not stop a member's queue, which would leave the whole rate to the others: each bucketful of debt halves its
speed. So the debt settles where the queues of all members together move at the rate.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field

#: A bucket holds the tokens of this time, and at least one.
BURST_S = 0.5

#: Whose a request is, from the widest group to the narrowest: its protocol, its client and its connection.
Flow = tuple[Hashable, ...]


@dataclass(slots=True, eq=False)
class Claim:
    """A request's claim to tokens, of which `count` are still unpaid. `on_granted` must not use the bucket."""

    bucket: Bucket
    flow: Flow
    count: int
    paid: int = 0
    is_granted: bool = False
    on_granted: Callable[[], object] = lambda: None

    def grant(self) -> None:
        """Let the request go on."""
        if not self.is_granted:
            self.is_granted = True
            self.on_granted()


@dataclass(slots=True)
class _Queue:
    """Either groups that get equal shares, or the claims of one connection in their order. `count` is all unpaid."""

    count: int = 0
    groups: OrderedDict[Hashable, _Queue] = field(default_factory=OrderedDict)
    claims: dict[Claim, None] = field(default_factory=dict)


class Bucket:
    """`level` is the tokens left: negative in debt, and below 1 while a claim waits. The counters are this member's."""

    __slots__ = ("_credit", "_overdrafts", "_queue", "level", "rate", "reported", "served", "throttled")

    def __init__(self, rate: float) -> None:
        self.rate = rate
        self.level = self.capacity
        self.reported = self.served = self.throttled = 0
        self._queue = _Queue()
        #: What the queue may take, even in debt.
        self._credit = 0.0
        #: One claim of each protocol is granted at its first token, and keeps its place until it has paid the rest.
        self._overdrafts: dict[Hashable, Claim] = {}

    @property
    def capacity(self) -> float:
        """The tokens of a full bucket."""
        return max(1.0, self.rate * BURST_S)

    @property
    def is_full(self) -> bool:
        """Whether refilling would change nothing."""
        return self.level >= self.capacity

    def wait_s(self, flow: Flow) -> float:
        """The least time until there is a token beyond the claims of the flows that begin with `flow`."""
        queue = self._queue
        for key in flow:
            queue = queue.groups.get(key) or _Queue()
        return max(0.0, queue.count + 1 - max(self.level, self._credit)) / self.rate

    def take(self, count: int) -> None:
        """Take tokens for this member's requests, whether they are there or not."""
        self.level -= count
        self.served += count

    def claim(self, flow: Flow, count: int) -> Claim:
        """Ask for tokens. The claim is granted at once if there is any."""
        if self.level >= count:
            self.take(count)
            return Claim(self, flow, 0, is_granted=True)
        claim = Claim(self, flow, 0)
        self._change(claim, count)
        self._spend(int(self.level))
        return claim

    def withdraw(self, claim: Claim) -> None:
        """Take a claim out of the queue, unless it was granted. What it has paid goes to the others of its protocol."""
        if not claim.is_granted:
            self._change(claim, -claim.count)
            self._share(self._queue.groups.get(claim.flow[0], self._queue), claim.paid)

    def refill(self, elapsed_s: float) -> None:
        """Add the tokens of this time, and share them among the claims."""
        added, speed = elapsed_s * self.rate, 2 ** min(0, self.level / self.capacity)
        self.level = min(self.capacity, self.level + added)
        credit = min(self.capacity, max(self.level, self._credit + added * speed)) if self._queue.count else 0.0
        self._credit = credit % 1
        self._spend(int(credit))

    def lift(self) -> None:
        """Grant all claims, because the rate no longer applies."""
        self._spend(self._queue.count)

    def _spend(self, count: int) -> None:
        self.take(max(0, min(count, self._queue.count)))
        self._share(self._queue, count)

    def _share(self, queue: _Queue, count: int) -> None:
        """Give up to `count` tokens to the claims in a queue."""
        unpaid = max(0, queue.count - count)
        while (left := queue.count - unpaid) > 0:
            if queue.claims:
                self._pay(next(iter(queue.claims)), left)
            else:
                key, group = next(iter(queue.groups.items()))
                queue.groups.move_to_end(key)
                self._share(group, max(1, left // len(queue.groups)))

    def _pay(self, claim: Claim, most: int) -> None:
        count = min(claim.count, most)
        claim.paid += count
        self._change(claim, -count)
        is_overdraft = self._overdrafts.setdefault(claim.flow[0], claim) is claim
        if is_overdraft and not claim.count:
            del self._overdrafts[claim.flow[0]]
        if is_overdraft or not claim.count:
            claim.grant()

    def _change(self, claim: Claim, added: int) -> None:
        """Change what a claim has to pay. It and its groups are in the queue while that is anything."""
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
