"""Exceptions about a member's stored data. Their messages tell the operator what is wrong and how to fix it."""

from __future__ import annotations


class StorageError(Exception):
    """The data directory cannot be used."""


class DirectoryError(StorageError):
    """The data directory belongs to another member, cluster or process, or its `meta` file is damaged."""


class DirectoryLocked(DirectoryError):
    """Another process holds the data directory's lock."""


class FileDamaged(DirectoryError):
    """A small metadata file of the data directory, such as `meta`, is damaged or missing."""


class Excluded(StorageError):
    """The member must not take part in the cluster with its current data. It can rejoin under a new raft id."""


class IsCopy(StorageError):
    """The data directory is a copy, and a member is still running on the original."""


class FilesChanged(StorageError):
    """The data directory's files changed under the running member, as when a volume is mounted. It must restart."""


class StateDiverged(StorageError):
    """The member's state differs from the majority's. The next start replaces it with the leader's state."""


class LogDamaged(StorageError):
    """Synced log data is corrupt or missing. The message names the file and the byte offset."""


class CheckpointFailed(StorageError):
    """Opening or updating the checkpoint failed, most often because the disk is full.

    The previous state is still stored. The next update must include the changes that failed.
    """


class CheckpointDamaged(CheckpointFailed):
    """Synced checkpoint data is corrupt or missing. The message names the file."""


class DiskFull(StorageError):
    """There is no disk space for the next log segment. The write did not take effect, and may be retried."""


class ClusterAbandoned(StorageError):
    """The data belongs to a cluster that `znoded recover` has replaced with a new one, built from a single member."""

    #: The part of the message by which a start recognizes this error in the file `repair`. It must not change.
    PHRASE = "which was given up: `znoded recover`"


class BackupExists(CheckpointFailed):
    """The target directory of a backup already exists."""
