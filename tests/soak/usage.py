"""What a process uses, and whether that levels off."""

import os
from contextlib import suppress
from statistics import mean, pstdev

MB = 1_000_000
#: By resource, the growth that is noise whatever the level. A log grows and shrinks by whole segments.
SLACK = {"resident MB": 8, "data MB": 8, "descriptors": 4, "log MB": 34, "state MB": 8}
NOISE_SHARE = 0.05


def usage_of(server):
    """By resource. Resident memory is without mapped files, which the kernel can drop; data is what the cap counts."""
    figures = (
        server.anonymous_bytes() / MB,
        server.memory_bytes("VmData") / MB,
        len(os.listdir(f"/proc/{server.pid}/fd")),
        log_bytes := _disk_bytes(server.directory / "data" / "log") / MB,
        _disk_bytes(server.directory / "data") / MB - log_bytes,
    )
    return dict(zip(SLACK, figures, strict=True))


def _disk_bytes(folder):
    total = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with suppress(FileNotFoundError):
                total += os.stat(os.path.join(parent, name)).st_blocks * 512
    return total


def growth(earlier, later, slack):
    """By how much the mean of a window exceeds that of the one before, or 0 if noise and the sawtooth explain that."""
    difference = mean(later) - mean(earlier)
    return difference if difference > slack + NOISE_SHARE * mean(earlier) + pstdev(earlier) else 0
