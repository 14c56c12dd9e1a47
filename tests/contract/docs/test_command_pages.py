"""The examples of docs/reference/command-line.md and docs/operate/failover-drill.md, on a real cluster."""

import json
import os
import re
import signal
import subprocess
import sys
import threading
import urllib.request

import pytest

from tests.cli.running import Znoded, connected
from tests.contract.docs.shell_blocks import ShellBlocks, profile_of
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ROOT, free_port
from tests.support.waiting import wait_until
from znoded.cli.cluster.drill import longest_gap_s


@pytest.fixture
def cell(tmp_path):
    with CellProcesses(tmp_path, lambda _number: "") as processes:
        yield processes


def check_nested_command(page, cell, directory):
    """The example waits, since the znode is missing. Only the profile names the cluster."""
    script = page.script("workers.txt", {"prod": profile_of(cell[0], cell.addresses)})
    env = {"PATH": f"{os.path.dirname(sys.executable)}:{os.defpath}", "PYTHONPATH": str(ROOT)}
    file = directory / "workers.txt"
    with subprocess.Popen(f"exec env {script}", shell=True, cwd=directory, env=env, stderr=subprocess.PIPE) as watch:
        try:
            assert any(b"does not exist" in line for line in watch.stderr)
            Znoded(cell.addresses).ok("create", "-p", "/app/workers/first")
            wait_until(lambda: file.exists() and file.read_text() == "first\n")
        finally:
            watch.terminate()


@pytest.mark.tier("servers")
def test_command_line(cell, tmp_path, monkeypatch):
    page, znoded = ShellBlocks("reference/command-line.md"), Znoded(cell.addresses, cell[0].admin_port)
    for name, value in znoded.environment.items():
        monkeypatch.setenv(name, value)
    places = {"/var/lib/znoded/data": cell[0].data_dir, "app.json": tmp_path / "app.json"}
    assert page.run("znoded ls", places).endswith("green")
    assert page.run("--ttl", places).endswith(
        "/cache\n/cache/greeting\n/cache/greeting\nhello\n/app/config/colour\ngreen\n"
    )
    assert "/scratch/a/b\n/scratch/a\n/scratch\n" in page.run("znoded rm", places)
    assert page.run("znoded find", places) == "/app/config/colour\n"
    page.run("znoded mv", places)
    assert znoded.ok("get", "/trial/settings/colour") == "green"
    assert "in one transaction" in page.run("znoded apply", {"shop-config": tmp_path / "shop"})
    assert "world:anyone:r\n" in page.run("znoded acl", places)
    assert page.run("--diff", places).endswith("blue")
    assert "\tgreen -> blue\n" in page.run("znoded revert", places)
    assert page.run("znoded load", places).startswith("6 created")
    sample = re.search(r"```json\n(.*?)```", (ROOT / "docs" / "reference/command-line.md").read_text(), re.S)[1]
    assert znoded.json("load", "/sample", stdin=sample.encode())["created"] == 6
    znoded.ok("create", "-p", "/solr/configs/products/solrconfig.xml", "<config/>")
    assert "nothing to do" in page.run("--directory", {"./products": tmp_path / "products"})
    assert "/app" in page.run("znoded du", places)
    assert '"processes"' in page.run("znoded top", places)
    assert "tolerates 1 more failure" in page.run("znoded status", places)
    page.run("_ZNODED_COMPLETE", places)
    assert re.fullmatch(r"my token is \d+\n", page.run("ZNODED_TOKEN", places))
    check_nested_command(page, cell, tmp_path)
    with connected(cell[1].address) as client:
        is_done = threading.Event()

        def write():
            while not is_done.wait(0.5):
                client.set("/app/jobs", b"x")

        writer = threading.Thread(target=write)
        writer.start()
        try:
            assert "changed /app/jobs = x" in page.run("znoded watch", places)
        finally:
            is_done.set()
            writer.join()
        client.Lock("/app/lock", "worker-1").acquire()
        assert "\tholds\tworker-1\t" in page.run("--waiters", places)
        assert re.search(r"/app/lock\t\d+\tworker-1\t.*\tstill holds", page.run("locks --history", places))
        leader = cell.leader()
        assert re.search(r"\t2\t127.0.0.1:\d+\t40000\t1\t/app/lock/", page.run("expire-session", places))
        assert znoded.json("locks", "/app") == []
        assert cell.leader() is not leader
    assert not page.not_run


@pytest.mark.tier("servers")
def test_failover_drill(cell):
    page, znoded = ShellBlocks("operate/failover-drill.md"), Znoded(admin_port=cell[0].admin_port)
    places, profile = {"drill": "drill --observe 2 --timeout 30"}, profile_of(cell[0], cell.addresses)
    assert "credentials are required" in znoded("drill").err
    assert page.run("drill", places, profile).endswith("sessions expired: 0 of the drill's, 0 in the cluster\npassed\n")
    assert " ok " in page.run("--probe", {"9797": f"{free_port()} --count 1"}, profile)
    leader = cell.leader()
    crash = {'ssh "$ZNODED_LEADER_HOST" sudo systemctl kill --signal=KILL znoded': f"kill -9 {leader.pid}"}
    profile.write_text(f'hosts = "{cell.addresses}"')
    assert page.run("--run", places | crash, profile).endswith("passed\n")
    leader.kill()
    survivor = Znoded(cell.addresses, cell.leader().admin_port)
    assert survivor.json("ls") == ["zookeeper"]
    assert "no redundancy (member" in survivor.fails("drill")
    assert survivor("status").out.startswith("degraded")
    assert not page.not_run


@pytest.mark.tier("test", page="operate/failover-drill.md")
def test_the_probe_outlives_an_outage_and_exports_it(start_server):
    server, address = start_server(), f"127.0.0.1:{free_port()}"
    with Znoded(server.address).process("drill", "--probe", "--json", "--interval", 0.1, "--listen", address) as probe:
        outcomes = (json.loads(line)["ok"] for line in probe.stdout)
        assert True in outcomes
        server.kill()
        assert False in outcomes
        with urllib.request.urlopen(f"http://{address}/metrics", timeout=60) as response:
            metrics = response.read().decode()
        assert "\nznoded_probe_up 0.0\n" in metrics
        for name in re.findall(
            r"^\| `(znoded_probe_\w+)", (ROOT / "docs" / "operate/failover-drill.md").read_text(), re.M
        ):
            assert f"\n{name}" in metrics
        server.start()
        assert True in outcomes
        probe.send_signal(signal.SIGTERM)
        assert probe.wait(60) == 130


@pytest.mark.parametrize(
    ("times_s", "gap_s"), [([1, 9, 14, 16, 19], 5), ([9, 11, 12], 8), ([], 10), ([11, 18, 19, 40], 7)]
)
def test_the_write_gap_includes_both_ends_of_the_failover(times_s, gap_s):
    assert longest_gap_s(times_s, 10, 20) == gap_s
