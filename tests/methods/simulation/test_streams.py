"""Watch streams in simulated clusters deliver every change once and in order, at any member and under any fault.

The checked properties come from etcd's watch bugs. The numbers are those of etcd's issues.

- event order: no event is repeated (17247), and none goes backwards after a partition (15271)
- no lost event: no event is lost on a starved stream (17529), or when a compaction meets a delete (18089, 19179)
- stream stays open: no stream ends because of a compaction that did not happen
- progress order: progress notifications arrive in order (15220)
- revisions stay: a revision that a client has seen survives a crash during a compaction (17780), a checkpoint or the
  installation of a snapshot (14685), and a crash of a single-member cluster (14370)
- no future start: a stream that starts at a future revision gets no events (20221)
- past reads agree: a read at a past revision gives the same result at all members, or is refused (18667)
"""

from __future__ import annotations

import os
from functools import cache

import pytest

from tests.methods.mutants.planted.features import STREAMS
from tests.methods.mutants.planting import planted
from tests.methods.simulation.search import unreached
from tests.methods.simulation.streams import run
from tests.zab_raft.core.history import Violation

pytestmark = pytest.mark.tier("fixed-seeds")


SEEDS = int(os.environ.get("ZNODED_STREAM_SEEDS", "12"))
#: So many more are searched for a situation that none of those reaches.
SPARE_SEEDS = 24
#: Seeds that found something once.
FAILED_SEEDS = (139, 1130)


@pytest.mark.parametrize("seed", FAILED_SEEDS)
def test_seeds_that_failed_once(seed: int) -> None:
    run(seed)


@cache
def reached_by(seed):
    return +run(seed).reached


@pytest.mark.parametrize("seed", range(SEEDS, 2 * SEEDS))
def test_streams_tell_everything_once_and_in_order(seed: int) -> None:
    assert reached_by(seed)


def test_the_seeds_reach_every_situation() -> None:
    wanted = {"stream", "stream broken", "event told", "kill", "power cut", "snapshot", "pause"}
    wanted |= {"past read", "past compacted", "future_revision", "API lock held", "proxy killed"}
    assert not unreached("streams", wanted, reached_by, range(SEEDS, 2 * SEEDS + SPARE_SEEDS))


@pytest.mark.parametrize("bug", STREAMS)
def test_planted_bugs_are_found(bug: str) -> None:
    with planted("znoded", *STREAMS[bug]), pytest.raises(Violation, match="event order|no lost event"):
        all(map(run, range(SEEDS)))
