"""Chooses the server's directories among the container's volumes, and finds data that would be ignored or lost."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterable
from contextlib import suppress

from znoded.config.znoded_data import is_znoded_directory
from znoded.config.zoo_cfg.sources import SCRIPTS
from znoded.config.zookeeper_data import find_zookeeper_data

MOUNT_TABLE = "/proc/self/mountinfo"
#: Where the Helm chart and the image of znoded 0.3 mount their volume. User 10001 owns it, and the data is in `data`.
ZNODED_VOLUME = "/var/lib/znoded"
#: The data directories of that volume, and in the images of Bitnami, Confluent and wurstmeister.
OTHER_IMAGES = (f"{ZNODED_VOLUME}/data", "/bitnami/zookeeper/data", "/var/lib/zookeeper/*", "/opt/zookeeper*/data")
#: The data directories of Bitnami, Confluent and wurstmeister, as (highest expected mount point, path below it).
OTHER_DATA_DIRS = (
    *(("/bitnami", "zookeeper/data"), ("/var/lib/zookeeper", "data")),
    *(("/opt/zookeeper*", "data"), ("/var/lib/zookeeper", "")),
)
OTHER_LOG_DIRS = (("/var/lib/zookeeper", "log"),)
OTHER_CONF_DIRS = ("/opt/bitnami/zookeeper/conf", "/opt/zookeeper*/conf")
#: Docker, Podman and containerd name an anonymous volume with 64 random hex digits.
_ANONYMOUS = re.compile(r"/[0-9a-f]{64}(/_data)?$")


def _mount_of(path: str) -> tuple[str, str]:
    """Return the mount point that contains `path`, and the source of that mount."""
    sources = {}
    with suppress(FileNotFoundError), open(MOUNT_TABLE, errors="surrogateescape") as table:
        sources = {row[4].replace(r"\040", " "): row[3] for row in map(str.split, table)}
    path = os.path.realpath(path)
    while path != "/" and path not in sources:
        path = os.path.dirname(path)
    return path, sources.get(path, "")


def is_persistent(path: str) -> bool:
    """Return whether a directory is on a named volume or a bind mount, and so outlives the container."""
    point, source = _mount_of(path)
    return point != "/" and not _ANONYMOUS.search(source)


def has_znoded_volume() -> bool:
    """Return whether `ZNODED_VOLUME` has data, or is a persistent volume, whose data this user may be unable to see."""
    return has_data(f"{ZNODED_VOLUME}/data") or (is_persistent(ZNODED_VOLUME) and os.path.isdir(ZNODED_VOLUME))


def _mounted_dirs(patterns: Iterable[tuple[str, str]]) -> list[str]:
    """Expand each (ROOT glob, SUBPATH) to ROOT/SUBPATH. Keep the paths whose volume is mounted at or below ROOT."""
    paths = (
        (root, os.path.normpath(f"{root}/{below}")) for each, below in patterns for root in sorted(glob.glob(each))
    )
    return [path for root, path in paths if f"{_mount_of(path)[0]}/".startswith(f"{os.path.realpath(root)}/")]


def conf_dir(own: str) -> str:
    """Find the directory with zoo.cfg or its scripts: the default `own`, or where other ZooKeeper images keep them."""
    paths = (own, *(path for pattern in OTHER_CONF_DIRS for path in sorted(glob.glob(pattern))))
    names = ("zoo.cfg", *SCRIPTS)
    return next((path for name in names for path in paths if os.path.lexists(os.path.join(path, name))), own)


def choose(data_dir: str, log_dir: str) -> tuple[str, str]:
    """Return the (data, log) directories: the given defaults, or volumes mounted as for Bitnami's or a similar image.

    Existing data stays where it is. New data goes to a persistent volume if there is one.
    """
    others, log_dirs = _mounted_dirs(OTHER_DATA_DIRS), [log_dir, *_mounted_dirs(OTHER_LOG_DIRS)]
    with_log = [path for path in log_dirs if os.path.isdir(os.path.join(path, "znoded"))]
    if in_use := [*filter(has_data, (data_dir, *others)), *filter(is_znoded_directory, log_dirs)]:
        chosen = in_use[0] if len(in_use) == 1 else data_dir  # the operator must choose among several
    else:
        chosen = next(filter(is_persistent, (data_dir, *others, *(() if with_log else log_dirs))), data_dir)
    if chosen in others:
        return chosen, [*with_log, *filter(has_data, log_dirs), *filter(is_persistent, log_dirs), chosen][0]
    return chosen, log_dir if chosen == data_dir else chosen


def detached_log(data_dir: str) -> str:
    """Return where a log volume should be mounted, if `data_dir` has ZooKeeper snapshots without logs; else "".

    Confluent's image keeps the transaction logs on an anonymous volume. Docker Compose does not mount that volume again
    after the service is switched to znoded's image.
    """
    if find_zookeeper_data(data_dir) and not (is_znoded_directory(data_dir) or _has_logs(data_dir)):
        for root, below in OTHER_LOG_DIRS:
            if os.path.dirname(data_dir) == root and not _mounted_dirs([(root, below)]):
                return os.path.join(root, below)
    return ""


def _has_logs(path: str) -> bool:
    return bool(glob.glob("version-2/log.*", root_dir=path))


def is_bitnamis(path: str, own: str) -> bool:
    """Return whether `path` is the mounted data directory of Bitnami's image, and not znoded's default one, `own`."""
    return path != own and path in _mounted_dirs(OTHER_DATA_DIRS[:1])


def persistent_dirs(log_dir: str | None) -> list[str]:
    """Return the directories on persistent volumes, among `log_dir` and the data paths of other ZooKeeper images."""
    return [path for path in (*_mounted_dirs(OTHER_DATA_DIRS), log_dir) if path and is_persistent(path)]


def should_use_log_dir(log_dir: str, data_dir: str) -> bool:
    """Return whether to use `log_dir` as `dataLogDir`. If ZooKeeper has left a log, its location decides.

    Many users mount only the data directory. The log then goes there too, or it would be lost with the container.
    """
    if log_dir == data_dir:
        return False
    if find_zookeeper_data(log_dir):
        return True
    if _has_logs(data_dir):
        return False
    return is_persistent(log_dir) or not is_persistent(data_dir)


def has_data(path: str) -> bool:
    """Return whether a directory holds ZooKeeper's or znoded's data."""
    return is_znoded_directory(path) or find_zookeeper_data(path) is not None


def unused_data_dirs(used: Iterable[str], candidates: Iterable[str]) -> list[str]:
    """Return the directories with data that are not `used`, among `candidates` and those of other ZooKeeper images."""
    in_use = {os.path.realpath(path) for path in used}
    paths = [
        *candidates,
        *_mounted_dirs(OTHER_DATA_DIRS),
        *(path for pattern in OTHER_IMAGES for path in sorted(glob.glob(pattern))),
    ]
    return [path for path in dict.fromkeys(paths) if os.path.realpath(path) not in in_use and has_data(path)]
