"""Finds migration files that a reboot, a cleanup of /tmp or the removal of ZooKeeper's package would delete."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from znoded.config.zoo_cfg.sources import JAAS_FILE
from znoded.migrate.in_place.plan import Plan

_CLEANUP, _PURGE = "a reboot or a cleanup of temporary files", "apt purge zookeeper"
#: Directory -> the event that deletes it. Debian's /etc/zookeeper/conf is a link that is removed with the package.
_DELETED_BY = {
    **dict.fromkeys(map(os.path.realpath, ("/tmp", "/var/tmp", "/run", "/dev/shm")), _CLEANUP),
    **dict.fromkeys(("/var/lib/zookeeper", "/var/log/zookeeper", "/etc/zookeeper/conf"), _PURGE),
}
#: What `apt purge zookeeper` runs. It exists from the package's installation until its purge.
_PURGE_SCRIPT = "/var/lib/dpkg/info/zookeeper.postrm"
#: Linux follows at most so many symlinks in a path.
_MAX_LINKS = 40
#: The keys in a member's configuration whose values are file paths.
_FILE_KEYS = ("certificate", "ca", "client_ca", "password_file", "ca_password_file", "keytab", "krb5_conf", "file")


class _Risk(NamedTuple):
    """A directory whose deletion takes a path with it. `text` says how, as a clause about that path."""

    directory: str
    cause: str
    text: str


def path_refusal(plan: Plan) -> str:
    """Return why a new migration must not put the member's data, log or configuration where planned; "" if it may.

    A purge counts only where Debian's package is installed. A temporary directory is accepted if ZooKeeper's own data
    is in it, as in a trial: the migration then makes nothing less durable.
    """
    accepted = {risk.directory for path in plan.directories for risk in _risks(path) if risk.cause == _CLEANUP}
    has_package = os.path.exists(_PURGE_SCRIPT)
    found, options = [], []
    for what, path, option in (
        ("data", plan.data_dir, "--data-dir /var/lib/znoded/data"),
        ("log", plan.log_dir, "--log-dir /var/lib/znoded/data"),
        ("configuration", plan.config_path, "--config /etc/znoded/znoded.toml"),
    ):
        risks = (
            each for each in _risks(path) if (has_package if each.cause == _PURGE else each.directory not in accepted)
        )
        if risk := next(risks, None):
            found.append(f"the member's {what} ({path}) {risk.text}")
            options.append(option)
    if not found:
        return ""
    user = ". A purge also deletes the user zookeeper: name another with --user" if has_package else ""
    return f"{'; '.join(found)}. Nothing was changed. Choose a place that lasts, such as: {' '.join(options)}{user}"


def path_warnings(plan: Plan, work_dir: Path) -> Iterator[str]:
    """Yield a warning for each planned path that the system may delete, with the consequence and the remedy."""
    loses, fails = "The member would lose its znodes", "The member would not start"
    paths = [
        ("the member's data", plan.data_dir, f"{loses}: choose another --data-dir"),
        ("the member's log", plan.log_dir, f"{loses}: choose another --log-dir"),
        ("the member's configuration", plan.config_path, f"{fails}: choose another --config"),
    ]
    move = "move the file, and restart ZooKeeper with the new path before the migration"
    paths += [(key, path, f"{fails}: {move}") for key, path in _files(plan.table)]
    if "secret" in plan.table["cluster"]:  # the link to ZooKeeper logs in with the JAAS file
        named = (flag.partition("=")[2] for flag in plan.flags if flag.startswith(f"-D{JAAS_FILE}="))
        paths.append(("the JAAS file", next(named, plan.keys.get(JAAS_FILE)), f"{fails} with [migrate]: {move}"))
    advice = "The member does not need the plan, but --undo does: keep it, or a copy, until znoded migrate finish"
    for what, path, effect in (*paths, ("the plan", str(work_dir), advice)):
        if risk := next(_risks(path), None):
            yield f"{what} ({path}) {risk.text}. {effect}"


def _files(table: Mapping[str, object], prefix: str = "") -> Iterator[tuple[str, str]]:
    for key, value in table.items():
        if isinstance(value, dict) and key != "sasl_users":
            yield from _files(value, f"{prefix}{key}.")
        elif key in _FILE_KEYS:
            yield prefix + key, str(value)


def _risks(path: str | None) -> Iterator[_Risk]:
    """Yield each directory whose deletion would remove `path`, or a symlink that leads to it."""
    if not path:
        return
    for location in (real := Path(os.path.realpath(path)), *islice(_links_to(Path(path)), _MAX_LINKS)):
        for directory, cause in _DELETED_BY.items():
            if not location.is_relative_to(_entry_of(Path(directory))):
                continue
            if location is real:
                yield _Risk(directory, cause, f"is in {directory}, where {cause} deletes it")
            else:
                yield _Risk(directory, cause, f"is reached through the link {location}, which {cause} deletes")


def _links_to(path: Path) -> Iterator[Path]:
    """Yield the symlinks on the way to `path`, including those in the targets of others. Endless for a loop."""
    for link in map(_entry_of, filter(os.path.islink, (path, *path.parents))):
        yield link
        yield from _links_to(link.parent / os.readlink(link))


def _entry_of(path: Path) -> Path:
    """Resolve all of `path` but its last name, as `rm -r` does: it removes a symlink, and not the link's target."""
    return Path(os.path.realpath(path.parent), path.name)
