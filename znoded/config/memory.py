"""How a process divides its memory between the tree and everything else."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from znoded.config.schema import MIB, Config

#: The fixed memory overhead: the interpreter, the program and the thread stacks.
BASE_BYTES = 96 * MIB
#: The process memory at which buffers reach their full sizes. Below it they shrink in proportion.
FULL_BUFFERS_AT_BYTES = 2048 * MIB
#: A buffer holds at least one request of the default size.
MIN_BUFFER_BYTES = MIB
#: The limit on changes held in memory until a checkpoint: its full size, and its minimum.
UNSTORED_BYTES, MIN_UNSTORED_BYTES = 128 * MIB, 16 * MIB
#: The memory assumed for a process that has no limit.
NO_LIMIT_BYTES = 1 << 60
#: The keys that set a buffer's size, grouped by their table.
_BUFFERS = {
    "limits": ("outstanding_bytes", "multi_read_bytes", "unread_bytes", "api_unread_bytes"),
    "log": ("checkpoint_bytes",),
    "cluster": ("log_tail_bytes",),
    "proxy": ("backlog_bytes",),
}


def process_count(config: Config) -> int:
    return 1 + config.client.workers


def process_bytes(config: Config) -> int:
    """Return each process's share of the server's memory limit."""
    return (config.limits.memory_bytes or NO_LIMIT_BYTES) // process_count(config)


def client_bytes(config: Config) -> int:
    """Return the memory that a server or worker process sets aside for clients' watches, logins or API requests."""
    return process_bytes(config) // 8


def unstored_limit_bytes(config: Config) -> int:
    """Return how many bytes of changes may wait in memory for a checkpoint before writes stop."""
    return max(buffer_bytes(config, UNSTORED_BYTES), MIN_UNSTORED_BYTES)


def tree_capacity_bytes(config: Config, memory_bytes: int) -> int:
    """Return the largest estimated size that the znode tree may reach in a process with `memory_bytes`.

    The process reserves `BASE_BYTES` for itself, up to a quarter of its memory for buffers, and an eighth for clients
    and heap fragmentation. The result has a minimum, so that a small tree fits however little memory there is.
    """
    reserve_bytes = BASE_BYTES + min(memory_bytes, FULL_BUFFERS_AT_BYTES) // 4 + memory_bytes // 8
    copies = 2 if config.is_proxy or config.client.workers else 1  # the old tree stays while a snapshot loads
    return max((memory_bytes - reserve_bytes) // copies, memory_bytes // 16, MIB)


def buffer_bytes(config: Config, full_bytes: int) -> int:
    """Return a buffer's size: `full_bytes`, scaled down if the process has little memory."""
    return min(full_bytes, max(full_bytes * process_bytes(config) // FULL_BUFFERS_AT_BYTES, MIN_BUFFER_BYTES))


def fit_to_memory(config: Config, memory_bytes: int) -> Config:
    """Return `config` limited to `memory_bytes` per process, with buffers of default size scaled down to fit."""
    config = replace(config, limits=replace(config.limits, memory_bytes=memory_bytes * process_count(config)))
    tables: dict[str, Any] = {}
    for name, keys in _BUFFERS.items():
        table = getattr(config, name)
        defaults = {key: getattr(type(table)(), key) for key in keys}
        sizes = {key: buffer_bytes(config, size) for key, size in defaults.items() if getattr(table, key) == size}
        tables[name] = replace(table, **sizes)
    return replace(config, **tables)
