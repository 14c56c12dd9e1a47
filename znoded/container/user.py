"""A container that is started as root gives its volumes to an ordinary user, and goes on as that user."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator

from znoded.container import ContainerError, warn

#: User and group of ZooKeeper's official image, which owns the volumes and the key stores that were made for it.
ZOOKEEPER = (1000, 1000)
#: Those of Bitnami's image.
BITNAMI = (1001, 0)
#: Those of the image of znoded 0.3.
FORMER = (10001, 0)


def leave_root(user: tuple[int, int], volumes: Iterable[str] = ()) -> None:
    """Does nothing if the container was given a user. Raises ContainerError."""
    if os.geteuid() != 0:
        return
    uid, gid = user
    for volume in volumes:
        _give(os.path.realpath(volume), uid)
    try:
        os.setgroups([group for group in os.getgroups() if group != 0])
        os.setgid(gid)
        os.setuid(uid)
    except OSError as error:
        raise ContainerError(
            f"cannot change from root to user {uid}: {error.strerror}; start the container with --user {uid}"
        ) from error
    os.environ["HOME"] = "/nonexistent"


def _give(volume: str, uid: int) -> None:
    """A failure is only a warning: the file may be mounted read-only, or be usable as it is."""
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
    """The directory, which is made if that is possible, and all below it. Links are not followed."""
    try:
        os.makedirs(volume, exist_ok=True)
    except OSError:
        return
    yield volume
    for folder, folders, files in os.walk(volume):
        yield from (os.path.join(folder, name) for name in (*folders, *files))
