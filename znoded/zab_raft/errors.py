"""What can be wrong with the data of a member. Each message is for the operator: what is there, what would be right."""

from __future__ import annotations

#: What to do with a member of a cell whose data is damaged.
REPLACE_MEMBER = "remove this member from the cluster, empty its data directory and add it again"
#: The same with a standalone member, and with the only voter of a cell. One of several voters is never restored.
RESTORE_BACKUP = "restore the data directory from a backup"
RESTORE_CLUSTER = "no other voter has the data: start a new cluster from a backup, or recover a learner"


class StorageError(Exception):
    """The data directory cannot be used."""


class DirectoryError(StorageError):
    """It belongs to another member, cell or process, or its meta file is damaged."""


class FileDamaged(DirectoryError):
    """One of its small files, such as `meta`, is damaged or missing."""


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


class CellAbandoned(StorageError):
    """The cell that the data belongs to was given up, and went on from one member as another cell."""


class BackupExists(CheckpointFailed):
    """The directory that a backup would make is there already."""
