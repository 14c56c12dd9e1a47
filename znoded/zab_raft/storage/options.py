"""The settings of a replica's storage."""

from __future__ import annotations

import os
import shlex
from dataclasses import dataclass

BACKLOG_CHECKPOINTS = 8


@dataclass(frozen=True, slots=True)
class StorageOptions:
    """The directories, sizes and intervals of a replica's log and checkpoint.

    A checkpoint begins every `checkpoint_interval_ms`, or as soon as `checkpoint_bytes` have changed.
    """

    data_dir: str
    member: int = 1
    segment_bytes: int = 16 << 20
    checkpoint_interval_ms: int = 5_000
    checkpoint_bytes: int = 16 << 20
    #: A separate directory for the log. None means the location recorded in the data directory, or else that directory.
    log_dir: str | None = None
    min_backlog_limit_bytes: int = 128 << 20
    #: Writes stop when changes that await a checkpoint take this much memory. A checkpoint begins at a quarter of it.
    unstored_limit_bytes: int = 128 << 20

    @property
    def recover_command(self) -> str:
        """The `znoded recover` command line with which an operator can see what data is left in this directory."""
        log_option = ["--log-dir", os.path.abspath(self.log_dir)] if self.log_dir else []
        return shlex.join(["znoded", "recover", os.path.abspath(self.data_dir), *log_option])

    @property
    def backlog_limit_bytes(self) -> int:
        """The size of the log after the checkpoint at which writes stop."""
        return max(self.min_backlog_limit_bytes, BACKLOG_CHECKPOINTS * self.checkpoint_bytes)
