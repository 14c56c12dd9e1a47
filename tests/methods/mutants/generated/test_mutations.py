"""Each kind of mutant is made and takes effect, and only a test that passes on the original kills one."""

import ast

import pytest

from tests.methods.mutants.generated.bytecode import with_mutation, with_probes
from tests.methods.mutants.generated.floor import floor_of
from tests.methods.mutants.generated.operators import mutations_of
from tests.methods.mutants.generated.reach import Reach
from tests.methods.mutants.generated.trial import Trial, Verdict

FILE = "znoded/example/prices.py"
SOURCE = '''\
def price(count, limit, name):
    """A docstring."""
    total = pow(count, limit, mod=100)
    if count > limit and name:
        total += 1
        total *= 2
    return total
'''
TYPES = {
    (node.lineno, node.col_offset, node.end_lineno, node.end_col_offset): "str" if node.id == "name" else "int"
    for node in ast.walk(ast.parse(SOURCE))
    if isinstance(node, ast.Name) and node.id != "pow"
}
MUTATIONS = {(each.line, each.before, each.after): each for each in mutations_of(FILE, SOURCE, TYPES)}


def price_in(code):
    exec(code, names := {})
    return names["price"]


@pytest.mark.parametrize(
    ("change", "arguments", "expected"),
    [
        ((5, "total += 1", "pass"), (3, 2, "a"), 18),
        ((4, "count > limit and name", "count > limit"), (3, 2, ""), 20),
        ((4, "count > limit and name", "False"), (3, 2, "a"), 9),
        ((3, "pow(count, limit, mod=100)", "pow(limit, count, mod=100)"), (3, 2, ""), 8),
        ((3, "pow(count, limit, mod=100)", "pow(count, limit)"), (11, 2, ""), 121),
        ((3, "limit", "count"), (3, 2, ""), 27),
        ((4, "count > limit", "count >= limit"), (2, 2, "a"), 10),
        ((5, "1", "0"), (3, 2, "a"), 18),
    ],
)
def test_a_mutant_gives_another_result(change, arguments, expected):
    assert price_in(with_mutation(SOURCE, MUTATIONS[change]))(*arguments) == expected != price_in(SOURCE)(*arguments)


def test_no_mutant_has_an_unbound_name_or_a_wrong_type():
    assert {type(price_in(with_mutation(SOURCE, each))(3, 2, "a")) for each in MUTATIONS.values()} == {int}


@pytest.mark.parametrize(("name", "missed"), [("a", {2 * 4 + 1}), ("", {2 * 5, 2 * 6})])
def test_probes_record_statements_and_a_missing_else(monkeypatch, name, missed):
    code, numbers = with_probes(SOURCE, FILE, offset=100)
    monkeypatch.setattr("builtins._probes_", probes := {}, raising=False)
    price = price_in(code)
    assert (price(3, 2, name), price.__doc__) == (price_in(SOURCE)(3, 2, name), "A docstring.")
    assert numbers - {each - 100 for each in probes} == missed


@pytest.mark.parametrize(
    ("failing", "verdict"),
    [
        ({"good"}, Verdict("tests/a.py::good", 2, 3)),
        ({"broken", "good"}, Verdict("tests/a.py::good", 2, 3)),
        ({"broken", "slow", "elsewhere"}, Verdict(None, 2, 3)),
    ],
)
def test_a_killer_reaches_the_line_fits_the_budget_and_passes_on_the_original(failing, verdict):
    def call(method, tests, mutation):
        return next((test for test in tests if test.split("::")[1] in (failing if mutation else {"broken"})), None)

    tests = {"elsewhere": (1, 3), "slow": (9, 5), "broken": (1, 5), "good": (1, 5)}
    reach = {f"tests/a.py::{name}": Reach(cost, 0, False, {FILE: [2 * line]}) for name, (cost, line) in tests.items()}
    assert Trial(reach, {FILE}, budget_s=5).run(call, MUTATIONS[5, "1", "0"]) == verdict


@pytest.mark.parametrize(
    ("size", "percent", "floor"), [(7, 50, 0), (8, 50, 1), (100, 50, 37), (100, 0, 0), (100, 100, 100), (0, 70, 0)]
)
def test_the_floor_allows_for_the_luck_of_a_sample(size, percent, floor):
    assert floor_of(size, percent) == floor
