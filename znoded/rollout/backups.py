"""Names the backups that a roll-out takes before an upgrade, so that none is overwritten."""

from __future__ import annotations

from collections.abc import Collection

LATEST = "before-upgrade.backup"


def kept_name(existing: Collection[str], stamp: str) -> str:
    """Return the unused name to which LATEST is moved before a new backup takes its place."""
    name, number = f"before-upgrade-{stamp}.backup", 1
    while name in existing:
        number += 1
        name = f"before-upgrade-{stamp}-{number}.backup"
    return name
