"""How a process divides its memory between the tree and everything else."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from znoded.config.schema import MIB, Config

#: The interpreter, the program and the stacks of its threads.
BASE_BYTES = 96 * MIB
#: With this much memory the buffers have their full sizes. With less they shrink in proportion.
FULL_BUFFERS_AT_BYTES = 2048 * MIB
#: A buffer holds at least one request of the default size.
BUFFER_BYTES_LEAST = MIB
#: What may wait in memory for a checkpoint, with full buffers and at least.
UNSTORED_BYTES, MIN_UNSTORED_BYTES = 128 * MIB, 16 * MIB
#: Stands for the memory of a process that has no limit.
NO_LIMIT_BYTES = 1 << 60
#: The keys that size a buffer, by the attribute of their table.
_BUFFERS = {
    "limits": ("outstanding_bytes", "multi_read_bytes", "unread_bytes", "api_unread_bytes"),
    "log": ("checkpoint_bytes",),
    "cell": ("log_tail_bytes",),
    "proxy": ("backlog_bytes",),
}


def process_count(config: Config) -> int:
    return 1 + config.client.workers


def process_bytes(config: Config) -> int:
    """The memory of one process."""
    return (config.limits.memory_bytes or NO_LIMIT_BYTES) // process_count(config)


def client_bytes(config: Config) -> int:
    """What is reserved for the clients of one process."""
    return process_bytes(config) // 8


def unstored_limit_bytes(config: Config) -> int:
    """Writes stop when so much waits in memory for a checkpoint."""
    return max(buffer_bytes(config, UNSTORED_BYTES), MIN_UNSTORED_BYTES)


def tree_room_bytes(config: Config, memory_bytes: int) -> int:
    """What the tree may take, by its estimate, of the memory of one process. The least leaves a small tree alone.

    Beside the base, a quarter is for the buffers, and an eighth for clients and for gaps in the heap.
    """
    reserve_bytes = BASE_BYTES + min(memory_bytes, FULL_BUFFERS_AT_BYTES) // 4 + memory_bytes // 8
    copies = 2 if config.is_proxy or config.client.workers else 1  # these keep their tree while a snapshot arrives
    return max((memory_bytes - reserve_bytes) // copies, memory_bytes // 16, MIB)


def buffer_bytes(config: Config, full_bytes: int) -> int:
    """The size of a buffer within `limits.memory_bytes`."""
    return min(full_bytes, max(full_bytes * process_bytes(config) // FULL_BUFFERS_AT_BYTES, BUFFER_BYTES_LEAST))


def fitted(config: Config, memory_bytes: int) -> Config:
    """For processes with this much memory each: `limits.memory_bytes` is set, and buffers at their default shrink."""
    config = replace(config, limits=replace(config.limits, memory_bytes=memory_bytes * process_count(config)))
    tables: dict[str, Any] = {}
    for name, keys in _BUFFERS.items():
        table = getattr(config, name)
        defaults = {key: getattr(type(table)(), key) for key in keys}
        sizes = {key: buffer_bytes(config, size) for key, size in defaults.items() if getattr(table, key) == size}
        tables[name] = replace(table, **sizes)
    return replace(config, **tables)
