"""Fixtures of `make rollout`. After a failure, each machine's var/log is in the test's temporary directory."""

import pytest

from tests.systems.ansible.machines import Machines
from tests.systems.ansible.manual import Operator


@pytest.fixture
def machines(tmp_path):
    with Machines(tmp_path) as machines:
        yield machines
        for machine in machines.values():
            machine.check_logs()


@pytest.fixture
def operator(machines):
    operator = Operator(machines)
    yield operator
    if operator.steps:
        print(f"\n{operator.report()}")
