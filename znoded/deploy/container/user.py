"""Drops root privileges in a container, after making an ordinary user the owner of its volumes."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator

from znoded.deploy.container import ContainerError, warn

#: The uid and gid in ZooKeeper's official image. That user owns the volumes and key stores made for that image.
ZOOKEEPER = (1000, 1000)
#: The uid and gid in Bitnami's image.
BITNAMI = (1001, 0)


def drop_root(user: tuple[int, int], volumes: Iterable[str] = ()) -> None:
    """If running as root, chown `volumes` and switch to `user`, a (uid, gid) pair. Raises ContainerError."""
    if os.geteuid() != 0:
        return
    uid, gid = user
    for volume in volumes:
        _chown_volume(os.path.realpath(volume), uid)
    try:
        os.setgroups([group for group in os.getgroups() if group != 0])
        os.setgid(gid)
        os.setuid(uid)
    except OSError as error:
        raise ContainerError(
            f"cannot change from root to user {uid}: {error.strerror}; start the container with --user {uid}"
        ) from error
    os.environ["HOME"] = "/nonexistent"


def _chown_volume(volume: str, uid: int) -> None:
    """Recursively chown a volume to `uid`. A failure only warns: the file may be read-only, or usable as it is."""
    if volume == "/":
        raise ContainerError("a directory of the server cannot be /")
    failures = []
    for path in _paths(volume):
        try:
            if os.lstat(path).st_uid != uid:
                os.lchown(path, uid, -1)
        except OSError as error:
            failures.append(f"cannot give {path} to user {uid}: {error.strerror}")
    if failures:
        warn(failures[0])


def _paths(volume: str) -> Iterator[str]:
    """Create the directory `volume` if possible, and yield it and every path below it, not following symlinks."""
    try:
        os.makedirs(volume, exist_ok=True)
    except OSError:
        return
    yield volume
    for folder, folders, files in os.walk(volume):
        yield from (os.path.join(folder, name) for name in (*folders, *files))
