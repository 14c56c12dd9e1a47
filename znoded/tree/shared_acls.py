"""The ACLs of a tree's znodes: equal ones are one object, for as long as a znode has it."""

from __future__ import annotations

from dataclasses import dataclass

from znoded.tree.acl import Acls, indexed


@dataclass(slots=True)
class _Shared:
    acl: Acls
    znodes: int = 0


class SharedAcls:
    """The estimate of the tree's memory relies on it, and counts each ACL once."""

    def __init__(self) -> None:
        self._by_acl: dict[Acls, _Shared] = {}

    def znodes_with(self, acl: Acls) -> int:
        shared = self._by_acl.get(acl)
        return shared.znodes if shared else 0

    def find(self, acl: Acls) -> Acls:
        """The object that znodes have, or else would get."""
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
