"""Who founds a cell, and who joins one."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from znoded.zab_raft.peers.bootstrap import (
    UNUSED,
    Bootstrap,
    Denied,
    Empty,
    Join,
    Response,
    Seeded,
    SeedMark,
    Table,
    Wait,
    Welcome,
    decide,
)
from znoded.zab_raft.peers.join_wire import decode_response, encode_response

SAME = Empty(b"digest")
TABLE = Table(b"digest", frozenset({1, 2, 3}), {number: f"host{number}:2888" for number in (1, 2, 3, 4)})
WELCOME = Welcome(bytes(range(16)), 3, True, b"roster", {1: (1, "a:1"), 3: (3, "b:2")})
LATER = WELCOME._replace(raft_id=4, is_initial=False)


@pytest.mark.parametrize(
    ("number", "answers", "decision"),
    [
        (1, {2: SAME, 3: SAME}, Bootstrap()),
        (1, {2: SAME, 3: SAME, 4: SAME}, Bootstrap()),
        (1, {}, Wait("member 2, member 3 did not answer: bootstrap needs every voter to be reachable")),
        (1, {2: SAME, 4: SAME}, Wait("member 3 did not answer: bootstrap needs every voter to be reachable")),
        (2, {1: SAME, 3: SAME}, Wait("member 1 has not bootstrapped the cluster yet")),
        (2, {3: SAME}, Wait("member 1 has not bootstrapped the cluster yet")),
        (
            1,
            {2: SAME, 3: Empty(b"another")},
            Wait(
                "cluster.members in the configuration of member 3 differs from this member's; "
                "all must list the same voters, and reach them"
            ),
        ),
        (3, {1: WELCOME}, Join(WELCOME)),
        (1, {2: SAME, 3: WELCOME}, Join(WELCOME)),
        (3, {1: WELCOME, 2: Denied(3, "you were wiped")}, Wait("member 2 says: you were wiped")),
        (3, {1: LATER, 2: Denied(3, "you were wiped")}, Join(LATER)),
        (3, {1: LATER, 2: WELCOME}, Join(LATER)),
        (3, {1: LATER, 2: Denied(0, "you are not in the membership here yet")}, Join(LATER)),
        (3, {1: WELCOME, 2: Denied(0, "you were removed")}, Wait("member 2 says: you were removed")),
        (
            3,
            {1: SAME, 2: Denied(0, "you are not in the membership")},
            Wait("member 2 says: you are not in the membership"),
        ),
    ],
)
def test_what_the_answers_mean(number: int, answers: dict[int, Response], decision: object) -> None:
    assert decide(number, TABLE, answers) == decision


@pytest.mark.parametrize("migrating", [set(), {1}, {2}, {4}, {1, 2}, {2, 3}, {1, 2, 3}, {2, 3, 4}, {1, 2, 3, 4}])
def test_members_found_a_cluster_only_if_all_or_none_have_migrate(migrating: set[int]) -> None:
    tables = {number: TABLE._replace(migrates=number in migrating) for number in TABLE.addresses}
    for own, table in tables.items():
        decision = decide(own, table, {number: each.response for number, each in tables.items() if number != own})
        if len(migrating) in (0, len(tables)):
            assert (decision == Bootstrap()) == (own == 1)
        else:
            assert isinstance(decision, Wait)
            assert decision.why.startswith("[migrate] is in the configuration of member")
            assert (f"not in that of member {own}," in decision.why) != table.migrates


def test_a_cell_of_one_founds_itself() -> None:
    assert decide(5, Table(b"", frozenset({5}), {5: "a:1"}), {}) == Bootstrap()


def test_two_cells_are_not_joined() -> None:
    decision = decide(3, TABLE, {1: WELCOME, 2: WELCOME._replace(cell=bytes(16))})
    assert isinstance(decision, Wait)
    assert "the members belong to different clusters: member 1 belongs to 0001" in decision.why


@pytest.mark.tier("ci")
@given(st.data())
def test_no_two_members_found_a_cell(data: st.DataObject) -> None:
    """All ask at the same time, and each hears some of the others."""
    founders = []
    for number in TABLE.voters:
        heard = data.draw(st.sets(st.sampled_from(sorted(TABLE.addresses.keys() - {number}))))
        if decide(number, TABLE, dict.fromkeys(heard, SAME)) == Bootstrap():
            founders.append(number)
    assert founders in ([], [1])


def seed(zxid: int, history: bytes = b"a" * 16) -> SeedMark:
    return SeedMark(history, zxid)


@given(st.dictionaries(st.integers(1, 3), st.integers(0, 3), min_size=1))
def test_one_member_founds_and_it_has_the_highest_seed(seeds: dict[int, int]) -> None:
    tables = {number: TABLE._replace(seed=seed(seeds[number]) if number in seeds else None) for number in TABLE.voters}
    founders = []
    for number, table in tables.items():
        answers = {
            other: decode_response(encode_response(tables[other].response)) for other in tables if other != number
        }
        if isinstance(decide(number, table, answers), Bootstrap):
            founders.append(number)
    assert [seeds.get(number) for number in founders] == [max(seeds.values())]


@pytest.mark.parametrize(
    ("answers", "why"),
    [
        ({2: SAME}, "member 3 did not answer"),
        ({2: SAME, 3: Denied(1, "another disk")}, "does not replace that of an existing cluster"),
        ({2: SAME, 3: Seeded(b"another table", 1, b"h" * 16)}, "differs from this member's"),
        ({2: SAME, 3: SAME, 4: Seeded(b"digest", 10, seed(10).history)}, "member 4, which does not vote"),
    ],
)
def test_a_seed_founds_nothing_unless_all_voters_are_known_to_be_in_no_cell(
    answers: dict[int, Response], why: str
) -> None:
    decision = decide(1, TABLE._replace(seed=seed(9)), answers)
    assert isinstance(decision, Wait)
    assert why in decision.why


def test_seeds_of_different_histories_are_not_ranked() -> None:
    rehearsal = TABLE._replace(seed=seed(1 << 50, b"b" * 16))
    decision = decide(2, rehearsal, {1: TABLE._replace(seed=seed(9)).response, 3: SAME})
    assert isinstance(decision, Wait)
    assert "the data of member 1, member 2 is from different clusters" in decision.why


@pytest.mark.parametrize(("zxid", "has_run", "founds"), [(5, True, False), (9, True, True), (5, False, True)])
def test_directories_that_two_standalone_servers_ran_on_are_not_ranked(zxid: int, has_run: bool, founds: bool) -> None:
    other = decode_response(encode_response(TABLE._replace(seed=seed(zxid), was_standalone=has_run).response))
    decision = decide(1, TABLE._replace(seed=seed(9), was_standalone=True), {2: other, 3: SAME})
    assert isinstance(decision, Bootstrap) == founds


def test_a_seed_travels_in_the_question() -> None:
    assert (TABLE.request.seed, TABLE._replace(seed=seed(9)).request.seed) == (None, seed(9))


def test_a_binding_outweighs_a_member_that_has_not_applied_it() -> None:
    welcome = WELCOME._replace(bindings={3: b"3" * 16})
    assert decide(3, TABLE, {1: welcome, 2: Denied(3, "not recorded yet")}) == Join(welcome)


def test_a_seeded_member_joins_a_cell_that_welcomes_it() -> None:
    assert decide(3, TABLE._replace(seed=seed(1 << 50)), {1: WELCOME}) == Join(WELCOME)


REACHED = {number: bytes([number]) * 16 for number in (1, 2, 3)}


@pytest.mark.parametrize(
    ("theirs", "why"),
    [
        ({}, ""),
        ({"reached": REACHED | {4: b"a learner"}}, ""),
        ({"reached": REACHED | {3: b"another process"}}, "differs"),
        ({"reached": {1: REACHED[1], 2: REACHED[2]}}, "differs"),
        ({"voters": frozenset({1, 2})}, "differs"),
        ({"voters": frozenset({1, 2, 3, 4}), "reached": REACHED | {4: b"a voter"}}, "differs"),
        ({"migrates": True}, "[migrate]"),
    ],
)
@pytest.mark.parametrize("seed", [None, SeedMark(b"h" * 16, 7)])
def test_lists_that_differ_agree_only_if_they_lead_to_the_same_voters(theirs, why, seed) -> None:
    own = TABLE._replace(reached=REACHED, seed=seed)
    answer = decode_response(encode_response(own._replace(digest=b"another", **theirs).response))
    decision = decide(1, own, {2: answer, 3: own.response})
    assert why in decision.why if why else decision == Bootstrap()


def test_lists_that_differ_do_not_agree_while_a_voter_is_silent() -> None:
    decision = decide(1, TABLE, {2: TABLE._replace(digest=b"another").response})
    assert "member 2 differs from this member's; member 3 did not answer" in decision.why


@pytest.mark.parametrize(
    ("seeds", "founder"),
    [
        ({2: (UNUSED, 90)}, 2),
        ({1: (UNUSED, 7), 3: (UNUSED, 90)}, 3),
        ({1: (UNUSED, 90), 2: (b"one long history", 7)}, 2),
        ({3: (UNUSED, 7), 4: (UNUSED, 90)}, 3),
    ],
)
def test_an_unused_seed_yields_to_data_and_the_founder_learns_its_zxid(seeds, founder):
    tables = dict.fromkeys(TABLE.addresses, TABLE)
    tables |= {number: TABLE._replace(seed=SeedMark(*seed), was_standalone=True) for number, seed in seeds.items()}
    for number, table in tables.items():
        answers = {
            other: decode_response(encode_response(tables[other].response)) for other in tables if other != number
        }
        waits = Wait(f"member {founder} has not bootstrapped the cluster yet")
        assert decide(number, table, answers) == (Bootstrap(unused_zxid=90) if number == founder else waits)


EMPTY = TABLE._replace(digest=bytes(32))
INSTALLED = EMPTY._replace(may_have_lost_data=True)
REQUESTS = EMPTY._replace(requests_empty=True)
RESTORED = INSTALLED._replace(seed=SeedMark(b"one long history", 7))


def after_two_rounds(*members: Table) -> dict[int, Bootstrap | Join | Wait]:
    """Let members 1, 2 and so on ask each other, and return their decisions."""
    tables, decisions = dict(enumerate(members, 1)), {}
    for number in [*tables, *tables]:
        answers = {}
        for other in tables.keys() - {number}:
            tables[other] = tables[other].after_request(number, tables[number].request)
            answers[other] = decode_response(encode_response(tables[other].response))
        tables[number] = tables[number].after_round({}, answers.values())
        decisions[number] = decide(number, tables[number], answers)
    return decisions


@pytest.mark.parametrize(
    "members",
    [
        [INSTALLED._replace(voters=frozenset({1}))],
        [INSTALLED] * 2,
        [INSTALLED] * 3,
        [EMPTY, EMPTY, INSTALLED],
        [EMPTY, EMPTY, EMPTY, INSTALLED],
        [INSTALLED, INSTALLED, INSTALLED, REQUESTS],
        [EMPTY._replace(seed=SeedMark(UNUSED, 7)), INSTALLED, INSTALLED],
        [INSTALLED, INSTALLED, REQUESTS._replace(was_member=True)],
    ],
)
def test_an_installed_member_prevents_an_empty_cluster_and_all_name_the_ways_on(members):
    for decision in after_two_rounds(*members).values():
        assert isinstance(decision, Wait)
        for way in "-e restore=BACKUP", "install.sh --restore", "-e bootstrap=true", "install.sh --bootstrap":
            assert way in decision.why


@pytest.mark.parametrize(
    ("members", "founder"),
    [
        ([REQUESTS, INSTALLED, INSTALLED], 1),
        ([INSTALLED, INSTALLED, REQUESTS], 1),
        ([INSTALLED, RESTORED, INSTALLED], 2),
        ([INSTALLED, RESTORED._replace(is_seed_empty=True), INSTALLED], 2),
        ([REQUESTS, INSTALLED, RESTORED], 3),
        ([INSTALLED._replace(migrates=True)] * 3, 1),
        ([INSTALLED._replace(seed=SeedMark(UNUSED, 7)), EMPTY, EMPTY], 1),
    ],
)
def test_installed_members_bootstrap_from_a_seed_on_request_or_to_migrate(members, founder):
    assert [number for number, each in after_two_rounds(*members).items() if isinstance(each, Bootstrap)] == [founder]


def test_an_installed_member_objects_again_when_the_seed_is_gone():
    table = INSTALLED.after_round({}, [RESTORED.response])
    assert EMPTY.agrees_with(table.response)
    assert not EMPTY.agrees_with(table.after_round({}, [EMPTY.response]).response)
