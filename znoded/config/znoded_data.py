"""What reading a configuration needs to know about an existing data directory. `zab_raft.storage` owns its format."""

from __future__ import annotations

import os

from znoded.common.volume import contents_of

#: In the directory of `znoded serve --members`.
MEMBER_FILES = "member-*/member.toml"
_META_BYTES_MOST = 4096


def is_znoded_directory(path: str) -> bool:
    """Whether a member has been started on this data directory."""
    return os.path.isfile(os.path.join(path, "meta"))


def is_cluster_directory(path: str) -> bool:
    """Whether the data directory is that of a cluster member, which cannot run standalone."""
    try:
        with open(os.path.join(path, "meta"), "rb") as file:
            return b"\nincarnation " in file.read(_META_BYTES_MOST)
    except (OSError, ValueError):
        return False


def holds_its_log(path: str) -> bool:
    """Whether the log is already in the data directory, where it stays whatever `log.dir` says."""
    try:
        return bool(contents_of(os.path.join(path, "log")))
    except OSError:
        return False
