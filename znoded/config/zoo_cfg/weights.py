"""Checks ZooKeeper's hierarchical quorums (`group.N`, `weight.N`), accepted only if equal to simple majorities.

In ZooKeeper a quorum has more than half of the weight in more than half of the groups that have any weight.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import NamedTuple

from znoded.config.zoo_cfg.translation import Translation

_NUMBER = r"\s*\+?[0-9]{1,18}\s*"


class Group(NamedTuple):
    """A quorum group: each voter's weight, and half of the total weight (rounded down, non-voters included)."""

    weights: Mapping[int, int]
    half: int


def check_quorum_is_a_majority(voters: Collection[int], result: Translation) -> None:
    """Reject all `group.N` and `weight.N` settings unless their quorums are exactly the majorities of `voters`."""
    keys, problems = result.matching(r"(group|weight)\..*"), len(result.problems)
    groups = [result.get(key, _members) or [] for key in keys if key.startswith("group.")] or [list(voters)]
    weights = dict.fromkeys(voters, 1)
    for key in result.matching(r"weight\..*"):
        if re.fullmatch(_NUMBER, number := key.removeprefix("weight.")):
            weights[int(number)] = result.get(key, _weight) or 0
        else:
            result.refuse(key, "is invalid: weight. must be followed by the number of a member")
    if keys and voters and len(result.problems) == problems and (why := _difference(voters, groups, weights)):
        for key in keys:
            result.refuse(key, f"znoded has no hierarchical quorums, only majorities of all voters: {why}; remove it")


def _members(text: str) -> list[int]:
    numbers = text.rstrip(":").split(":")
    if all(re.fullmatch(_NUMBER, number) for number in numbers):
        return list(map(int, numbers))
    raise ValueError("member numbers with colons between them")


def _weight(text: str) -> int:
    if re.fullmatch(_NUMBER, text):
        return int(text)
    raise ValueError("a whole number, 0 or more")


def _difference(voters: Collection[int], listed: list[list[int]], weights: Mapping[int, int]) -> str:
    """Describe a case where a quorum of the `listed` server groups differs from a simple majority; "" if none does."""
    everybody = [number for members in listed for number in members]
    if twice := {number for number in everybody if everybody.count(number) > 1}:
        return f"{_servers(twice)} would count twice"
    groups = [
        Group({number: weights[number] for number in members if number in voters}, total // 2)
        for members in listed
        if (total := sum(weights.get(number, 0) for number in members))
    ]
    needed, majority = len(groups) // 2 + 1, len(voters) // 2 + 1
    fatal = _fewest(groups, len(groups) - needed + 1, lambda group: sum(group.weights.values()) - group.half)
    if len(fatal) <= len(voters) - majority:
        return f"here the majority of {_servers(set(voters) - set(fatal))} would be no quorum"
    quorum = _fewest([each for each in groups if sum(each.weights.values()) > each.half], needed, lambda g: g.half + 1)
    return f"here the minority of {_servers(quorum)} would be a quorum" if len(quorum) < majority else ""


def _fewest(groups: list[Group], count: int, weight_needed: Callable[[Group], int]) -> list[int]:
    """Return the ids of the fewest voters that reach `weight_needed` in any `count` of the `groups`."""
    choices = sorted((_heaviest(group.weights, weight_needed(group)) for group in groups), key=len)
    return [number for choice in choices[:count] for number in choice]


def _heaviest(weights: Mapping[int, int], needed: int) -> list[int]:
    chosen = []
    for number in sorted(weights, key=lambda number: -weights[number]):
        if needed > 0:
            chosen.append(number)
            needed -= weights[number]
    return chosen


def _servers(numbers: Iterable[int]) -> str:
    return ", ".join(f"server.{number}" for number in sorted(numbers))
