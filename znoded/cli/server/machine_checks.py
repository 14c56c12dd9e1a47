"""Checks a configuration against this machine and this user: the paths that a server writes, and its ports.

The systemd unit runs these checks before each start. So only what would fail that start is an error.
"""

from __future__ import annotations

import errno
import os
import re
import socket
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from znoded.config import Config
from znoded.config.checks import listeners
from znoded.config.values import Place, place_of
from znoded.config.znoded_data import holds_its_log, is_znoded_directory
from znoded.volume import KEEP_LOG_FILE
from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.storage.directory import find_meta

#: Backups often go to a network file system, and a member starts while that hangs.
BACKUP_TIMEOUT_S = 5.0


class Finding(NamedTuple):
    """What is wrong with a key, and whether the start would fail."""

    key: str
    message: str
    is_error: bool = False


def machine_findings(config: Config) -> list[Finding]:
    """Leaves no file behind, and accepts no connection."""
    found = [*(() if config.is_proxy else _storage(config)), *_audit(config), *_listeners(config)]
    return [each for each in found if each.message]


def _storage(config: Config) -> Iterator[Finding]:
    is_new = not is_znoded_directory(config.data_dir)
    yield _locked_directory("data_dir", config.data_dir, is_needed=True, is_new=is_new)
    yield Finding("data_dir", _why_not_own(config))
    stays = holds_its_log(config.data_dir) or os.path.exists(os.path.join(config.data_dir, KEEP_LOG_FILE))
    if config.log.dir and not stays and os.path.realpath(config.log.dir) != os.path.realpath(config.data_dir):
        yield _locked_directory("log.dir", os.path.join(config.log.dir, "znoded"), is_needed=is_new, is_new=is_new)
    if config.backup and "://" not in (destination := config.backup.destination):
        answers = [f"{destination} does not answer"]
        probe = threading.Thread(target=lambda: answers.append(_why_not_directory(destination)), daemon=True)
        probe.start()
        probe.join(BACKUP_TIMEOUT_S)
        yield Finding("backup.destination", answers[-1] and f"every backup will fail: {answers[-1]}")
    if config.cell.dynamic_file and config.tree.reconfig:
        why = _why_not_directory(os.path.dirname(config.cell.dynamic_file), is_made=False)
        yield Finding("cluster.dynamic_file", why and f"it will not follow the membership: {why}")


def _locked_directory(key: str, path: str, *, is_needed: bool, is_new: bool) -> Finding:
    """A start begins by opening the file `lock` there. After a restore as root, the files are often root's."""
    if why := _why_not_directory(path):
        return Finding(key, why, is_needed and (is_new or not os.access(Path(path, "lock"), os.W_OK)))
    for pattern in ("lock", "log", "state", "log/*", "state/*"):
        for each in Path(path).glob(pattern):
            if not os.access(each, os.R_OK | os.W_OK) and os.path.exists(each) and each.name != "lost+found":
                why = f"this user cannot write {each}; give {path} to the server's user with chown -R"
                return Finding(key, why, is_needed and pattern == "lock")
    return Finding(key, "")


def _why_not_own(config: Config) -> str:
    try:
        meta = find_meta(config.data_dir)
    except DirectoryError as error:
        return str(error)
    except OSError:
        return ""
    if meta and meta.initialised and not meta.seed and meta.member != config.member:
        return f"{config.data_dir} has the data of member {meta.member}, and this is member {config.member}"
    return ""


def _audit(config: Config) -> Iterator[Finding]:
    if (path := config.audit.file) is None:
        return
    if not os.path.exists(path):
        yield Finding("audit.file", _why_not_directory(os.path.dirname(os.path.realpath(path)), is_made=False), True)
    elif os.path.isdir(path):
        yield Finding("audit.file", f"{path} is a directory", True)
    elif not os.access(path, os.W_OK):
        yield Finding("audit.file", f"this user cannot write {path}", True)
    elif os.path.isfile(path) and not os.path.islink(path) and (why := _why_not_directory(os.path.dirname(path))):
        yield Finding("audit.file", f"it will not be rotated: {why}")


def _listeners(config: Config) -> Iterator[Finding]:
    """A port is only a warning: the file may be for another machine, and its server may be running."""
    has_run = not config.is_proxy and (is_znoded_directory(config.data_dir) or config.migrate is not None)
    for key, endpoint in listeners(config):
        if place := place_of(endpoint):
            error = _bind_error(place)
            if error and not (has_run and getattr(error, "errno", None) == errno.EADDRINUSE):
                why = getattr(error, "strerror", None) or error
                yield Finding(key, f"port {place.port} of {place.interface or 'this machine'} cannot be opened: {why}")
        elif unix := re.match(r"unix:(?:address=)?([^:=\\\0]+)(:|$)", endpoint):
            folder = Path(unix[1]).absolute().parent
            is_made = not config.is_proxy and Path(config.data_dir).is_relative_to(folder)
            is_optional = key == "admin.listen" and config.admin.optional
            yield Finding(key, _why_not_directory(str(folder), is_made=is_made), not is_optional)


def _bind_error(place: Place) -> Exception | None:
    """None if one of the addresses of the interface can be bound."""
    try:
        found = socket.getaddrinfo(place.interface or "0.0.0.0", place.port, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        return error
    errors = []
    for family, *_, address in found:
        try:
            with socket.socket(family) as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                probe.bind(address)
                return None
        except OSError as error:
            errors.append(error)
    return errors[0]


def _why_not_directory(path: str, *, is_made: bool = True) -> str:
    """Why no file can be made in a directory; empty if one can. `is_made`: the server makes it if it is missing."""
    nearest = next(each for each in (Path(path), *Path(path).parents) if not is_made or os.path.lexists(each))
    try:
        tempfile.TemporaryFile(dir=nearest).close()
    except OSError as error:
        advice = {
            errno.EACCES: "give the directory to the server's user, and run this check as that user",
            errno.EPERM: "give the directory to the server's user, and run this check as that user",
            errno.EROFS: f"under systemd, make the directory and add ReadWritePaths=-{path} to the unit",
            errno.ENOENT: "make the directory",
            errno.ENOTDIR: f"{nearest} must be a directory",
            errno.ELOOP: "correct the link",
        }
        if error.errno in advice:  # a member starts on a full disk
            return f"cannot write in {path}: {error.strerror}; {advice[error.errno]}"
    return ""
