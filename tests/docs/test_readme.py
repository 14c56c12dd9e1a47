"""The README's failover, with free ports in place of the default ones."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

from tests.support.server_process import ROOT

README = (ROOT / "README.md").read_text()


def without_numbers(text):
    """The words of each line. Ids, ports, times and the leader differ from run to run."""
    return [re.sub(r"0x\w+|\d+", "N", line).split() for line in text.splitlines()]


def test_the_failover_prints_what_the_readme_shows(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    serve = shlex.split(re.search(r"^znoded serve .*", README, re.MULTILINE)[0], comments=True)
    serve += "--client", "127.0.0.1:0", "--admin", "127.0.0.1:0"
    drill, shown = re.search(r"```sh\n(znoded drill .*?)```\s+```text\n(.*?)```", README, re.DOTALL).groups()
    with subprocess.Popen(serve, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as cluster:
        try:
            page = next(line for line in cluster.stdout if line.startswith("The web page is at"))
            monkeypatch.setenv("ZNODED_ADMIN", page.split()[-1])
            done = subprocess.run(drill, shell=True, cwd=tmp_path, capture_output=True, text=True, timeout=300)
        finally:
            cluster.terminate()
            cluster.communicate()
    assert done.returncode == 0, done.stderr + done.stdout
    without_header = re.sub(r"SESSION .*\n", "", shown)  # only a terminal gets it
    named, progress = done.stderr.split("\n", 1)  # the README's reader has not set the variable
    assert named.startswith("ZNODED_ADMIN selects cluster")
    assert without_numbers(progress + done.stdout) == without_numbers(without_header)
