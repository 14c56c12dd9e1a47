"""The notices in /zookeeper/moves, which say where a tenant is."""

from __future__ import annotations

from typing import Any

from znoded.tree.moves.state import NOTICES, Phase

ROOT = NOTICES.decode()
_PHASES = {
    Phase.FROZEN: "frozen for a move to {peer}",
    Phase.RELEASED: "released to {peer}; the move is unfinished",
    Phase.PURGING: "moved to {peer}; the old data is being removed",
    Phase.AWAY: "moved to {peer}",
    Phase.INCOMING: "being copied from {peer}",
    Phase.DISCARDING: "the move from {peer} was aborted; its copy is being removed",
}


def is_notice(value: Any) -> bool:
    """Whether a JSON value is the notice of an unsettled tenant. Before the first move, anybody can write there."""
    return isinstance(value, dict) and str(value.get("phase")) in _PHASES and isinstance(value.get("peer"), str)


def described(notice: dict[str, Any]) -> str:
    """Where the tenant is."""
    return _PHASES[notice["phase"]].format(peer=notice["peer"])
