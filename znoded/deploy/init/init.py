"""`znoded init`: writes the files of a secured cluster, with one folder (a bundle) for each machine."""

from __future__ import annotations

import shlex
import tomllib
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

import click

from znoded.cli.cluster.zones import Voter, zone_summary
from znoded.common.addresses import Address, host_of, is_loopback
from znoded.common.units import counted
from znoded.config import values
from znoded.deploy.init import bundles, cluster_directory
from znoded.deploy.init.adoption import listed_servers, read_configs
from znoded.deploy.init.bundles import ADMIN, CONFIG_FILE, METRICS_PORT, PROMETHEUS, Members
from znoded.deploy.init.certs import certificate_options
from znoded.deploy.init.cluster_file import (
    CLUSTER_FILE,
    NEW_SETTINGS,
    TEMPLATE,
    Cluster,
    Server,
    check_hosts,
    parse_cluster,
    with_added,
)
from znoded.deploy.init.generated_files import GeneratedFiles
from znoded.deploy.init.git_repository import IGNORE_FILE, warn_of_exposed_secrets, with_ignore_rules
from znoded.deploy.init.pki import CA, METRICS_CA, Pki
from znoded.deploy.init.program_archive import packed_program

FIRST_CLIENT = "app"
PROFILE = f"{ADMIN}.toml"


@click.command()
@certificate_options
@click.option("--zones", metavar="ZONE,...", help="The zone of each host, and optionally then of each proxy.")
@click.option(
    "--program", metavar="PATH", type=Path, help="The servers' znoded: a checkout, wheel or folder of wheels."
)
@click.option("--update", is_flag=True, help="Generate all files from cluster.toml. Adopts a directory without one.")
@click.option("--dry-run", is_flag=True, help="Show what --update would change.")
def init(
    directory: Path,
    hosts: list[list[str]],
    proxies: list[list[str]],
    clients: list[str] | None,
    days: int,
    zones: str | None,
    program: Path | None,
    update: bool,
    dry_run: bool,
) -> None:
    """Write the files of a production cluster, with mutual TLS, a superuser and backups.

    DIRECTORY gets the description cluster.toml, the Ansible playbook deploy.yml, a bundle for each machine (member-N,
    proxy-N, prometheus), the superuser's profile admin.toml, and the certificate and profile of the client app, or
    those of --clients. To change the cluster, edit cluster.toml, and run the playbook or --update.
    For a trial on one machine, give --hosts 127.0.0.1,127.0.0.2,127.0.0.3.
    """
    source = packed_program(program.expanduser()) if program else None
    if not (update or dry_run):
        _add(directory, hosts, proxies, _zones(zones, len(hosts), len(proxies)), clients, days, source)
    elif hosts or proxies or clients or zones:
        raise click.UsageError(f"--update and --dry-run take servers and clients from {CLUSTER_FILE}; edit that")
    else:
        cluster_directory.update(directory, days, source, dry_run)


def _add(
    directory: Path,
    hosts: list[list[str]],
    proxies: list[list[str]],
    zones: list[str],
    clients: list[str] | None,
    days: int,
    source: bytes | None,
) -> None:
    """Create the missing per-machine folders (bundles) and certificates for these servers and clients.

    Existing bundles are not changed, but the new ones also list any members that were added to those by hand.
    """
    pki, files = Pki(directory), GeneratedFiles(directory)
    if pki.has("member-1") and not pki.has_bundles:
        raise click.ClickException(
            f"{directory} has the members' certificates of `znoded certs`; use another directory"
        )
    text = files.text(CLUSTER_FILE)
    old = cluster_directory.read_cluster(directory).servers if text else {}
    edited = [each for each in pki.bundles if not text or files.is_edited(f"{each.name}/{CONFIG_FILE}")]
    by_hand = listed_servers(pki, read_configs(edited))
    old |= {each.bundle: each for each in by_hand}
    if not hosts and not old:
        raise click.UsageError("Missing option '--hosts'.")
    named = _assign_numbers(pki, "member", hosts, zones, old.values())
    named += _assign_numbers(pki, "proxy", proxies, zones[len(hosts) :], old.values())
    is_first_run = not any(pki.has(each.stem) for each in directory.glob("*.toml"))
    clients = [FIRST_CLIENT] if clients is None and is_first_run else clients or []
    unlisted = [each for each in named if each.bundle not in old]
    template = TEMPLATE + NEW_SETTINGS if is_first_run and not old else TEMPLATE
    described = with_added(text or with_added(template, operators=[ADMIN]), unlisted, clients=clients)
    cluster = parse_cluster(tomllib.loads(with_added(described, by_hand)))
    certificates = cluster_directory.wanted_certificates(pki, named, [*cluster.operators, *clients])
    pki.check(certificates)
    pki.check_can_sign(filter(pki.needs_key, certificates))
    new = [name for name in certificates if is_first_run or pki.needs_key(name)]
    if text or not old:  # only --update adds a cluster.toml to existing bundles
        files.changes[CLUSTER_FILE] = described

    if not pki.has(CA):
        cluster_directory.warn_if_clone(directory)
    directory.mkdir(0o700, parents=True, exist_ok=True)
    files.write_now(IGNORE_FILE, with_ignore_rules(files.text(IGNORE_FILE)))  # before there is any key
    for ca in (CA, METRICS_CA):
        if not pki.has(ca):
            pki.add_ca(ca)
    cluster_directory.make_keys(directory, certificates, days)
    for name, content in cluster_directory.generate(directory, cluster).items():
        if Path(name).parent.name in ("", *certificates) and not (directory / name).exists():
            files.update(name, content)
    made = [name for name in cluster.servers if f"{name}/{CONFIG_FILE}" in files.changes]
    cluster_directory.write(directory, cluster, made, files, source)
    warn_of_exposed_secrets(directory)
    for name in new:
        click.echo(_description(pki, name))
    if not new:
        click.echo(f"{directory} has all of these already")
    elif is_first_run:
        click.echo("\n".join(_first_steps(directory, cluster)))
    elif added := [each for each in named if each.bundle in new]:
        click.echo("\n".join(_steps_to_add(directory, added, old, cluster.entries)))


def _hosts_in(members: Members) -> dict[int, str]:
    return {number: host_of(str(member["peer"])) for number, member in members.items()}


def _zones(text: str | None, hosts: int, proxies: int) -> list[str]:
    """Parse `--zones` into one zone per member and then per proxy, with "" where no zone is given."""
    problems: list[values.Problem] = []
    zones = [values.zone(zone.strip(), "", problems) for zone in text.split(",")] if text else [""] * hosts
    if problems:
        raise click.BadParameter(problems[0].message, param_hint="--zones")
    if len(zones) not in (hosts, hosts + proxies):
        why = f"{counted(len(zones), 'zone')} for {counted(hosts, 'host')}; give one for each, in the same order"
        raise click.BadParameter(why, param_hint="--zones")
    return zones + [""] * proxies


def _assign_numbers(
    pki: Pki, kind: str, hosts: list[list[str]], zones: list[str], old: Collection[Server]
) -> list[Server]:
    """Return a numbered `Server` per host. A known host keeps its number; a new host gets the next never-used one."""
    check_hosts([names[0] for names in hosts])
    known = {each.names[0]: each for each in old if each.kind == kind}
    number = max((each.number for each in known.values()), default=0)
    servers = []
    for names, zone in zip(hosts, zones, strict=False):
        if server := known.get(names[0]):
            if kind == "member" and zone and zone != server.keys.get("zone"):
                raise click.ClickException(f"{server.bundle} exists with another zone or none; edit {CLUSTER_FILE}")
            servers.append(server._replace(names=names))
            continue
        number += 1
        while pki.has(f"{kind}-{number}") and names[0] not in pki.hosts_of(f"{kind}-{number}"):
            number += 1
        servers.append(Server(kind, number, names, {"zone": zone} if zone else {}))
    return servers


def _description(pki: Pki, name: str) -> str:
    if name == PROMETHEUS:
        return f"{pki.path(name).parent}: Prometheus' configuration, alert rules and certificate"
    if name == ADMIN:
        return f"{pki.path(name, 'toml')}: the superuser's profile; {ADMIN}.p12 is for a browser"
    if hosts := pki.hosts_of(name):
        return f"{pki.path(name).parent}: the bundle for {hosts[0]}"
    return f"{pki.path(name)}: x509:CN={name}, with {name}.key; {name}.toml is for Python, {name}.p12 for Java"


def _first_steps(directory: Path, cluster: Cluster) -> Iterator[str]:
    quoted, members = shlex.quote(str(directory)), cluster.entries
    yield f"\nThe cluster tolerates {counted((len(members) - 1) // 2, 'failed member')}."
    voters = [Voter(f"member {number}", str(each.get("zone", ""))) for number, each in members.items()]
    if summary := zone_summary(voters):
        yield f"It {summary}."
    if _is_trial(members):
        yield from (_how_to_start(quoted, each, members) for each in ["member-N", *["proxy-N"] * bool(cluster.proxies)])
    else:
        if not (directory / cluster_directory.PROGRAM).exists():
            yield f"Name the source for the servers: znoded init {quoted} --update --program CHECKOUT"
        yield f"Roll out, now and after each edit of {CLUSTER_FILE}: cd {quoted} && ansible-playbook deploy.yml"
    yield f"Then check the cluster: znoded status --profile {quoted}/{PROFILE}"
    yield f"Keep {directory} safe and off the servers: its {CA}.key can make any identity."
    yield f"Renew the certificates before {Pki(directory).expiry(PROMETHEUS):%Y-%m-%d}: znoded certs {quoted} --renew"


def _steps_to_add(directory: Path, added: Sequence[Server], old: Collection[str], members: Members) -> Iterator[str]:
    quoted = shlex.quote(str(directory))
    profile = f"--profile {quoted}/{PROFILE}"
    if not _is_trial(members):
        yield f"\nRun `ansible-playbook deploy.yml` in {quoted}, or take these steps by hand."
    for each in added:
        is_proxy, joins = each.kind == "proxy", each.kind == "member" and each.bundle not in old
        yield ""
        if joins:
            line = f"server.{each.number}={members[each.number]['peer']}"
            yield f"Add {each.bundle} to the running cluster: znoded members add '{line}' {profile}"
        yield _how_to_start(quoted, each.bundle, members)
        if joins:
            yield f"Then add this to [cluster.members] of the others: {bundles.member_line(each.number, members)}"
        if joins or is_proxy:
            yield f"Add {Address(each.names[0], METRICS_PORT)} to Prometheus' targets, and its host to your clients."
    if any(f"member-{number}" not in old for number in members):
        listed = ", ".join(_hosts_in(members).values())
        yield f"\nThe new files list these members: {listed}. Delete the line of any that has left the cluster."


def _is_trial(members: Members) -> bool:
    return all(map(is_loopback, _hosts_in(members).values()))


def _how_to_start(directory: str, bundle: str, members: Members) -> str:
    if not _is_trial(members):
        return f"Copy {bundle} to its machine, and run there: sudo sh {bundle}/install.sh"
    command = "proxy" if bundle.startswith("proxy") else "serve"
    return f"Start {bundle}: znoded {command} --config {directory}/{bundle}/{CONFIG_FILE}"
