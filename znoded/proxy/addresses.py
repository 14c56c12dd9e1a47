"""Where a proxy looks for an upstream: at the configured addresses, and at those of the members in its copy.

A proxy that reaches the members under other addresses than their own, as through a tunnel or a load balancer, keeps
to those until the membership changes. One that follows only other proxies never turns to the members.
"""

from __future__ import annotations

from collections.abc import Iterable

from znoded.config.addresses import is_wildcard
from znoded.zab_raft.membership.members import Membership


class Addresses:
    """`configured` is `proxy.upstream`."""

    def __init__(self, configured: Iterable[str]) -> None:
        self.configured = list(dict.fromkeys(configured))
        self._roster = b""
        self._members: list[str] = []
        self._has_met_member = False
        self._follows_members = False

    @property
    def all(self) -> list[str]:
        """The configured ones stay: a restored cluster may come up there."""
        return list(dict.fromkeys([*self.configured, *(self._members if self._follows_members else ())]))

    @property
    def warning(self) -> str:
        """What would strand this proxy; empty if nothing is known to. A standalone server has no alternative."""
        if not self._members:
            return ""
        findings = []
        if len(self._members if self._follows_members else self.configured) == 1:
            findings.append("it has a single upstream left")
        listed = len(set(self._members).intersection(self.configured))
        if self._follows_members and listed < min(2, len(self._members)):
            findings.append(
                f"proxy.upstream has {listed} of the {len(self._members)} peer addresses of the members, and a "
                "restarted proxy knows no others"
            )
        return "; ".join(findings)

    def met_member(self) -> None:
        """An upstream is a member."""
        self._has_met_member = True

    def learn(self, roster: bytes) -> bool:
        """Take the encoded membership of the copy. True if the members' addresses have changed."""
        if roster == self._roster:
            return False
        self._roster, before = roster, self._members
        members = Membership.decode(roster).members.values() if roster else ()
        self._members = sorted(each.peer for each in members if not is_wildcard(each.peer))
        if self._members == before:
            return False
        is_direct = not set(self._members).isdisjoint(self.configured)
        self._follows_members |= is_direct or (self._has_met_member and bool(before))
        return True
