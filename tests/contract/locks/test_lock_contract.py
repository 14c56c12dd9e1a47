"""The libraries' contract, against real servers. `table.py` has the cells, and `scripts` what each one asserts."""

import sys
from contextlib import closing
from functools import partial
from itertools import product

import pytest

if sys.platform != "linux":
    pytest.skip("`znoded lock` needs Linux", allow_module_level=True)

from tests.contract.locks.libraries.java import Driver, Java
from tests.contract.locks.runner import play
from tests.contract.locks.table import GAPS, LIBRARIES, PYTHON, RECIPES, TABLE, cases, gaps
from tests.systems.interop.conftest import parts  # noqa: F401


def scenes(libraries):
    return [
        pytest.param(scene, id=f"{situation}: {name}")
        for situation, row in TABLE.items()
        for name, scene in row.items()
        if cases(scene, libraries)
    ]


@pytest.fixture(scope="module")
def driver(parts, tmp_path_factory):  # noqa: F811
    with closing(Driver(parts, tmp_path_factory.mktemp("driver"))) as driver:
        yield driver


@pytest.mark.tier("servers")
@pytest.mark.tier("ci", only=["changed ACL: refusals", "failover: steps"])
@pytest.mark.parametrize("scene", scenes(PYTHON))
def test_python(scene, tmp_path):
    play(scene, {library: library for library in PYTHON}, tmp_path)


@pytest.mark.tier("interop")
@pytest.mark.tier("ci", only=["failover: clients"])
@pytest.mark.interop
@pytest.mark.parametrize("scene", scenes([Java]))
def test_java(scene, driver, tmp_path):
    play(scene, {Java: partial(Java, driver)}, tmp_path)


def test_each_cell_is_run_or_has_a_reason():
    used = set()
    for (situation, row), recipe, library in product(TABLE.items(), RECIPES, LIBRARIES):
        scripts = [script for scene in row.values() for script in scene.scripts if recipe in script.recipes]
        reasons = [gaps(library, recipe, script.needs) for script in scripts] or [gaps(library, recipe, [situation])]
        assert scripts or reasons[0], f"{recipe} in {library.__name__} has no script for: {situation}"
        used.update(*reasons)
    assert used == set(GAPS), "a gap explains nothing"
