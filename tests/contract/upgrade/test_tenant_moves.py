"""A tenant of a cluster that is held at level 2 moves only when the last member is upgraded without the hold."""

from __future__ import annotations

import pytest

from tests.cli.running import Znoded
from tests.contract.upgrade.conftest import hold
from tests.contract.upgrade.members import have_one_digest, metric, restart
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until
from tests.tenants.moves.processes import AUTH, TOML, sides
from znoded.common.feature_level import CURRENT

pytestmark = pytest.mark.tier("releases")


def test_a_move_waits_for_the_last_member(tmp_path, old_python):
    cell = CellProcesses(tmp_path, lambda number: TOML)
    for member in cell:
        member.python, member.variables = old_python, hold(2)
    (tmp_path / "target").mkdir()
    with cell, ServerProcess(tmp_path / "target", TOML) as target:
        znoded, (first, second, last) = Znoded(cell.addresses), cell
        wait_until(lambda: znoded("tenant", "set", "billing", "--max-znodes", "2", "--auth", AUTH).status == 0)
        znoded.ok("create", "/billing/config", "retries=3")
        for member in cell:
            member.variables = {}  # from its next start
        restart(first)
        restart(second)
        znoded.ok("set", "/billing/config", "retries=4")
        wait_until(lambda: have_one_digest(list(cell)))
        assert [metric(member, "feature_level") for member in cell] == [2, 2, 2]
        assert "is at feature level 2" in znoded(*sides(first, target)).err

        restart(last)
        wait_until(lambda: all(metric(member, "feature_level") == CURRENT for member in cell))
        znoded.ok(*sides(last, target))
        assert Znoded(target.address).ok("get", "/billing/config").strip() == "retries=4"
        assert "quota" in Znoded(target.address).fails("create", "/billing/third")
        moved_at = metric(first, "state_digest_index")
        wait_until(lambda: znoded.ok("set", "/", "") is not None and metric(first, "state_digest_index") > moved_at)
        wait_until(lambda: have_one_digest(list(cell)))
        assert not any(metric(member, "digest_mismatches_count_total") for member in cell)
