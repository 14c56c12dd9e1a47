"""Planted bugs in bootstrap, repair, recovery and the handling of copies, each with the scenario that finds it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from tests.simulation.planted_in_proxies import Plant
from znoded.tree.jumps import Jumps
from znoded.zab_raft.core.leadership import Leadership
from znoded.zab_raft.core.raft import Raft
from znoded.zab_raft.errors import ClusterAbandoned
from znoded.zab_raft.membership.standing import Standing
from znoded.zab_raft.peers import bootstrap, holders, join
from znoded.zab_raft.peers.bootstrap import Table
from znoded.zab_raft.peers.incarnations import Incarnations
from znoded.zab_raft.peers.placement import Placement
from znoded.zab_raft.replica import replica
from znoded.zab_raft.replica.members.bindings import Binder
from znoded.zab_raft.replica.members.cluster_state import ClusterState
from znoded.zab_raft.replica.members.rollbacks import RollbackGuard
from znoded.zab_raft.replica.peer_events import PeerEvents
from znoded.zab_raft.replica.startup import facts


def _gives(value: object) -> Callable[[Any], Any]:
    return lambda _original: lambda *_arguments: value


def _who_may_vote_is_not_replicated() -> list[Plant]:
    return [(Binder, "check_join", _gives("")), (Incarnations, "bind", _gives(None))]


def _given_up_members_forget() -> list[Plant]:
    def change(note: Any) -> Any:
        return lambda directory, error: None if isinstance(error, ClusterAbandoned) else note(directory, error)

    return [(replica, "note_failure", change)]


def _a_stale_file_prevents_a_repair() -> list[Plant]:
    return [(facts, "read_standing", _gives(None))]


def _a_stale_file_discards_the_only_copy() -> list[Plant]:
    return _a_stale_file_prevents_a_repair()


def _a_sole_voter_founds_at_once() -> list[Plant]:
    return [(join, "LISTEN_S", lambda _: 0.0)]


def _a_repair_deadlocks_two_voters() -> list[Plant]:
    return [(Standing, "partner", _gives(None))]


def _the_highest_zxid_wins_among_all_seeds() -> list[Plant]:
    return [(bootstrap, "_have_diverged", _gives(False))]


def _a_late_seed_is_set_aside() -> list[Plant]:
    return [(ClusterState, "would_lose", _gives(False))]


def _a_removed_member_founds_a_cluster() -> list[Plant]:
    def change(answer: Any) -> Any:
        return property(lambda table: answer.fget(table._replace(was_member=False)))

    return [(Table, "response", change)]


def _zxids_continue_after_a_restore() -> list[Plant]:
    return [(Jumps, "after_loss", lambda _: lambda jumps, zxid, _now_us: (zxid + 1, jumps))]


def _watches_miss_a_restore() -> list[Plant]:
    return [(Jumps, "precedes_loss", _gives(False))]


def _a_second_process_displaces_the_first() -> list[Plant]:
    return [(holders.Holders, "is_rival", _gives(False))]


def _a_silent_process_keeps_its_id() -> list[Plant]:
    return [(holders, "SILENT_S", lambda _: float("inf"))]


def _a_copy_ignores_its_original() -> list[Plant]:
    return [(PeerEvents, "original_answers", _gives(None))]


def _a_copy_dials_the_membership() -> list[Plant]:
    def change(addresses: Any) -> Any:
        return lambda own, number, recorded, announced: [recorded, *addresses(own, number, "", announced)]

    return [(Placement, "addresses", change)]


def _a_moved_member_never_dials() -> list[Plant]:
    return [(Placement, "probed", lambda _: lambda _own, found_itself: None)]


def _a_started_voter_does_not_wait() -> list[Plant]:
    return [(RollbackGuard, "_has_all_lineages", _gives(True))]


def _old_data_stands_for_election() -> list[Plant]:
    return [(Raft, "lacks_known_commit", lambda _: False)]


def _a_rolled_back_majority_gives_up_its_ids() -> list[Plant]:
    return [(Leadership, "forget_match", _gives(None))]


IN_OPERATIONS: dict[Callable[[], list[Plant]], str] = {
    _who_may_vote_is_not_replicated: "wiped-member-meets-a-stranger",
    _given_up_members_forget: "given-up-members-restart",
    _a_stale_file_prevents_a_repair: "damage-after-growing",
    _a_stale_file_discards_the_only_copy: "damage-after-shrinking",
    _a_sole_voter_founds_at_once: "wiped-founder-lists-only-itself",
    _a_repair_deadlocks_two_voters: "damage-at-one-of-two-voters",
    _the_highest_zxid_wins_among_all_seeds: "growth-beside-a-rehearsal",
    _a_late_seed_is_set_aside: "newest-backup-at-a-late-observer",
    _a_removed_member_founds_a_cluster: "rejoining-member-is-left-alone",
    _zxids_continue_after_a_restore: "older-backup-after-a-newer-one",
    _watches_miss_a_restore: "older-backup-after-a-newer-one",
    _a_second_process_displaces_the_first: "second-processes",
    _a_silent_process_keeps_its_id: "restart-behind-half-open-connections",
    _a_copy_ignores_its_original: "copied-cluster-beside-a-member-that-is-down",
    _a_copy_dials_the_membership: "copied-cluster-beside-a-member-that-is-down",
    _a_moved_member_never_dials: "new-addresses",
    _a_started_voter_does_not_wait: "only-a-learner-has-the-writes",
    _old_data_stands_for_election: "only-a-learner-has-the-writes",
    _a_rolled_back_majority_gives_up_its_ids: "rolled-back-followers",
}
