"""The text of the files that `znoded init` writes."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Mapping
from importlib import metadata
from pathlib import Path

import click

from znoded.addresses import Address, is_ip_address, is_loopback
from znoded.cli.server.pki import ANY_PROXY, write_file

CLIENT_PORT, PEER_PORT, ADMIN_PORT, METRICS_PORT, API_PORT = 2281, 2888, 8080, 7000, 2380
ADMIN, PROMETHEUS = "admin", "prometheus"
CONFIG_FILE = "znoded.toml"
INSTALLER = "install.sh"
_INSTALLER_0_6_SHA256 = "165c7aef5a2101a3dcfe4d1f9b8b7abe997716a9b6b81f31828844f58088099d"
#: The CAs that the metrics port trusts.
METRICS_TRUST_FILE = "metrics-clients.crt"

#: The table `cluster.members`, by number.
Members = Mapping[int, Mapping[str, object]]


def packaged(name: str) -> str:
    """A file of `conf/`, from a checkout or from where the package has installed it."""
    path = Path(__file__).parents[3] / "conf" / name
    if not path.exists():
        installed = [each for each in metadata.files("znoded") or () if each.parts[-2:] == ("conf", name)]
        if not installed:
            raise click.ClickException(f"this installation of znoded lacks share/znoded/conf/{name}; install it again")
        path = Path(installed[0].locate())
    return path.read_text(encoding="utf-8")


def member_files(number: int, names: list[str], members: Members) -> dict[str, str]:
    """The bundle of a member, without its certificates. The first of its `names` is its host."""
    host = names[0]
    lines = "\n".join(member_line(each, members) for each in members)
    config = f"""\
# Member {number}, for {host}. To install it there: sudo sh install.sh
paths_relative_to_file = true
member = {number}
data_dir = "data"

[backup]
# The leader writes a backup every hour, and keeps 24. To survive the loss of the machines, use "s3://BUCKET/PREFIX".
destination = "backups"

[auth]
require = ["x509"]
superusers = ["x509:CN={ADMIN}"]

[proxy]
# The name that the certificate of each proxy has.
hosts = ["{ANY_PROXY}"]

[cluster]
listen = "{_listener(host, PEER_PORT)}"

[cluster.members]
{lines}
"""
    return _bundle(f"member-{number}", names, config, "serve")


def member_line(number: int, members: Members) -> str:
    """A member's line in `[cluster.members]`."""
    keys = ", ".join(f"{key} = {json.dumps(value, default=str)}" for key, value in members[number].items())
    return f"{number} = {{ {keys} }}"


def proxy_files(number: int, names: list[str], zone: str, members: Members) -> dict[str, str]:
    """The bundle of a proxy, without its certificates. It inherits `[auth]` from the members."""
    host = names[0]
    config = f"""\
# Proxy {number}, for {host}. To install it there: sudo sh install.sh
paths_relative_to_file = true

[proxy]
name = "{Address(host, CLIENT_PORT)}"
zone = "{zone}"
upstream = {json.dumps([member["peer"] for member in members.values()])}
"""
    return _bundle(f"proxy-{number}", names, config, "proxy")


def _bundle(name: str, names: list[str], config: str, command: str) -> dict[str, str]:
    host = names[0]
    own = f'certificate = "{name}.crt"\nprivate_key = "{name}.key"'
    config += f"""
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
    unit = packaged("znoded.service").partition("\n\n")[2].replace("znoded serve ", f"znoded {command} ")
    return {CONFIG_FILE: config, "znoded.service": unit, INSTALLER: _installer(name)}


def _installer(name: str) -> str:
    return packaged("install-bundle.sh").replace("@NAME@", name)


def update_installer(bundle: Path) -> None:
    """Replace the unedited installer of 0.6.0, which would put an older revocation list over a newer one."""
    path = bundle / INSTALLER
    template = path.read_bytes().replace(bundle.name.encode(), b"@NAME@") if path.exists() else b""
    if hashlib.sha256(template).hexdigest() == _INSTALLER_0_6_SHA256:
        write_file(path, _installer(bundle.name).encode(), 0o755)


def _listener(host: str, port: int) -> str:
    """Every interface, since the address of a host may be behind NAT. Servers of a trial share one machine."""
    return str(Address(host if is_loopback(host) else "", port))


def admin_profile(hosts: Iterable[str]) -> str:
    """The operator's profile."""
    return f"""\
# The superuser's profile: znoded status --profile THIS_FILE
hosts = "{",".join(_addresses(hosts, CLIENT_PORT))}"
tls_ca = "ca.crt"
tls_cert = "{ADMIN}.crt"
tls_key = "{ADMIN}.key"
"""


def prometheus_files(members: Iterable[str], proxies: Iterable[str]) -> dict[str, str]:
    """A whole configuration for Prometheus, the alert rules and the dashboard. The arguments are hosts."""
    config = f"""\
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
      - targets: {json.dumps(_addresses(members, METRICS_PORT))}
      - targets: {json.dumps(_addresses(proxies, METRICS_PORT))}
        labels: {{role: proxy}}
"""
    copied = {name: packaged(name) for name in ("prometheus-alerts.yml", "grafana-dashboard.json")}
    return {"prometheus.yml": config, **copied}


def _addresses(hosts: Iterable[str], port: int) -> list[str]:
    return [str(Address(host, port)) for host in hosts]
