"""Models the installer's shell: it reads a machine's facts, and carries out what the real `plan_changes` decides."""

from __future__ import annotations

from functools import lru_cache

from tests.deploy.planner.directory import Bundle, Config, Directory, Keys, checksum, number_of
from tests.deploy.planner.fleet import Disk, Fleet, Host, StepFailed
from znoded.deploy.installer.changes import Mode, Options, plan_changes
from znoded.deploy.installer.facts import (
    HISTORY,
    Configuration,
    Data,
    Files,
    InstallError,
    Machine,
    Program,
    Record,
    members_text,
)

UNIT = "unit"


@lru_cache(maxsize=256)
def _configuration(config: Config) -> Configuration:
    settings, peer = config.settings, config.peer_of(number_of(config.name))
    keys = settings._asdict() | {"hosts": config.hosts, "peer": peer}
    return Configuration(
        checksum=checksum(config),
        settings=tuple(f"{key} = {value}" for key, value in keys.items() if peer or key != "operators"),
        members=config.members if peer else (),
        peer=peer,
        other_peers=tuple(each.peer for each in config.members if each.peer != peer),
        client_ports=settings.ports,
        superusers=tuple(f"x509:CN={name}" for name in settings.operators if peer),
        peer_secret=settings.secret,
        data_dir="data" if peer else "",
    )


def _files(config: Config, keys: Keys, history: tuple[str, ...]) -> Files:
    return Files(_configuration(config), history, UNIT, (keys.issuer,), keys.trusted)


def read_facts(fleet: Fleet, bundle: Bundle, program: str, *, restore: bool) -> Machine:
    host = fleet.at(bundle.config.hosts[0])
    disk, cluster = host.disk, fleet.served_by(host)
    wanted = _files(bundle.config, bundle.keys, bundle.history)
    installed = host.config and _files(host.config, host.keys, host.history)
    data = Data(disk.is_used, disk.cluster_id, host.number if disk.is_used else None, disk.is_seed, disk.marks)
    peers = (*wanted.configuration.other_peers, *(installed.configuration.other_peers if installed else ()))
    asks = cluster and installed.configuration.members != wanted.configuration.members
    works = bool(host.program) and not host.is_venv_broken
    return Machine(
        name=bundle.config.name,
        bundle=wanted,
        installed=installed,
        has_other_server=bool(installed) and host.config.name != bundle.config.name,
        new_files=("ca.crt",) * (host.keys != bundle.keys) + (HISTORY,) * (host.history != bundle.history),
        record=_record(host),
        deployment=bundle.deployment,
        data=data,
        installed_data=data,
        has_backups=host.has_backups,
        is_restored=restore and host.is_restored,
        program=Program(works, host.program, program, host.built == program, release=host.program),
        # systemd shows a crash loop as active at some moments.
        is_running=bool(host.process) or (host.is_crash_looping and host.starts % 2 == 0),
        is_peer_port_closed=bool(installed and host.number and not host.process),
        running_peers=() if data.has_tree else tuple(filter(fleet.listens, peers)),
        live_members=members_text(each.line for _, each in sorted(cluster.seats.items())) if asks else "",
        claim=host.claim,
    )


def _record(host: Host) -> Record:
    if not host.recorded:
        return Record()
    return Record(_configuration(host.recorded), UNIT, host.member_lists, host.is_restart_due, host.has_deployed_record)


def install(fleet: Fleet, directory: Directory, bundle: Bundle, options: Options) -> None:
    host = fleet.at(bundle.config.hosts[0])
    try:
        changes = plan_changes(read_facts(fleet, bundle, directory.program, restore=options.restore), options)
    except InstallError as error:
        raise StepFailed(f"the installer refuses: {error}") from error
    host.owner, host.keys, host.history, host.has_deployed_record = directory.owner, bundle.keys, bundle.history, True
    if changes.program:
        assert host.built == directory.program, "the server is down during a download"
        host.program, host.built, host.is_venv_broken = directory.program, "", False
    if changes.restore:
        host.disk, host.is_restored = Disk(is_used=True, is_seed=True), True
    if changes.mark:
        host.disk.marks += (changes.mark,)
    if changes.configuration:
        host.config = bundle.config
        host.member_lists += (members_text(bundle.config.members),)
    if options.mode is Mode.UPDATE:
        host.recorded = host.config
    if changes.restart or changes.restore or changes.mark or not host.process:
        host.restart()
        host.is_restart_due = host.is_crash_looping
        if host.is_crash_looping:
            raise StepFailed(f"{bundle.config.name} does not start")


def uninstall(host: Host) -> None:
    host.stop()
    host.config = host.recorded = host.keys = None
    host.owner, host.disk, host.history, host.member_lists = "", Disk(), (), ()
    host.is_restart_due = host.has_deployed_record = host.is_restored = False
