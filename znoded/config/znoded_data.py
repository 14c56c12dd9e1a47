"""Inspects an existing data directory while the configuration is loaded. `zab_raft.storage` owns its format."""

from __future__ import annotations

import os

from znoded.common.volume import contents_of

#: The glob for the members' configuration files in the directory of `znoded serve --members`.
MEMBER_FILES = "member-*/member.toml"
_MAX_META_BYTES = 4096


def is_znoded_directory(path: str) -> bool:
    """Return whether a znoded server has ever been started on this data directory."""
    return os.path.isfile(os.path.join(path, "meta"))


def is_cluster_directory(path: str) -> bool:
    """Return whether the data directory belongs to a cluster member, and so cannot be used standalone."""
    try:
        with open(os.path.join(path, "meta"), "rb") as file:
            return b"\nincarnation " in file.read(_MAX_META_BYTES)
    except (OSError, ValueError):
        return False


def holds_its_log(path: str) -> bool:
    """Return whether the write-ahead log is already in the data directory, where it stays regardless of `log.dir`."""
    try:
        return bool(contents_of(os.path.join(path, "log")))
    except OSError:
        return False
