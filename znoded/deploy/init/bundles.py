"""Renders the files of `znoded init`, mainly each machine's folder (its bundle). Reads only the package's own files."""

from __future__ import annotations

import json
import tomllib
from collections.abc import Callable, Mapping
from importlib import metadata
from pathlib import Path
from typing import Any

import click
import tomlkit

from znoded.common.addresses import Address, is_ip_address, is_loopback
from znoded.config import Config
from znoded.config.fields import OnProxy, declared_as
from znoded.config.values import bind_addresses
from znoded.deploy.init.cluster_file import CLUSTER_FILE, GROUPS, Cluster, Server, Table
from znoded.deploy.init.pki import ANY_PROXY, CA, METRICS_CA

CLIENT_PORT, ADMIN_PORT, METRICS_PORT, API_PORT = 2281, 8080, 7000, 2380
ADMIN, PROMETHEUS = "admin", "prometheus"
CONFIG_FILE = "znoded.toml"
INSTALLER, INVENTORY = "install.sh", "inventory.yml"
SUPERUSERS = ("auth", "superusers")
#: The CAs that the metrics port trusts.
METRICS_TRUST_FILE = "metrics-clients.crt"

#: The table `cluster.members`, by number.
Members = Mapping[int, Mapping[str, object]]
#: Flattened TOML tables, which map each key path to its value.
Keys = dict[tuple[str, ...], Any]


def read_template(name: str) -> str:
    """Return the text of the file `conf/NAME`, from the checkout or the installed package."""
    path = Path(__file__).parents[3] / "conf" / name
    if not path.exists():
        installed = [each for each in metadata.files("znoded") or () if each.parts[-2:] == ("conf", name)]
        if not installed:
            raise click.ClickException(f"this installation of znoded lacks share/znoded/conf/{name}; install it again")
        path = Path(installed[0].locate())
    return path.read_text(encoding="utf-8")


def generate(
    cluster: Cluster, removed: Mapping[str, str], cas: Mapping[str, str], template: Callable[[str], str]
) -> dict[str, str]:
    """Return the text of every file that `znoded init` generates, by path.

    `removed` maps the names of deleted servers to their hosts, `cas` has the CAs' certificates, and `template` reads a
    file of `conf/`. The connection profiles come last, because a directory without one counts as unfinished.
    """
    files = {}
    unit = template("znoded.service").partition("\n\n")[2]
    for name, server in cluster.servers.items():
        files[f"{name}/{CONFIG_FILE}"] = configuration(cluster, server)
        files[f"{name}/znoded.service"] = (
            unit if server.kind == "member" else unit.replace("znoded serve ", "znoded proxy ")
        )
        files[f"{name}/{INSTALLER}"] = installer(name, template)
        files[f"{name}/{CA}.crt"] = cas[CA]
        files[f"{name}/{METRICS_TRUST_FILE}"] = cas[CA] + cas[METRICS_CA]
    files |= {f"{PROMETHEUS}/prometheus.yml": _prometheus_job(cluster), f"{PROMETHEUS}/{CA}.crt": cas[CA]}
    files |= {f"{PROMETHEUS}/{name}": template(name) for name in ("prometheus-alerts.yml", "grafana-dashboard.json")}
    files |= {name: template(name) for name in ("ansible.cfg", "deploy-plan.yml", "deploy-step.yml", "deploy.yml")}
    files[INVENTORY] = _inventory(cluster, removed)
    profiles = {f"{name}.toml": _profile(cluster, name) for name in (*cluster.clients, *cluster.operators)}
    return files | {name: text for name, text in profiles.items() if name.lower() != CLUSTER_FILE}


def configuration(cluster: Cluster, server: Server) -> str:
    """Return the text of a server's znoded.toml."""
    document = tomlkit.parse(_default_text(cluster, server))
    _make_equal(document, nested(keys_of(cluster, server)))
    return tomlkit.dumps(document)


def keys_of(cluster: Cluster, server: Server) -> Keys:
    """Return a server's flattened configuration: defaults, then global, group and own settings. Raises ValueError."""
    keys = flat(tomllib.loads(_default_text(cluster, server)))
    for scope in "", GROUPS[server.kind], server.bundle:
        settings = flat(cluster.settings.get(scope, {}))
        if server.kind == "proxy" and not scope:
            settings = _without(settings, list(declared_as(Config, *set(OnProxy) - {OnProxy.OWN})))
        if isinstance(settings.get(SUPERUSERS), list) and isinstance(keys.get(SUPERUSERS), list):
            settings[SUPERUSERS] = keys[SUPERUSERS] + [
                each for each in settings[SUPERUSERS] if each not in keys[SUPERUSERS]
            ]
        unset = settings.pop(("unset",), [])
        if (scope or server.kind == "member") and (
            absent := [each for each in unset if _without(keys, [each]) == keys]
        ):
            raise ValueError(f"unset names {absent[0]}, which {server.bundle} does not have")
        keys = _without(keys, unset) | settings
    return keys


def _make_equal(document: Any, table: Table) -> None:
    """Edit a TOML document in place to match `table`, changing only the lines that differ."""
    for name in document.keys() - table.keys():
        del document[name]
    for name, value in table.items():
        if isinstance(value, dict) and isinstance(document.get(name), dict):
            _make_equal(document[name], value)
        elif document.get(name) != value:
            document[name] = value


def flat(table: Table, at: tuple[str, ...] = ()) -> Keys:
    """Flatten nested tables into a mapping from key path to value."""
    keys: Keys = {}
    for name, value in table.items():
        keys |= flat(value, (*at, name)) if isinstance(value, dict) else {(*at, name): value}
    return keys


def nested(keys: Keys) -> Table:
    """Build nested tables from flattened keys. If a value and a table share a path, the later entry wins."""
    root: Table = {}
    for path, value in keys.items():
        table = root
        for name in path[:-1]:
            if not isinstance(table.get(name), dict):
                table[name] = {}
            table = table[name]
        table[path[-1]] = value
    return root


def _without(keys: Keys, dotted: list[str]) -> Keys:
    prefixes = tuple(f"{each}." for each in dotted)
    return {path: value for path, value in keys.items() if not f"{'.'.join(path)}.".startswith(prefixes)}


def _member_text(cluster: Cluster, server: Server) -> str:
    number, host, members = server.number, server.names[0], cluster.entries
    lines = "\n".join(member_line(each, members) for each in members)
    return f"""\
# Member {number}, for {host}. To install it there: sudo sh install.sh
paths_relative_to_file = true
member = {number}
data_dir = "data"

[backup]
# The leader writes a backup every hour, and keeps 24. To survive the loss of the machines, use "s3://BUCKET/PREFIX".
destination = "backups"

[auth]
require = ["x509"]
superusers = {json.dumps([f"x509:CN={name}" for name in sorted(cluster.operators)])}

[proxy]
# The name that the certificate of each proxy has.
hosts = ["{ANY_PROXY}"]

[cluster]
listen = "{_listener(host, Address.parse(server.entry["peer"]).port)}"

[cluster.members]
{lines}
"""


def member_line(number: int, members: Members) -> str:
    """Format a member's line for `[cluster.members]`."""
    keys = ", ".join(f"{key} = {json.dumps(value, default=str)}" for key, value in members[number].items())
    return f"{number} = {{ {keys} }}"


def _proxy_text(cluster: Cluster, server: Server) -> str:
    """Return the proxy-specific part of znoded.toml. It has no `[auth]`, which a proxy inherits from the members."""
    number, host, zone, members = server.number, server.names[0], server.keys.get("zone", ""), cluster.entries
    return f"""\
# Proxy {number}, for {host}. To install it there: sudo sh install.sh
paths_relative_to_file = true

[proxy]
name = "{Address(host, CLIENT_PORT)}"
zone = "{zone}"
upstream = {json.dumps([member["peer"] for member in members.values()])}
"""


def _default_text(cluster: Cluster, server: Server) -> str:
    name, names, host = server.bundle, server.names, server.names[0]
    own = f'certificate = "{name}.crt"\nprivate_key = "{name}.key"'
    head = _member_text(cluster, server) if server.kind == "member" else _proxy_text(cluster, server)
    return f"""{head}
[cluster.tls]
{own}
ca = "ca.crt"

[client]
# No port without TLS.
listen = []

[client.tls]
listen = ["{_listener(host, CLIENT_PORT)}"]
{own}
client_ca = "ca.crt"

[api]
listen = "{_listener(host, API_PORT)}"
hosts = {json.dumps([each for each in names if not is_ip_address(each)])}

[api.tls]
{own}
client_ca = "ca.crt"

[admin]
listen = "{_listener(host, ADMIN_PORT)}"

[admin.tls]
{own}
client_ca = "ca.crt"

[metrics]
listen = "{_listener(host, METRICS_PORT)}"

[metrics.tls]
{own}
client_ca = "{METRICS_TRUST_FILE}"
"""


def installer(name: str, template: Callable[[str], str]) -> str:
    """Return the text of install.sh for the server `name`, such as "member-1"."""
    return template("install-bundle.sh").replace("@NAME@", name).replace("@MODULES@", _installer_modules())


def _installer_modules() -> str:
    """Return shell commands that write the installer's source into the directory $code."""
    package, text = Path(__file__).parents[2], ""
    common = package / "common"
    for path in common / "addresses.py", common / "bootstrap_marks.py", *sorted(package.glob("deploy/installer/*.py")):
        name = path.name if path.stem == "__main__" else path.relative_to(package.parent).as_posix()
        text += f"\ncat >\"$code/{name}\" <<'END_OF_MODULE'\n{path.read_text(encoding='utf-8')}END_OF_MODULE\n"
    return text


def _listener(host: str, port: int) -> str:
    """Return the listen address for a host: every interface, since the host may be behind NAT.

    A loopback host binds only its own address, because the servers of a local test cluster share one machine.
    """
    return str(Address(host if is_loopback(host) else "", port))


def _profile(cluster: Cluster, name: str) -> str:
    """Return the profile of an operator or an application."""
    lists = {"hosts": _addresses(cluster, "member", "client", "tls"), "api": _addresses(cluster, "member", "api")}
    addresses = "".join(
        f'{key} = "{",".join(each.values())}"\n' for key, each in lists.items() if each or key == "hosts"
    )
    use = "The superuser's profile: znoded status --profile THIS_FILE"
    if name not in cluster.operators:
        use = f"The profile of {name}, for the Python libraries and the commands. Copy it with the three files below."
    return f'''\
# {use}
{addresses}tls_ca = "ca.crt"
tls_cert = "{name}.crt"
tls_key = "{name}.key"
'''


def _inventory(cluster: Cluster, removed: Mapping[str, str]) -> str:
    groups: dict[str, dict[str, Table]] = {"members": {}, "proxies": {}}
    addresses = _addresses(cluster, "member", "client", "tls") | _addresses(cluster, "proxy", "client", "tls")
    for name, server in cluster.servers.items():
        entry = {"role": "voter", "client": ""} | server.entry
        listed = {key: entry[key] for key in ("peer", "role", "client") if server.kind == "member"}
        groups[GROUPS[server.kind]][name] = {"ansible_host": server.names[0], "address": addresses.get(name), **listed}
    groups["removed"] = {name: {"ansible_host": host} for name, host in removed.items()}
    text = f'# Generated from cluster.toml.\nall:\n  vars:\n    profile: "{[*cluster.operators, ADMIN][0]}.toml"\n'
    for group, hosts in groups.items():
        text += f"{group}:\n  hosts:\n" + "".join(f"    {name}: {json.dumps(each)}\n" for name, each in hosts.items())
    return text


def _prometheus_job(cluster: Cluster) -> str:
    members, proxies = (list(_addresses(cluster, kind, "metrics").values()) for kind in GROUPS)
    return f"""\
# Paths start at this file. Use one job for each cluster, with a name that begins with znoded.
rule_files: [prometheus-alerts.yml]
scrape_configs:
  - job_name: znoded
    scrape_interval: 15s
    scheme: https
    tls_config:
      ca_file: ca.crt
      cert_file: {PROMETHEUS}.crt
      key_file: {PROMETHEUS}.key
    static_configs:
      - targets: {json.dumps(members)}
      - targets: {json.dumps(proxies)}
        labels: {{role: proxy}}
"""


def _addresses(cluster: Cluster, kind: str, *table: str) -> dict[str, str]:
    """Map the name of each member or proxy (`kind`) to the address of its first listener in the config `table`."""
    addresses = {}
    for server in sorted(getattr(cluster, GROUPS[kind]).values()):
        if places := bind_addresses(keys_of(cluster, server).get((*table, "listen"), [])):
            addresses[server.bundle] = str(Address(server.names[0], places[0].port))
    return addresses
