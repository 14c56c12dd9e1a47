"""To whom a leader hands over, and when."""

import pytest

from znoded.zab_raft.replica.fitness.ranking import FAILING, FAR, FIT, UNFIT, Rank
from znoded.zab_raft.replica.fitness.report import LASTING_S, PROMPT_S, Report
from znoded.zab_raft.replica.leadership.handover import Move, Successor, decide

WELL, PREFERRED, DISTANT = Rank(FIT, 0, 100), Rank(FIT, 0, 200), Rank(FAR, 0, 100)
SLOW, HUNG = Rank(UNFIT, 0, 200, "disk_slow"), Rank(UNFIT, 0, 200, "disk_hung")
FULL, NO_CHECKPOINT, LOSSY = Rank(FIT, 2, 100), Rank(FIT, 1, 100), Rank(FAILING, 0, 100, "network")
LATER, SOON, AT_ONCE = Move(2, LASTING_S, True), Move(2, PROMPT_S, True), Move(2, PROMPT_S, False)


def voter(rank=WELL, raft_id=2, **fields):
    return Successor(False, rank.order, 0, 0, raft_id, False)._replace(**fields)


#: The leader's rank, its flags and the fields of its report, the other voters, and the move.
TABLE = {
    "alone": (FULL, {"is_full": True}, [], None),
    "among equals": (WELL, {}, [voter()], None),
    "a higher priority": (WELL, {}, [voter(WELL, 1), voter(PREFERRED)], LATER),
    "a nearer voter": (DISTANT, {}, [voter()], LATER),
    "the preferred one is unfit": (WELL, {}, [voter(SLOW)], None),
    "the preferred one lags": (WELL, {}, [voter(PREFERRED, lags=True)], None),
    "the preferred one has not recovered": (WELL, {}, [voter(PREFERRED, has_not_recovered=True)], None),
    "the next best has": (DISTANT, {}, [voter(PREFERRED, 1, has_not_recovered=True), voter()], LATER),
    "chosen by an operator": (WELL, {"is_chosen": True}, [voter(PREFERRED)], None),
    "chosen, and sick": (SLOW, {"is_chosen": True}, [voter()], LATER),
    "unfit for long": (SLOW, {"is_unfit": True}, [voter()], SOON),
    "full": (FULL, {"is_full": True}, [voter(SLOW, has_not_recovered=True)], AT_ONCE),
    "all are full": (FULL, {"is_full": True}, [voter(FULL)], None),
    "hung": (HUNG, {"hangs": True}, [voter()], AT_ONCE),
    "all hang": (WELL, {"hangs": True}, [voter(PREFERRED)], LATER),
    "no checkpoint": (NO_CHECKPOINT, {"cannot_checkpoint": True}, [voter()], LATER),
    "that slows writes": (NO_CHECKPOINT, {"cannot_checkpoint": True, "write_rate": 9}, [voter()], AT_ONCE),
    "packet loss": (LOSSY, {}, [voter()], Move(2, 0, True)),
    "the transfer was lost too": (LOSSY, {"has_tried": True}, [voter()], Move(2, 0, False)),
    "keeping up goes before priority": (SLOW, {}, [voter(PREFERRED, 1, lags=True), voter()], LATER),
    "the longer log": (SLOW, {}, [voter(WELL, 1, missing_entries=3), voter(tries=1)], LATER),
    "equals take turns": (SLOW, {}, [voter(WELL, 1, tries=1), voter()], LATER),
}


@pytest.mark.parametrize(("own", "facts", "successors", "move"), TABLE.values(), ids=TABLE)
def test_decision(own, facts, successors, move):
    flags = {name: facts.get(name, False) for name in ("is_unfit", "is_chosen", "has_tried")}
    report = Report(**{name: value for name, value in facts.items() if name not in flags})
    assert decide(own, report, successors, **flags) == move
