"""Starts the consumers' own processes, and the servers that they run on."""

import os
import subprocess

import pytest

from tests.systems.consumers.service import Service
from tests.systems.interop.conftest import Parts
from tests.systems.interop.migration.machines import ZNODED, Setup, running_machines
from znoded.testing.reaper import spawn

PROGRAMS = {"zookeeper": None, "znoded": [*ZNODED, "serve", "--zoo-cfg"]}


@pytest.fixture
def znoded_cluster(znoded_cluster):
    yield znoded_cluster
    assert not [member for member in znoded_cluster if "Traceback" in member.log()]


@pytest.fixture
def setup():
    """The settings of `service` and `site`. A check overrides it to protect the servers."""
    return Setup(unsupervised=0)


@pytest.fixture(params=PROGRAMS)
def service(request, setup, tmp_path):
    """Three servers on the same zoo.cfg: ZooKeeper as the control, and then znoded. Each logs to its file `output`."""
    with running_machines(Parts(), tmp_path, setup, PROGRAMS[request.param]) as site:
        yield Service(site)
    assert not [log for log in tmp_path.glob("*/output") if "Traceback" in log.read_text()]


@pytest.fixture
def site(setup, tmp_path):
    """Three machines with ZooKeeper, for `znoded migrate run`."""
    with running_machines(Parts(), tmp_path, setup) as site:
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
