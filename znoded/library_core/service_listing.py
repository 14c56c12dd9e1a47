"""Decides what a listing of a service proves, when its instances are hidden or its znode is missing.

A missing znode is an empty service if the follower stayed connected since its last list, or if the znode above it is
still the same. Otherwise the server may have been emptied, while the instances run and are about to register again.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from znoded.library_core.config_cache import ConfigCache, check_size
from znoded.library_core.following import ConfigUnavailable, Refused

#: How long the last list outlives a service's znode whose absence is in doubt.
DOUBT_S = 60.0

#: The value of each child by its name, or None if the ACL hides it. A missing service has None instead of children.
Listing = Mapping[str, bytes | None] | None


class ServiceListing:
    """Turns the listings of the service at `path` into the znodes for its `cache`."""

    def __init__(self, path: str, cache: ConfigCache[Any]) -> None:
        self.parent = path.rpartition("/")[0] or "/"
        self._path = path
        self._cache = cache
        self._is_continuous = False
        self._doubted_s: float | None = None

    def interrupt(self) -> None:
        """Note a reconnect, after which the tree may be another."""
        self._is_continuous = False

    def needs_parent(self, listing: Listing) -> bool:
        """Return whether `note_parent` must be called before `znodes` gets this listing."""
        return self._is_in_doubt(listing) or (bool(listing) and not (self._is_continuous and self._cache.last_good))

    def note_parent(self, listing: Listing, created: tuple[int, int] | None) -> None:
        """Take the czxid and the ctime of `parent`, or None if it is missing or unreadable."""
        identity = "{}@{}".format(*created) if created and created[0] else None  # every tree has the same root
        if listing:
            self._cache.parent = identity
        elif identity is not None and identity == self._cache.parent:
            self._is_continuous = True

    def znodes(self, listing: Listing, now_s: float) -> dict[str, bytes]:
        """Return the values of the instances. Raises ConfigUnavailable if the last list must stay."""
        if self._is_in_doubt(listing):
            self._doubted_s = now_s if self._doubted_s is None else self._doubted_s
            if now_s < self._doubted_s + DOUBT_S:
                raise ConfigUnavailable(
                    f"{self._path} is missing or empty, and the server may have been emptied; "
                    f"its instances have {DOUBT_S:g} s to register again"
                )
        self._is_continuous, self._doubted_s = True, None
        values = {name: value for name, value in (listing or {}).items() if value is not None}
        check_size(self._path, len(listing or ()), sum(map(len, values.values())))
        if values or not listing:
            return values
        remaining = {name: value for name, value in self._cache.last_good.items() if name in listing}
        if len(remaining) == len(self._cache.last_good):
            raise Refused(f"the ACLs of the children of {self._path} do not let this client read any of them")
        return remaining  # the names alone prove that the others have left

    def _is_in_doubt(self, listing: Listing) -> bool:
        """Return whether the known instances may have gone with the server's data.

        A service that exists without children counts too, since a registration creates it first. That needs a sign of
        another tree: a parent to compare, or that the service was missing.
        """
        if listing or self._is_continuous or not self._cache.last_good:
            return False
        return listing is None or self._cache.parent is not None or self._doubted_s is not None
