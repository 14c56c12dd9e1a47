"""`znoded check-config`: reads a configuration as the server would, and starts nothing."""

from __future__ import annotations

from collections.abc import Iterator

import click

from znoded.access.certificate_warnings import certificate_warnings
from znoded.access.requirements import requirements, why_api_is_closed, why_not_anonymous_proxy
from znoded.access.revocation_files import read_list_files
from znoded.access.tls import settings_of
from znoded.cli.cluster.zones import Voter, zone_summary
from znoded.cli.server.machine_checks import machine_findings
from znoded.common.addresses import Address
from znoded.common.login_schemes import VERIFIED
from znoded.common.units import counted
from znoded.config import Config, ConfigError, data_warnings, load_zoo_cfg, parse
from znoded.config.cell_tables import ANY_TENANT, RouteConfig
from znoded.config.checks import listeners
from znoded.config.default_listener import how_to_open
from znoded.config.loading import read_toml
from znoded.config.protections import protection_warnings
from znoded.config.proxy_file import parse_proxy
from znoded.config.reach import Reach, reach_of
from znoded.config.schema import DEFAULT_PRIORITY
from znoded.config.several_cells import cell_config, default_cell
from znoded.config.toml_writing import to_toml
from znoded.config.values import Problem, bind_address
from znoded.config.znoded_data import holds_its_log
from znoded.member.backup.schedule import check_backup_config
from znoded.member.backup.store import BackupError
from znoded.net.listen import endpoint_tls
from znoded.net.tls.contexts import TlsFilesError, make_contexts
from znoded.process.journal import with_priority


@click.command("check-config")
@click.argument("file")
@click.option("--zoo-cfg", is_flag=True, help="FILE is a ZooKeeper's zoo.cfg.")
@click.option("--data-dir", metavar="DIR", help="The data directory, as the server's option of this name gives it.")
@click.option("--upstream", metavar="ADDRESSES", multiple=True, help="As the option of twistd znoded-proxy.")
@click.option("--to-toml", "convert", is_flag=True, help="Print the configuration as TOML, passwords included.")
@click.option("--file-only", is_flag=True, help="FILE is for another machine or user: skip its directories and ports.")
@click.option("--strict", is_flag=True, help="Fail if a path or port of this machine would fail the start.")
def check_config(
    file: str,
    zoo_cfg: bool,
    data_dir: str | None,
    upstream: tuple[str, ...],
    convert: bool,
    file_only: bool,
    strict: bool,
) -> None:
    """Say whether a configuration is usable, where it would listen and what protects each port. Starts nothing.

    It warns of unsuitable certificates, and of paths and ports that this user cannot use on this machine.
    """
    overrides: dict[str, object] = {} if data_dir is None else {"data_dir": data_dir}
    if strict and file_only:
        raise click.ClickException("--strict cannot be used with --file-only, which skips what it checks")
    if upstream and zoo_cfg:
        raise click.ClickException("--upstream cannot be used with --zoo-cfg: a proxy reads only TOML")
    if upstream:
        overrides["proxy.upstream"] = " ".join(upstream).replace(",", " ").split()
    try:
        config, notes = load_zoo_cfg(file, overrides) if zoo_cfg else _load_toml(file, overrides)
        for table in config.all_tls_tables:
            make_contexts(settings_of(table))
        for settings in filter(None, (endpoint_tls(endpoint) for _, endpoint in listeners(config))):
            make_contexts(settings)
        read_list_files(config)
        if config.backup and not config.is_proxy:
            check_backup_config(config.backup)
        findings = [] if file_only or (convert and not strict) else machine_findings(config)
        if errors := [Problem(each.key, each.message) for each in findings if strict and each.is_error]:
            raise ConfigError(file, errors)
    except (BackupError, ConfigError, TlsFilesError) as error:
        raise click.ClickException(_printable(str(error))) from error
    if convert and config.is_proxy:
        raise click.ClickException("--to-toml is for members: a proxy inherits the keys that the output would omit")
    for note in (*notes, *protection_warnings(config), *([] if config.is_proxy else data_warnings(config))):
        click.echo(_printable(note), err=convert)
    for line in [to_toml(config).rstrip()] if convert else [*_summary(config), f"{file} is a usable configuration."]:
        click.echo(_printable(line))
    closed = [f"api.listen: refuses its callers, because {why}"] if (why := why_api_is_closed(config)) else []
    for warning in (*closed, *certificate_warnings(config), *(f"{each.key}: {each.message}" for each in findings)):
        click.echo(with_priority(_printable(f"warning: {warning}"), "warn"), err=True)


def _load_toml(file: str, overrides: dict[str, object]) -> tuple[Config, list[str]]:
    """Load a member's or proxy's TOML file, each with its own defaults. Return the configuration and notes to print."""
    table = read_toml(file)
    config = parse(table, overrides, source=file)
    if not config.is_proxy:
        return config, []
    proxy = parse_proxy(table, overrides, file)
    return proxy.config, proxy.notes


def _printable(text: str) -> str:
    """Escape lone surrogates, which a terminal cannot print. They come from Java escapes and file names."""
    return text.encode(errors="backslashreplace").decode()


def _summary(config: Config) -> Iterator[str]:
    yield from _proxy_summary(config) if config.is_proxy else _member_summary(config)
    if workers := config.client.workers:
        yield f"{counted(workers, 'worker')} on the client ports; each holds its own copy of the tree"
    yield "Listens for"
    rows = [(*_protection(key, endpoint, config), _address_text(endpoint)) for key, endpoint in listeners(config)]
    width = max(len(where) for _, _, where in rows)
    for name, protection, where in rows:
        yield f"  {name:<11}  {where:<{width}}  {protection}"
    yield from how_to_open(config)


def _proxy_summary(config: Config) -> Iterator[str]:
    if config.proxy.cells:
        yield from _cells_summary(config)
    else:
        yield f"Proxy that follows {_upstream(config)}"
    if config.zone:
        yield f"In zone {config.zone}"
    yield "Session timeouts are the cluster's unless this file sets them; its rules for access apply in any case"


def _upstream(config: Config) -> str:
    """Describe a proxy's upstream addresses and the security of its connection to them."""
    has_secret = config.proxy.secret_file or config.cluster.secret_file or config.cluster.secret
    protection = f"{'TLS' if config.cluster.tls else 'unencrypted'}, {'shared secret' if has_secret else 'no secret'}"
    return f"{', '.join(config.proxy.upstream)}; {protection}"


def _cells_summary(config: Config) -> Iterator[str]:
    yield "Proxy that follows these cells"
    width = max(map(len, config.proxy.cells))
    for name in config.proxy.cells:
        yield f"  {name:<{width}}  {_upstream(cell_config(config, name))}"
    yield "Routes; the first that matches counts"
    rows = [*map(_route_row, config.proxy.routes), ("any other connection", f"cell {default_cell(config)}")]
    width = max(len(conditions) for conditions, _ in rows)
    yield from (f"  {conditions:<{width}}  -> {target}" for conditions, target in rows)


def _route_row(route: RouteConfig) -> tuple[str, str]:
    criteria = {"port": route.port, "server name": route.server_name, "certificate": route.certificate}
    conditions = " and ".join(f"{kind} {value}" for kind, value in criteria.items() if value)
    return conditions, f"cell {route.cell}" if route.cell else f"the cell of tenant {route.tenant or ANY_TENANT}"


def _member_summary(config: Config) -> Iterator[str]:
    members = config.cluster.members
    if members:
        numbers = ", ".join(map(str, sorted(members)))
        yield f"Member {config.member} ({members[config.member].role}) of the cluster {numbers}"
        yield from _placement(config)
    else:
        yield "Standalone, no peer port"
    yield f"Data in {config.data_dir}"
    if config.log.dir and holds_its_log(config.data_dir):
        yield f"Log in the data directory, where it already is; {config.log.dir} is not used"
    elif config.log.dir:
        yield f"Log in {config.log.dir}"
    if backup := config.backup:
        yield f"Backups to {backup.destination}, {'encrypted' if backup.age_recipients else 'unencrypted'}"
    yield f"Session timeouts from {config.session_timeout_min_ms} to {config.session_timeout_max_ms} ms"


def _placement(config: Config) -> Iterator[str]:
    members = config.cluster.members
    if config.zone:
        yield f"In zone {config.zone}"
    if any(each.priority != DEFAULT_PRIORITY for each in members.values()):
        yield "Priorities: " + ", ".join(
            f"member {number} has {members[number].priority}" for number in sorted(members)
        )
    voters = [Voter(f"member {number}", each.zone) for number, each in members.items() if each.role == "voter"]
    if summary := zone_summary(voters):
        yield f"The cluster {summary}"


def _address_text(endpoint: str) -> str:
    place = bind_address(endpoint)
    if place is None:
        return endpoint
    if not place.interface:
        return f"*:{place.port} (every interface)"
    return str(Address(place.interface, place.port))


def _protection(key: str, endpoint: str, config: Config) -> tuple[str, str]:
    """Return a listener's label, such as "clients" or "peers", and a summary of its encryption and authentication."""
    if key.startswith("proxy.cells."):
        config = cell_config(config, key.split(".")[2])
    name, is_tls_port = key.partition(".")[0], key.startswith("client.tls")
    table = config.tls_tables.get("cluster" if name == "proxy" else name)
    if name == "client" and not is_tls_port and table and not table.port_unification:
        table = None
    is_mixed = table is not None and table.port_unification and not is_tls_port
    transport = "TLS or unencrypted" if is_mixed else "TLS" if table or endpoint.startswith("ssl:") else "unencrypted"
    needs_certificate = table is not None and table.auth_mode == "need" and not is_mixed
    holder = {"cluster": "member", "proxy": "proxy"}.get(name, "client")
    proofs = [f"{holder} certificate required"] if needs_certificate else []
    if table and table.auth_mode != "none" and (table.crl or table.crl_distribution_points):
        transport += ", revocation checked"
    if name in ("cluster", "proxy"):
        secret = config.cluster.secret_file or config.cluster.secret or (name == "proxy" and config.proxy.secret_file)
        proofs += ["shared secret required"] if secret else []
        if name == "proxy" and not proofs:
            who = "no proxy" if why_not_anonymous_proxy(config, is_local=True) else "only proxies on this machine"
            return "proxies", f"{transport}; {who} without a certificate"
        return "peers" if name == "cluster" else "proxies", f"{transport}; {', '.join(proofs) or 'NO authentication'}"
    if name == "admin" and config.admin.require:
        proofs.append(f"login required ({' or '.join(config.admin.require)})")
    if name not in ("client", "api"):
        status = ", ".join(proofs) or "NO authentication to read status and metrics"
        return (
            name,
            f"{transport}; {status}{_protection_of_znodes(config, reach_of(endpoint)) if name == 'admin' else ''}",
        )
    if name == "api" and why_api_is_closed(config):
        return "API", f"{transport}; REFUSES its callers"
    if config.api.tls_offloaded if name == "api" else config.client.tls_offloaded:
        proofs.append("certificates are checked in front")
    elif name == "api" and not proofs and requirements(config, reach_of(endpoint)).certificate:
        proofs.append("client certificate required")
    users = len(config.auth.sasl_users)
    offered = "HTTP Basic" if name == "api" else f"digest{f', {users} SASL DIGEST-MD5 user(s)' if users else ''}"
    offered += ", Kerberos" if name == "client" and config.auth.kerberos else ""
    proofs += [f"login required ({' or '.join(config.auth.require)})"] if config.auth.require else []
    acls = "ACLs are NOT checked" if config.auth.skip_acl else "ACLs apply"
    served = "API" if name == "api" else "TLS clients" if is_tls_port else "clients"
    return served, f"{transport}; {', '.join(proofs) or f'login optional ({offered})'}; {acls}"


def _protection_of_znodes(config: Config, reach: Reach) -> str:
    """Describe the credentials needed to read znodes at the admin listener: the same that the client ports require."""
    needed = requirements(config, reach)
    if needed.private_socket:
        return "; znodes only for operators"
    needs_login = not config.admin.anonymous_reads or (needed.logins and set(needed.logins) <= VERIFIED.keys())
    needs = ["a client certificate"] * needed.certificate + ["a login"] * bool(needs_login)
    return f"; znodes only with {' and '.join(needs)}" if needs else ""
