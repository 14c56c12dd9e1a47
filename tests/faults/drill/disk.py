"""Disks that can be slowed and paused, by a library that is preloaded into the members."""

from __future__ import annotations

import subprocess
from pathlib import Path

SOURCE = Path(__file__).with_name("slow_disk.c")
PAUSED_S = 86_400.0


def build_library(directory: Path) -> Path:
    directory.mkdir(parents=True, exist_ok=True)
    library = directory / "slow_disk.so"
    subprocess.run(["gcc", "-O2", "-Wall", "-shared", "-fPIC", "-o", library, SOURCE, "-ldl"], check=True)
    return library


class Disk:
    """The disk of the processes that have `environment`."""

    def __init__(self, directory: Path, library: Path) -> None:
        self._delay_path = directory / "disk-delay-ms"
        self.environment = {"LD_PRELOAD": str(library), "DRILL_DISK_DELAY": str(self._delay_path)}

    def slow_down(self, fsync_s: float) -> None:
        temporary = self._delay_path.with_suffix(".new")
        temporary.write_text(f"{fsync_s * 1000:.0f}")
        temporary.replace(self._delay_path)

    def pause(self) -> None:
        self.slow_down(PAUSED_S)

    def heal(self) -> None:
        self._delay_path.unlink(missing_ok=True)
