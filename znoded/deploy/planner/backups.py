"""Names the backups that a roll-out takes before an upgrade, so that none is overwritten."""

from __future__ import annotations

from collections.abc import Collection

LATEST = "before-upgrade.backup"


def kept_name(existing: Collection[str], stamp: str) -> str:
    """Return an unused, timestamped file name for the previous backup, so that a new one does not overwrite it."""
    name, number = f"before-upgrade-{stamp}.backup", 1
    while name in existing:
        number += 1
        name = f"before-upgrade-{stamp}-{number}.backup"
    return name
