"""The results of the members' digest comparison, passed on to proxies and to the alarms."""

from __future__ import annotations

from znoded.proxy.feed.feed import Feed
from znoded.server.monitors.alarms import Alarms


class DigestReports:
    """A `DigestListener`."""

    def __init__(self, feed: Feed, alarms: Alarms) -> None:
        self._feed = feed
        self._alarms = alarms

    @property
    def has_proxies(self) -> bool:
        return self._feed.has_subscribers

    @property
    def diverged_proxies(self) -> int:
        return self._feed.diverged_count

    def digest_begun(self, index: int) -> None:
        self._feed.digest_begun(index)

    def digest_settled(self, index: int, value: int) -> None:
        self._feed.digest_settled(index, value)

    def member_diverged(self, number: int, index: int) -> None:
        self._alarms.found(f"member {number}", index)
