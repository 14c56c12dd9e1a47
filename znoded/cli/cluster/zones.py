"""Formats the members' zones and priorities, and computes whether a cluster survives the loss of each zone."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple


class Voter(NamedTuple):
    """A voter and its availability zone. `zone` is empty if no zone is set."""

    name: str
    zone: str
    is_up: bool = True


def survives_zone_loss(voters: Sequence[Voter]) -> dict[str, bool | None]:
    """Return, for each zone, whether a quorum is up outside it; None if that depends on voters that have no zone."""
    quorum = len(voters) // 2 + 1
    verdicts: dict[str, bool | None] = {}
    for zone in sorted({each.zone for each in voters if each.zone}):
        left = [each.zone for each in voters if each.is_up and each.zone != zone]
        if len(left) < quorum:
            verdicts[zone] = False
        else:
            verdicts[zone] = True if len(left) - left.count("") >= quorum else None
    return verdicts


def zone_summary(voters: Sequence[Voter]) -> str:
    """Describe in one line which zone losses the cluster survives, worst first; empty if no voter has a zone."""
    verdicts = survives_zone_loss(voters)
    parts = []
    for verdict, words in ((False, "does NOT survive"), (None, "may not survive"), (True, "survives")):
        if zones := [zone for zone in verdicts if verdicts[zone] is verdict]:
            parts.append(f"{words} the loss of zone {' or '.join(zones)}")
    if parts and (without := [each.name for each in voters if not each.zone]):
        parts.append(f"no zone is set for {', '.join(without)}")
    return "; ".join(parts)


def placement_columns(zones: Sequence[str], priorities: Sequence[int | None]) -> dict[str, list[str]]:
    """Return extra columns for a member table, by heading: zones if any is set, and priorities if they differ."""
    columns = {}
    if any(zones):
        columns["zone"] = [zone or "-" for zone in zones]
    if len(set(priorities) - {None}) > 1:
        columns["priority"] = ["-" if priority is None else str(priority) for priority in priorities]
    return columns
