"""Inspects this machine's files, data and service for the installer. It changes nothing."""

from __future__ import annotations

import hashlib
import json
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from znoded.common.addresses import Address, with_port
from znoded.common.bootstrap_marks import BOOTSTRAP, DEPLOYED_RECORD, FIRST_START
from znoded.deploy.installer import pem
from znoded.deploy.installer.configuration import as_installed, parse_configuration
from znoded.deploy.installer.facts import (
    DEPLOYED,
    HISTORY,
    Configuration,
    Data,
    Deployment,
    Files,
    Machine,
    Member,
    Program,
    Record,
    members_text,
)
from znoded.deploy.installer.system import (
    CA_FILES,
    CONFIG_FILE,
    LIST_FILE,
    UNIT_FILE,
    Paths,
    attempt,
    checksum,
    is_running,
    read,
    read_lines,
)

CONNECT_TIMEOUT_S = 5.0


def inspect(name: str, paths: Paths, program: Program, backup: str) -> Machine:
    """Report the files, data and service state of the server `name` here. `backup` is the backup to restore, if any."""
    content = as_installed(read(paths.bundle / CONFIG_FILE), paths)
    bundle = _files(name, paths.bundle, content, paths.bundle / UNIT_FILE)
    installed = _files(name, paths.etc, read(paths.etc / CONFIG_FILE), paths.unit)
    new, old = bundle.configuration, installed.configuration
    is_installed, runs, record = (paths.etc / CONFIG_FILE).exists(), is_running(), _record(paths)
    old_data = _data(old.data_dir or record.configuration.data_dir or new.data_dir, paths)
    return Machine(
        name=name,
        bundle=bundle,
        installed=installed if is_installed else None,
        has_other_server=is_installed and not (paths.etc / f"{name}.crt").exists(),
        new_files=tuple(each for each in plain_files(paths) if not _is_installed(each, paths)),
        edited_ca_files=tuple(each for each in CA_FILES if _has_further_ca(each, paths)),
        record=record,
        deployment=read_deployment(paths.bundle),
        data=_data(new.data_dir, paths),
        installed_data=old_data,
        # Backups may be on a network file system that hangs, and matter only without data.
        has_backups=not old_data.has_tree and any(paths.backups.glob("*.backup*")),
        is_restored=bool(backup) and backup_checksum(backup) == read(paths.record / "restored"),
        program=program,
        is_running=runs,
        is_peer_port_closed=runs and isinstance(_dial(old.peer_listener), ConnectionRefusedError),
        running_peers=() if old_data.cluster_id else _reachable_peers(sorted({*old.other_peers, *new.other_peers})),
        live_members=_live_members(name, old, paths) if old_data.exists and old.members != new.members else "",
    )


def installed_cluster_id(name: str, paths: Paths) -> str:
    """Return the cluster id in the data of the member `name`, or "" if that member is not installed here."""
    if not (paths.etc / f"{name}.crt").exists():
        return ""
    return _data(parse_configuration(read(paths.etc / CONFIG_FILE)).data_dir, paths).cluster_id


def read_deployment(directory: Path) -> Deployment | None:
    """Read the record of which cluster the files in `directory` were installed on, or return None if there is none."""
    path = directory / DEPLOYED
    return Deployment.parse(read(path).decode("utf-8-sig", "replace")) if path.exists() else None


def plain_files(paths: Paths) -> list[str]:
    """Return the names of the files to install that need no restart, such as keys and certificates."""
    files = (each for each in paths.bundle.glob("[!.]*") if each.suffix not in (".adopted", ".edited", ".new"))
    return sorted({each.name for each in files if each.is_file()} - {"install.sh", UNIT_FILE, CONFIG_FILE, DEPLOYED})


def last_configuration(paths: Paths) -> bytes:
    """Return the configuration as the installer last wrote it.

    Release 0.6 kept no copy of it. In that case use `znoded.toml.adopted`, in which `znoded init --update` saved the
    old configuration.
    """
    return read(paths.record / CONFIG_FILE) or as_installed(read(paths.bundle / f"{CONFIG_FILE}.adopted"), paths)


def backup_checksum(backup: str) -> bytes:
    """Return a fingerprint of a backup: its URL, or the checksums of its files."""
    if "://" in backup:
        return f"{backup}\n".encode()
    lines = []
    for path in filter(Path.is_file, [Path(backup), *Path(backup).rglob("*")]):
        with path.open("rb") as file:
            lines.append(f"{hashlib.file_digest(file, 'sha256').hexdigest()}\n")
    return "".join(sorted(lines)).encode()


def _files(name: str, folder: Path, configuration: bytes, unit: Path) -> Files:
    return Files(
        configuration=parse_configuration(configuration),
        history=read_lines(folder / HISTORY),
        unit=checksum(read(unit)),
        issuers=pem.names_in(read(folder / f"{name}.crt"), pem.ISSUER),
        trusted=pem.names_in(read(folder / "ca.crt"), pem.SUBJECT),
    )


def _record(paths: Paths) -> Record:
    return Record(
        configuration=parse_configuration(last_configuration(paths)),
        unit=checksum(read(paths.record / UNIT_FILE)),
        member_lists=read_lines(paths.record / "members"),
        is_restart_due=(paths.record / "restart").exists(),
        is_deployed=(paths.etc / DEPLOYED_RECORD).exists(),
    )


def _data(data_dir: str, paths: Paths) -> Data:
    if not data_dir:
        return Data()
    directory = paths.etc / data_dir
    meta = dict(line.partition(" ")[::2] for line in read_lines(directory / "meta"))
    return Data(
        exists=(directory / "meta").exists(),
        cluster_id=meta.get("cell", ""),
        number=int(meta["member"]) if "incarnation" in meta and meta.get("member", "").isdecimal() else None,
        is_seed="seed" in meta,
        marks=tuple(each for each in (BOOTSTRAP, FIRST_START) if (directory / each).exists()),
    )


def _is_installed(name: str, paths: Paths) -> bool:
    """Return whether the installed file `name` equals the new one. Extra revocation lists in ca.crl are ignored."""
    new, old = read(paths.bundle / name), read(paths.etc / name)
    has_lists = name == LIST_FILE and set(pem.lists_as_pem(new).split()) <= set(old.split())
    return (paths.etc / name).exists() and (new == old or has_lists)


def _has_further_ca(name: str, paths: Paths) -> bool:
    known = read_lines(paths.bundle / name) + read_lines(paths.record / name)
    return not set(read_lines(paths.etc / name)) <= set(known)


def _dial(address: str) -> Exception | None:
    """Try a TCP connection, and return the error, or None on success. An empty host means this machine."""
    try:
        host, port = Address.parse(address)
        socket.create_connection((host or "127.0.0.1", port), CONNECT_TIMEOUT_S).close()
    except (OSError, ValueError, OverflowError) as error:
        return error
    return None


def _reachable_peers(peers: list[str]) -> tuple[str, ...]:
    with ThreadPoolExecutor() as pool:
        return tuple(peer for peer, error in zip(peers, pool.map(_dial, peers), strict=True) if error is None)


def _live_members(name: str, installed: Configuration, paths: Paths) -> str:
    """Get the member list from the running server `name`, or ""."""
    login = [f"--tls-ca={paths.etc}/ca.crt", f"--tls-cert={paths.etc}/{name}.crt", f"--tls-key={paths.etc}/{name}.key"]
    with suppress(ValueError, LookupError, TypeError):
        address = with_port(installed.peer, installed.client_ports[0])
        rows = json.loads(attempt(paths.program, "members", "--json", f"--hosts={address}", *login).stdout)["members"]
        return members_text(Member(each["number"], each["peer"], each["role"], each["client"]) for each in rows)
    return ""
