"""The decision of a start, for every combination of facts."""

from __future__ import annotations

from pathlib import Path
from typing import Any, get_type_hints

import pytest

from znoded.zab_raft.replica.startup.decision import Action, Answers, Damage, Facts, Kind, Pending, Phase, decide

DAMAGED = set(Damage) - {Damage.NONE}
SEEDS = {Kind.SEED, Kind.DISCARDED, Kind.STANDALONE, Kind.EMPTY_STANDALONE}
REPAIRS = {Pending.REPAIR, Pending.REPAIR_WITHOUT_VOTE}
UNOPENED = {Phase.LOCKED, Phase.INSPECTED}
NEW_ROLES = [
    {"kind": {Kind.STANDALONE, Kind.SEED}, "standalone": False},
    {"kind": Kind.MEMBER, "standalone": True},
    {"kind": Kind.MEMBER, "has_other_number": True},
    {"kind": Kind.MEMBER, "lists_others": True, "has_standing": False},
    {"kind": Kind.MEMBER, "lists_others": True, "has_other_voters": False},
]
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
    when(Action.REFUSE_UNFINISHED_SEED, phase=UNOPENED, kind=Kind.UNFINISHED_SEED),
    *(when(Action.INSPECT, phase=Phase.LOCKED, **role) for role in NEW_ROLES),
    when(Action.INSPECT, phase=Phase.LOCKED, has_neighbour=True),
    when(Action.REFUSE_NEIGHBOUR, phase=Phase.INSPECTED, has_neighbour=True, standalone=True),
    when(Action.REFUSE_NEIGHBOUR, phase=Phase.INSPECTED, has_neighbour=True, kind=Kind.MEMBER, lists_others=False),
    when(Action.RELEASE_UNUSED, phase=Phase.INSPECTED, is_unused=True, migrates=True, **NEW_ROLES[0]),
    *(when(Action.RELEASE_UNUSED, phase=Phase.INSPECTED, is_unused=True, **role) for role in NEW_ROLES[1:]),
    when(Action.REFUSE_MEMBER_ALONE, phase=Phase.INSPECTED, kind=Kind.MEMBER, standalone=True),
    when(Action.REFUSE_OTHER_NUMBER, phase=Phase.INSPECTED, kind=Kind.MEMBER, has_other_number=True),
    when(Action.OPEN, phase=UNOPENED),
    when(Action.REFUSE_ONLY_COPY, phase=Phase.OPEN, pending=REPAIRS, has_other_voters=False),
    when(Action.REJOIN, phase=Phase.OPEN, pending={Pending.REPAIR_WITHOUT_VOTE, Pending.EXCLUSION}),
    when(Action.CANCEL_REPAIR, phase=Phase.OPEN, pending=Pending.NEEDLESS_REPAIR),
    when(Action.BEGIN_REPAIR, phase=Phase.OPEN, pending=Pending.REPAIR),
    when(Action.DISCARD_DAMAGED, phase=Phase.OPEN, pending=Pending.DISCARDING),
    when(Action.REFUSE_CONFLICT, phase=Phase.OPEN, pending=Pending.CONFLICT),
    when(Action.LOAD, phase=Phase.OPEN),
    when(Action.REFUSE_NEIGHBOUR, phase=Phase.SEEDED, has_neighbour=True, standalone=True),
    when(Action.REFUSE_NEIGHBOUR, phase=Phase.SEEDED, has_neighbour=True, peers=Answers.NO_CLUSTER),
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
    when(Action.TAKE_OVER, kind=Kind.EMPTY, standalone=True),
    when(Action.TAKE_OVER, kind={Kind.EMPTY, Kind.EMPTY_STANDALONE}, has_other_number=True),
    when(Action.RENUMBER, kind=Kind.STANDALONE, has_other_number=True),
    when(Action.REFUSE_NEIGHBOUR, kind=Kind.EMPTY, has_neighbour=True, peers=Answers.NO_CLUSTER),
    when(Action.ENTER_CLUSTER, kind=Kind.EMPTY, peers=ANSWERED),
    when(Action.ASK_PEERS, kind=Kind.EMPTY),
    when(Action.STOP_AS_COPY, kind=Kind.MEMBER, peers=Answers.ORIGINAL_ANSWERS),
    when(Action.RUN),
]


@pytest.mark.tier("units")
def test_every_combination_leads_to_the_action_of_its_row() -> None:
    fields = [(name, (False, True) if each is bool else list(each)) for name, each in get_type_hints(Facts).items()]

    def check(values: tuple[Any, ...], rows: list[Any]) -> None:
        if len(values) == len(fields):
            assert decide(Facts(*values)) is rows[0][0], Facts(*values)
            return
        name, choices = fields[len(values)]
        for value in choices:
            check((*values, value), [row for row in rows if name not in row[1] or value in row[1][name]])

    assert {name for _, row in TABLE for name in row} == set(Facts._fields)
    check((), TABLE)


def test_every_action_is_in_the_table_and_in_the_manual() -> None:
    page = (Path(__file__).parents[4] / "docs/internals/start.md").read_text()
    assert {action for action, _ in TABLE} == set(Action)
    assert [action for action in Action if action.name not in page] == []
