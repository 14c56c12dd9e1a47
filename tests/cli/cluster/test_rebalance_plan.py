"""The plan of `znoded rebalance`, against seeded models of clients."""

import random
from collections import Counter

import pytest

from znoded.cli.cluster.rebalance_plan import MAX_SCORE, Load, Plan, excess, shares


class Client:
    """Takes the next host of its shuffled list. Kazoo shuffles again at the end of it; Java does not."""

    def __init__(self, rng, member, hosts, holds, is_kazoo):
        self.rng, self.member, self.holds, self.is_kazoo, self.closes = rng, member, holds, is_kazoo, 0
        self.hosts = rng.sample(hosts, len(hosts))

    def reconnect(self):
        self.closes += 1
        index = self.hosts.index(self.member) + 1
        if index == len(self.hosts) and self.is_kazoo:
            self.rng.shuffle(self.hosts)
        self.member = self.hosts[index % len(self.hosts)]
        return self.member


def run(seed, members, groups, spares_ephemerals=False):
    """`groups` are (count, member, hosts, holds). Returns the counts at the end, the clients and the plan."""
    rng = random.Random(seed)
    made = [Client(rng, *group, is_kazoo=seed % 2) for count, *group in groups for _ in range(count)]
    clients = {str(number): each for number, each in enumerate(made)}
    plan = Plan(0.1, 20, spares_ephemerals)
    for _ in range(1000):
        at = {number: {} for number in range(1, members + 1)}
        for name in rng.sample(list(clients), len(clients)):
            at[clients[name].member][name] = clients[name].holds
        if not (step := plan.next_step({number: Load(len(each), each) for number, each in at.items()})):
            return [len(each) for each in at.values()], made, plan
        assert len(step) <= 20
        plan.record_step(step, {name: clients[name].reconnect() for name in step})
    raise AssertionError("it does not end")


ALL = [1, 2, 3]
SEEDS = range(200)


@pytest.mark.parametrize(
    ("counts", "expected"),
    [
        ([21, 9, 0], {1: 11}),
        ([11, 10, 10], {}),
        ([11, 11, 9], {1: 1}),
        ([1, 0, 0], {}),
        ([2, 0, 0], {1: 1}),
        ([105, 100, 95], {}),
        ([106, 100, 94], {1: 6}),
        ([9, 7, 0], {1: 3, 2: 1}),
        ([4, 4, 4, 4, 1], {1: 1, 2: 1}),
        ([5], {}),
        ([], {}),
    ],
)
def test_excess(counts, expected):
    assert excess(dict(enumerate(counts, 1)), 0.1) == expected


def test_after_a_rolling_restart_the_counts_become_even():
    runs = [run(seed, 3, [(21, 1, ALL, "nothing"), (9, 2, ALL, "nothing")]) for seed in SEEDS]
    assert {tuple(counts) for counts, _, _ in runs} == {(10, 10, 10)}
    assert max(each.closes for _, clients, _ in runs for each in clients) <= MAX_SCORE
    assert sum(plan.closed_count for _, _, plan in runs) / len(runs) < 30


@pytest.mark.parametrize("seed", range(4))
def test_many_clients_on_seven_members(seed):
    hosts = list(range(1, 8))
    counts, _, plan = run(seed, 7, [(100, number, hosts, "nothing") for number in hosts[:-1]])
    assert max(counts) - min(counts) <= 8
    assert plan.closed_count < 700


def test_lock_holders_move_last_or_never():
    for seed in range(20):
        counts, clients, _ = run(seed, 3, [(3, 1, ALL, "locks"), (27, 1, ALL, "nothing")])
        assert counts == [10, 10, 10]
        assert not any(each.closes for each in clients[:3])
    groups = [(20, 1, ALL, "locks"), (10, 1, ALL, "nothing")]
    assert run(0, 3, groups)[0] == [10, 10, 10]
    counts, clients, _ = run(0, 3, groups, spares_ephemerals=True)
    assert counts[0] == 20
    assert not any(each.closes for each in clients[:20])


@pytest.mark.parametrize("count", [3, 21, 1000])
def test_clients_that_know_one_host_are_soon_left_alone(count):
    counts, clients, plan = run(0, 3, [(count, 1, [1], "nothing")])
    assert counts == [count, 0, 0]
    assert plan.bounced_count == plan.closed_count <= 22
    assert max(each.closes for each in clients) <= 2


def test_some_such_clients_do_not_hide_the_others():
    groups = [(10, 1, [1], "nothing"), (20, 1, ALL, "ephemerals")]
    assert Counter(tuple(run(seed, 3, groups)[0]) for seed in range(50)) == {(10, 10, 10): 50}


def test_the_other_members_are_balanced_without_one_that_no_client_knows():
    for seed in range(50):
        counts, _, plan = run(seed, 4, [(21, 1, ALL, "nothing"), (9, 2, ALL, "nothing")])
        assert (counts, plan.unreached) == ([10, 10, 10, 0], {4})


def test_a_step_takes_from_the_member_with_most_left():
    assert (shares({1: 2, 2: 7, 3: 5}, 6), shares({1: 2, 2: 1}, 6)) == ({2: 4, 3: 2}, {1: 2, 2: 1})


def loads(*counts, prefix=""):
    sessions = (
        {f"{prefix}{number}-{each}": "nothing" for each in range(count)} for number, count in enumerate(counts, 1)
    )
    return {number: Load(len(each), each) for number, each in enumerate(sessions, 1)}


def test_steps_double_only_when_the_spread_is_the_best_so_far():
    plan = Plan(0.1, 12, spares_ephemerals=False)
    counts = (90, 0), (88, 2), (88, 2), (89, 1), (88, 2), (60, 30, 0), (80, 10), (70, 20), (50, 40), (47, 43)
    assert [len(plan.next_step(loads(*each))) for each in counts] == [2, 4, 4, 4, 4, 4, 8, 12, 5, 0]
    assert len(Plan(0.1, 1, spares_ephemerals=False).next_step(loads(9, 0))) == 1


@pytest.mark.parametrize(
    ("spares", "back", "expected"),
    [(False, 2, "abababeeelll"), (False, 1, "ababeell"), (True, None, "ababab")],
)
def test_sessions_take_turns_in_the_order_of_what_they_hold(spares, back, expected):
    plan, closed = Plan(0.1, 1, spares), ""
    holds = {"l": "locks", "e": "ephemerals", "a": "nothing", "b": "nothing"}
    while step := plan.next_step({1: Load(90 - len(closed), holds), 2: Load(0, {})}):
        closed += "".join(step)
        plan.record_step(step, dict.fromkeys(step, back))
    assert (closed, plan.closed_count, plan.bounced_count) == (expected, len(closed), len(closed) * (back == 1))
    assert plan.unreached == {2} - {back}


@pytest.mark.parametrize(("counts", "step_size", "steps"), [((90, 0), 1, 10), ((90, 0, 30), 2, 10), ((90, 0), 16, 3)])
def test_it_gives_up_after_ten_vain_closes_for_each_other_member_and_three_steps(counts, step_size, steps):
    plan, made = Plan(0.1, step_size, spares_ephemerals=False), 0
    for more in 3, 2, 1:
        plan.record_step(plan.next_step(loads(counts[0] + more, *counts[1:])), {})
    while step := plan.next_step(loads(*counts, prefix=f"{made}-")):
        plan.record_step(step, {})
        made += 1
    assert (made, plan.closed_count, plan.unreached) == (steps, 0, set())


def test_without_an_unreached_member_only_the_sessions_that_came_back_stay_excluded():
    plan = Plan(0.1, 5, spares_ephemerals=False)
    for _ in range(MAX_SCORE):
        plan.record_step({"moves": 1, "returns": 1}, {"moves": None, "returns": 1})
    step = plan.next_step(
        {1: Load(17, dict.fromkeys(("returns", "moves"), "nothing")), 2: Load(10, {}), 3: Load(3, {})}
    )
    assert (step, plan.unreached) == ({"moves": 1}, {3})
