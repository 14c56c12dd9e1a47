"""Starts the consumers' own processes."""

import os
import subprocess

import pytest

from znoded.testing.reaper import spawn


@pytest.fixture
def start(znoded_cluster, tmp_path, request):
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
    assert not [member for member in znoded_cluster if "Traceback" in member.log()]
