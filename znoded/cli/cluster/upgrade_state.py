"""How far an upgrade has come, from the feature levels that the members report: whether it can be rolled back."""

from __future__ import annotations

from typing import NamedTuple

from znoded.cli.cluster.cluster_view import ClusterView
from znoded.feature_level import first_release


class UpgradeState(NamedTuple):
    """`phase` is None if no member reports what it supports. `warning` is empty if there is nothing to do."""

    level: int | None
    phase: str | None
    warning: str = ""


def upgrade_state(view: ClusterView) -> UpgradeState:
    """A member that lags still reports the earlier level, so the highest one counts."""
    level = max(member.count("feature_level") or 0 for member in view.members)
    supported = max(member.count("feature_level_supported") or 0 for member in view.members)
    if not level or not supported:
        return UpgradeState(level or None, None)
    holders = ", ".join(each.name for each in view.members if 0 < (each.count("feature_level_hold") or 0) <= level)
    if level >= supported:
        too_late = any(0 < (each.count("feature_level_hold") or 0) < level for each in view.members)
        warning = f"the hold at {holders} is without effect; the feature level is {level}, and never goes down"
        return UpgradeState(level, "finalized", warning if too_late else "")
    way_back = f"a rollback to znoded {first_release(level)} is possible"
    if holders:
        finalize = "to finalize, restart without the hold, one server at a time"
        return UpgradeState(level, "held", f"held at feature level {level} by {holders}, so {way_back}; {finalize}")
    until = "only until all members are upgraded and connected"
    return UpgradeState(level, "in progress", f"no member that answers has a hold, so {way_back} {until}")
