"""`znoded certs`: a CA and the certificates for a trial cluster."""

from __future__ import annotations

import ipaddress
import os
import re
from datetime import UTC, datetime, timedelta
from pathlib import Path

import click
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from znoded.addresses import is_ip_address
from znoded.cli.seconds import Days
from znoded.input_files import read_pem_or_der
from znoded.testing.certificates import (
    CA_CONSTRAINTS,
    END_CONSTRAINTS,
    LOOPBACK_NAMES,
    Pair,
    certificate_pem,
    issue,
    key_pem,
)

CA = "ca"
CA_DAYS = 3650
CLIENT_USES = (ExtendedKeyUsageOID.CLIENT_AUTH,)
#: A member dials the others with the certificate that it listens with.
MEMBER_USES = (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH)
#: OpenSSL's strict mode, the default of Python 3.13, wants the key usage stated.
CA_USAGE = x509.KeyUsage(False, False, False, False, False, True, True, False, False)
END_USAGE = x509.KeyUsage(True, False, False, False, False, False, False, False, False)

_HOST_NAME = re.compile(r"(?=.{1,253}$)(?![0-9.]+$)[\w-]{1,63}(\.[\w-]{1,63})*", re.ASCII)
_CLIENT_NAME = re.compile(r"(?!ca$|member-[0-9]+$)\w[\w.-]{0,63}", re.ASCII)


@click.command()
@click.argument("directory", type=click.Path(file_okay=False, path_type=Path))
@click.option(
    "--hosts",
    metavar="HOST,HOST,...",
    required=True,
    help="The peer host of member 1, 2 and so on. Join further names of one member with +, as in zk1+10.0.0.1.",
)
@click.option("--clients", metavar="NAME,...", default="client,admin", show_default=True, help="Client certificates.")
@click.option("--days", type=Days(1, CA_DAYS), default=365, show_default=True, help="How long they are valid.")
def certs(directory: Path, hosts: str, clients: str, days: int) -> None:
    """Make a CA and the member and client certificates for a trial cluster.

    DIRECTORY gets NAME.crt and NAME.key (PEM) for ca, member-1, member-2, ... and each client. A client's identity is
    x509:CN=NAME. Files are never replaced: run it again with more hosts or clients, and the same CA signs the new ones.
    """
    wanted = {f"member-{n}": _names_of(host) for n, host in enumerate(hosts.split(","), 1)}
    wanted |= {_client_name(name.strip()): [] for name in clients.split(",") if name.strip()}
    directory.mkdir(parents=True, exist_ok=True)
    ca = _read(directory, CA)
    kept = {name: pair for name in wanted if (pair := _read(directory, name))}
    for name, pair in kept.items():
        _check_kept(directory / f"{name}.crt", pair.certificate, wanted[name], ca)
    if ca is None:
        ca = _issue("znoded trial CA", [], None, CA_DAYS)
        _write(directory, CA, ca)
        click.echo(f"{directory / CA}.crt: the CA; keep {CA}.key away from the members")
    for name, names in wanted.items():
        if name not in kept:
            _write(directory, name, _issue(name, names, ca, days))
        what = ", ".join(str(each.value) for each in names) or f"x509:CN={name}"
        click.echo(f"{directory / name}.crt: {what}{' (exists already)' if name in kept else ''}")


def _names_of(member: str) -> list[x509.GeneralName]:
    names: list[x509.GeneralName] = []
    for host in (each.strip().strip("[]").rstrip(".").lower() for each in member.split("+")):
        if is_ip_address(host):
            names.append(x509.IPAddress(ipaddress.ip_address(host)))
        elif _HOST_NAME.fullmatch(host):
            names.append(x509.DNSName(host))
        else:
            raise click.BadParameter(f"{host!r} is not a host name or IP address without a port", param_hint="--hosts")
    if any(name in LOOPBACK_NAMES for name in names):  # on one machine, both spellings are used
        names.extend(LOOPBACK_NAMES)
    return list(dict.fromkeys(names))


def _client_name(name: str) -> str:
    if not _CLIENT_NAME.fullmatch(name):
        why = f"{name!r} must be up to 64 letters, digits, dots and dashes, and neither ca nor member-N"
        raise click.BadParameter(why, param_hint="--clients")
    return name


def _issue(common_name: str, names: list[x509.GeneralName], ca: Pair | None, days: int) -> Pair:
    """A member's certificate if there are `names`, else a client's; without a `ca`, that of a new CA."""
    extensions: list[x509.ExtensionType] = [CA_CONSTRAINTS, CA_USAGE]
    if ca:
        extensions = [END_CONSTRAINTS, END_USAGE, x509.ExtendedKeyUsage(MEMBER_USES if names else CLIENT_USES)]
    if names:
        extensions.append(x509.SubjectAlternativeName(names))
    return issue(common_name, ca, *extensions, until=datetime.now(UTC) + timedelta(days=days), with_key_ids=True)


def _read(directory: Path, name: str) -> Pair | None:
    certificate, key = directory / f"{name}.crt", directory / f"{name}.key"
    if not certificate.exists() and not key.exists():
        return None
    try:
        private = serialization.load_pem_private_key(read_pem_or_der(str(key)), None)
        if isinstance(private, ec.EllipticCurvePrivateKey):
            return Pair(x509.load_pem_x509_certificate(read_pem_or_der(str(certificate))), private)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        pass
    raise click.ClickException(f"{certificate} and {key} were not made by `znoded certs`; use another directory")


def _check_kept(path: Path, certificate: x509.Certificate, names: list[x509.GeneralName], ca: Pair | None) -> None:
    found = (each.value for each in certificate.extensions if isinstance(each.value, x509.SubjectAlternativeName))
    if ca is None:
        raise click.ClickException(f"{path} exists without {CA}.crt and {CA}.key; use another directory")
    if set(names) != {name for extension in found for name in extension}:
        raise click.ClickException(f"{path} is for other hosts; delete it and its key to get a new one")
    if certificate.not_valid_after_utc < datetime.now(UTC):
        raise click.ClickException(f"{path} has expired; delete it and its key to get a new one")


def _write(directory: Path, name: str, pair: Pair) -> None:
    for suffix, content, mode in (("key", key_pem(pair.key), 0o600), ("crt", certificate_pem(pair.certificate), 0o644)):
        with open(os.open(directory / f"{name}.{suffix}", os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as file:
            file.write(content)
