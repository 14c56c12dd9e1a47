"""What can be wrong with the data of a member. Each message is for the operator: what is there, what would be right."""

from __future__ import annotations


class StorageError(Exception):
    """The data directory cannot be used."""


class DirectoryError(StorageError):
    """It belongs to another member, cluster or process, or its meta file is damaged."""


class DirectoryLocked(DirectoryError):
    """Another process has it."""


class FileDamaged(DirectoryError):
    """One of its small files, such as `meta`, is damaged or missing."""


class Excluded(StorageError):
    """The member must not take part with these files. It can rejoin its cluster under a new raft id."""


class IsCopy(StorageError):
    """The directory is a copy, and its original runs."""


class FilesChanged(StorageError):
    """Other files have appeared under the running member, as when a volume is mounted. It has to start again."""


class StateDiverged(StorageError):
    """The member's state differs from that of the majority. Its next start takes the leader's."""


class LogDamaged(StorageError):
    """The log does not hold what was made durable. The message names the file and the offset in bytes."""


class CheckpointFailed(StorageError):
    """The checkpoint could not be opened or an increment not be stored, most often for a full disk.

    The last increment is still there; the next one must hold these changes too.
    """


class CheckpointDamaged(CheckpointFailed):
    """The checkpoint does not hold what was made durable. The message names the file."""


class DiskFull(StorageError):
    """There is no room for the next segment of the log. Nothing was written; the same call may be made again."""


class ClusterAbandoned(StorageError):
    """The cluster that the data belongs to was given up, and went on from one member as another cluster."""


class BackupExists(CheckpointFailed):
    """The directory that a backup would make is there already."""
