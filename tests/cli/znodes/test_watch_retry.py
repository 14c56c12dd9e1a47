"""`znoded watch --exec --retry`."""

from pathlib import Path

import pytest

from tests.cli.running import Znoded, line_with
from tests.cli.znodes.user_programs import REPORT
from znoded.testing import Server

pytestmark = pytest.mark.tier("servers")


@pytest.fixture(scope="module")
def server():
    with Server() as server:
        yield server


@pytest.fixture
def znoded(server, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Znoded(server.hosts)


def test_a_retry_outlasts_an_outage_and_a_signal_ends_the_wait(znoded, server):
    znoded.ok("create", "/outage", "a")
    with znoded.process("watch", "/outage", "--retry", "--exec", f"rm go 2> /dev/null && {REPORT}") as process:
        assert any("retrying" in line for line in process.stderr)
        server.kill()
        assert any("connection lost" in line for line in process.stderr)
        Path("go").touch()
        server.start()
        line_with(process, "exists /outage =a")
        znoded.ok("set", "/outage", "b")
        assert "retrying in 1 s\n" in process.stderr
        process.terminate()
        assert process.wait() == 130
