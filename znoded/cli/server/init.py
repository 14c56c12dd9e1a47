"""`znoded init`: writes the files of a secured cluster, with one bundle for each machine."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import click

from znoded.addresses import Address, host_of, is_loopback, is_wildcard
from znoded.cli.cluster.zones import Voter, zone_summary
from znoded.cli.server import bundles
from znoded.cli.server.bundles import ADMIN, CONFIG_FILE, METRICS_PORT, PEER_PORT, PROMETHEUS, Members
from znoded.cli.server.certs import certificate_options
from znoded.cli.server.pki import ANY_PROXY, CA, METRICS_CA, PUBLIC, Pki, write_file
from znoded.config import values
from znoded.input_files import read_tables
from znoded.units import counted

FIRST_CLIENT = "app"
PROFILE = f"{ADMIN}.toml"
MAX_MEMBER_NUMBER = 254


class Server(NamedTuple):
    """A member or proxy of the command line. The first of its `names` is its host."""

    kind: str
    number: int
    names: list[str]
    zone: str

    @property
    def bundle(self) -> str:
        return f"{self.kind}-{self.number}"


@click.command()
@certificate_options
@click.option("--zones", metavar="ZONE,...", help="The zone of each host, and optionally then of each proxy.")
def init(
    directory: Path,
    hosts: list[list[str]],
    proxies: list[list[str]],
    clients: list[str] | None,
    days: int,
    zones: str | None,
) -> None:
    """Write the files of a production cluster, with mutual TLS, a superuser and backups.

    DIRECTORY gets a bundle for each machine (member-N, proxy-N, prometheus), the superuser's profile admin.toml, and
    the certificate of the client app, or those of --clients. Run it again to add hosts: only revoked keys are
    replaced. For a trial on one machine, give --hosts 127.0.0.1,127.0.0.2,127.0.0.3.
    """
    pki = Pki(directory)
    if pki.has("member-1") and not pki.has_bundles:
        raise click.ClickException(
            f"{directory} has the members' certificates of `znoded certs`; use another directory"
        )
    old_members = _listed_members(directory)
    old_proxies = {n: pki.hosts_of(f"proxy-{n}")[0] for n in _numbers(directory, "proxy") if pki.has(f"proxy-{n}")}
    if not hosts and not old_members:
        raise click.UsageError("Missing option '--hosts'.")
    zone_list = _zones(zones, len(hosts), len(proxies))
    named_members = _numbered("member", hosts, zone_list, _hosts_in(old_members))
    named_proxies = _numbered("proxy", proxies, zone_list[len(hosts) :], old_proxies)
    members = _members(old_members, named_members)
    proxy_hosts = list((old_proxies | {each.number: each.names[0] for each in named_proxies}).values())
    _check_hosts([*_hosts_in(members).values(), *proxy_hosts])
    servers = [*named_members, *named_proxies]
    is_first_run = not (directory / PROFILE).exists()
    clients = [ADMIN, *([FIRST_CLIENT] if clients is None and is_first_run else clients or [])]
    certificates = _certificates(pki, servers, clients)
    files = _files(servers, members, proxy_hosts)
    new = [name for name in certificates if is_first_run or pki.needs_key(name)]

    _write(directory, certificates, files, days)
    for name in new:
        click.echo(_description(pki, name))
    added = [each for each in servers if each.bundle in new]
    if not new:
        click.echo(f"{directory} has all of these already")
    elif is_first_run:
        click.echo("\n".join(_first_steps(directory, members)))
    elif added:
        click.echo("\n".join(_steps_to_add(directory, added, old_members, members)))


def _numbers(directory: Path, kind: str) -> list[int]:
    found = (re.fullmatch(rf"{kind}-([0-9]+)", each.parent.name) for each in directory.glob(f"*/{CONFIG_FILE}"))
    return sorted(int(match[1]) for match in found if match)


def _listed_members(directory: Path) -> Members:
    """The members that the bundles of earlier runs list."""
    paths = (directory / f"member-{number}" / CONFIG_FILE for number in _numbers(directory, "member"))
    return {number: member for path in paths for number, member in _members_in(path).items()}


def _members_in(path: Path) -> Members:
    try:
        tables: Any = read_tables(str(path))
        return {int(number): {"peer": each["peer"], **each} for number, each in tables["cluster"]["members"].items()}
    except ValueError as error:
        raise click.ClickException(f"{path}: {error}") from error
    except (KeyError, TypeError, AttributeError) as error:
        raise click.ClickException(f"{path} must list each member's peer address in [cluster.members]") from error


def _hosts_in(members: Members) -> dict[int, str]:
    return {number: host_of(str(member["peer"])) for number, member in members.items()}


def _zones(text: str | None, hosts: int, proxies: int) -> list[str]:
    """One for each host and proxy; empty for none."""
    problems: list[values.Problem] = []
    zones = [values.zone(zone.strip(), "", problems) for zone in text.split(",")] if text else [""] * hosts
    if problems:
        raise click.BadParameter(problems[0].message, param_hint="--zones")
    if len(zones) not in (hosts, hosts + proxies):
        why = f"{counted(len(zones), 'zone')} for {counted(hosts, 'host')}; give one for each, in the same order"
        raise click.BadParameter(why, param_hint="--zones")
    return zones + [""] * proxies


def _numbered(kind: str, given: list[list[str]], zones: list[str], old: Mapping[int, str]) -> list[Server]:
    """A host keeps the number of an earlier run, and a new one takes the next."""
    _check_hosts([names[0] for names in given])
    numbers = {host: number for number, host in old.items()}
    for names in given:
        numbers.setdefault(names[0], max(numbers.values(), default=0) + 1)
    return [Server(kind, numbers[names[0]], names, zone) for names, zone in zip(given, zones, strict=False)]


def _members(old: Members, named: Sequence[Server]) -> Members:
    members = dict(old)
    for each in named:
        entry = {"peer": str(Address(each.names[0], PEER_PORT))} | ({"zone": each.zone} if each.zone else {})
        members[each.number] = old.get(each.number, entry)
        if each.zone and each.zone != members[each.number].get("zone"):
            raise click.ClickException(f"{each.bundle} exists with another zone or none; edit the members' files")
    if max(members) > MAX_MEMBER_NUMBER:
        raise click.UsageError(f"member numbers end at {MAX_MEMBER_NUMBER}")
    return dict(sorted(members.items()))


def _check_hosts(hosts: list[str]) -> None:
    machines = ["127.0.0.1" if host == "localhost" else host for host in hosts]
    for host in machines:
        address = str(Address(host, PEER_PORT))
        if is_wildcard(address) or values.address(address, "", []) is None:
            raise click.UsageError(f"{host} is not a host that other machines can connect to")
        if machines.count(host) > 1:
            advice = "each server needs its own; on one machine, use 127.0.0.1, 127.0.0.2 and so on"
            raise click.UsageError(f"the host {host} is used twice: {advice}")
    if len(set(map(is_loopback, hosts))) > 1:
        raise click.UsageError(f"other machines cannot reach {next(filter(is_loopback, hosts))}; give its host name")


def _certificates(pki: Pki, servers: Sequence[Server], clients: Sequence[str]) -> dict[str, list[str]]:
    """The hosts of each certificate that is needed. The further names of an old server need not be given again."""
    wanted = {each.bundle: each.names + [ANY_PROXY] * (each.kind == "proxy") for each in servers} | {PROMETHEUS: []}
    for name in filter(pki.has, wanted):
        if set(wanted[name]) <= set(pki.hosts_of(name)):
            wanted[name] = pki.hosts_of(name)
    if taken := [name for name in clients if name in wanted]:
        raise click.BadParameter(f"{taken[0]} is the name of a bundle", param_hint="--clients")
    wanted |= {name: [] for name in clients}
    pki.check(wanted)
    pki.check_client_names(wanted)
    return wanted


def _files(servers: Sequence[Server], members: Members, proxies: list[str]) -> dict[str, dict[str, str]]:
    """The text files, by directory and name. The profile is last: a directory without it is unfinished."""
    files = {
        each.bundle: bundles.member_files(each.number, each.names, members)
        if each.kind == "member"
        else bundles.proxy_files(each.number, each.names, each.zone, members)
        for each in servers
    }
    hosts = _hosts_in(members).values()
    return files | {PROMETHEUS: bundles.prometheus_files(hosts, proxies), "": {PROFILE: bundles.admin_profile(hosts)}}


def _write(directory: Path, certificates: dict[str, list[str]], files: dict[str, dict[str, str]], days: int) -> None:
    """Write what is missing."""
    pki = Pki(directory)
    directory.mkdir(0o700, parents=True, exist_ok=True)
    for ca in (CA, METRICS_CA):
        if not pki.has(ca):
            pki.add_ca(ca)
    trusted = pki.path(CA).read_text()
    for name, hosts in certificates.items():
        if name in files:
            (directory / name).mkdir(exist_ok=True)
            files[name][f"{CA}.crt"] = trusted
        if hosts:
            files[name][bundles.METRICS_TRUST_FILE] = trusted + pki.path(METRICS_CA).read_text()
        if pki.needs_key(name):
            pki.add(name, hosts, days, METRICS_CA if name == PROMETHEUS else CA)
        if name not in files:
            pki.add_pkcs12(name)
    pki.copy_list()
    for folder, texts in files.items():
        for name, text in texts.items():
            if not (path := directory / folder / name).exists():
                write_file(path, text.encode(), 0o755 if name.endswith(".sh") else PUBLIC)


def _description(pki: Pki, name: str) -> str:
    if name == PROMETHEUS:
        return f"{pki.path(name).parent}: Prometheus' configuration, alert rules and certificate"
    if name == ADMIN:
        return f"{pki.path(name, 'toml')}: the superuser's profile; {ADMIN}.p12 is for a browser"
    if hosts := pki.hosts_of(name):
        return f"{pki.path(name).parent}: the bundle for {hosts[0]}"
    return f"{pki.path(name)}: x509:CN={name}, with {name}.key; {name}.p12 is for Java"


def _first_steps(directory: Path, members: Members) -> Iterator[str]:
    quoted = shlex.quote(str(directory))
    yield f"\nThe cluster tolerates {counted((len(members) - 1) // 2, 'failed member')}."
    voters = [Voter(f"member {number}", str(each.get("zone", ""))) for number, each in members.items()]
    if summary := zone_summary(voters):
        yield f"It {summary}."
    yield _how_to_start(quoted, "member-N", members)
    if _numbers(directory, "proxy"):
        yield _how_to_start(quoted, "proxy-N", members)
    yield f"Then check the cluster: znoded status --profile {quoted}/{PROFILE}"
    yield f"Keep {directory} safe and off the servers: its {CA}.key can make any identity."
    yield f"Renew the certificates before {Pki(directory).expiry(ADMIN):%Y-%m-%d}: znoded certs {quoted} --renew"


def _steps_to_add(directory: Path, added: Sequence[Server], old: Members, members: Members) -> Iterator[str]:
    quoted = shlex.quote(str(directory))
    profile = f"--profile {quoted}/{PROFILE}"
    for each in added:
        is_proxy, joins = each.kind == "proxy", each.kind == "member" and each.number not in old
        yield ""
        if joins:
            line = f"server.{each.number}={members[each.number]['peer']}"
            yield f"Add {each.bundle} to the running cluster: znoded members add '{line}' {profile}"
        yield _how_to_start(quoted, each.bundle, members)
        if joins:
            yield f"Then add this to [cluster.members] of the others: {bundles.member_line(each.number, members)}"
        if joins or is_proxy:
            yield f"Add {Address(each.names[0], METRICS_PORT)} to Prometheus' targets, and its host to your clients."
    if members != old:
        listed = ", ".join(_hosts_in(members).values())
        yield f"\nThe new files list these members: {listed}. Delete the line of any that has left the cluster."


def _how_to_start(directory: str, bundle: str, members: Members) -> str:
    if not all(map(is_loopback, _hosts_in(members).values())):
        return f"Copy {bundle} to its machine, and run there: sudo sh {bundle}/install.sh"
    command = "proxy" if bundle.startswith("proxy") else "serve"
    return f"Start {bundle}: znoded {command} --config {directory}/{bundle}/{CONFIG_FILE}"
