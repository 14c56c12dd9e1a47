"""`znoded migrate run` on three real ZooKeeper servers, and `--undo`, under clients whose addresses never change.

With `pytest -s` it prints the commands' output, and how long writes paused. `variants.py` has other ensembles.
"""

from __future__ import annotations

import pytest

from tests.systems.interop.migration.machines import Setup, running_site, there_and_back

pytestmark = pytest.mark.tier("ci", first=True)


def test_writes_sessions_and_locks_survive_the_one_command_and_its_undo(parts, tmp_path):
    with running_site(parts, tmp_path, Setup()) as site:
        there_and_back(site)
