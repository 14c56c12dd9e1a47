"""Where a tenant is, by copies that are at any step of a move, behind, or missing."""

from types import SimpleNamespace

import pytest

from znoded.proxy.cells.placement import Placements, RoutingError
from znoded.tree.moves.state import TenantState, TenantStatus


class FakeCell:
    is_reachable, age_s = True, 0.0

    def __init__(self, name, said):
        self.name, self.said = name, said
        self.state = SimpleNamespace(tree=SimpleNamespace(tenants=SimpleNamespace(by_name={b"t": None})))

    def locate(self, _tenant):
        state, generation = self.said.split()
        return TenantStatus(TenantState[state.upper()], int(generation))


def placed(placements):
    try:
        home = placements.reachable_home(b"t")
    except RoutingError as unplaced:
        return unplaced.reason
    return home and home.name


@pytest.mark.parametrize(
    ("said", "expected"),
    [
        (("absent 0", "absent 0"), None),
        (("absent 0", "active 0"), "b"),
        (("frozen 1", "incoming 2"), "a"),
        (("active 0", "incoming 2"), "a"),
        (("moved 2", "incoming 2"), "moving"),
        (("absent 0", "incoming 2"), "moving"),
        (("moved 2", "absent 0"), "unreachable"),
        (("moved 2", "active 2"), "b"),
        (("frozen 1", "active 2"), "b"),
        (("active 0", "active 2"), "b"),
        (("active 3", "incoming 2"), "a"),
        (("active 3", "absent 2"), "a"),
        (("moved 2", "absent 2"), None),
        (("moved 2", "absent 2", "active 0"), "c"),
        (("active 0", "moved 4", "incoming 4"), "moving"),
        (("moved 2", "moved 4", "active 4"), "c"),
        (("active 0", "active 0"), "conflict"),
    ],
    ids=str,
)
def test_the_home_of_a_tenant(said, expected):
    cells = [FakeCell(name, each) for name, each in zip("abc", said, strict=False)]
    assert placed(Placements(cells, lambda: 0.0)) == placed(Placements(cells[::-1], lambda: 0.0)) == expected


def test_an_unreachable_cell_matters_only_for_a_tenant_that_no_other_has():
    a, b = FakeCell("a", "absent 0"), FakeCell("b", "absent 0")
    b.is_reachable = False
    placements = Placements([a, b], lambda: 0.0)
    assert placed(placements) == "unreachable"
    a.said = "active 0"
    assert placed(placements) == "a"


def test_an_older_claim_is_a_conflict_once_its_copy_has_caught_up():
    a, b, now = FakeCell("a", "active 0"), FakeCell("b", "active 2"), [0.0]
    placements = Placements([a, b], lambda: now[0])
    assert placed(placements) == "b"
    now[0], a.age_s = 60.0, 61.0
    assert (placed(placements), placements.conflicts()) == ("b", [])
    a.age_s = 0.2
    assert [str(each) for each in placements.conflicts()] == [
        "no cell for /t: cells a and b each have its policy; remove all but one"
    ]
    a.said = "absent 0"
    assert (placed(placements), placements.conflicts()) == ("b", [])
