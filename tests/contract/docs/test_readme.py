"""The README's commands in their order, with free ports in place of the default ones."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.server_process import ROOT

pytestmark = pytest.mark.tier("servers")


README = (ROOT / "README.md").read_text()
BLOCKS = re.findall(r"(?ms)^```(?:sh|text)\n(.*?)^```$", README)


def without_numbers(text):
    """The words of each line. Ids, ports, times and the leader differ from run to run."""
    return [re.sub(r"0x\w+|\d+", "N", line).split() for line in text.splitlines()]


def run(script, **variables):
    """Run shell commands, which must succeed."""
    command = ["sh", "-ec", script]
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stderr + done.stdout
    return done


def last_word(lines, start):
    """The last word of the next line that begins with `start`."""
    return next(line for line in lines if line.startswith(start)).split()[-1]


def test_the_commands_work_in_order_when_the_drill_kills_the_default_member(tmp_path, monkeypatch):
    """The variables stand for the default addresses, which are member 1's."""
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    monkeypatch.chdir(tmp_path)
    _make, start, drill, shown, lock, _migrate = BLOCKS  # CI runs the first; the last needs ZooKeeper and systemd
    serve = shlex.split(start.splitlines()[-1], comments=True)
    serve += "--client", "127.0.0.1:0", "--admin", "127.0.0.1:0"
    with subprocess.Popen(serve, stdout=subprocess.PIPE, text=True) as cluster:
        try:
            hosts = last_word(cluster.stdout, "Clients connect to").split(",")
            page = last_word(cluster.stdout, "The web page is at")
            run("znoded transfer-leader 1 --data-dir znoded-cluster/member-1/data", ZNODED_ADMIN=page)
            drilled = run(drill, ZNODED_ADMIN=page)
            lock = re.sub(r"127\.0\.0\.1:(\d+)", lambda address: hosts[int(address[1]) - 2181], lock)
            locked = run(lock, ZNODED_HOSTS=hosts[0])
        finally:
            cluster.terminate()
            cluster.communicate()
    without_header = re.sub(r"SESSION .*\n", "", shown)  # only a terminal gets it
    assert without_numbers(drilled.stderr + drilled.stdout) == without_numbers(without_header)
    assert int(locked.stdout) > 0
