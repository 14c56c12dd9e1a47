"""The searches of the models: their bounds, the rule or assumption that each takes out, and the expected result."""

from __future__ import annotations

from functools import partial
from typing import NamedTuple


class Check(NamedTuple):
    """`defines` are macros of the `model`. Without `violates`, the search must be complete and find nothing."""

    defines: str
    violates: str = ""
    is_large: bool = False
    model: str = "voters"


copies = partial(Check, model="copies")
numbers = partial(Check, model="numbers")
rollbacks = partial(Check, model="rollbacks")

LOST_WRITE = "no_acknowledged_write_is_lost"
TWO_CLUSTERS = "one_cluster_is_writable"
TURNS = "processes_do_not_take_turns"

# Sets of members are bit masks: FOUNDERS=7 is the first three.
GROW_TO_FIVE = "N=5 FOUNDERS=7 ONLY_GROW CHANGES=1 WIPES=1"
ONE_TO_THREE = "N=3 FOUNDERS=1 CHANGES=1 WIPES=1 DAMAGES=1"
TWO_VOTERS = "N=3 FOUNDERS=3 CHANGES=1 DAMAGES=1"
RECOVER = "N=3 RECOVERIES=1 CHANGES=1 WIPES=1"
RECOVER_AND_REPAIR = "N=3 RECOVERIES=1 DAMAGES=1"
HEAL = "N=3 HEALS WIPES=1 LOSSES=1"
TWIN = "N=3 HEALS TWIN WIPES=1"
SEEDS = "N=4 FOUNDERS=7 OBSERVERS=8 SEEDS WIPES=1"

CHECKS = {
    "grow_to_five": Check(GROW_TO_FIVE, is_large=True),
    "five_voters": Check("N=5 CHANGES=1 WIPES=1 ENTRIES=6", is_large=True),
    "resize": Check("N=3 CHANGES=2 WIPES=1", is_large=True),
    "one_to_three": Check(ONE_TO_THREE, is_large=True),
    "two_voters": Check(TWO_VOTERS),
    "two_voters_both_damaged": Check("N=2 DAMAGES=2 CHANGES=1"),
    "two_repairs": Check("N=3 DAMAGES=2 WIPES=1 WRITES=2", is_large=True),
    "demotion": Check("N=3 DEMOTES CHANGES=1 WIPES=1 DAMAGES=1", is_large=True),
    "recover": Check(RECOVER),
    "recover_five": Check("N=5 RECOVERIES=1 WIPES=1"),
    "recover_and_repair": Check(RECOVER_AND_REPAIR),
    "seeds": Check(SEEDS),
    "heal": Check(HEAL),
    "rolling_wipe": Check("N=3 HEALS WIPES=3", is_large=True),
    "heal_and_resize": Check("N=3 HEALS WIPES=1 CHANGES=1"),
    "heal_and_repair": Check("N=3 HEALS WIPES=1 DAMAGES=1"),
    "heal_after_recovery": Check("N=3 HEALS RECOVERIES=1 CHANGES=1"),
    "volume_returns": Check("N=3 HEALS MOUNTS=2 WIPES=1"),
    "twin_elsewhere": Check(TWIN),
    "twin_at_one_address": Check(f"{TWIN} SHARED_ADDRESS"),
    "new_machine": Check(f"{TWIN} NEW_ADDRESS"),
    # A rule is taken out, within the bounds of a search above.
    "wiped_member_meets_newcomers": Check(f"{GROW_TO_FIVE} WIPED=4 NO_BINDINGS", LOST_WRITE),
    "given_up_members_forget": Check("N=3 RECOVERIES=1 GIVEN_UP_IS_FORGOTTEN", TWO_CLUSTERS),
    "repair_trusts_file_of_one": Check(f"{ONE_TO_THREE} REPAIR_BY_FILE", "repair_follows_the_membership"),
    "repair_trusts_file_of_three": Check(f"{RECOVER_AND_REPAIR} REPAIR_BY_FILE", "repair_follows_the_membership"),
    "repair_without_floor": Check(f"{TWO_VOTERS} NO_FLOOR", LOST_WRITE),
    "two_voters_deadlock": Check(f"{TWO_VOTERS} NO_PARTNER", "repair_does_not_deadlock"),
    "partner_needs_no_log": Check(f"{TWO_VOTERS} PARTNER_FROM_NOTHING", LOST_WRITE),
    "rehearsal_outranks_real_data": Check(f"{SEEDS} HIGHEST_SEED_WINS", LOST_WRITE),
    "copy_outranks_real_data": Check(f"{SEEDS} STANDALONES_ARE_RANKED", LOST_WRITE),
    "late_seed_is_set_aside": Check(f"{SEEDS} LATE_SEED_JOINS", "newest_seed_is_kept"),
    "zxids_do_not_jump": Check(f"{RECOVER} NO_JUMP", "tokens_only_grow"),
    "last_copy_is_set_aside": Check(f"{HEAL} SET_ASIDE_AT_ONCE", "last_copy_is_kept"),
    "rolling_wipe_bootstraps": Check(
        "N=3 HEALS WIPES=3 MEETING_IS_FORGOTTEN", "known_cluster_is_not_bootstrapped_again"
    ),
    "twin_evicts_from_elsewhere": Check(f"{TWIN} ANY_ADDRESS", TURNS),
    "old_machine_evicts_the_new_one": Check(f"{TWIN} NEW_ADDRESS OLD_ADDRESS_RETURNS", TURNS),
    "twin_evicts_a_connected_member": Check(f"{TWIN} SHARED_ADDRESS EVICTS_CONNECTED", TURNS),
    # An assumption is taken out: these are limits of the product.
    "all_founders_wiped": Check(f"{ONE_TO_THREE} FOUNDERS_ALL_WIPED", TWO_CLUSTERS),
    "survivor_unreachable": Check("N=3 RECOVERIES=1 SURVIVOR_UNREACHABLE", TWO_CLUSTERS),
    # In the small models, each complete search is followed by those that take a rule out of it.
    "single_copy": copies("SINGLE"),
    "rival_displaces_the_holder": copies("SINGLE LAST_CALLER_WINS", "holder_keeps_its_id"),
    "rival_is_believed": copies("SINGLE RIVAL_IS_BELIEVED", "rival_changes_no_standing"),
    "copy_does_not_probe": copies("SINGLE NO_PROBE", "copy_yields_to_its_original"),
    "copied_cluster": copies(""),
    "copies_move_one_by_one": copies("SINGLE_MOVES"),
    "copies_forget_their_move": copies("SINGLE_MOVES MOVE_IS_FORGOTTEN", "copied_cluster_stays_apart"),
    "copies_dial_the_membership": copies("DIALS_MEMBERSHIP", "copied_cluster_stays_apart"),
    "restored_pair": rollbacks("RESTORED=3"),
    "restored_pair_outvotes": rollbacks("RESTORED=3 NO_FLOOR", LOST_WRITE),
    "floor_has_no_term": rollbacks("RESTORED=3 FLOOR_IS_AN_INDEX", LOST_WRITE),
    "deposed_leader_is_followed": rollbacks("RESTORED=1 ENTRIES=2 KEEPS_OLD_TERM", "commits_form_one_history"),
    "restarts": rollbacks("RESTARTS=2"),
    "floor_is_uncommitted": rollbacks("RESTARTS=2 FLOOR_IS_LOG_END", "a_quorum_can_elect"),
    "noticed_rollback": rollbacks("RESTORED=1 NOTICES"),
    "needed_follower_gives_up": rollbacks("RESTORED=1 NOTICES ALWAYS_NEW_ID", "a_quorum_can_elect"),
    "conflict": rollbacks("RESTORED=3 UNSEEN ENTRIES=2"),
    "leader_wins_a_conflict": rollbacks("RESTORED=3 UNSEEN ENTRIES=2 LEADER_WINS", "committed_entries_are_kept"),
    "wrong_numbers": numbers(""),
    "number_is_final": numbers("NUMBER_IS_FINAL", "refusal_protects_something"),
    "voter_is_renumbered": numbers("VOTE_IS_NOTHING", "elected_cluster_keeps_its_quorum"),
    "write_is_renumbered": numbers("WRITE_IS_NOTHING", LOST_WRITE),
    "renumbered_keeps_incarnation": numbers("KEEPS_INCARNATION", LOST_WRITE),
    # An assumption is taken out: these are limits of the product.
    "term_is_rolled_back": rollbacks("RESTORED=1 ENTRIES=2 ANY_TERM", "commits_form_one_history"),
}
