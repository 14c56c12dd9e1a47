"""Replays logs in one process for each way, also with the source of another revision, and compares their traces."""

import json
import os
import pickle
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

from tests.contract.upgrade.conftest import check_out
from tests.methods.replay.generator import Generator
from tests.methods.replay.replayer import WAYS, Way
from tests.methods.replay.writes import WriteGenerator
from znoded.common.feature_level import CURRENT

ROOT = Path(__file__).parents[3]
LOG_LENGTH = 600
WRITES_LENGTH = 1500
#: So many differences are replayed again, to show the values.
EXPLAINED = 3


class Replay(NamedTuple):
    """`source` is the directory that has the package `znoded`."""

    name: str
    way: Way
    python: str = sys.executable
    source: Path = ROOT

    def traces(self, logs, *shown):
        with tempfile.NamedTemporaryFile() as file:
            pickle.dump(logs, file)
            file.flush()
            return json.loads(self.run("-m", "tests.methods.replay.replayer", file.name, self.way.name, *shown))

    def run(self, *arguments):
        hash_seed = self.way.hash_seed
        environment = {"PYTHONHASHSEED": str(hash_seed), "TZ": f"UTC+{hash_seed}", "PYTHONPATH": str(ROOT)}
        command = [self.python, *self.way.python_flags, *arguments]  # Python looks in the current directory first
        ran = subprocess.run(command, cwd=self.source, env=os.environ | environment, capture_output=True, text=True)
        assert ran.returncode == 0, f"{self.name}: {ran.stderr[-3000:]}"
        return ran.stdout


REFERENCE = Replay(WAYS[0].name, WAYS[0])


def other_ways(python=sys.executable):
    return [Replay(way.name, way, python) for way in WAYS[1:]]


@contextmanager
def release(revision):
    """The highest feature level of a git revision and this checkout, and the replays that compare the two.

    They go through `Tree.apply_batch` and through `Tree.apply`.
    """
    with tempfile.TemporaryDirectory() as source:
        check_out(revision, source, "znoded")
        theirs = [Replay(f"{way.name} at {revision}", way, source=Path(source)) for way in WAYS if way.keeps_everything]
        program = "import znoded.common.feature_level as f; print(+f.CURRENT, f.__file__)"
        level, file = theirs[0].run("-c", program).split(None, 1)
        assert Path(file).is_relative_to(Path(source).resolve()), file
        yield min(int(level), CURRENT), theirs


def logs_of(seeds, top_level=CURRENT):
    """Two for each seed, by name."""
    mixed = {f"seed {seed}": Generator(seed, top_level).generate(LOG_LENGTH) for seed in seeds}
    return mixed | {f"writes of seed {seed}": WriteGenerator(seed, top_level).generate(WRITES_LENGTH) for seed in seeds}


def differences(logs, replays):
    """For each replay and log that is not as in REFERENCE: the parts that differ, and from where.

    A part that only one of the two has is not compared.
    """
    expected, found = REFERENCE.traces(logs), []
    for replay in replays:
        for name, parts in replay.traces(logs).items():
            shared = [part for part in parts if part in expected[name]]
            wrong = sorted(
                (at, part) for part in shared if (at := _first_difference(expected[name][part], parts[part]))
            )
            if wrong:
                found.append(f"{name}, {replay.name}: " + ", ".join(f"{part} at {at}" for at, part in wrong))
                if len(found) <= EXPLAINED:
                    found[-1] += _values({name: logs[name]}, replay, *wrong[0])
    return found


def _first_difference(ours, theirs):
    return min((int(at) for at, _ in ours.items() ^ theirs.items()), default=None)


def _values(log, replay, at, part):
    """Both values, from a little before the place where they differ."""
    values = {}
    for each in (REFERENCE, replay):
        (parts,) = each.traces(log, part, str(at)).values()
        values[each.name] = parts[part].get(str(at), "nothing")
    same = takewhile(lambda characters: len(set(characters)) == 1, zip(*values.values(), strict=False))
    start = max(0, len(list(same)) - 400)
    return "".join(f"\n    {name}: {value[start : start + 1600]}" for name, value in values.items())
