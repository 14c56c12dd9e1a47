"""Replays logs in one process for each way, and compares their traces."""

import json
import os
import pickle
import subprocess
import sys
import tempfile
from itertools import zip_longest
from pathlib import Path

from tests.replay.replayer import WAYS

ROOT = Path(__file__).parents[2]
LOG_LENGTH = 600


def differences(logs, python=sys.executable):
    """For each log, by seed, and each way: the first line that is not as in the first way. The others use `python`."""
    with tempfile.NamedTemporaryFile() as file:
        pickle.dump(logs, file)
        file.flush()
        expected = _traces(sys.executable, file.name, WAYS[0])
        traces = {way.name: _traces(python, file.name, way) for way in WAYS[1:]}
    found = []
    for name, by_seed in traces.items():
        for seed, lines in by_seed.items():
            wrong = [line or other for line, other in zip_longest(expected[seed], lines) if line != other]
            found += [f"seed {seed}, {name}: {line.partition(':')[0]}" for line in wrong[:1]]
    return found


def _traces(python, logs_path, way):
    command = [python, *way.python_flags, "-m", "tests.replay.replayer", logs_path, way.name]
    environment = {**os.environ, "PYTHONHASHSEED": str(way.hash_seed), "TZ": f"UTC+{way.hash_seed}"}
    ran = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True)
    assert ran.returncode == 0, f"{way.name}: {ran.stderr[-3000:]}"
    return json.loads(ran.stdout)
