"""`znoded certs`: makes, renews and revokes a cluster's certificates."""

from __future__ import annotations

import shlex
from pathlib import Path

import click

from znoded.cli.output import stacked
from znoded.cli.seconds import Days
from znoded.deploy.init.cluster_directory import read_cluster, warn_if_clone
from znoded.deploy.init.cluster_file import CLUSTER_FILE, with_added
from znoded.deploy.init.generated_files import GeneratedFiles
from znoded.deploy.init.pki import ANY_PROXY, CA, CA_DAYS, DEFAULT_DAYS, Pki, client_names, server_names
from znoded.net.tls.revocation import LIST_FILE

DEFAULT_CLIENTS = ["client", "admin"]

#: The options that `znoded certs` and `znoded init` share.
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
    click.option(
        "--days", type=Days(1, CA_DAYS), default=DEFAULT_DAYS, show_default=True, help="How long certificates last."
    ),
)


@click.command()
@certificate_options
@click.option("--renew", is_flag=True, help="Replace the named certificates, or else all. The keys and the CA stay.")
@click.option("--revoke", metavar="NAME,...", multiple=True, help="Revoke the keys of these clients or servers.")
@click.option("--new-ca", type=click.Choice(["trust", "sign", "finish"]), help="Replace the CA in these three steps.")
@click.option("--pkcs12", is_flag=True, help="Also write the clients' NAME.p12 and ca.p12, for Java and browsers.")
@click.option(
    "--legacy-pkcs12/--no-legacy-pkcs12",
    default=None,
    help="Write all .p12 files, now and later, in the older encoding that Java 8u282 needs.",
)
def certs(
    directory: Path,
    hosts: list[list[str]],
    proxies: list[list[str]],
    clients: list[str] | None,
    days: int,
    renew: bool,
    revoke: tuple[str, ...],
    new_ca: str | None,
    pkcs12: bool,
    legacy_pkcs12: bool | None,
) -> None:
    """Make, renew or revoke the certificates of members, proxies and clients.

    DIRECTORY, which may be that of `znoded init`, gets NAME.crt and NAME.key (PEM) for ca, member-1, member-2, ... and
    each client. A client's identity is x509:CN=NAME; with --hosts, the default clients are client and admin. Only
    --renew replaces files. Repeat the command with --clients alone, or with more hosts, and the same CA signs the new
    ones. In a directory with bundles (a folder for each machine), `znoded init` adds the hosts.

    --revoke writes ca.crl, also into every bundle. A revoked client or server gets a new key when you name it again.
    """
    pki = Pki(directory)
    if revoke and (hosts or proxies or clients or renew or pkcs12 or legacy_pkcs12 is not None):
        raise click.UsageError("--revoke takes no other option; it prints the command that makes a new key")
    if new_ca and (hosts or proxies or clients or renew or revoke or legacy_pkcs12 is not None):
        raise click.UsageError("--new-ca applies to all certificates, and takes only --days")
    if (renew or not hosts) and not pki.has(CA):
        raise click.UsageError(f"{directory} has no {CA}.crt: give the directory of the CA, or --hosts to make one")
    if revoke:
        _revoke(directory, [name.strip() for name in ",".join(revoke).split(",")])
        return
    if new_ca:
        _replace_ca(pki, new_ca, days)
        return
    has_names = bool(hosts or proxies or clients)
    if renew or not has_names:
        wanted = _find_certificates(pki, [*(names[0] for names in (*hosts, *proxies)), *(clients or ())])
    else:
        wanted = _certificates_to_add(
            pki, hosts, proxies, DEFAULT_CLIENTS if hosts and clients is None else clients or []
        )
        pki.check_can_sign(filter(pki.needs_key, wanted))
        if clients and pki.has_bundles and (directory / CLUSTER_FILE).exists():
            _list_clients(directory, clients)
    if not pki.has(CA):
        warn_if_clone(directory)
        pki.add_ca(CA)
        click.echo(f"{pki.path(CA)}: the CA; keep {CA}.key away from the members")
    pki.sync_crls()
    if legacy_pkcs12 is not None:
        pki.set_pkcs12_encoding(legacy_pkcs12)
        click.echo(f"{directory}: .p12 files now use {'3DES and SHA-1' if legacy_pkcs12 else 'AES and SHA-256'}")
        pkcs12 = pkcs12 or has_names or not pki.path(CA, "p12").exists()
    for name, names in wanted.items():
        if pki.needs_key(name):
            if not has_names:
                click.echo(_revoked_message(directory, name))
                continue
            state = " (a new key in place of the revoked one)" if pki.has(name) else ""
            pki.add(name, names, days)
        elif renew:
            pki.renew(name, days)
            state = f" (renewed until {pki.expiry(name):%Y-%m-%d})"
        else:
            state = " (exists already)"
        click.echo(f"{pki.path(name)}: {', '.join(names) or f'x509:CN={name}'}{state}")
        if pkcs12 and not names:
            pki.add_pkcs12(name)
            click.echo(f"{pki.path(name, 'p12')}: its password is in {pki.path(name, 'password')}")


def _list_clients(directory: Path, clients: list[str]) -> None:
    bundles, files = [*read_cluster(directory).servers, "prometheus"], GeneratedFiles(directory)
    names = [name for name in clients if name not in bundles]
    files.changes[CLUSTER_FILE] = with_added(files.text(CLUSTER_FILE), clients=names)
    files.write()


def _replace_ca(pki: Pki, step: str, days: int) -> None:
    spread = "Roll out, and give all clients" if pki.has_bundles else "Give all servers and clients"
    if step == "trust":
        pki.trust_new_ca()
        click.echo(f"{pki.path(CA)} has both CAs. {spread} this file or {CA}.p12. Only then use --new-ca sign.")
    elif step == "sign":
        pki.sign_with_new_ca(days)
        click.echo(f"All keys and certificates are new. {spread} theirs. Only then use --new-ca finish.")
    else:
        pki.drop_previous_ca()
        click.echo(f"{pki.path(CA)} has no replaced CA. {spread} this file or {CA}.p12.")


def _revoke(directory: Path, named: list[str]) -> None:
    """Revoke the keys of the `named` clients and servers, and print the next steps. A host may stand for its server."""
    pki = Pki(directory)
    names: list[str] = []
    if not all(named):
        raise click.BadParameter("a name is empty", param_hint="--revoke")
    for name in named:
        found = _find_certificates(pki, [name])
        if name not in found and len(found) > 1:
            raise click.ClickException(f"{name} is a host of {', '.join(found)}; name the one to revoke")
        names += [name] if name in found else found
    pki.revoke(names)
    for name in dict.fromkeys(names):
        click.echo(_revoked_message(directory, name))
    if pki.has_bundles:
        click.echo(f"{directory / LIST_FILE} is in every bundle. Roll out, or run install.sh on each member and proxy.")
    else:
        click.echo(f"Copy {directory / LIST_FILE} to each member and proxy, into the directory of its CA file.")
        click.echo(f"Where {LIST_FILE} has the list of another CA, append this one to it instead.")
    click.echo("None needs a restart.")
    if pki.path(CA, "previous").exists():  # not a refusal: the new keys may have leaked too
        raise click.ClickException(
            "only the new keys are revoked: the keys from before `--new-ca sign` stay valid until `--new-ca finish`"
        )


def _revoked_message(directory: Path, name: str) -> str:
    pki = Pki(directory)
    option = "--hosts" if pki.hosts_of(name) else "--clients"
    command = shlex.join(["znoded", "certs", str(directory), "--renew", option, name])
    return f"{pki.path(name)}: its key is revoked; for a new one: {command}"


def _find_certificates(pki: Pki, named: list[str]) -> dict[str, list[str]]:
    """Return {name: hosts} for the certificates that match a name or host in `named`, or for all if it is empty."""
    everyone = {name: pki.hosts_of(name) for name in pki.holders()}
    if unknown := set(named).difference(everyone, *everyone.values()):
        raise click.ClickException(f"there is no certificate for {min(unknown)}; there are {', '.join(everyone)}")
    return {name: hosts for name, hosts in everyone.items() if not named or {name, *hosts}.intersection(named)}


def _certificates_to_add(
    pki: Pki, hosts: list[list[str]], proxies: list[list[str]], clients: list[str]
) -> dict[str, list[str]]:
    """Validate the certificates that the options request, and return them as {name: hosts}."""
    wanted = {f"member-{number}": names for number, names in enumerate(hosts, 1)}
    wanted |= {f"proxy-{number}": [*names, ANY_PROXY] for number, names in enumerate(proxies, 1)}
    if pki.has_bundles and not all(pki.has(name) and pki.hosts_of(name) == wanted[name] for name in wanted):
        raise click.UsageError("this directory has bundles: add members and proxies with `znoded init`")
    wanted |= {name: [] for name in clients if name not in wanted}
    pki.check(wanted)
    pki.check_client_names(wanted)
    return wanted
