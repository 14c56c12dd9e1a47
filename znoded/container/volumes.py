"""Which directories outlive the container, and which hold data that a start would pass over."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterable

from znoded.config.znoded_data import is_znoded_directory
from znoded.config.zookeeper_data import find_zookeeper_data

MOUNT_TABLE = "/proc/self/mountinfo"
#: Where the image of znoded 0.3 kept its data.
FORMER_DATA_DIR = "/var/lib/znoded/data"
#: Where that image and those of Bitnami, Confluent and wurstmeister keep data.
OTHER_IMAGES = (FORMER_DATA_DIR, "/bitnami/zookeeper/data", "/var/lib/zookeeper/*", "/opt/zookeeper*/data")
#: Docker, Podman and containerd name a volume that nobody asked for by 64 random digits.
_ANONYMOUS = re.compile(r"/[0-9a-f]{64}(/_data)?$")


def is_kept(path: str) -> bool:
    """Whether a directory is on a named volume or a bind mount, which the next container gets too."""
    try:
        with open(MOUNT_TABLE, errors="surrogateescape") as table:
            sources = {row[4].replace(r"\040", " "): row[3] for row in map(str.split, table)}
    except FileNotFoundError:
        return False
    path = os.path.realpath(path)
    while path != "/" and path not in sources:
        path = os.path.dirname(path)
    return path != "/" and not _ANONYMOUS.search(sources[path])


def is_for_the_log(log_dir: str, data_dir: str) -> bool:
    """Whether `log_dir` becomes `dataLogDir`. Where ZooKeeper has left a log, that decides.

    Many mount only the data directory. The log then goes there too, or the next container would find it gone.
    """
    if find_zookeeper_data(log_dir):
        return True
    if glob.glob("version-2/log.*", root_dir=data_dir):
        return False
    return is_kept(log_dir) or not is_kept(data_dir)


def has_data(path: str) -> bool:
    """Whether a directory holds ZooKeeper's data or znoded's."""
    return is_znoded_directory(path) or find_zookeeper_data(path) is not None


def passed_over(used: Iterable[str], candidates: Iterable[str]) -> list[str]:
    """The directories that hold data and are not `used`, among `candidates` and those of other images."""
    in_use = {os.path.realpath(path) for path in used}
    places = [*candidates, *(path for pattern in OTHER_IMAGES for path in sorted(glob.glob(pattern)))]
    return [path for path in dict.fromkeys(places) if os.path.realpath(path) not in in_use and has_data(path)]
