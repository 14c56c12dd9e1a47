"""`znoded watch --exec --retry`."""

from pathlib import Path

import pytest

from tests.cli.running import Znoded, line_with
from tests.cli.znodes.user_programs import REPORT
from znoded.cli.znodes import watch
from znoded.testing import Server


@pytest.fixture(scope="module")
def server():
    with Server() as server:
        yield server


@pytest.fixture
def znoded(server, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Znoded(server.hosts)


def scripted(znoded, monkeypatch, path, steps, *options):
    """Watch with runs that each set a value or none, and return a status. Gives what they saw, and the delays."""
    seen = []

    def execute(_command, state, _as_json):
        value, status = steps[len(seen)]
        seen.append(f"{state.kind} {state.value.decode()}")
        if value:
            znoded.ok("set", path, value)
        return status

    znoded.ok("create", path, "a")
    monkeypatch.setattr(watch, "_execute", execute)
    done = znoded("watch", path, "--exec", "", "--retry", *options)
    assert done.status == 0
    return seen, [float(line.split()[2]) for line in done.err.splitlines() if line.startswith("retrying")]


def test_the_delay_grows_to_a_cap_a_success_resets_it_and_the_count_waits_for_one(znoded, monkeypatch):
    monkeypatch.setattr(watch, "FIRST_RETRY_S", 0.01)
    monkeypatch.setattr(watch, "MAX_RETRY_S", 0.03)
    steps = [(None, 1), (None, -9), (None, 1), ("b", 0), (None, 1), (None, 0)]
    seen, delays = scripted(znoded, monkeypatch, "/delays", steps, "--count", 1)
    assert (seen, delays) == (["exists a"] * 4 + ["changed b"] * 2, [0.01, 0.02, 0.03, 0.01])


@pytest.mark.parametrize("options", [[], ["--recursive"]])
def test_a_change_ends_the_wait(znoded, monkeypatch, options):
    monkeypatch.setattr(watch, "FIRST_RETRY_S", 1e6)
    monkeypatch.setattr(watch, "MAX_RETRY_S", 1e6)
    seen, _ = scripted(znoded, monkeypatch, f"/wait{len(options)}", [("b", 1), (None, 0)], "--count", 1, *options)
    assert seen == ["exists a", "exists b"]


def test_a_retry_outlasts_an_outage_and_a_signal_ends_the_wait(znoded, server):
    znoded.ok("create", "/outage", "a")
    with znoded.process("watch", "/outage", "--retry", "--exec", f"rm go 2> /dev/null && {REPORT}") as process:
        assert any("retrying" in line for line in process.stderr)
        server.kill()
        assert any("connection lost" in line for line in process.stderr)
        Path("go").touch()
        server.start()
        line_with(process, "exists /outage =a")
        znoded.ok("rm", "/outage")
        assert "retrying in 1 s\n" in process.stderr
        process.terminate()
        assert process.wait() == 130


def test_retry_needs_exec(znoded):
    done = znoded("watch", "/a", "--retry")
    assert (done.status, "--retry needs --exec" in done.err) == (2, True)
