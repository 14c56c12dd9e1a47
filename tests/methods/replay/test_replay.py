"""Processes with different hash seeds, settings, batches and restarts make the same of a log."""

from collections import Counter

import pytest

from tests.methods.replay.compare import LOG_LENGTH, WRITES_LENGTH, differences, logs_of, other_ways
from tests.methods.replay.generator import Generator
from tests.methods.replay.writes import WriteGenerator
from znoded.jute.ops import Op
from znoded.tree.commands import Command
from znoded.tree.tree import CLIENT_OPS, INTERNAL_OPS

pytestmark = pytest.mark.tier("ci")


SEEDS = range(30)
WITHOUT_EFFECT = {Op.RECONFIG, Op.SYNC, Command.BARRIER, Command.NOTE}


@pytest.fixture(scope="module")
def generators():
    made = {seed: Generator(seed) for seed in SEEDS}
    for generator in made.values():
        generator.generate(LOG_LENGTH)
    return made


def test_state_replies_and_events_depend_on_the_log_alone(generators):
    logs = {f"seed {seed}": generator.log for seed, generator in generators.items()}
    logs["writes of seed 15"] = WriteGenerator(15).generate(WRITES_LENGTH)
    logs |= logs_of([1799430541])  # a multi changes a quota's usage and the children of its stats znode
    assert differences(logs, other_ways()) == []


def test_every_kind_of_command_is_in_the_logs_and_takes_effect(generators):
    effective = Counter()
    for generator in generators.values():
        effective.update(generator.effective)
    assert set(effective) == {*CLIENT_OPS, *INTERNAL_OPS}
    assert {op for op, count in effective.items() if not count} <= WITHOUT_EFFECT
