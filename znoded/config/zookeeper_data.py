"""Finds ZooKeeper's snapshots and transaction logs in the directories that a member is about to use."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass

from znoded.config.schema import Config
from znoded.config.znoded_data import is_znoded_directory

#: The file in a data directory that says that the ZooKeeper data beside it was imported.
IMPORT_RECORD = "imported"
#: `znoded migrate run` puts this snapshot, which ZooKeeper cannot load, into `version-2` just before the cutover.
FENCE = "snapshot.7fffffffffffffff"
#: The suffix that `znoded migrate run` adds to the ZooKeeper files that it moves aside.
ASIDE = ".before-znoded"
#: Matches the name of a data file in `version-2`, capturing its kind and its zxid.
DATA_FILE = re.compile(r"(snapshot|log)\.([0-9a-f]+)(?:\.gz|\.snappy)?")


@dataclass(frozen=True, slots=True)
class ZooKeeperData:
    """The `version-2` directories that hold ZooKeeper's files, and whether znoded has data of its own beside them."""

    directories: tuple[str, ...]
    superseded: bool


def find_zookeeper_data(data_dir: str, log_dir: str | None = None) -> ZooKeeperData | None:
    """Look for ZooKeeper's snapshots and logs in the two directories. Return None if neither has any."""
    candidates = dict.fromkeys(os.path.join(each, "version-2") for each in (data_dir, log_dir) if each)
    found = tuple(path for path in candidates if _has_data(path))
    return ZooKeeperData(found, is_znoded_directory(data_dir)) if found else None


def why_fenced(*directories: str | None) -> str:
    """Return an error message if `znoded migrate run` has disabled the ZooKeeper in these directories, else "".

    It leaves an invalid snapshot (`FENCE`) so that ZooKeeper cannot start, and renames `myid`; 0.4 did only the latter.
    """
    paths = (
        os.path.join(each, name) for each in directories if each for name in (f"version-2/{FENCE}", f"myid{ASIDE}")
    )
    found = " and ".join(dict.fromkeys(filter(os.path.lexists, paths)))
    return found and (
        f"znoded migrate run has moved this ZooKeeper's data to a cluster (it left {found}), so a server on these "
        "directories would be empty or outdated. Start the member with znoded serve --config and the file that the "
        "migration wrote, by default znoded/znoded.toml in dataDir, or go back with znoded migrate run --undo"
    )


def _has_data(path: str) -> bool:
    try:
        return any(DATA_FILE.fullmatch(name) for name in os.listdir(path))
    except PermissionError:
        return os.path.isdir(path)  # it belongs to ZooKeeper's user, and may hold anything
    except (OSError, ValueError):
        return False


def data_warnings(config: Config) -> list[str]:
    """Return warnings about ZooKeeper data that is not yet imported: startup will import it, ignore it, or fail."""
    found = find_zookeeper_data(config.data_dir, config.log.dir)
    if found is None:
        return []
    if not found.superseded and config.migrate is not None:
        return [f"the start is refused: [migrate] needs new directories, and {found.directories[0]} is ZooKeeper's"]
    if not found.superseded:
        return [f"ZooKeeper's data in {' and '.join(found.directories)} is imported at the first start"]
    if os.path.exists(os.path.join(config.data_dir, IMPORT_RECORD)):
        return []
    return [
        f"{path}: ZooKeeper's files are ignored, because znoded already has its own data in {config.data_dir}; "
        "if no client has written to it, a server that ran alone imports them, and a cluster member stops"
        for path in found.directories
    ]
