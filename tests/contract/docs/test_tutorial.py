"""The tutorial, typed into two shells, with free ports in place of the default ones."""

import json
import os
import re
import signal
import subprocess
import sys
import urllib.request
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.server_process import ROOT
from tests.support.waiting import wait_until
from znoded.testing import Cluster

BLOCKS = re.findall(r"^```sh\n(.*?)^```$", (ROOT / "docs/start/tutorial.md").read_text(), re.MULTILINE | re.DOTALL)
DEADLINE_S = 60


class Terminal:
    """A shell that has `znoded` on its path."""

    def __init__(self, output):
        self._output = output
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        with output.open("w") as file:
            self._shell = subprocess.Popen(
                ["bash"],
                cwd=output.parent,
                env={**os.environ, "PATH": path, "no_proxy": "*"},
                stdin=subprocess.PIPE,
                stdout=file,
                stderr=file,
                text=True,
                start_new_session=True,
            )

    def start(self, commands):
        print(commands, file=self._shell.stdin, flush=True)

    def run(self, commands):
        """What was printed until the commands had returned."""
        before = len(self._output.read_text())
        self.start(f"{commands}\necho '<prompt>'")
        wait_until(lambda: "<prompt>" in self._output.read_text()[before:])
        return self._output.read_text()[before:]

    def shows(self, pattern):
        return wait_until(lambda: re.search(pattern, self._output.read_text(), re.MULTILINE), pattern)

    def close(self):
        os.killpg(self._shell.pid, signal.SIGKILL)
        self._shell.communicate()
        print(self._output.read_text())


def view(page, name):
    """What the web page loads."""
    with urllib.request.urlopen(f"{page}/ui/api/{name}", timeout=DEADLINE_S) as response:
        return json.load(response)


def holders(page):
    return [
        each["token"] for lock in view(page, "locks")["locks"] for each in lock["queue"] if each["state"] == "holds"
    ]


@pytest.mark.tier("test", page="start/tutorial.md")
def test_a_new_user_sees_a_watch_a_fenced_lock_and_a_failover(tmp_path):
    serve, connect, store, watch, change, fence, hold, status, kill, stop = BLOCKS
    with closing(Terminal(tmp_path / "first")) as first, closing(Terminal(tmp_path / "second")) as second:
        first.start(f"{serve.strip()} --client 127.0.0.1:0 --admin 127.0.0.1:0")
        hosts = first.shows(r"^Clients connect to (\S+)\n")[1]
        members = {n: first.shows(rf"^member {n}: pid (\d+), .* page (\S+)/$").groups() for n in (1, 2, 3)}
        pages = {n: page for n, (_, page) in members.items()}
        defaults = "127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183"
        second.run(connect.replace("http://127.0.0.1:8080", pages[1]).replace(defaults, hosts))
        assert "green" in second.run(store)

        second.run(watch)
        second.shows(r"exists /app/colour")
        second.run(change)
        second.shows(r"changed /app/colour = red")

        printed = second.run(fence)
        old, new = map(int, re.findall(r"^report written with token (\d+)$", printed, re.MULTILINE))
        assert old < new
        assert f"token {old} is stale" in printed
        second.run(hold)
        held = wait_until(lambda: holders(pages[1]))

        leader = int(wait_until(lambda: re.search(r"member (\d) leads", second.run(status)))[1])
        printed = second.run(kill.replace("PID", members[leader][0]))
        second.shows(r"changed /app/colour = yellow")
        assert "\tholds\t" in printed
        assert re.search(rf"lost the leader of term \d+, member {leader}:", printed)
        assert re.search(rf"member (?!{leader})\d was elected leader", printed)
        survivor = pages[leader % 3 + 1]
        wait_until(lambda: view(survivor, "cluster")["cluster"]["leader"] not in (leader, None, 0))
        assert holders(survivor) == held
        with urllib.request.urlopen(f"{survivor}/metrics", timeout=DEADLINE_S) as response:
            assert re.search(rb"^znoded_leader_changes_total [1-9]", response.read(), re.MULTILINE)

        second.run(stop + "wait")
        wait_until(lambda: not holders(survivor))


@pytest.mark.tier("test", page="develop/testing.md")
def test_the_readme_example_of_the_fixture():
    (block,) = re.findall(r"^```python\n(.*?)^```$", (ROOT / "README.md").read_text(), re.MULTILINE | re.DOTALL)
    names = {}
    exec(block, names)
    with Cluster() as cluster:
        names["test_failover"](cluster)
