"""Reads the notices in /zookeeper/moves, which say where a moving or moved tenant is."""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any

from kazoo import exceptions

from znoded.cli.connection.kazoo_errors import ERRORS, RequestFailed
from znoded.common.kazoo_types import KazooLike
from znoded.tree.moves.state import NOTICES, Phase

NOTICES_ROOT = NOTICES.decode()
_PHASES = {
    Phase.FROZEN: "frozen for a move to {peer}",
    Phase.RELEASED: "released to {peer}; the move is unfinished",
    Phase.PURGING: "moved to {peer}; the old data is being removed",
    Phase.AWAY: "moved to {peer}",
    Phase.INCOMING: "being copied from {peer}",
    Phase.DISCARDING: "the move from {peer} was aborted; its copy is being removed",
}


def is_notice(value: Any) -> bool:
    """Return whether a JSON value is a valid record of a tenant's move from one cluster to another.

    It may be garbage, since any client can write to the znodes for these records until a move has taken place.
    """
    return isinstance(value, dict) and str(value.get("phase")) in _PHASES and isinstance(value.get("peer"), str)


def notice_text(notice: dict[str, Any]) -> str:
    """Describe the state of a tenant's move in words, such as "moved to PEER"."""
    return _PHASES[notice["phase"]].format(peer=notice["peer"])


def explain_move(client: KazooLike, failed: RequestFailed, chroot: str, timeout_s: float) -> RequestFailed:
    """Return a clearer error if a tenant move caused the failure, or else `failed`, whose path is under `chroot`.

    A server rejects requests to a moving or moved tenant with error codes that usually mean something else.
    """
    kinds = (exceptions.NoAuthError, exceptions.NoNodeError, exceptions.NotReadOnlyCallError)
    tenant = (chroot + failed.path).split("/")[1:2]
    if not isinstance(failed.error, kinds) or not any(tenant):
        return failed
    own_chroot, client.chroot = client.chroot, ""
    try:
        with suppress(ValueError, TypeError, *ERRORS):
            notice = json.loads(client.get_async(f"{NOTICES_ROOT}/{tenant[0]}").get(timeout=timeout_s)[0] or b"")
            is_write = isinstance(failed.error, exceptions.NotReadOnlyCallError)
            if is_notice(notice) and (is_write or notice["phase"] != "frozen"):
                return RequestFailed(failed.path, failed.error, f"tenant {tenant[0]}: {notice_text(notice)}")
    finally:
        client.chroot = own_chroot
    return failed
