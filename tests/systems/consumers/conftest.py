"""Starts the consumers' own processes, and the servers that they run on."""

import os
import subprocess
from contextlib import ExitStack

import pytest

from tests.systems.consumers.zookeeper import ZooKeeper
from tests.systems.interop.conftest import Parts
from tests.systems.interop.migration.machines import Setup, running_machines
from znoded.testing import Cluster
from znoded.testing.reaper import spawn

#: The defaults of a real cluster, in place of the test servers' short ones.
DEFAULT_TIMING = {"tick_ms": 2000, "cluster": {"heartbeat_ms": 100, "election_ms": 1000}}


def check_logs(cluster):
    assert not [member for member in cluster if "Traceback" in member.log()]


@pytest.fixture
def znoded_cluster(znoded_cluster):
    yield znoded_cluster
    check_logs(znoded_cluster)


@pytest.fixture(params=["zookeeper", "znoded"])
def service(request, tmp_path):
    """Three servers: ZooKeeper's as the control, and then znoded's."""
    with ExitStack() as stack:
        if request.param == "zookeeper":
            yield ZooKeeper(stack.enter_context(running_machines(Parts(), tmp_path, Setup())))
        else:
            yield (cluster := stack.enter_context(Cluster(config=DEFAULT_TIMING)))
            for member in cluster:
                (tmp_path / f"znoded-{member.number}.log").write_text(member.log())
            check_logs(cluster)


@pytest.fixture
def site(tmp_path):
    """Three machines with ZooKeeper, for `znoded migrate run`."""
    with running_machines(Parts(), tmp_path, Setup(unsupervised=0)) as site:
        yield site
        site.check_logs()


@pytest.fixture
def start(tmp_path, request):
    """`start(name, command, **environment)` runs a program in `tmp_path` until the test ends. It logs to `name`.log."""
    processes = {}

    def start_one(name, command, **environment):
        with (tmp_path / f"{name}.log").open("ab") as log:
            streams = {"stdin": subprocess.PIPE, "stdout": log, "stderr": log}
            processes[name] = spawn(list(map(str, command)), cwd=tmp_path, env=os.environ | environment, **streams)
        return processes[name]

    yield start_one
    for name, process in processes.items():
        process.kill()
        process.communicate()
        end = (tmp_path / f"{name}.log").read_text(errors="replace")[-10_000:]
        request.node.add_report_section("teardown", f"end of {name}.log", end)
