"""A member that was removed and then added again comes back with its old data directory.

Its raft id is gone for good, so no quorum counts on anything in that directory. The directory becomes a seed: the next
start joins under the new raft id, and moves the old state to `unused-seed-N`. Its `standing` stays, and keeps it from
starting a cluster of its own with that state.
"""

from __future__ import annotations

import os
from contextlib import closing, suppress

from znoded.zab_raft.membership.standing import Standing, has_been_member, write_standing
from znoded.zab_raft.replica import repair
from znoded.zab_raft.storage.directory import DataDirectory, Origin


def give_up_identity(data_dir: str) -> None:
    """Turn the directory of a stopped, removed member into a seed. Raises StorageError or OSError."""
    with closing(DataDirectory.existing(data_dir)) as directory:
        if not has_been_member(data_dir):
            write_standing(directory, Standing("", 0, ()))
        with suppress(FileNotFoundError):  # an unfinished repair belongs to the old raft id
            directory.files.remove(os.path.join(directory.path, repair.FILE_NAME))
        directory.renew(directory.meta.member, standalone=False, seed=Origin.RESTORE)
