"""Each script in `scenarios/` still has the trace that is stored in it. `scenario.py` describes their language.

To write the current traces into the files, and then review the diff:

    ZNODED_WRITE_SCENARIOS=1 python -m pytest tests/zab_raft/core/test_scenarios.py
"""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.zab_raft.core.scenario import played

FILES = sorted((Path(__file__).parent / "scenarios").glob("*.txt"))


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_scenario(path: Path) -> None:
    expected = path.read_text()
    actual = played(expected)
    assert "\nviolation: " not in actual
    if os.environ.get("ZNODED_WRITE_SCENARIOS"):
        path.write_text(actual)
    else:
        assert actual.splitlines() == expected.splitlines()


def test_there_are_scenarios() -> None:
    assert len(FILES) > 20
