"""Finds the memory available to this process, from its cgroup, its resource limits and the machine's RAM."""

from __future__ import annotations

import os
import re
import resource
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from pathlib import Path, PurePosixPath
from typing import NamedTuple

#: The limit files for each cgroup file system type. Above memory.high, a process without swap nearly stalls.
_LIMIT_FILES = {"cgroup2": ("memory.max", "memory.high"), "cgroup": ("memory.limit_in_bytes",)}
#: In cgroup v1, this line of memory.stat includes the limits of ancestors that a container cannot see.
_INHERITED = re.compile(r"^hierarchical_memory_limit (\d+)$", re.MULTILINE)
_M_ARENA_MAX = -8


class MemoryLimit(NamedTuple):
    """A memory limit. `source` says where it comes from, for use in messages."""

    size_bytes: int
    source: str


def process_limit(
    processes: int, stated_bytes: int | None = None, root: Path = Path("/"), map_bytes: int = 0
) -> MemoryLimit:
    """Return the memory limit for each process of a server that runs `processes` of them.

    They share `stated_bytes` if it is configured, and otherwise the lower of the machine's RAM and the cgroup's limit.
    `map_bytes` is the size of a file that is or will be memory-mapped, which leaves that much less under `ulimit -v`.
    Raises OSError if a file is temporarily unreadable, for example when no descriptor is free.
    """
    if stated_bytes:
        shared = [MemoryLimit(stated_bytes, "limits.memory_bytes")]
    else:
        shared = [MemoryLimit(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"), "the machine's RAM")]
        shared += (MemoryLimit(size_bytes, "the cgroup's limit") for size_bytes in _cgroup_limits(root))
    size_bytes, source = min(shared)
    share = MemoryLimit(size_bytes // processes, source + (f", shared by {processes} processes" * (processes > 1)))
    return min([share, *_resource_limits(root, map_bytes)])


def _resource_limits(root: Path, map_bytes: int) -> Iterator[MemoryLimit]:
    if (data_bytes := resource.getrlimit(resource.RLIMIT_DATA)[0]) != resource.RLIM_INFINITY:
        yield MemoryLimit(data_bytes, "ulimit -d")
    if (space_bytes := resource.getrlimit(resource.RLIMIT_AS)[0]) != resource.RLIM_INFINITY:
        sizes_kib = dict(re.findall(r"^(Vm\w+):\s+(\d+) kB", _read(f"{root}/proc/self/status"), re.MULTILINE))
        mapped_bytes = (int(sizes_kib.get("VmSize", 0)) - int(sizes_kib.get("VmData", 0))) << 10
        if mapped_bytes < map_bytes:
            mapped_bytes += map_bytes
        yield MemoryLimit(max(space_bytes - mapped_bytes, 0), "ulimit -v, less the mapped files")


def _cgroup_limits(root: Path) -> Iterator[int]:
    """Yield the memory limits, in bytes, of the process's cgroup and all its ancestors."""
    limits, statistics = _cgroup_files(root, _read(f"{root}/proc/self/cgroup"), _read(f"{root}/proc/self/mountinfo"))
    for path in limits:
        if (text := _read(path).strip()).isdecimal():
            yield int(text)
    for path in statistics:
        yield from map(int, _INHERITED.findall(_read(path)))


@lru_cache(1)
def _cgroup_files(root: Path, cgroups: str, mountinfo: str) -> tuple[list[str], list[str]]:
    """Return the paths of the limit files and of memory.stat, given the texts of /proc/self/{cgroup,mountinfo}."""
    groups = {}
    limits: list[str] = []
    statistics: list[str] = []
    for controllers, group in re.findall(r"^\d+:([^:]*):(.*)$", cgroups, re.MULTILINE):
        if not controllers or "memory" in controllers.split(","):
            groups["cgroup" if controllers else "cgroup2"] = PurePosixPath(group)
    mounts = r"^(?:\S+ ){3}(\S+) (\S+) .* - (cgroup2?) \S* (\S+)$"
    for top, mount_point, kind, options in re.findall(mounts, mountinfo, re.MULTILINE):
        if kind not in groups or (kind == "cgroup" and "memory" not in options.split(",")):
            continue
        top, group = _unescaped(top), groups[kind]
        if not group.is_relative_to(top) or ".." in group.parts:
            continue  # a mount of another part of the hierarchy
        directory, below = root / _unescaped(mount_point).lstrip("/"), group.relative_to(top)
        limits += (str(directory / each / name) for each in (below, *below.parents) for name in _LIMIT_FILES[kind])
        if kind == "cgroup":
            statistics.append(str(directory / below / "memory.stat"))
    return limits, statistics


def _unescaped(path: str) -> str:
    return re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), path)


def _read(path: str) -> str:
    """Return a file's text, or an empty string if the file is missing or access is denied."""
    try:
        with open(path, "rb", buffering=0) as file:
            return os.fsdecode(file.read())
    except (FileNotFoundError, NotADirectoryError, PermissionError):
        return ""


def share_one_heap() -> None:
    """Make all threads allocate from one glibc arena, so that they can reuse each other's freed memory."""
    with suppress(ImportError, OSError, AttributeError):
        import ctypes

        ctypes.CDLL(None).mallopt(_M_ARENA_MAX, 1)
