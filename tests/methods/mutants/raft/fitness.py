"""The rules by which clients do not notice one sick member."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

FITNESS, METER, RANKING = (f"zab_raft/replica/fitness/{name}.py" for name in ("fitness", "meter", "ranking"))
BACKPRESSURE = "zab_raft/replica/loop/backpressure.py"
HANDOVER = "zab_raft/replica/leadership/handover.py"
NODE, RUNNING = "zab_raft/core/node.py", "zab_raft/replica/running.py"

MUTANTS = [
    Mutant(
        "member-at-its-bound-is-not-behind", "zab_raft/replica/fitness/meter.py", "now_s < self._held_until_s", "False"
    ),
    Mutant("waiting-for-a-commit-is-a-stall", METER, "applied < committed", "applied < node.last_index"),
    Mutant("slow-disks-hang", METER, " + raft.pace.slack_ticks", ""),
    Mutant("slow-leader-hands-over-to-its-like", RANKING, "max(other.fsync_ms, other.commit_ms)", "other.fsync_ms"),
    Mutant("own-fault-is-reported-late", FITNESS, "is_urgent(measured, self.reports[node.id])", "False"),
    Mutant("others-fault-is-judged-late", FITNESS, " or is_urgent(report, self.reports[raft_id])", ""),
    Mutant("majority-is-unfit", RANKING, "fit_voters.pop(raft_id, None)", "pass"),
    Mutant("pace-never-fades", "zab_raft/core/pace.py", "self._idle_ticks > self._max_ticks", "False"),
    Mutant("apply-runs-ahead-without-a-bound", NODE, " and not self._ahead.full", ""),
    Mutant("apply-runs-ahead-of-a-full-disk", RUNNING, " = self.node.applies_ahead", ""),
    Mutant("note-names-unwritten-entries", RUNNING, "node.durably_applied_index", "node.applied_index"),
]

SCRIPTS = "tests/methods/simulation/test_sick_members.py::test_"
#: By the script that has to notice them.
SIMULATED = {
    "clients_do_not_notice_one_sick_member[slow disk-follower]": [
        Mutant("apply-waits-for-the-own-disk", NODE, "self.applies_ahead = True", "self.applies_ahead = False"),
        Mutant("measurements-never-fade", METER, "samples.popleft()", "break"),
    ],
    "clients_do_not_notice_one_sick_member[little CPU-leader]": [
        Mutant("unfit-leader-stays", RUNNING, "self.handover.tick()", "pass"),
        Mutant("samples-keep-step-with-a-quota", METER, "(0.5 + phase)", "1"),
    ],
    "clients_do_not_notice_one_sick_member[far away-leader]": [
        Mutant("distant-leader-stays", RANKING, "min(self.grade, FAR)", "0"),
    ],
    "a_preferred_member_leads_a_quiet_cluster_again_only_when_its_disk_is_fast[0.25-nothing]": [
        Mutant("idle-disk-is-fast", METER, "node.store_vote_again()", "self._fsync_ms = 1"),
        Mutant("idle-disk-stays-slow", METER, "has_slow_disk or ", ""),
    ],
    "earlier_pauses_do_not_lengthen_a_failed_transfer[1]": [
        Mutant("old-pause-counts", "zab_raft/core/leadership.py", "slack_ticks = min(", "slack_ticks = max("),
    ],
    "a_follower_at_its_limit_completes_the_quorum_when_the_leaders_disk_hangs": [
        Mutant("hung-voter-counts-as-storing", BACKPRESSURE, " - blocked", ""),
        Mutant(
            "leader-always-counts-as-storing", BACKPRESSURE, "if not progress.", "if each == node.id or not progress."
        ),
    ],
    "nobody_moves_without_a_quorum_that_is_better_off[busy-1]": [
        Mutant("busy-member-is-sick", RANKING, "MARGIN_MS and not _is_busier(own, other)", "MARGIN_MS"),
    ],
    "a_short_sickness_moves_nothing": [Mutant("every-blip-counts", FITNESS, " and score_s >= needed_s", "")],
    "a_distant_or_sick_member_is_not_elected[end-no checkpoint]": [
        Mutant("lowest-id-stands-first", FITNESS, "(ranks.get(each, _ABSENT).order, each)", "each"),
    ],
    "a_leader_that_blocks_all_writes_yields_at_once_each_time": [
        Mutant("blocking-leader-backs-off", HANDOVER, "backs_off=False", "backs_off=True"),
    ],
    "a_leader_whose_disk_hangs_yields_although_a_follower_is_unfit": [
        Mutant("unfit-follower-keeps-a-hung-leader", RANKING, "own.hangs and", "False and"),
    ],
    "the_highest_priority_leads_unless_it_is_unfit_or_the_operator_has_chosen_another": [
        Mutant("priority-is-ignored", RANKING, "-self.priority", "0"),
        Mutant("operators-choice-is-undone", HANDOVER, "fitness.chosen == (node.id, node.term)", "False"),
    ],
    "handovers_to_a_preferred_member_that_keeps_crashing_back_off": [
        Mutant("leadership-goes-round", HANDOVER, "Backoff(LASTING_S, MAX_PAUSE_S)", "Backoff(0, 0)"),
    ],
    "power_cuts_at_a_member_that_is_ahead_of_its_disk_lose_nothing": [
        Mutant("checkpoint-passes-the-log", "zab_raft/storage/checkpointer.py", "increment.logged.", "succeed(True)."),
    ],
}

TARGETS = [
    Target("znoded", MUTANTS, ["tests/zab_raft/replica/fitness", "tests/zab_raft/replica/loop/test_apply_ahead.py"]),
    *(Target("znoded", mutants, [SCRIPTS + name]) for name, mutants in SIMULATED.items()),
]
