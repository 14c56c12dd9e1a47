"""ZooKeeper's reconfig as Raft's membership change."""

from __future__ import annotations

from collections.abc import Callable

from znoded.member.membership import TreeMembership, plan_change, refused_change
from znoded.tree import reconfig
from znoded.tree.tree import Tree
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.replica.machine import Plan


class ReconfigPlanner:
    """A `MembershipPlanner`. `may_log()` says whether a refusal is logged."""

    refused_change = staticmethod(refused_change)
    original = staticmethod(reconfig.original)

    def __init__(self, tree: Tree, configuration: Callable[[], Configuration], may_log: Callable[[], bool]) -> None:
        self._tree = tree
        self._roster = TreeMembership(tree)
        self._configuration = configuration
        self._may_log = may_log

    @property
    def roster(self) -> Membership:
        return self._roster.current

    def bootstrap(self, roster: Membership) -> None:
        self._roster.bootstrap(roster)

    def plan_change(self, command: bytes) -> Plan | bytes:
        return plan_change(self._tree, self._configuration(), command, self._may_log)
