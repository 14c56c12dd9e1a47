"""A planted mutant takes effect in every kind of function and is undone; one that cannot take effect is refused."""

from __future__ import annotations

import gc
import sys
from importlib import import_module

import pytest

from tests.methods.mutants import planting
from tests.methods.mutants.mutant import Mutant
from tests.methods.mutants.planting import planted

SOURCE = """
LIMIT = 1

def doubled(function):
    def wrapper(*arguments):
        return 2 * function(*arguments)
    return wrapper

class Counter:
    def method(self, step=1):
        return "method"

    @property
    def value(self):
        return "getter"

    @value.setter
    def value(self, _):
        self.last = "setter"

    @doubled
    def decorated(self):
        return [(lambda: "lambda")() for _ in "a"][0]

def results(counter=Counter(), bound=Counter().method):
    counter.value = 0
    return f"{bound()} {counter.value} {counter.last} {counter.decorated()}"
"""
UNCHANGED = "method getter setter lambdalambda"


@pytest.fixture
def results(tmp_path, monkeypatch):
    (tmp_path / "example.py").write_text(SOURCE)
    monkeypatch.setattr(planting, "ROOT", tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    yield import_module("example").results
    del sys.modules["example"]


def mutant(guard: str, without: str) -> Mutant:
    return Mutant("example", "example.py", guard, without)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({'"method"': '"bug"'}, "bug getter setter lambdalambda"),
        ({'"getter"': '(\n\n\n\n"bug")', '"setter"': '"too"'}, "method bug too lambdalambda"),
        ({'"lambda"': '"bug"'}, "method getter setter bugbug"),
        ({"2 * ": ""}, "method getter setter lambda"),
    ],
)
def test_mutants_take_effect_until_the_block_ends(results, changes, expected):
    gc.freeze()  # as after the collection of the tests
    with planted(".", *(mutant(*each) for each in changes.items())):
        assert results() == expected
    assert results() == UNCHANGED


@pytest.mark.parametrize(
    ("guard", "without", "error"),
    [
        ("LIMIT = 1", "LIMIT = 2", "outside a function body"),
        ("step=1", "step=2", "outside a function body"),
        ('"method"', '"method"  # a comment', "changes no function"),
        ("2 * function(*arguments)", "None", "variables of a closure"),
    ],
)
def test_a_mutant_that_cannot_take_effect_is_refused(results, guard, without, error):
    with pytest.raises(ValueError, match=error), planted(".", mutant('"getter"', '"bug"'), mutant(guard, without)):
        pass
    assert results() == UNCHANGED
