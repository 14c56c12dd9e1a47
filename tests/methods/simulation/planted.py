"""Plants bugs in the product, one at a time, and reports whether the cluster simulation finds each.

python -m tests.methods.simulation.planted                         run seeds for each bug until one finds it
python -m tests.methods.simulation.planted --seeds 100 [NAME ..]   count how many of 100 seeds find each bug

The bugs are the mutants in `tests/methods/mutants/planted/`.
"""

from __future__ import annotations

import argparse
import itertools
import re
import sys
from collections.abc import Callable, Iterator

from tests.methods.mutants.planted import cluster, features, operations, proxies
from tests.methods.mutants.planting import planted
from tests.methods.simulation.blocked_streams import last_obstacle
from tests.methods.simulation.moves import has_moves
from tests.methods.simulation.proxies import has_proxies
from tests.methods.simulation.scenarios import run_scenario
from tests.methods.simulation.settings import has_own_settings
from tests.methods.simulation.simulation import run
from tests.methods.simulation.tenants import has_rates, has_tenant
from tests.zab_raft.core.history import Violation

#: Python's errors for a planted bug that uses an old name or signature. Such a crash does not count as finding it.
STALE_PLANT = re.compile("has no attribute|(positional|keyword|keyword-only) argument")
MAX_SEEDS = 200
BUGS = cluster.BUGS | proxies.BUGS | operations.BUGS | features.BUGS
#: For each bug that only a scripted scenario finds, that scenario.
SCENARIOS = {
    "who-may-vote-is-not-replicated": "wiped-member-meets-a-stranger",
    "given-up-members-forget": "given-up-members-restart",
    "a-stale-file-prevents-a-repair": "damage-after-growing",
    "a-stale-file-discards-the-only-copy": "damage-after-shrinking",
    "a-sole-voter-founds-at-once": "wiped-founder-lists-only-itself",
    "a-repair-deadlocks-two-voters": "damage-at-one-of-two-voters",
    "the-highest-zxid-wins-among-all-seeds": "growth-beside-a-rehearsal",
    "a-late-seed-is-set-aside": "newest-backup-at-a-late-observer",
    "a-removed-member-founds-a-cluster": "rejoining-member-is-left-alone",
    "zxids-continue-after-a-restore": "older-backup-after-a-newer-one",
    "watches-miss-a-restore": "older-backup-after-a-newer-one",
    "a-second-process-displaces-the-first": "second-processes",
    "a-silent-process-keeps-its-id": "restart-behind-half-open-connections",
    "a-copy-ignores-its-original": "copied-cluster-beside-a-member-that-is-down",
    "a-copy-dials-the-membership": "copied-cluster-beside-a-member-that-is-down",
    "a-moved-member-never-dials": "new-addresses",
    "a-started-voter-does-not-wait": "only-a-learner-has-the-writes",
    "old-data-stands-for-election": "only-a-learner-has-the-writes",
    "a-rolled-back-majority-gives-up-its-ids": "rolled-back-followers",
}
#: For each bug in a feature that only some runs use, whether a seed's run uses it.
CAN_FIND: dict[str, Callable[[int], bool]] = {
    **dict.fromkeys(proxies.BUGS, has_proxies),
    "clients-stay-without-a-lease": lambda seed: last_obstacle(seed) == "its server's uplink",
    "silent-clients-stay-connected": lambda seed: last_obstacle(seed) == "its own uplink",
    "each-member-applies-its-own-settings": has_own_settings,
    "the-keyspace-has-no-limit": has_own_settings,
    "quotas-refuse-nothing": has_tenant,
    "a-tenant-always-has-room": has_tenant,
    "everybody-has-every-role": has_tenant,
    "rates-delay-nothing": has_rates,
    "a-frozen-tenant-is-writable": has_moves,
    "a-move-does-not-wait-for-locks": has_moves,
    "a-move-does-not-raise-the-zxid": has_moves,
}


def seeds_for(name: str, count: int) -> Iterator[int]:
    """Return the first `count` seeds that could find this bug."""
    return itertools.islice(filter(CAN_FIND.get(name, lambda _seed: True), itertools.count()), count)


def finds(name: str, seed: int) -> str:
    """Run a seed, in the bug's scenario if it has one. Return the violation that the run finds, or ""."""
    try:
        run_scenario(SCENARIOS[name], seed) if name in SCENARIOS else run(seed)
    except Violation as violation:
        lines = str(violation).splitlines()
        fault = next((line for line in reversed(lines) if "Violation" in line), lines[-2])
        assert not STALE_PLANT.search(fault), f"{name} no longer fits the code: {fault}"
        return fault
    return ""


def main() -> None:
    parser = argparse.ArgumentParser(description="Plant bugs, and see if the simulator finds them.")
    parser.add_argument("names", nargs="*", metavar="NAME")
    parser.add_argument("--seeds", type=int, metavar="COUNT", help="run so many for each, whatever is found")
    arguments = parser.parse_args()
    missed = 0
    for name in arguments.names or BUGS:
        found: list[tuple[int, str]] = []
        with planted("znoded", *BUGS[name]):
            for seed in seeds_for(name, arguments.seeds or MAX_SEEDS):
                if fault := finds(name, seed):
                    found.append((seed, fault))
                    if not arguments.seeds:
                        break
        missed += not found
        first, fault = found[0] if found else (0, "")
        print(f"{name}: found in {len(found)}, first by seed {first}: {fault[:110]}" if found else f"{name}: MISSED")
        sys.stdout.flush()
    sys.exit(bool(missed))


if __name__ == "__main__":
    main()
