"""The rules by which a proxy moves to the leader only when that harms nobody."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

FEED, SEARCH, FAILOVER = "feed/feed.py", "leader_search.py", "failover.py"

TESTS = ["tests/proxy/test_leader_search.py"]
MUTANTS = [
    Mutant("leader-takes-every-proxy", FEED, "and self.welcomed_count < wire.FEW_PROXIES", ""),
    Mutant("overloaded-leader-invites-proxies", FEED, " or self._is_overloaded()", ""),
    Mutant("every-proxy-dials-the-leader", SEARCH, " and link.welcome.proxies < FEW_PROXIES", ""),
    Mutant("proxy-follows-each-election", SEARCH, "if is_stable and ", "if "),
    Mutant("proxy-returns-to-a-leader-that-failed", SEARCH, " or self._term == self._followed_term", ""),
    Mutant("leader-goes-before-the-zone", FAILOVER, "welcome.zone) <= self._drawbacks", "welcome.zone)"),
    Mutant("proxy-leaves-a-distant-member-late", FAILOVER, "< min(grade, UNFIT):", "< UNFIT <= grade:"),
    Mutant("proxy-leaves-a-leader-that-still-leads", FAILOVER, " and link.welcome.term > self._state.tree.term", ""),
]
