"""When writes pass between two ticks, at a standalone server whose checkpoint is behind."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from twisted.internet.task import Clock

from tests.zab_raft.core.cell import Cell
from znoded.zab_raft.core.messages import ENTRY_OVERHEAD_BYTES
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.loop.backpressure import SLICES, Backpressure, write_rate
from znoded.zab_raft.replica.loop.own_proposals import OwnProposals
from znoded.zab_raft.replica.loop.throttle import Throttle
from znoded.zab_raft.replica.machine import Costs, Flow
from znoded.zab_raft.replica.options import WAITING_BYTES, ReplicaOptions
from znoded.zab_raft.storage.options import StorageOptions

LIMIT_BYTES = 1_000_000
TICK_S = 0.1
SLICE_S = TICK_S / SLICES + 1e-9
WRITES = 12


@pytest.fixture
def server():
    """It has ticked at half of the limit. Each of its writes takes nearly one slice."""
    cell, clock, own = Cell([1]), Clock(), OwnProposals(bytes)
    cell.elect(1)
    storage = StorageOptions("", "", unstored_limit_bytes=LIMIT_BYTES)
    costs = Costs(len, len, lambda _commands: True)
    throttle = Throttle(
        own,
        lambda _command: Flow(b"", True),
        costs,
        limit_bytes=storage.backlog_limit_bytes,
        waiting_limit_bytes=WAITING_BYTES,
        clock_s=lambda: 0,
    )
    checkpointer = Mock(unstored_bytes=LIMIT_BYTES // 2, is_behind=True)
    server = SimpleNamespace(clock=clock, passed=own, checkpointer=checkpointer, is_writable=True)
    server.backpressure = Backpressure(
        cell[1],
        Driver(clock, pytest.fail),
        ReplicaOptions(storage, Mock(members={}), Mock()),
        is_writable=lambda: server.is_writable,
        throttle=throttle,
        checkpointer=checkpointer,
        peers=Mock(),
        reports={},
        events=Mock(),
    )
    server.backpressure.tick()
    slice_bytes = int(write_rate(LIMIT_BYTES // 2, LIMIT_BYTES) * SLICE_S)
    throttle.add([bytes(slice_bytes - ENTRY_OVERHEAD_BYTES - 1)] * WRITES)
    return server


def test_writes_pass_evenly_and_no_more_than_the_rate_allows(server):
    for count in (*range(1, SLICES + 1), SLICES):
        assert len(server.passed) == count
        server.clock.advance(SLICE_S)


def test_a_stored_checkpoint_ends_the_wait_before_the_next_tick_and_leaves_no_timer(server):
    server.checkpointer.unstored_bytes, server.checkpointer.is_behind = 0, False
    server.clock.advance(SLICE_S)
    assert len(server.passed) == WRITES
    server.clock.advance(TICK_S)
    server.backpressure.tick()
    assert not server.clock.getDelayedCalls()


def test_nothing_passes_once_the_disk_is_full(server):
    server.is_writable = False
    server.clock.advance(TICK_S)
    assert len(server.passed) == 1


def test_a_stop_leaves_no_timer(server):
    server.backpressure.stop()
    assert not server.clock.getDelayedCalls()
