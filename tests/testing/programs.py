"""Programs that use `znoded.testing` in a process of their own."""

import os
import subprocess
import sys
from pathlib import Path

from tests.support.server_process import ROOT


def run_program(text, *arguments, environment=None):
    """Its output. It must succeed, and write no traceback."""
    command = [sys.executable, "-c", text, *arguments]
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=600)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "Traceback" not in done.stderr, done.stderr
    return done.stdout


def state_of(pid):
    """The letter that `ps` shows; empty if there is no such process."""
    if not os.path.isdir("/proc/self"):
        return subprocess.run(["ps", "-o", "stat=", "-p", str(pid)], capture_output=True, text=True).stdout.strip()[:1]
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0]
    except OSError:
        return ""
