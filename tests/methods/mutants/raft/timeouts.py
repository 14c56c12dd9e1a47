"""Timeouts that measure progress: slow disks, dead connections, long paths and failing name servers."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

METER = "zab_raft/replica/fitness/meter.py"
LANES = "zab_raft/peers/lanes.py"
LIVENESS = "zab_raft/peers/liveness.py"
HOST_NAMES = "zab_raft/peers/host_names.py"
RAFT = "zab_raft/core/raft.py"


MUTANTS = [
    Mutant("silent-incoming-connection-stays", LIVENESS, "self._silent_checks + 1 if", "0 if"),
    Mutant("connect-timeout-is-fixed", "zab_raft/peers/dialler.py", ", timeouts.timeout_for(address))", ")"),
    Mutant("handshake-has-one-deadline", "zab_raft/peers/connection.py", "self._start_timeout(SILENCE_S)", "pass"),
    Mutant("frame-behind-a-handshake-is-lost", "zab_raft/peers/connection.py", " if self._is_open else start + 1", ""),
    Mutant("addresses-are-forgotten", HOST_NAMES, "addresses or name.addresses", "addresses"),
    Mutant("hung-lookup-is-waited-for", HOST_NAMES, "KNOWN_TIMEOUT_S if name.addresses else ", ""),
    Mutant("pre-vote-is-granted-during-the-back-off", RAFT, " or self._election_elapsed < 0", ""),
]
#: The simulator has to notice these.
SIMULATED = [
    Mutant("slow-expiry-closes-all-connections", "server/monitors/leader.py", " + self._disk_slack_ms()", ""),
    Mutant("transfer-ignores-slow-disks", "zab_raft/core/leadership.py", " + slack_ticks:", ":"),
    Mutant("full-disk-is-not-reported", METER, "not log.has_space", "False"),
    Mutant("link-without-receipts-stays", LANES, "if self._overtaking.is_dead:", "if False:"),
    Mutant("late-vote-is-lost", RAFT, "Tally(pre_vote=True, election=election)", "Tally(pre_vote=True)"),
    Mutant("elections-do-not-back-off", "zab_raft/core/pace.py", "LATENCY_FACTOR * min(ticks, limit_ticks)", "0"),
]

TARGETS = [
    Target(
        "znoded",
        MUTANTS,
        [
            "tests/zab_raft/core/test_slow_disks.py",
            "tests/zab_raft/peers/test_liveness.py",
            "tests/zab_raft/peers/test_host_names.py",
            "tests/zab_raft/peers/test_slow_peers.py",
        ],
    ),
    Target("znoded", SIMULATED, ["tests/methods/simulation/test_timeouts.py"]),
]
