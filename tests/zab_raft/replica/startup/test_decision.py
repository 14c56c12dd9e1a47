"""The decision of a start, for every combination of facts."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product
from pathlib import Path
from typing import Any, get_type_hints

from znoded.zab_raft.replica.startup.decision import Action, Answers, Damage, Facts, Kind, Pending, Phase, decide

DAMAGED = set(Damage) - {Damage.NONE}
SEEDS = {Kind.SEED, Kind.DISCARDED, Kind.STANDALONE, Kind.EMPTY_STANDALONE}
REPAIRS = {Pending.REPAIR, Pending.REPAIR_WITHOUT_VOTE}
ANSWERED = {Answers.NO_CLUSTER, Answers.WELCOME}


def when(action: Action, **facts: Any) -> tuple[Action, dict[str, set[Any]]]:
    return action, {name: value if isinstance(value, set) else {value} for name, value in facts.items()}


#: The first row that fits counts. A fact that a row does not name may have any value.
TABLE = [
    when(Action.SET_FILES_ASIDE, phase=Phase.REJOINING, peers=Answers.WELCOME),
    when(Action.ASK_PEERS, phase=Phase.REJOINING),
    when(Action.REFUSE_DAMAGED_SEED, damage=DAMAGED, standalone=False, kind=SEEDS),
    when(Action.REFUSE_ONLY_COPY, damage=DAMAGED, has_other_voters=False),
    when(Action.STOP_FOR_REPAIR, damage=Damage.DATA, kind=set(Kind) - {Kind.EMPTY}),
    when(Action.REJOIN, damage=DAMAGED),
    when(Action.REFUSE_UNFINISHED_SEED, phase=Phase.LOCKED, kind=Kind.UNFINISHED_SEED),
    when(Action.REFUSE_OTHER_NUMBER, phase=Phase.LOCKED, has_other_number=True, kind={Kind.EMPTY, Kind.MEMBER}),
    when(Action.REFUSE_OTHER_NUMBER, phase=Phase.LOCKED, has_other_number=True, kind=Kind.STANDALONE, standalone=True),
    when(Action.REFUSE_MEMBER_ALONE, phase=Phase.LOCKED, standalone=True, kind={Kind.EMPTY, Kind.MEMBER}),
    when(Action.OPEN, phase=Phase.LOCKED),
    when(Action.REFUSE_ONLY_COPY, phase=Phase.OPEN, pending=REPAIRS, has_other_voters=False),
    when(Action.REJOIN, phase=Phase.OPEN, pending={Pending.REPAIR_WITHOUT_VOTE, Pending.EXCLUSION}),
    when(Action.CANCEL_REPAIR, phase=Phase.OPEN, pending=Pending.NEEDLESS_REPAIR),
    when(Action.BEGIN_REPAIR, phase=Phase.OPEN, pending=Pending.REPAIR),
    when(Action.DISCARD_DAMAGED, phase=Phase.OPEN, pending=Pending.DISCARDING),
    when(Action.REFUSE_CONFLICT, phase=Phase.OPEN, pending=Pending.CONFLICT),
    when(Action.LOAD, phase=Phase.OPEN),
    when(Action.BOOTSTRAP_FROM_SEED, phase=Phase.SEEDED, standalone=True),
    when(Action.BOOTSTRAP_FROM_SEED, phase=Phase.SEEDED, peers=Answers.NO_CLUSTER),
    when(Action.SET_SEED_ASIDE, phase=Phase.SEEDED, peers=Answers.WELCOME),
    when(Action.ASK_PEERS, phase=Phase.SEEDED),
    when(Action.REFUSE_JOINER_ALONE, standalone=True, has_standing=True),
    when(Action.REFUSE_UNFINISHED_RECOVERY, kind=Kind.UNFINISHED_RECOVERY),
    when(Action.CLEAR, kind=Kind.DISCARDED),
    when(Action.READ_SEED, kind=Kind.SEED),
    when(Action.READ_SEED, kind=Kind.STANDALONE, standalone=False),
    when(Action.TAKE_OVER, kind=Kind.EMPTY_STANDALONE, standalone=False),
    when(Action.TAKE_OVER, kind=Kind.EMPTY_STANDALONE, has_other_number=True),
    when(Action.ENTER_CLUSTER, kind=Kind.EMPTY, peers=ANSWERED),
    when(Action.ASK_PEERS, kind=Kind.EMPTY),
    when(Action.STOP_AS_COPY, kind=Kind.MEMBER, peers=Answers.ORIGINAL_ANSWERS),
    when(Action.RUN),
]


def combinations(row: dict[str, set[Any]]) -> Iterator[tuple[Any, ...]]:
    types = get_type_hints(Facts)
    return product(*(row.get(name, (False, True) if each is bool else each) for name, each in types.items()))


def test_every_combination_leads_to_the_action_of_its_row() -> None:
    seen: set[tuple[Any, ...]] = set()
    for action, row in TABLE:
        fitting = set(combinations(row)) - seen
        assert fitting, f"{row} is never reached"
        for facts in map(Facts._make, fitting):
            assert decide(facts) is action, facts
        seen |= fitting


def test_every_action_is_in_the_table_and_in_the_manual() -> None:
    page = (Path(__file__).parents[4] / "docs/internals/start.md").read_text()
    assert {action for action, _ in TABLE} == set(Action)
    assert [action for action in Action if action.name not in page] == []
