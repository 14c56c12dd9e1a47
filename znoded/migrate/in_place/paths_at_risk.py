"""Warns about migration files that a reboot, a cleanup of /tmp or the removal of ZooKeeper's package would delete."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from pathlib import Path

from znoded.config.zoo_cfg.sources import JAAS_FILE
from znoded.migrate.in_place.plan import Plan

_CLEANUP, _PURGE = "a reboot or a cleanup of temporary files", "apt purge zookeeper"
#: Directory -> the event that deletes it. Debian's /etc/zookeeper/conf is a link that is removed with the package.
_DELETED_BY = {
    **dict.fromkeys(map(os.path.realpath, ("/tmp", "/var/tmp", "/run", "/dev/shm")), _CLEANUP),
    **dict.fromkeys(("/var/lib/zookeeper", "/var/log/zookeeper", "/etc/zookeeper/conf"), _PURGE),
}
#: The keys in a member's configuration whose values are file paths.
_FILE_KEYS = ("certificate", "ca", "client_ca", "password_file", "ca_password_file", "keytab", "krb5_conf", "file")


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
        if path and (risk := _risk(Path(path))):
            yield f"{what} ({path}) {risk}. {effect}"


def _files(table: Mapping[str, object], prefix: str = "") -> Iterator[tuple[str, str]]:
    for key, value in table.items():
        if isinstance(value, dict) and key != "sasl_users":
            yield from _files(value, f"{prefix}{key}.")
        elif key in _FILE_KEYS:
            yield prefix + key, str(value)


def _risk(path: Path) -> str:
    """Return a clause that says what could delete `path` or a symlink leading to it; empty if the path is safe."""
    links = (Path(os.path.realpath(each.parent), each.name) for each in (path, *path.parents) if os.path.islink(each))
    for location in (real := Path(os.path.realpath(path)), *links):
        for directory, cause in _DELETED_BY.items():
            if location.is_relative_to(directory):
                if location is real:
                    return f"is in {directory}, where {cause} deletes it"
                return f"is reached through the link {location}, which {cause} deletes"
    return ""
