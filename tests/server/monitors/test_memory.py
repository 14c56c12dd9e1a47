"""How a process divides its memory, and what it logs and exports about it."""

import errno
from dataclasses import replace

import pytest
from twisted.internet.task import Clock
from twisted.logger import LogLevel, capturedLogs, formatEvent

from znoded.config import parse
from znoded.config.memory import fit_to_memory, tree_capacity_bytes
from znoded.daemon.worker import _as_worker
from znoded.member.replication import replica_options
from znoded.member.tree_machine import TreeMachine
from znoded.process.memory import MemoryLimit
from znoded.server.monitors.memory import INTERVAL_S, MemoryMonitor
from znoded.server.state import tree_options
from znoded.tree.tables import NODES
from znoded.tree.tree import Tree

MIB = 1 << 20


@pytest.mark.parametrize(("memory_mib", "capacity_mib"), [(96, 6), (256, 64), (512, 224), (1024, 544), (4096, 2976)])
def test_the_room_for_the_tree(memory_mib, capacity_mib):
    assert tree_capacity_bytes(parse({}), memory_mib * MIB) == capacity_mib * MIB


def test_buffers_shrink_with_the_memory_unless_they_are_set():
    config = parse({"limits": {"outstanding_bytes": 50 * MIB}})
    small, large = fit_to_memory(config, 256 * MIB), fit_to_memory(config, 2048 * MIB)
    assert (small.limits.outstanding_bytes, small.log.checkpoint_bytes) == (50 * MIB, 2 * MIB)
    assert (replica_options(small).log_backlog_bytes, tree_options(small).history_memory_bytes) == (4 * MIB, 24 * MIB)
    assert replica_options(large) == replica_options(config)
    assert tree_options(large) == replace(tree_options(config), capacity_bytes=1184 * MIB)


def test_the_writes_that_wait_under_backpressure_fit_into_the_reserve():
    config = fit_to_memory(parse({}), 256 * MIB)
    assert 2 * config.limits.outstanding_bytes <= replica_options(config).waiting_bytes <= 32 * MIB


def test_a_worker_sizes_its_history_by_its_own_share_of_the_memory():
    options = tree_options(_as_worker(fit_to_memory(parse({"client": {"workers": 3}}), 256 * MIB)))
    assert (options.history_bytes, options.history_memory_bytes) == (8 * MIB, 24 * MIB)


@pytest.mark.parametrize(("used_mib", "is_read"), [(10, True), (60, False)])
def test_a_snapshot_is_read_ahead_only_if_it_fits_beside_the_tree(used_mib, is_read):
    tree = Tree()
    tree.keyspace_bytes = used_mib * MIB
    tree.options = tree_options(fit_to_memory(parse({}), 256 * MIB))
    machine = TreeMachine(tree, None, None, False)
    rows = [(b"/%d" % n, bytes(MIB)) for n in range(5)]
    assert machine.read_ahead(lambda _table: rows)(NODES) == (dict(rows) if is_read else rows)


def test_it_follows_the_limit_and_warns_once_each_time_the_tree_comes_near():
    clock, tree, limits = Clock(), Tree(), [MemoryLimit(256 * MIB, "a test")]

    def read_limit():
        if not limits:
            raise OSError(errno.EMFILE, "Too many open files")
        return limits.pop()

    def warnings_at(used_mib):
        tree.keyspace_bytes = used_mib * MIB
        events.clear()
        clock.advance(INTERVAL_S)
        return sum(event["log_level"] is LogLevel.warn for event in events)

    monitor = MemoryMonitor(parse({}), clock, read_limit, [tree])
    with capturedLogs() as events:
        monitor.start()
        assert "leave 64 MiB for the tree, which is less than limits.keyspace_bytes" in formatEvent(events[0])
        assert list(map(warnings_at, (50, 52, 60, 50, 52, 40, 52))) == [0, 1, 0, 0, 0, 0, 1]
        limits.append(MemoryLimit(255 * MIB, "a test"))
        assert (warnings_at(1), monitor.capacity_bytes) == (0, 64 * MIB)
        limits.append(MemoryLimit(4096 * MIB, "a test"))
        assert (warnings_at(60), monitor.capacity_bytes) == (0, 2976 * MIB)
    assert [metric.value // MIB for metric in monitor.metrics()] == [4096, 2976, 60]
