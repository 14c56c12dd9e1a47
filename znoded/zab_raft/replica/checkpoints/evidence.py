"""Keeps a copy of a diverged state in `DATA/diverged/`, where the repair leaves it alone.

There are at most two: the first one, which is closest to the cause, and the latest.
"""

from __future__ import annotations

import os
import shutil

from znoded.zab_raft.errors import CheckpointFailed
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.seed import copy_checkpoint

FOLDER = "diverged"
#: The repair needs room for the old checkpoint and for the leader's.
FREE_SPACE_SHARE = 1 / 4


def keep_evidence(directory: DataDirectory, store: Checkpoint) -> str:
    """Copy the checkpoint. Returns a sentence for the operator: where the copy is, or why there is none. Blocks."""
    folder = os.path.join(directory.path, FOLDER)
    first, latest, partial = (os.path.join(folder, name) for name in ("first", "latest", "partial"))
    path = latest if os.path.exists(first) else first
    try:
        directory.files.make_directory(folder)
        shutil.rmtree(partial, ignore_errors=True)
        size_bytes = store.used_bytes()
        if size_bytes > FREE_SPACE_SHARE * shutil.disk_usage(folder).free:
            return f"its state is not kept: {size_bytes} bytes are more than a quarter of the free disk space"
        shutil.rmtree(path, ignore_errors=True)
        copy_checkpoint(directory, store, partial)
        directory.files.rename(partial, path)
        directory.files.sync_directory(folder)
    except (CheckpointFailed, OSError) as error:
        return f"its state is not kept: {error}"
    return f"its state is kept in {path}, which `znoded alarms compare` compares with a backup"
