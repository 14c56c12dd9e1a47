"""Freezes what a release stores: `python -m tests.contract.stored 0.10`. See the README."""

from __future__ import annotations

import argparse
import os
import tarfile
import tempfile
from contextlib import chdir
from pathlib import Path

from tests.contract.stored import freeze_data, freeze_files
from tests.contract.stored.fixtures import ARCHIVES
from tests.contract.stored.release import Release
from tests.contract.upgrade.conftest import COMMITS, python_of

#: Each archive's name, the first release that has it, and the function that writes its files.
PARTS = {
    "standalone": ("0.1", freeze_data.freeze_standalone),
    "cluster": ("0.1", freeze_data.freeze_cluster),
    "guard": ("0.1", freeze_files.freeze_guard),
    "cached-config": ("0.4", freeze_files.freeze_cached_config),
    "plan": ("0.4", freeze_files.freeze_plan),
    "init": ("0.6", freeze_files.freeze_init),
    "undo": ("0.8", freeze_files.freeze_undo),
    "dump-directory": ("0.9", freeze_files.freeze_dump_directory),
    "partial-import": ("0.9", freeze_files.freeze_partial_import),
    "recipes": ("0.11", freeze_files.freeze_recipes),
    "tenant-dump": ("0.11", freeze_files.freeze_tenant_dump),
}


def _without_owner(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
    return member


def main() -> None:
    parser = argparse.ArgumentParser(description="Write the archives that a release still lacks.")
    parser.add_argument("version", choices=COMMITS)
    version = parser.parse_args().version
    release = Release(version, python_of(version))
    (ARCHIVES / version).mkdir(parents=True, exist_ok=True)
    for part, (first, freeze) in PARTS.items():
        path = ARCHIVES / version / f"{part}.tar.xz"
        if not release.since(first) or path.exists():
            continue
        with tempfile.TemporaryDirectory(prefix="znoded-", dir="/tmp") as work, chdir(work):
            os.mkdir(part)
            freeze(release, Path(work), Path(work, part))
            with tarfile.open(path, "w:xz") as archive:
                archive.add(part, filter=_without_owner)
        print(f"{path.name}: {path.stat().st_size} bytes")


if __name__ == "__main__":
    main()
