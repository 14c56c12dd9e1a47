"""Finds out what startup needs to know about a data directory: what it holds, any damage, and if other voters exist."""

from __future__ import annotations

import os

from znoded.zab_raft.errors import FileDamaged, StorageError
from znoded.zab_raft.membership.standing import read_standing
from znoded.zab_raft.replica.options import ReplicaOptions
from znoded.zab_raft.replica.recovery.repair import NO_PROMISES, Repair, Stage, is_intact
from znoded.zab_raft.replica.startup.decision import Damage, Kind, Pending
from znoded.zab_raft.storage.directory import UNFINISHED_SEED, DataDirectory, Meta, Origin
from znoded.zab_raft.storage.salvage import salvage


def kind_of(path: str, meta: Meta | None, has_checkpoint: bool = False) -> Kind:
    """Classify a data directory. A format 1 backup looks like a standalone one with a checkpoint but no log."""
    if meta is None:
        return Kind.UNFINISHED_SEED if os.path.exists(os.path.join(path, UNFINISHED_SEED)) else Kind.UNKNOWN
    if meta.seed:
        return Kind.DISCARDED if meta.seed is Origin.SET_ASIDE else Kind.SEED
    if not meta.standalone:
        return Kind.MEMBER if meta.cell else Kind.EMPTY
    if meta.initialised:
        return Kind.STANDALONE
    return Kind.SEED if has_checkpoint else Kind.EMPTY_STANDALONE


def pending_of(directory: DataDirectory, repair: Repair | None) -> Pending:
    """Return the next step of a damaged member's recorded `repair`, if any. The damaged files are checked again."""
    if repair is None or repair.stage is Stage.REFILLING:
        return Pending.NOTHING
    if repair.stage is Stage.EXCLUDED:
        return Pending.CONFLICT if repair.is_conflict else Pending.EXCLUSION
    if repair.stage is Stage.DISCARDING:
        return Pending.DISCARDING
    if repair.stage is Stage.DAMAGED and is_intact(directory):
        return Pending.NEEDLESS_REPAIR if repair.promises == NO_PROMISES else Pending.NOTHING
    return Pending.REPAIR if salvage(directory.log_path) else Pending.REPAIR_WITHOUT_VOTE


def damage_of(directory: DataDirectory, error: StorageError) -> Damage:
    """Classify the damage behind a read error, checking whether the term and vote can be salvaged."""
    if isinstance(error, FileDamaged):
        return Damage.SMALL_FILE
    return Damage.DATA if salvage(directory.log_path) else Damage.DATA_AND_VOTE


def has_other_voters(options: ReplicaOptions, cluster: str | None) -> bool:
    """Return whether there are other voters, as last recorded on disk for this `cluster` id, or else as configured."""
    if options.standalone:
        return False
    if (standing := read_standing(options.storage.data_dir, cluster)) and standing.cell:
        return bool(standing.other_voters)
    return bool(options.membership.voters - {options.membership.raft_id(options.storage.member)})
