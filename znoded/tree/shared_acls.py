"""The ACLs of a tree's znodes: equal ones are one object, for as long as a znode has it."""

from __future__ import annotations

from dataclasses import dataclass

from znoded.tree.acl import OPEN_ACL, Acls, Identities, fix_acl, indexed, size_bytes
from znoded.tree.options import TreeOptions

#: Of the requests that are remembered, by `size_bytes`.
MAX_REQUESTED_BYTES = 256 * 1024


@dataclass(slots=True)
class _Shared:
    acl: Acls
    znodes: int = 0


class SharedAcls:
    """The estimate of the tree's memory relies on it, and counts each ACL once."""

    def __init__(self) -> None:
        self._by_acl: dict[Acls, _Shared] = {}
        #: By the id of a requested ACL and the sender's identities: that ACL, which keeps its id taken, and the result.
        self._requested: dict[tuple[int, Identities], tuple[Acls | None, Acls | None]] = {}
        self._requested_bytes = 0
        self._options: TreeOptions | None = None

    def requested(self, acl: Acls | None, identities: Identities, options: TreeOptions, level: int) -> Acls | None:
        """What is stored for the ACL of a request. Raises as `fix_acl`, whose result depends on its arguments alone."""
        key = id(acl), identities  # a new level always comes with a new object for the options
        known = self._requested.get(key) if options is self._options else None
        if known is None:
            fixed = fix_acl(acl, identities, options, level)
            if options is not self._options or self._requested_bytes > MAX_REQUESTED_BYTES:
                self._requested, self._requested_bytes, self._options = {}, 0, options
            known = self._requested[key] = acl, self.stored(fixed)
            self._requested_bytes += size_bytes(acl or ()) + size_bytes(fixed)
            self._requested_bytes += sum(len(name) + 32 for _, name in identities)
        return known[1]

    def znodes_with(self, acl: Acls) -> int:
        shared = self._by_acl.get(acl)
        return shared.znodes if shared else 0

    def stored(self, acl: Acls) -> Acls | None:
        """The object that znodes have, or else would get; None for the open ACL."""
        if acl == OPEN_ACL:
            return None
        shared = self._by_acl.get(acl)
        return shared.acl if shared else indexed(acl)

    def add(self, acl: Acls) -> Acls:
        """One more znode has it. Returns the object to keep."""
        shared = self._by_acl.get(acl)
        if shared is None:
            acl = indexed(acl)
            shared = self._by_acl[acl] = _Shared(acl)
        shared.znodes += 1
        return shared.acl

    def remove(self, acl: Acls) -> None:
        """One znode less has it."""
        shared = self._by_acl[acl]
        shared.znodes -= 1
        if not shared.znodes:
            del self._by_acl[acl]
