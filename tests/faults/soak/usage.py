"""What a process uses, and whether that levels off."""

import os
from contextlib import suppress
from pathlib import Path
from stat import S_ISREG
from statistics import mean, pstdev

MB = 1_000_000
NOISE_SHARE = 0.05


def usage_of(server):
    """By resource. Resident memory is without mapped files, which the kernel can drop; data is what the cap counts.

    The state is the data directory without the log. Other files are all that the process keeps but for the log,
    data.mdb and its output: those in its directory, and those that it has open without a name.
    """
    descriptors = list(Path(f"/proc/{server.pid}/fd").iterdir())
    files = _files_in(server.directory)
    files.pop(server.log_path, None)
    state = {path: size for path, size in files.items() if path.is_relative_to(server.data_dir)}
    log_bytes = sum(size for path, size in state.items() if path.is_relative_to(server.data_dir / "log"))
    lmdb_bytes = state.get(server.data_dir / "state" / "data.mdb", 0)
    return {
        "resident MB": server.anonymous_bytes() / MB,
        "data MB": server.memory_bytes("VmData") / MB,
        "descriptors": len(descriptors),
        "threads": len(os.listdir(f"/proc/{server.pid}/task")),
        "log MB": log_bytes / MB,
        "state MB": (sum(state.values()) - log_bytes) / MB,
        "data.mdb MB": lmdb_bytes / MB,
        "other files MB": (sum(files.values()) - log_bytes - lmdb_bytes + _unnamed_bytes(descriptors)) / MB,
    }


def _files_in(folder):
    """The bytes on disk, by path."""
    files = {}
    for parent, _, names in os.walk(folder):
        for path in (Path(parent, name) for name in names):
            with suppress(FileNotFoundError):
                files[path] = path.stat().st_blocks * 512
    return files


def _unnamed_bytes(descriptors):
    total = 0
    for descriptor in descriptors:
        with suppress(FileNotFoundError):
            if S_ISREG((stat := descriptor.stat()).st_mode) and not stat.st_nlink:
                total += stat.st_blocks * 512
    return total


def growth(earlier, later, slack, noise_share=NOISE_SHARE):
    """By how much the mean of a window exceeds that of the one before, or 0 if noise and the sawtooth explain that."""
    difference = mean(later) - mean(earlier)
    return difference if difference > slack + noise_share * mean(earlier) + pstdev(earlier) else 0
