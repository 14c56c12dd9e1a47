"""Environments in which every Python process, the servers too, lacks what another system lacks."""

import os
import subprocess
import sys
from pathlib import Path

from tests.support.server_process import ROOT


def _like(system):
    return {**os.environ, "PYTHONPATH": os.pathsep.join([str(Path(__file__).with_name(system)), str(ROOT)])}


MACOS, WINDOWS = _like("macos"), _like("windows")


def znoded(environment, *arguments, **options):
    command = [sys.executable, "-m", "znoded", *map(str, arguments)]
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=600, **options)
