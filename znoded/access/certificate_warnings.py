"""Warns of certificate problems that do not stop a server from starting, but make clients or peers reject it."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from functools import cache

from cryptography import x509
from OpenSSL.crypto import X509

from znoded.access.revocation_files import read_list_files
from znoded.access.tls import settings_of
from znoded.common.addresses import host_of, is_loopback
from znoded.common.input_files import read_pem_or_der
from znoded.common.key_files import is_binary_store
from znoded.common.key_stores import AS_CLIENT, AS_SERVER, choose_keys, is_for, load_keys, pem_certificates
from znoded.config import Config
from znoded.config.checks import listeners
from znoded.config.tls_tables import CellTlsConfig
from znoded.config.values import ALL_INTERFACES, bind_address
from znoded.net.listen import endpoint_tls
from znoded.net.rate_limited_log import printable
from znoded.net.tls.certificate_hosts import host_names, names_host
from znoded.net.tls.contexts import TlsSettings, make_contexts
from znoded.net.tls.revocation import RevocationList, cas_without_list, is_ca, read_lists

_ROLES = {AS_SERVER: "server authentication", AS_CLIENT: "client authentication"}


def certificate_warnings(config: Config) -> list[str]:
    """Return a warning for each certificate problem, naming the config keys. Unloadable files are skipped."""
    keys: dict[str, list[str]] = {}
    for key, faults in _checks(config):
        with suppress(Exception):  # `cryptography` raises many error classes for certificates that OpenSSL accepts
            for fault in faults:
                keys.setdefault(fault, []).append(key)
    return [f"{', '.join(dict.fromkeys(keys[fault]))}: {fault}" for fault in keys]


def _checks(config: Config) -> Iterator[tuple[str, Iterator[str]]]:
    own = None if config.is_proxy else config.cluster.members.get(config.member)
    peer_hosts = [host_of(own.peer)] if own else []
    lists = cache(lambda: [each for file in read_list_files(config).values() for each in file])
    published = {
        "client": [host_of(own.client)] if own else [],
        "admin": list(config.admin.hosts),
        "api": list(config.api.hosts),
    }
    for key, endpoint in listeners(config):
        name = key.partition(".")[0]
        table = None if name == "cluster" else config.tls_tables.get(name)
        settings = endpoint_tls(endpoint)
        if table and not settings and (table.port_unification or not key.startswith("client.listen")):
            key, settings = f"{name}.tls", settings_of(table)
        if settings:
            yield key, _faults(settings, [AS_SERVER])
            yield key, _name_faults(settings, [*_hosts_at(endpoint), *peer_hosts, *published.get(name, [])])
            for host in published.get(name, []):
                yield key, _name_faults(settings, [host])
    for name, table in config.tls_tables.items():
        yield f"{name}.tls", _revocation_faults(settings_of(table), lists)
    if config.cluster.tls:
        accepts = bool(own or config.proxy.listen)
        yield "cluster.tls", _peer_faults(config.cluster.tls, accepts, bool(own or config.is_proxy), peer_hosts)
    for name, cell in config.proxy.cells.items():
        if cell.tls:
            yield f"proxy.cells.{name}.tls", _peer_faults(cell.tls, bool(cell.listen), True, [])


def _hosts_at(endpoint: str) -> list[str]:
    place = bind_address(endpoint)
    return [place.interface, *["localhost"] * is_loopback(place.interface)] if place else []


def _peer_faults(table: CellTlsConfig, accepts: bool, dials: bool, hosts: list[str]) -> Iterator[str]:
    """Yield the problems of the peer certificate, assuming that all members share our `ca` and `client_auth`.

    `accepts` and `dials` say whether it serves for incoming and for outgoing connections. `hosts` holds this member's
    peer host, and is empty at a proxy.
    """
    settings = settings_of(table)
    yield from _faults(settings, [AS_SERVER] * accepts + [AS_CLIENT] * (dials and table.auth_mode != "none"))
    if table.verify_hosts is not False:
        yield from _name_faults(settings, hosts)
    if hosts and not table.crl_distribution_points:  # this check must not download CRLs
        context = make_contexts(settings).server  # owns the store of `trust`, so keep it alive
        trust = context.get_app_data()
        for chain in _chains(settings, AS_SERVER):
            own, *others = map(X509.from_cryptography, chain)
            if not any(map(_why_not_valid, chain)) and not trust.accepts(own, others):
                yield f"{table.certificate} does not lead to a CA in {table.ca}, or is revoked; members will refuse it"


def _faults(settings: TlsSettings, roles: Sequence[x509.ObjectIdentifier]) -> Iterator[str]:
    path = settings.certificate
    for role in roles:
        for own, *issuers in _chains(settings, role):
            if not is_for(own, role):
                yield f"the key usage of {path} does not allow {_ROLES[role]}, so the other end will refuse it"
            if why := _why_not_valid(own):
                yield f"{path} {why}, so the other end will refuse it"
            yield from (f"a CA's certificate in {path} {why}" for why in map(_why_not_valid, issuers) if why)
    if settings.ca and settings.client_auth != "none":
        trusted = settings.read_trusted()
        if trusted and all(map(_why_not_valid, trusted)):
            yield f"{settings.ca} {_why_not_valid(trusted[0])}, so every certificate will be refused"
        elif trusted and not any(map(is_ca, trusted)):
            yield f"{settings.ca} has no CA, so only the very certificates in it will be accepted"
        if settings.crl and not all(each.is_current for each in read_lists(settings.crl)):
            yield f"{settings.crl} has an outdated revocation list; without a current one, its CA is refused"
        if settings.crl and not settings.crl_distribution_points:
            for name in cas_without_list(trusted, read_lists(settings.crl)):
                yield f"{settings.crl} has no revocation list of the trusted CA {name}; its revoked keys may pass"


def _revocation_faults(settings: TlsSettings, lists: Callable[[], list[RevocationList]]) -> Iterator[str]:
    for each in lists():
        if any(each.issuer == own.issuer and each.revokes(own) for own, *_ in _chains(settings, AS_SERVER)):
            yield f"{settings.certificate} is revoked, so members and proxies will refuse it; it needs a new key"


def _name_faults(settings: TlsSettings, hosts: Sequence[str]) -> Iterator[str]:
    """Yield a problem for each server certificate that matches none of `hosts`."""
    hosts = [host for host in hosts if host not in ALL_INTERFACES]
    for own, *_ in _chains(settings, AS_SERVER) if hosts else ():
        if not any(names_host(own, host) for host in hosts):
            names = printable(", ".join(host_names(own))) or "no host"
            yield f"{settings.certificate} is for {names}, and fails a host name check for {hosts[0]}"


def _chains(settings: TlsSettings, role: x509.ObjectIdentifier) -> list[Sequence[x509.Certificate]]:
    """Return the certificate chains that we present in `role` (TLS server or client), each with its leaf first."""
    if not is_binary_store(settings.certificate):
        return [chain] if (chain := _pem(settings.certificate)) else []
    keys = load_keys(settings.certificate, settings.password.read())
    return [key.chain for key in choose_keys(keys, role, datetime.now(UTC))]


def _pem(path: str) -> list[x509.Certificate]:
    return list(pem_certificates(read_pem_or_der(path)))


def _why_not_valid(certificate: x509.Certificate) -> str:
    since, until = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    if datetime.now(UTC) < since:
        return f"is not valid before {since:%Y-%m-%d %H:%M} UTC"
    return f"expired on {until:%Y-%m-%d}" if until < datetime.now(UTC) else ""
