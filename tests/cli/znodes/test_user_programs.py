"""`znoded edit` and `watch --exec` on znoded, and through its faults."""

import pytest

from tests.cli.running import Znoded, connected, line_with
from tests.cli.znodes.user_programs import REPORT, UserPrograms, editing, finish
from znoded.testing import Cluster, Server

pytestmark = pytest.mark.tier("servers")


@pytest.fixture(scope="module")
def hosts():
    with Server() as server:
        yield server.hosts


@pytest.mark.tier("servers", only=["test_a_terminated_watch_stops_its_commands_children"])
@pytest.mark.tier("ci")
class TestOnZnoded(UserPrograms):
    pass


@pytest.mark.parametrize("options", [[], ["--recursive"]])
def test_both_go_on_after_an_expiry_an_outage_and_a_failover(tmp_path, monkeypatch, options):
    monkeypatch.chdir(tmp_path)
    with Cluster() as cluster:
        znoded = Znoded(cluster.hosts)
        znoded.ok("create", "/a", "old")
        with editing(znoded) as edit, znoded.process("watch", "/a", *options, "--exec", REPORT) as watch:
            line_with(watch, "exists /a =old")
            sessions = [line.split()[0] for line in znoded.ok("sessions").splitlines() if "127.0.0.1:" in line]
            assert len(sessions) >= 2
            for each in sessions:
                cluster.expire_session(int(each, 16))
            for member in cluster:
                member.kill()
            assert any("still trying" in line for line in watch.stderr)
            cluster.start()
            cluster.kill_leader()
            assert finish(edit) == (0, "")
            assert watch.stdout.readline() == "changed /a =mine\n"
        with connected(cluster.hosts) as client:
            assert client.exists("/a").version == 1
