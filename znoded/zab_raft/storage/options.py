"""Where and how a replica keeps what it has."""

from __future__ import annotations

import os
import shlex
from dataclasses import dataclass

BACKLOG_CHECKPOINTS = 8


@dataclass(frozen=True, slots=True)
class StorageOptions:
    """Where and how a replica keeps its data.

    A checkpoint begins every `checkpoint_interval_ms`, or as soon as `checkpoint_bytes` have changed.
    """

    data_dir: str
    member: int = 1
    segment_bytes: int = 16 << 20
    checkpoint_interval_ms: int = 5_000
    checkpoint_bytes: int = 16 << 20
    #: None: the log is in the data directory, or where that says.
    log_dir: str | None = None
    min_backlog_limit_bytes: int = 128 << 20
    #: Writes stop when so much waits in memory for a checkpoint. One begins at a quarter of it.
    unstored_limit_bytes: int = 128 << 20

    @property
    def recover_command(self) -> str:
        """The command that shows what is left in the data directory."""
        log_option = ["--log-dir", os.path.abspath(self.log_dir)] if self.log_dir else []
        return shlex.join(["znoded", "recover", os.path.abspath(self.data_dir), *log_option])

    @property
    def backlog_limit_bytes(self) -> int:
        """Writes stop when the log after the checkpoint is so long."""
        return max(self.min_backlog_limit_bytes, BACKLOG_CHECKPOINTS * self.checkpoint_bytes)
