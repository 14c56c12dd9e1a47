"""Chooses the next startup action from the data directory, the configuration and the peers' responses. Pure.

`docs/internals/start.md` has the diagram, and explains what each refusal protects.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple


class Kind(Enum):
    """The kind of data directory that startup has found."""

    #: The directory has no readable `meta` file.
    UNKNOWN = auto()
    UNFINISHED_SEED = auto()
    #: The directory of a cluster member that has not joined yet.
    EMPTY = auto()
    #: The directory of a standalone server that has not begun its log.
    EMPTY_STANDALONE = auto()
    SEED = auto()
    #: The directory's log and checkpoint are being removed.
    DISCARDED = auto()
    STANDALONE = auto()
    MEMBER = auto()
    UNFINISHED_RECOVERY = auto()


class Phase(Enum):
    """How far startup has read the data directory, and so which of the `Facts` about it are known yet."""

    #: The `meta` and `standing` files are read. Nothing is changed yet.
    LOCKED = auto()
    #: Startup has checked whether the directory is unused, where that matters.
    INSPECTED = auto()
    #: The log's location and the `repair` file are read.
    OPEN = auto()
    #: The checkpoint and the `renewals` file are read.
    LOADED = auto()
    #: The seed is loaded into memory, and assigned to this member.
    SEEDED = auto()
    #: The files are ignored, and stay untouched until the cluster accepts the member.
    REJOINING = auto()


class Pending(Enum):
    """What this start must do about damage or a failure that an earlier run recorded in the file `repair`."""

    NOTHING = auto()
    #: The files are intact again, as when a volume was missing.
    NEEDLESS_REPAIR = auto()
    REPAIR = auto()
    REPAIR_WITHOUT_VOTE = auto()
    DISCARDING = auto()
    EXCLUSION = auto()
    #: Version 0.5 excluded the member for having committed entries that its cluster lacks.
    CONFLICT = auto()


class Damage(Enum):
    """Which part of the data directory startup found unreadable."""

    NONE = auto()
    SMALL_FILE = auto()
    #: The log or the checkpoint, but term and vote can be salvaged.
    DATA = auto()
    DATA_AND_VOTE = auto()


class Answers(Enum):
    """What a starting member has learned from its peers, such as that no cluster exists yet, or that it may join."""

    NONE = auto()
    NO_CLUSTER = auto()
    WELCOME = auto()
    #: Another live process holds this member's id.
    ORIGINAL_ANSWERS = auto()


class Facts(NamedTuple):
    """What startup knows so far about the configuration, the data directory and the peers. The input of `decide`."""

    #: The configuration lists no members.
    standalone: bool
    lists_others: bool = False
    #: The configuration has `[migrate]`, so the data is ZooKeeper's.
    migrates: bool = False
    kind: Kind = Kind.UNKNOWN
    #: The member numbers in `meta` and in the configuration differ.
    has_other_number: bool = False
    #: The directory is or was in a cluster, or has met one.
    has_standing: bool = False
    has_other_voters: bool = False
    #: The directory never voted in a multi-member cluster, and never stored a client's write.
    is_unused: bool = False
    #: A parent or child directory is a data directory. After INSPECT: only if that one is used and this one is not.
    has_neighbour: bool = False
    phase: Phase = Phase.LOCKED
    pending: Pending = Pending.NOTHING
    damage: Damage = Damage.NONE
    peers: Answers = Answers.NONE


class Action(Enum):
    """A step for `Startup` to perform. The STOP and REFUSE actions abort the start with an error."""

    INSPECT = auto()
    RELEASE_UNUSED = auto()
    OPEN = auto()
    CANCEL_REPAIR = auto()
    BEGIN_REPAIR = auto()
    DISCARD_DAMAGED = auto()
    LOAD = auto()
    CLEAR = auto()
    TAKE_OVER = auto()
    RENUMBER = auto()
    READ_SEED = auto()
    REJOIN = auto()
    ASK_PEERS = auto()
    SET_SEED_ASIDE = auto()
    SET_FILES_ASIDE = auto()
    BOOTSTRAP_FROM_SEED = auto()
    ENTER_CLUSTER = auto()
    RUN = auto()
    STOP_FOR_REPAIR = auto()
    STOP_AS_COPY = auto()
    REFUSE_UNFINISHED_SEED = auto()
    REFUSE_UNFINISHED_RECOVERY = auto()
    REFUSE_OTHER_NUMBER = auto()
    REFUSE_MEMBER_ALONE = auto()
    REFUSE_JOINER_ALONE = auto()
    REFUSE_DAMAGED_SEED = auto()
    REFUSE_ONLY_COPY = auto()
    REFUSE_CONFLICT = auto()
    REFUSE_NEIGHBOUR = auto()


def decide(facts: Facts) -> Action:
    """Return the next startup step for these facts. Call again after each, until it is RUN or aborts the start."""
    if facts.phase is Phase.REJOINING:
        return Action.SET_FILES_ASIDE if facts.peers is Answers.WELCOME else Action.ASK_PEERS
    if facts.damage is not Damage.NONE:
        return _after_damage(facts)
    if facts.phase in (Phase.LOCKED, Phase.INSPECTED):
        return _when_locked(facts)
    if facts.phase is Phase.OPEN:
        return _when_open(facts)
    if facts.phase is Phase.LOADED:
        return _when_loaded(facts)
    if facts.standalone or facts.peers is Answers.NO_CLUSTER:
        return Action.REFUSE_NEIGHBOUR if facts.has_neighbour else Action.BOOTSTRAP_FROM_SEED
    return Action.SET_SEED_ASIDE if facts.peers is Answers.WELCOME else Action.ASK_PEERS


def _after_damage(facts: Facts) -> Action:
    if not facts.standalone and facts.kind in (Kind.SEED, Kind.DISCARDED, Kind.STANDALONE, Kind.EMPTY_STANDALONE):
        return Action.REFUSE_DAMAGED_SEED  # this may be the only copy of the data
    if not facts.has_other_voters:
        return Action.REFUSE_ONLY_COPY
    if facts.damage is Damage.DATA and facts.kind is not Kind.EMPTY:
        return Action.STOP_FOR_REPAIR
    return Action.REJOIN


def _when_locked(facts: Facts) -> Action:
    if facts.kind is Kind.UNFINISHED_SEED:
        return Action.REFUSE_UNFINISHED_SEED
    if facts.phase is Phase.LOCKED and (facts.has_neighbour or _changes_role(facts)):
        return Action.INSPECT
    if facts.has_neighbour and (facts.standalone or (facts.kind is Kind.MEMBER and not facts.lists_others)):
        return Action.REFUSE_NEIGHBOUR  # any other member may have a cluster to join
    if facts.is_unused and _changes_role(facts) and (facts.kind is Kind.MEMBER or facts.migrates):
        return Action.RELEASE_UNUSED
    if facts.kind is Kind.MEMBER and facts.standalone:
        return Action.REFUSE_MEMBER_ALONE
    if facts.kind is Kind.MEMBER and facts.has_other_number:
        return Action.REFUSE_OTHER_NUMBER
    return Action.OPEN


def _changes_role(facts: Facts) -> bool:
    """Return whether the member was reconfigured: renumbered, switched to or from standalone, or given first peers."""
    if facts.kind is not Kind.MEMBER:
        return facts.kind in (Kind.STANDALONE, Kind.SEED) and not facts.standalone
    is_one_of_several = facts.has_standing and facts.has_other_voters
    return facts.standalone or facts.has_other_number or (facts.lists_others and not is_one_of_several)


def _when_open(facts: Facts) -> Action:
    if facts.pending in (Pending.REPAIR, Pending.REPAIR_WITHOUT_VOTE) and not facts.has_other_voters:
        return Action.REFUSE_ONLY_COPY
    return {
        Pending.NOTHING: Action.LOAD,
        Pending.NEEDLESS_REPAIR: Action.CANCEL_REPAIR,
        Pending.REPAIR: Action.BEGIN_REPAIR,
        Pending.REPAIR_WITHOUT_VOTE: Action.REJOIN,
        Pending.DISCARDING: Action.DISCARD_DAMAGED,
        Pending.EXCLUSION: Action.REJOIN,
        Pending.CONFLICT: Action.REFUSE_CONFLICT,
    }[facts.pending]


def _when_loaded(facts: Facts) -> Action:
    kind = facts.kind
    if facts.standalone and facts.has_standing:
        return Action.REFUSE_JOINER_ALONE
    if kind is Kind.UNFINISHED_RECOVERY:
        return Action.REFUSE_UNFINISHED_RECOVERY
    if kind is Kind.DISCARDED:
        return Action.CLEAR
    if kind is Kind.SEED or (kind is Kind.STANDALONE and not facts.standalone):
        return Action.READ_SEED
    if kind is Kind.EMPTY_STANDALONE and (facts.has_other_number or not facts.standalone):
        return Action.TAKE_OVER
    if kind is Kind.EMPTY and (facts.has_other_number or facts.standalone):
        return Action.TAKE_OVER
    if kind is Kind.STANDALONE and facts.has_other_number:
        return Action.RENUMBER
    if kind is Kind.EMPTY and facts.has_neighbour and facts.peers is Answers.NO_CLUSTER:
        return Action.REFUSE_NEIGHBOUR
    if kind is Kind.EMPTY:
        return Action.ENTER_CLUSTER if facts.peers in (Answers.NO_CLUSTER, Answers.WELCOME) else Action.ASK_PEERS
    if kind is Kind.MEMBER and facts.peers is Answers.ORIGINAL_ANSWERS:
        return Action.STOP_AS_COPY
    return Action.RUN
