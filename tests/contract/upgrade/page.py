"""Runs the manual's upgrade by hand on a server of the tests, which stands in for the systemd unit."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

from tests.support.server_process import ROOT, ServerProcess

PAGE = ROOT / "docs" / "operate/upgrades.md"
BY_HAND = ROOT / "docs" / "reference/without-init.md"
ADMIN = "127.0.0.1:8080"
DATA_DIR = "/var/lib/znoded/data"
INSTALL = "/opt/znoded/bin/pip install --upgrade --constraint /path/to/checkout/constraints.txt /path/to/checkout"
COMMAND_TIMEOUT_S = 120


def blocks() -> dict[str, list[str]]:
    """The lines of the block under each heading that has one."""
    steps = BY_HAND.read_text().partition("\n## Upgrade\n")[2].partition("\n## ")[0]
    steps += "".join(PAGE.read_text().partition("\n## Stored formats")[1:]).replace("sudo ", "")
    sections = re.findall(r"^#+ ([^\n]+)\n(.*?)(?=^#+ |\Z)", steps, re.MULTILINE | re.DOTALL)
    found = {heading: re.findall(r"```sh\n(.*?)```", text, re.DOTALL) for heading, text in sections}
    return {heading: "".join(texts).splitlines() for heading, texts in found.items() if texts}


def run(heading: str, server: ServerProcess) -> str:
    """Run the commands under a heading; what they printed."""
    printed = ""
    for line in blocks()[heading]:
        if line == "systemctl stop znoded":
            assert server.stop() in (0, -signal.SIGTERM)
        elif line == INSTALL:
            server.python = None
        elif line == "systemctl start znoded":
            server.launch()
        else:
            printed += _shell(line, server)
    return printed


def _shell(line: str, server: ServerProcess) -> str:
    line = line.replace(ADMIN, f"127.0.0.1:{server.admin_port}").replace(DATA_DIR, str(server.data_dir))
    programs = Path(server.python or sys.executable).parent
    environment = {**os.environ, "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}", "no_proxy": "*"}
    done = subprocess.run(line, shell=True, env=environment, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S)
    assert done.returncode == 0, f"{line}\n{done.stdout}{done.stderr}\n{server.log_path.read_text()}"
    return done.stdout
