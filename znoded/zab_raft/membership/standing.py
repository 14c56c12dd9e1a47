"""The file `DATA/standing`, which tells a member who the other voters are if its checkpoint or log is unreadable.

It is rewritten whenever an applied entry changes its contents, before the member acts on that entry. If the file
exists, the data directory has been in a cluster or in contact with one, even if the file `meta` does not say so.
"""

from __future__ import annotations

import json
import os
from contextlib import suppress
from typing import NamedTuple

from twisted.logger import Logger

from znoded.common.feature_level import Level
from znoded.zab_raft.core.messages import NO_FLOOR, NOBODY, LogEnd, Partner
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.raft import Role
from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.files import read_checked, with_checksum

FILE_NAME = "standing"
_HEAD = b"znoded standing\nformat 1\n"
ALL_TERMS = 1 << 62

_log = Logger()


class Standing(NamedTuple):
    """Who the other voters of cluster `cell` were at log index `at`. A member with damaged data starts from this.

    The `pair_*` fields are for a cluster of exactly two voters. There every commit needs both, so either can repair the
    other. That holds for the entries after `pair_committed`, up to the term `pair_term`: the last that one of the two
    was seen to lead, or 0. From feature level 5, `pair_term` is `ALL_TERMS`, which saves a write per term; the member
    resets it before it stores entries from any other leader.
    """

    cell: str
    at: int
    other_voters: tuple[int, ...]
    pair_term: int = 0
    pair_committed: LogEnd = NO_FLOOR

    def partner(self, floor: LogEnd) -> Partner | None:
        """In a cluster of two, return the other voter if it is certain to have all that this member's log committed.

        `floor` is the last entry of that log, which was discarded as damaged. Otherwise return None.
        """
        if not self.pair_term or floor > LogEnd(self.pair_term + 1, 0):
            return None
        return Partner(self.other_voters[0], self.pair_committed)


#: The record of an empty member that has contacted a cluster, but not joined it.
OUTSIDE = Standing("", 0, ())


def has_been_member(path: str) -> bool:
    """Return whether this data directory has ever been in a cluster, or in contact with one."""
    return os.path.exists(os.path.join(path, FILE_NAME))


def read_standing(path: str, cell: str | None) -> Standing | None:
    """Read the voters recorded in `DATA/standing`. None if missing, corrupt, or not of cluster `cell` (if given)."""
    try:
        text = read_checked(os.path.join(path, FILE_NAME), _HEAD)
    except DirectoryError:
        return None
    if text is None:
        return None
    its_cell, at, other_voters, pair_term, pair_committed = json.loads(text)
    standing = Standing(its_cell, at, tuple(other_voters), pair_term, LogEnd(*pair_committed))
    return standing if cell in (None, its_cell) else None


def write_standing(directory: DataDirectory, standing: Standing) -> None:
    """Durably replace `DATA/standing`, the file that records the other voters. Raises OSError."""
    content = with_checksum(_HEAD + json.dumps(standing).encode() + b"\n")
    directory.files.replace(os.path.join(directory.path, FILE_NAME), content)


class StandingRecorder:
    """Keeps the list of the other voters in `DATA/standing` up to date, for a later start with damaged data."""

    def __init__(self, directory: DataDirectory) -> None:
        self._directory = directory
        self._stored = read_standing(directory.path, directory.meta.cell)

    def note(self, node: Node, leads: bool) -> None:
        """Write the current voters to `DATA/standing` if it is outdated. Raises OSError if a stale file remains."""
        stored, configuration = self._stored, node.configuration
        meta = self._directory.meta
        if meta.standalone or not configuration.members or (stored and node.durably_applied_index < stored.at):
            if stored and stored.pair_term and node.leader not in (NOBODY, node.id, *stored.other_voters):
                self._store(stored._replace(pair_term=0))
            return
        pair_term = ALL_TERMS if meta.level >= Level.HEALING else node.term
        others = tuple(sorted(configuration.all_voters - {node.id}))
        standing = Standing(meta.cell, node.durably_applied_index, others)
        if len(others) == 1 and node.id in configuration.voters and not configuration.joint:
            if leads or node.leader == others[0]:
                standing = standing._replace(pair_term=pair_term, pair_committed=node.committed_end)
            elif stored and stored.other_voters == others and node.leader in (NOBODY, node.id):
                if not stored.pair_term or node.role is not Role.LEADER or node.has_unapplied_change:
                    return
                standing = stored._replace(pair_term=pair_term)  # before the first entry of the term is stored
        if not stored or (stored.other_voters, stored.pair_term) != (others, standing.pair_term):
            self._store(standing)

    def _store(self, standing: Standing) -> None:
        directory = self._directory
        try:
            write_standing(directory, standing)
        except OSError as error:
            _log.warn("cannot record the membership in {path}: {error}", path=directory.path, error=error)
            self._stored = None
            with suppress(FileNotFoundError):  # remove the stale record, which works even on a full disk
                directory.files.remove(os.path.join(directory.path, FILE_NAME))
                directory.files.sync_directory(directory.path)
        else:
            self._stored = standing
