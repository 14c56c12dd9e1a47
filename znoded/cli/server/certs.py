"""`znoded certs`: makes and renews a cluster's certificates."""

from __future__ import annotations

from pathlib import Path

import click

from znoded.cli.output import stacked
from znoded.cli.seconds import Days
from znoded.cli.server.pki import ANY_PROXY, CA, CA_DAYS, Pki, client_names, server_names

DEFAULT_CLIENTS = ["client", "admin"]

#: Those that `znoded init` has too.
certificate_options = stacked(
    click.argument("directory", type=click.Path(file_okay=False, path_type=Path)),
    click.option(
        "--hosts",
        metavar="HOST,HOST,...",
        callback=server_names,
        help="The host of member 1, 2 and so on. Join further names of one member with +, as in zk1+10.0.0.1.",
    ),
    click.option("--proxies", metavar="HOST,...", callback=server_names, help="The same for proxies."),
    click.option("--clients", metavar="NAME,...", callback=client_names, help="The names of client certificates."),
    click.option("--days", type=Days(1, CA_DAYS), default=365, show_default=True, help="How long certificates last."),
)


@click.command()
@certificate_options
@click.option("--renew", is_flag=True, help="Replace the named certificates, or else all. The keys and the CA stay.")
@click.option("--pkcs12", is_flag=True, help="Also write the clients' NAME.p12 and ca.p12, for Java and browsers.")
def certs(
    directory: Path,
    hosts: list[list[str]],
    proxies: list[list[str]],
    clients: list[str] | None,
    days: int,
    renew: bool,
    pkcs12: bool,
) -> None:
    """Make or renew the certificates of members, proxies and clients.

    DIRECTORY, which may be that of `znoded init`, gets NAME.crt and NAME.key (PEM) for ca, member-1, member-2, ... and
    each client. A client's identity is x509:CN=NAME; with --hosts, the default clients are client and admin. Only
    --renew replaces files: run it again with --clients alone, or with more hosts, and the same CA signs the new ones.
    In a directory with bundles, `znoded init` adds the hosts.
    """
    pki = Pki(directory)
    if (renew or not hosts) and not pki.has(CA):
        raise click.UsageError(f"{directory} has no {CA}.crt: give the directory of the CA, or --hosts to make one")
    if renew or not (hosts or proxies or clients):
        wanted = _existing(pki, [*(names[0] for names in (*hosts, *proxies)), *(clients or ())])
    else:
        wanted = _to_add(pki, hosts, proxies, DEFAULT_CLIENTS if hosts and clients is None else clients or [])
    if not pki.has(CA):
        pki.add_ca(CA)
        click.echo(f"{pki.path(CA)}: the CA; keep {CA}.key away from the members")
    for name, names in wanted.items():
        if not pki.has(name):
            pki.add(name, names, days)
            state = ""
        elif renew:
            pki.renew(name, days)
            state = f" (renewed until {pki.expiry(name):%Y-%m-%d})"
        else:
            state = " (exists already)"
        click.echo(f"{pki.path(name)}: {', '.join(names) or f'x509:CN={name}'}{state}")
        if pkcs12 and not names:
            pki.add_pkcs12(name)
            click.echo(f"{pki.path(name, 'p12')}: its password is in {pki.path(name, 'password')}")


def _existing(pki: Pki, named: list[str]) -> dict[str, list[str]]:
    """The hosts of the certificates that have one of these names or hosts; without any, of all."""
    everyone = {name: pki.hosts_of(name) for name in pki.holders()}
    if unknown := set(named).difference(everyone, *everyone.values()):
        raise click.ClickException(f"there is no certificate for {min(unknown)}; there are {', '.join(everyone)}")
    return {name: hosts for name, hosts in everyone.items() if not named or {name, *hosts}.intersection(named)}


def _to_add(pki: Pki, hosts: list[list[str]], proxies: list[list[str]], clients: list[str]) -> dict[str, list[str]]:
    """The hosts of each certificate that the options ask for."""
    wanted = {f"member-{number}": names for number, names in enumerate(hosts, 1)}
    wanted |= {f"proxy-{number}": [*names, ANY_PROXY] for number, names in enumerate(proxies, 1)}
    if pki.has_bundles and not all(pki.has(name) and pki.hosts_of(name) == wanted[name] for name in wanted):
        raise click.UsageError("this directory has bundles: add members and proxies with `znoded init`")
    wanted |= {name: [] for name in clients if name not in wanted}
    pki.check(wanted)
    if pki.has_bundles or not hosts:  # otherwise as in 0.5, which made such a certificate for a proxy
        pki.check_client_names(wanted)
    return wanted
