"""Watch streams in simulated cells: every change once and in order, at whichever member, whatever happens to it.

The properties come from etcd's watch bugs:

- event order: no event twice (17247), none backwards after a partition (15271)
- no lost event: none lost on a starved stream (17529), nor when a compaction meets a delete (18089, 19179)
- stream stays open: no stream ends for a compaction that did not happen
- progress order: progress in order (15220)
- revisions stay: a revision that was told stays: over a crash in a compaction (17780), in a checkpoint or when a
  snapshot takes its place (14685), and in a cell of one (14370)
- no future start: no events for a start in the future (20221)
- past reads agree: a past revision is read alike at all members, or refused (18667)
"""

from __future__ import annotations

import os
from functools import cache

import pytest

from tests.simulation.search import unreached
from tests.simulation.streams import run
from tests.zab_raft.core.history import Violation
from znoded.api.watches.changes import WatchStream
from znoded.api.watches.streams import Group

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


def skip_the_history(stream: WatchStream, group: Group) -> None:
    """Goes on where the others are, and leaves out what was missed."""
    stream.position = stream._feed.position
    stream.is_live = True
    stream.next_line = group.end


def tell_all_again(stream: WatchStream, group: Group) -> None:
    """Begins with what its group has in its queue, whatever the client has seen of it."""
    stream.position = stream._feed.position
    stream.is_live = True
    stream.next_line = group._first


@pytest.mark.parametrize("planted", [skip_the_history, tell_all_again])
def test_planted_bugs_are_found(planted: object, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(WatchStream, "_catch_up", planted)
    with pytest.raises(Violation, match="event order|no lost event"):
        all(map(run, range(SEEDS)))
