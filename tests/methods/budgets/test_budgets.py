"""Requests cost the calls and system calls that budgets.toml allows, so small losses of speed cannot add up."""

import os

import pytest

from tests.methods.budgets.budgets import violations
from tests.methods.budgets.counting import measure_all, metered
from tests.methods.budgets.lockstep import obstacle
from tests.methods.budgets.quiet import measure_quiet

pytestmark = pytest.mark.tier("ci")


#: Adds calls to each write of the log, in whichever thread makes it.
PLANT = """
import os
def pwritev(*arguments, original=os.pwritev):
    os.getppid()
    for _ in range(16):
        hex((lambda: 0)())
    return original(*arguments)
os.pwritev = pwritev
"""


@pytest.fixture(autouse=True)
def _can_count():
    if reason := obstacle():
        (pytest.fail if os.environ.get("CI") else pytest.skip)(reason)


@pytest.mark.parametrize("size", [1, 3], ids=["standalone", "cluster"])
def test_requests_keep_to_their_budgets(tmp_path, size):
    check(measure_all(tmp_path, size))


@pytest.mark.tier("servers")
def test_a_quiet_cluster_keeps_to_its_budgets(tmp_path):
    check(measure_quiet(tmp_path))


def check(measured):
    reports = [
        report
        for mode, workloads in measured.items()
        for workload, counts in workloads.items()
        for report in violations(mode, workload, counts).values()
    ]
    if reports:
        pytest.fail("\n".join(reports), pytrace=False)


def test_one_more_system_call_and_a_few_more_calls_are_caught_and_named(tmp_path):
    with metered(tmp_path, 1, PLANT) as meter:
        reports = violations("standalone", "write", meter.measure("standalone", "write"))
    assert " 1 getppid\n" in reports["system_calls"]
    assert " 16 hex\n" in reports["calls"]
    assert " 16 __main__:pwritev." in reports["calls"]
