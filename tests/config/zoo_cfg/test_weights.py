"""Groups and weights are accepted exactly if they change no quorum."""

from __future__ import annotations

import random
from itertools import combinations

import pytest

from znoded.config import zoo_cfg


def problems(quick_path, voters, lines):
    (quick_path / "myid").write_text("1\n")
    servers = "".join(f"server.{number}=zk{number}:2888:3888\n" for number in range(1, voters + 1))
    (quick_path / "zoo.cfg").write_text(f"dataDir={quick_path}\n{servers}server.9=zk9:2888:3888:observer\n{lines}\n")
    return [f"{each.key}: {each.message}" for each in zoo_cfg.read(str(quick_path / "zoo.cfg"), {}, {}).problems]


@pytest.mark.parametrize(
    "lines",
    [
        "weight.1=1\nweight.2=1\nweight.3=1",
        "group.1=1:2:3\nweight.1=10\nweight.2=10\nweight.3=10",
        "group.1=1 : 2 : 3\nweight.1=3\nweight.2=2\nweight.3=2",
        "group.1=1\ngroup.2=2\ngroup.3=3\nweight.1=5",
        "group.1=1:2:3\ngroup.2=9\nweight.9=0",
    ],
)
def test_what_changes_no_quorum_is_accepted(quick_path, lines):
    assert problems(quick_path, 3, lines) == []


@pytest.mark.parametrize(
    ("voters", "lines", "cause"),
    [
        (3, "group.1=1:2:3\nweight.3=0", "the majority of server.2, server.3 would be no quorum"),
        (4, "weight.1=2", "the minority of server.1, server.2 would be a quorum"),
        (3, "group.1=1:2\ngroup.2=2:3", "server.2 would count twice"),
        (3, "group.1=1,2,3", "with colons"),
        (3, "weight.1=-1", "0 or more"),
        (3, "weight.one=1", "the number of a member"),
    ],
)
def test_a_refusal_names_its_cause(quick_path, voters, lines, cause):
    assert cause in problems(quick_path, voters, lines)[0]


def is_quorum(servers, groups, weights):
    """ZooKeeper's rule."""
    totals = [(sum(weights[n] for n in group if n in servers), sum(weights[n] for n in group)) for group in groups]
    return sum(2 * has > total for has, total in totals) > sum(total > 0 for _, total in totals) // 2


def test_the_verdict_is_that_of_trying_every_set_of_voters(quick_path):
    chance, verdicts = random.Random(1), []
    for _ in range(300):
        voters = range(1, chance.randint(2, 6) + 1)
        weights = {number: chance.choice([0, 2, 2, 2, 3]) for number in voters} | {9: chance.choice([0, 0, 1])}
        count = chance.choice([1, 1, 2, 3, 5])
        place = {number: chance.randrange(count) for number in weights}
        groups = [[number for number in place if place[number] == each] for each in set(place.values())]
        lines = [f"group.{at}={':'.join(map(str, group))}" for at, group in enumerate(groups)]
        lines += [f"weight.{number}={weight}" for number, weight in weights.items()]
        sets = (each for size in range(len(voters) + 1) for each in combinations(voters, size))
        verdicts.append(all(is_quorum(each, groups, weights) == (2 * len(each) > len(voters)) for each in sets))
        assert (not problems(quick_path, len(voters), "\n".join(lines))) == verdicts[-1], lines
    assert 20 < sum(verdicts) < 280
