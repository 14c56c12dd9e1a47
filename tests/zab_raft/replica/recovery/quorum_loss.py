"""Takes the majority from a test cluster, and recovers the remaining member."""

from __future__ import annotations

from pathlib import Path

from tests.zab_raft.replica.harness import Cell, TestMember
from tests.zab_raft.replica.journal import CellJournal
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.replica.recovery.quorum_loss import Initiator, QuorumLossRecovery
from znoded.zab_raft.replica.recovery.records import Renewal
from znoded.zab_raft.storage.files import Files

BY = Initiator("2026-01-02T03:04:05+00:00", "host", "operator", "1.0")


def survivor(directory: Path, files: Files | None = None) -> QuorumLossRecovery:
    return QuorumLossRecovery(str(directory), CellJournal(Configuration), files)


def recover(directory: Path, files: Files | None = None) -> Renewal:
    opened = survivor(directory, files)
    try:
        return opened.begin_new_cluster(BY)
    finally:
        opened.close()


def lose_majority(cell: Cell) -> TestMember:
    """Members 1 and 2 are gone for good; 3 is stopped."""
    for number in (1, 2, 3):
        cell[number].cut_power()
    return cell[3]
