"""Checks that this user on this machine can use a configuration's paths and ports.

A finding is an error only if the server would fail to start. `check-config --strict` fails on errors.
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

from znoded.common.volume import KEEP_LOG_FILE, contents_of
from znoded.config import Config
from znoded.config.checks import listeners
from znoded.config.loopback import loopback_warning
from znoded.config.values import BindAddress, bind_address
from znoded.config.znoded_data import holds_its_log, is_znoded_directory
from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.storage.directory import find_meta

#: The timeout for checking the backup directory. A network file system may hang, which does not stop a member's start.
BACKUP_TIMEOUT_S = 5.0
_CHOWN = "give the directory and its files to the server's user, and run this check as that user"


class Finding(NamedTuple):
    """A problem with a configuration key. `is_error` means that the server would fail to start."""

    key: str
    message: str
    is_error: bool = False


def machine_findings(config: Config) -> list[Finding]:
    """Check the configured paths and ports, and return the problems. Leaves no files and accepts no connections."""
    found = [*(() if config.is_proxy else _storage(config)), *_audit(config), *_listeners(config)]
    if not config.is_proxy:
        found.append(Finding("cluster.listen", loopback_warning(config)))
    return [each for each in found if each.message]


def _storage(config: Config) -> Iterator[Finding]:
    is_new = not is_znoded_directory(config.data_dir)
    yield _check_directory("data_dir", config.data_dir, is_needed=True, is_new=is_new)
    yield Finding("data_dir", _member_mismatch(config))
    stays = holds_its_log(config.data_dir) or os.path.exists(os.path.join(config.data_dir, KEEP_LOG_FILE))
    if config.log.dir and not stays and os.path.realpath(config.log.dir) != os.path.realpath(config.data_dir):
        yield _check_directory("log.dir", os.path.join(config.log.dir, "znoded"), is_needed=is_new, is_new=is_new)
    if config.backup and "://" not in (destination := config.backup.destination):
        results = [f"{destination} does not answer"]
        probe = threading.Thread(target=lambda: results.append(_why_unwritable(destination)), daemon=True)
        probe.start()
        probe.join(BACKUP_TIMEOUT_S)
        yield Finding("backup.destination", results[-1] and f"every backup will fail: {results[-1]}")
    if config.cluster.dynamic_file and config.tree.reconfig:
        why = _why_unwritable(os.path.dirname(config.cluster.dynamic_file), is_made=False)
        yield Finding("cluster.dynamic_file", why and f"it will not follow the membership: {why}")


def _check_directory(key: str, path: str, *, is_needed: bool, is_new: bool) -> Finding:
    """Check that this user can read and write a data or log directory, whose files a restore may have left to root."""
    if why := _why_unwritable(path):
        return Finding(key, why, is_needed and (is_new or not os.access(Path(path, "lock"), os.W_OK)))
    if os.path.exists(meta := Path(path, "meta")) and not os.access(meta, os.R_OK):
        return Finding(key, f"this user cannot read {meta}; {_CHOWN}", is_needed)
    for name in ("lock", "log", "state"):
        files = [each for each in (Path(path, name), *_entries(Path(path, name))) if os.path.exists(each)]
        if closed := [each for each in files if not os.access(each, os.R_OK | os.W_OK) and os.path.exists(each)]:
            return Finding(key, f"this user cannot write {closed[0]}; {_CHOWN}", is_needed and closed == files)
    return Finding(key, "")


def _entries(path: Path) -> list[Path]:
    try:
        return [path / name for name in contents_of(str(path))]
    except OSError:
        return []


def _member_mismatch(config: Config) -> str:
    try:
        meta = find_meta(config.data_dir)
    except (DirectoryError, OSError) as error:
        return str(error)
    if meta is None or meta.seed or not meta.initialised:
        return ""
    if not meta.standalone and not config.cluster.members:
        return f"{config.data_dir} has the data of a cluster's member, and this file lists no members"
    if meta.member != config.member:
        return f"{config.data_dir} has the data of member {meta.member}, and this is member {config.member}"
    return ""


def _audit(config: Config) -> Iterator[Finding]:
    if (path := config.audit.file) is None:
        return
    if not os.path.exists(path):
        yield Finding("audit.file", _why_unwritable(os.path.dirname(os.path.realpath(path)), is_made=False), True)
    elif os.path.isdir(path):
        yield Finding("audit.file", f"{path} is a directory", True)
    elif not os.access(path, os.W_OK):
        yield Finding("audit.file", f"this user cannot write {path}", True)
    elif os.path.isfile(path) and not os.path.islink(path) and (why := _why_unwritable(os.path.dirname(path))):
        yield Finding("audit.file", f"it will not be rotated: {why}")


def _listeners(config: Config) -> Iterator[Finding]:
    """Check that each listener can be opened.

    A busy port or a missing address is only a warning: the server may be running, or the network still starting.
    """
    made = [] if config.is_proxy else [Path(each) for each in (config.data_dir, config.log.dir) if each]
    has_run = not config.is_proxy and (is_znoded_directory(config.data_dir) or config.migrate is not None)
    for key, endpoint in listeners(config):
        is_needed = not (key == "admin.listen" and config.admin.optional) and config.migrate is None
        if (place := bind_address(endpoint)) and (error := _bind_error(place)):
            port, number = f"port {place.port} of {place.interface or 'this machine'}", getattr(error, "errno", None)
            if number != errno.EADDRINUSE:
                yield Finding(key, f"{port} cannot be opened: {error}", is_needed and number == errno.EACCES)
            elif not has_run:
                yield Finding(key, f"{port} is in use; unless this server has it, the start will fail")
        elif unix := re.match(r"unix:(?:address=)?([^:=\\\0]+)(:|$)", endpoint):
            path = Path(os.path.abspath(unix[1]))
            if os.path.isdir(path) or os.path.isfile(path):
                yield Finding(key, f"{path} exists, and is not a socket", is_needed)
            is_made = any(each.is_relative_to(path.parent) for each in made)
            yield Finding(key, _why_unwritable(str(path.parent), is_made=is_made), is_needed)


def _bind_error(place: BindAddress) -> Exception | None:
    """Try to bind a listener's port at each address of its host. Return None if one works, or else the first error."""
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


def _why_unwritable(path: str, *, is_made: bool = True) -> str:
    """Return why no file can be created in a directory, or "". With `is_made`, the directory need not exist yet."""
    nearest = next(each for each in (Path(path), *Path(path).parents) if not is_made or os.path.lexists(each))
    try:
        tempfile.TemporaryFile(dir=nearest).close()
    except OSError as error:
        advice = {
            errno.EACCES: _CHOWN,
            errno.EPERM: _CHOWN,
            errno.EROFS: f"under systemd, make the directory and add ReadWritePaths=-{path} to the unit",
            errno.ENOENT: "make the directory",
            errno.ENOTDIR: f"{nearest} must be a directory",
            errno.ELOOP: "correct the link",
        }
        if error.errno in advice:  # ignore other errors: a member starts even on a full disk
            return f"cannot write in {path}: {error.strerror}; {advice[error.errno]}"
    return ""
