"""The rules by which a member without its data comes back."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

REPLACER = "replica/members/replacement.py"

MUTANTS = [
    Mutant("connected-member-is-evicted", REPLACER, " and not self._peers.is_in_contact(each)]", "]"),
    Mutant("any-process-is-taken", REPLACER, " and found.incarnation == incarnation:", ":"),
    Mutant(
        "replacement-needs-no-quorum", REPLACER, " and keeps_quorum(configuration, synced, membership, membership)", ""
    ),
    Mutant("all-are-replaced-at-once", REPLACER, "if is_busy and", "if False and"),
    Mutant("stuck-member-blocks-all", REPLACER, "_ticks_since_last += 1", "_ticks_since_last += 0"),
    Mutant("crash-loop-has-no-backoff", REPLACER, "min(2 * elections,", "min(elections,"),
    Mutant("old-meta-is-overwritten", "storage/directory.py", "if not self.has_old_files:", "if True:"),
    Mutant("bindings-pile-up", "replica/members/cluster_state.py", " if not configuration.has_left(raft_id)}", "}"),
    Mutant("given-up-cluster-is-joined", "peers/join.py", "connection.other.cell == self.table.given_up", "False"),
    Mutant("meeting-is-forgotten", "peers/join.py", "self.table._replace(was_member=True)", "self.table"),
    Mutant("deposed-leader-raises-the-alarm", "core/raft.py", " and index <= leader_commit:", ":"),
    Mutant("callers-are-not-asked", "peers/join.py", "**self._dialler.gate.callers, ", ""),
    Mutant("predecessor-is-not-called", "peers/gate.py", '"" if is_predecessor else ', ""),
    Mutant("caller-is-forgotten", "peers/peers.py", "if self._gate.members and raft_id", "if raft_id"),
    Mutant("given-up-member-is-not-called", "peers/dialler.py", " or gate.supersedes(identity)", ""),
    Mutant(
        "voters-id-is-free", "replica/members/bindings.py", "raft_id in node.configuration.all_voters if", "False if"
    ),
]
NEW_MACHINES = [
    Mutant("new-address-needs-no-silence", REPLACER, "elif self._is_silent(raft_id):", "else:"),
    Mutant("refusal-is-no-answer", REPLACER, " or member.number in peers.failed_handshakes", ""),
    Mutant("old-machine-is-taken-back", REPLACER, "if has_left(member", "if False and has_left(member"),
    Mutant("only-the-leader-listens", "peers/join.py", " or Cause.STILL_ANSWERS in causes", ""),
    Mutant("damaged-copy-takes-over", "peers/join.py", " or self.table.has_old_files", ""),
    Mutant("other-lines-may-differ", "membership/new_address.py", "if each != number]", "if False]"),
]
#: The simulator has to notice these.
SIMULATED = [
    Mutant(
        "nobody-is-replaced",
        "replica/members/bindings.py",
        "self._replacer.handle_request(raft_id, incarnation)",
        "pass",
    ),
    Mutant(
        "excluded-member-stays-down",
        "replica/startup/decision.py",
        "EXCLUSION: Action.REJOIN",
        "EXCLUSION: Action.REFUSE_ONLY_COPY",
    ),
    Mutant(
        "successor-is-not-asked",
        "peers/gate.py",
        "other.raft_id <= self.highest_id:\n            is_predecessor",
        "other.raft_id:\n            is_predecessor",
    ),
    Mutant("old-files-are-deleted", "replica/recovery/rejoin.py", "os.rename(source, target)", "os.remove(source)"),
]

TARGETS = [
    Target(
        "znoded/zab_raft",
        MUTANTS,
        ["tests/zab_raft/replica/recovery/test_replacement.py", "tests/zab_raft/peers/test_peers.py"],
    ),
    Target(
        "znoded/zab_raft",
        NEW_MACHINES,
        ["tests/zab_raft/membership/test_new_address.py", "tests/methods/simulation/test_new_machines.py"],
    ),
    Target("znoded/zab_raft", SIMULATED, ["tests/methods/simulation/test_lost_data.py"]),
]
