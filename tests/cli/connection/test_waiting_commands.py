"""`lock`, `watch`, the probe and `top` go on when their cluster gets a new id, or say why they cannot."""

import os
import pty
import re
import shutil
import signal
import subprocess
import sys
import threading
from contextlib import ExitStack, suppress

import pytest

from tests.cli.running import MAIN, Znoded, connected
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ROOT, ServerProcess
from tests.support.waiting import wait_until
from znoded.admin.responses.discovery import LISTENERS
from znoded.cli.connection.zk_client import Connection

pytestmark = [
    pytest.mark.tier("servers"),
    pytest.mark.skipif(sys.platform != "linux", reason="znoded lock needs Linux"),
]
ACTIVE = "/service/active__lock__0000000000"
LOCK = "lock /service echo started"
#: What each command prints before the change, and after it.
COMMANDS = {
    LOCK: ("", "started"),
    "watch /flag": ("exists", "changed /flag = later"),
    "watch /flag --recursive": ("exists", "changed /flag = later"),
    "drill --probe --interval 1 --listen 127.0.0.1:0": (" ok ", "(?s)has replaced.* ok "),
    "top /flag": ("sorted by", r"[1-9]\d* writes"),
}


class Running:
    """A command whose output goes to a terminal."""

    def __init__(self, stack, line):
        ours, theirs = pty.openpty()
        self.output = ""
        environment = {**os.environ, **Znoded().environment, "PYTHONPATH": str(ROOT), "TERM": "xterm"}
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), theirs)
        self.process = subprocess.Popen([sys.executable, "-c", MAIN, *line.split()], env=environment, **streams)
        os.close(theirs)
        reader = threading.Thread(target=self._read, args=(ours,))
        reader.start()
        for step in reader.join, self.process.wait, self._kill, lambda: print(line, self.output[-1000:]):
            stack.callback(step)

    def _kill(self):
        """Kill the holder of a lock too, which would go on trying to withdraw."""
        from znoded.cli.lock.watchdog import descendants

        for pid in [pid for pid, each in descendants().items() if each.parent == self.process.pid]:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self.process.kill()

    def _read(self, descriptor):
        with open(descriptor, "rb", buffering=0) as terminal, suppress(OSError):
            while data := terminal.read(4096):
                self.output += data.decode(errors="replace")

    def wait_for(self, pattern, meanwhile=lambda: True):
        wait_until(lambda: meanwhile() and re.search(pattern, self.output))


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def prepared(stack, server):
    znoded = Znoded(server.address)
    stack.enter_context(connected(server.address)).create(ACTIVE, ephemeral=True, makepath=True)
    znoded.ok("create", "/flag")
    return znoded


def recover(cell):
    cell[0].stop()
    cell[1].kill()
    cell[2].kill()
    Znoded().ok("recover", cell[0].data_dir, "--give-up", "2,3")
    cell[0].start()


def restore(server):
    backup = server.directory / "backup"
    Znoded(server.address).ok("backup", backup, "--data-dir", server.data_dir)
    Znoded(server.address).ok("create", "/lost")
    server.kill()
    shutil.rmtree(server.data_dir)
    Znoded().ok("restore", backup, "--data-dir", server.data_dir)
    server.start()


@pytest.mark.parametrize("way", ["hosts", "admin", "profile"])
@pytest.mark.parametrize("change", ["recovery", "restore", "growth"])
def test_each_waiting_command_goes_on(stack, tmp_path, change, way):
    cell = CellProcesses(tmp_path, lambda _number: "client.drain_ms = 0\n")
    if change == "recovery":
        first, hosts = stack.enter_context(cell)[0], cell.addresses
    else:
        first = stack.enter_context(ServerProcess(tmp_path, "", cell[0].port, cell[0].admin_port))
        hosts = first.address
    znoded = prepared(stack, first)
    (profile := tmp_path / "profile.toml").write_text(f"hosts = '{hosts}'\nauth = 'digest:ann:secret'")
    value = {"hosts": hosts, "admin": first.admin_url, "profile": profile}[way]
    running = {line: Running(stack, f"{line} --{way} {value}") for line in COMMANDS}
    for line, (before, _) in COMMANDS.items():
        running[line].wait_for(before)
    wait_until(lambda: len(znoded.json("ls", "/service")) > 1)
    if change == "recovery":
        recover(cell)
    elif change == "restore":
        restore(first)
    else:
        first.kill()
        shutil.move(first.data_dir, cell[0].data_dir)
        stack.enter_context(cell)
    running[LOCK].wait_for("has replaced")
    assert "started" not in running[LOCK].output
    running["top /flag"].output = ""
    znoded.ok("rm", ACTIVE)
    for line, (_, after) in COMMANDS.items():
        running[line].wait_for(after, lambda: znoded("set", "/flag", "later"))
    assert running[LOCK].process.wait() == 0


def test_the_survivor_need_not_be_named_and_a_member_that_was_given_up_may_return(stack, tmp_path):
    cell = stack.enter_context(CellProcesses(tmp_path, lambda _number: "client.drain_ms = 0\n"))
    znoded = prepared(stack, cell[0])
    wait_until(lambda: len(Connection(cell[2].address).admin.json(LISTENERS)["members"]) == 2)
    standby = Running(stack, f"{LOCK} --admin {cell[2].admin_url}")
    wait_until(lambda: len(znoded.json("ls", "/service")) > 1)
    recover(cell)
    cell[1].launch()
    wait_until(lambda: cell[1].probe("/cluster/id"))
    Znoded(cell.addresses).ok("rm", ACTIVE)
    standby.wait_for("started")
    assert standby.process.wait() == 0


def test_a_wait_that_cannot_end_says_why(stack, tmp_path):
    server = stack.enter_context(ServerProcess(tmp_path))
    znoded, hosts = prepared(stack, server), f"--hosts {server.address}"
    pin = f"--cluster-id {znoded.json('whoami')['cluster_id']}"
    pinned, by_token, plain = (
        [Running(stack, f"{line} {hosts} {options}") for line in (f"{LOCK} --shared", "watch /flag")]
        for options in (pin, f"--data-dir {server.data_dir}", "")
    )
    for _, watch in pinned, by_token, plain:
        watch.wait_for("exists")
    wait_until(lambda: znoded.ok("locks", "--waiters", "/service").count("waits") >= 3)
    restore(server)
    for each in pinned:
        each.wait_for("still trying .* different clusters: .* --cluster-id")
    for each in by_token:
        each.wait_for("authentication failed")
        assert each.process.wait() == 1
    for each in plain:
        each.wait_for("has replaced")
    server.kill()
    for each in plain:
        each.wait_for("still trying .* refused")
    shutil.rmtree(server.data_dir)
    server.start()
    for each in plain:
        each.wait_for("still trying .* older data")
