"""Chooses the tests for a mutant, the likeliest killers first, and runs them."""

from collections import defaultdict
from functools import cache
from typing import NamedTuple

#: About what the first server of a fork costs.
SERVER_START_S = 1.0
#: A test file that runs much of the code this close to a mutant is probably about that code.
NEARBY_LINES = 15


class Verdict(NamedTuple):
    killer: str | None
    #: How many tests were chosen, and how many reach the line.
    chosen: int
    reaching: int


def file_of(test):
    return test.partition("::")[0]


class Trial:
    """`reach` is from `reach_of`. A mutant gets as many of its tests as take `budget_s` without it."""

    def __init__(self, reach, sources, budget_s):
        self._reach, self._budget_s = reach, budget_s
        self._tests_by_probe = defaultdict(list)
        self._setup_s = defaultdict(float)
        self._probes_by_files = defaultdict(set)
        for test, each in reach.items():
            file = file_of(test)
            self._setup_s[file] = max(self._setup_s[file], each.setup_s, SERVER_START_S * each.has_servers)
            for source in each.probes.keys() & sources:
                self._probes_by_files[file, source].update(each.probes[source])
                for probe in each.probes[source]:
                    self._tests_by_probe[source, probe].append(test)
        self._killers_by_function = defaultdict(list)
        self._passes_unmutated = {}

    def _reaching(self, mutation):
        return self._tests_by_probe.get((mutation.file, 2 * mutation.line), [])

    def choose(self, mutation):
        """Return the tests within the budget, first from the own package, then without servers, then by coverage."""

        @cache
        def rank(file):
            is_foreign = file.split("/")[1] != mutation.file.split("/")[1]
            probes = self._probes_by_files[file, mutation.file]
            nearby = sum(abs(probe // 2 - mutation.line) <= NEARBY_LINES for probe in probes)
            return is_foreign, self._setup_s[file] >= SERVER_START_S, -nearby, -len(probes), file

        chosen, left_s = [], self._budget_s
        for test in sorted(self._reaching(mutation), key=lambda test: rank(file_of(test))):
            is_set_up = chosen and file_of(chosen[-1]) == file_of(test)
            reach = self._reach[test]
            cost_s = reach.total_s + (0 if is_set_up else self._setup_s[file_of(test)] - reach.setup_s)
            if cost_s <= left_s:
                chosen.append(test)
                left_s -= cost_s
        return chosen

    def run(self, call, mutation):
        """Try a mutant in the worker that `call` reaches."""
        chosen, reaching = self.choose(mutation), len(self._reaching(mutation))
        earlier = self._killers_by_function[mutation.file, mutation.function]
        tests = list(dict.fromkeys([*(test for test in reversed(earlier) if test in chosen), *chosen]))
        while tests and (failed := call("first_failure", {test: self._timeout_s(test) for test in tests}, mutation)):
            if self._kills(call, failed, mutation):
                earlier.append(failed)
                return Verdict(failed, len(chosen), reaching)
            del tests[: tests.index(failed) + 1]
        return Verdict(None, len(chosen), reaching)

    def _kills(self, call, test, mutation):
        """Whether a test, alone and with more time, passes on the original and fails on the mutant."""
        alone = {test: 2 * self._timeout_s(test)}
        if test not in self._passes_unmutated:
            self._passes_unmutated[test] = not call("first_failure", alone, None)
        return self._passes_unmutated[test] and call("first_failure", alone, mutation)

    def _timeout_s(self, test):
        return 1.5 + 4 * (self._reach[test].total_s + self._setup_s[file_of(test)])
