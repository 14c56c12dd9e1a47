"""Decides what a caller must prove. Every way in asks `requirements`, so none gives more than the members' ports.

The ways in are the client ports, the HTTP API and the admin listener, at members, proxies and workers, the stream
that a proxy follows, and the snapshot that an empty member gets.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache, partial
from typing import Any, NamedTuple

from znoded.common.login_schemes import IP, X509
from znoded.config import Config
from znoded.config.checks import listeners
from znoded.config.reach import Reach, reach_of
from znoded.config.tls_tables import TlsTable
from znoded.net.blocking import wait_at_start
from znoded.net.http.hosts import is_loopback
from znoded.tree.acl import Identity

_NEEDS_SOCKET = "clients connect only by a private Unix socket, and this listener is not one"
_NEEDS_CERTIFICATE = "the members' client ports need a certificate of their CA, so this listener does too"


class Requirements(NamedTuple):
    """What a caller must prove before it may use the tree."""

    #: The caller would have to come by a private Unix socket, and so cannot be served.
    private_socket: bool
    certificate: bool
    #: The schemes of which the caller needs one identity. Empty if it needs no login.
    logins: tuple[str, ...]

    def has_login(self, identities: Iterable[Identity]) -> bool:
        """Return whether `identities` include a required login. As in ZooKeeper, being a superuser is not enough."""
        return not self.logins or any(scheme.decode() in self.logins for scheme, _ in identities)

    @property
    def why_no_login(self) -> str:
        return f"a login with {' or '.join(self.logins)} is required (auth.require)"

    def why_not_connection(self, has_certificate: bool) -> str:
        """Return why a connection is refused whatever login follows, or ""."""
        if self.private_socket:
            return _NEEDS_SOCKET
        return _NEEDS_CERTIFICATE if self.certificate and not has_certificate else ""

    def why_not(self, identities: Iterable[Identity], is_offloaded: bool = False) -> str:
        """Return why a caller is refused, or "". `is_offloaded` means that its certificate was checked in front."""
        why = self.why_not_connection(is_offloaded or has_certificate(identities))
        return why or ("" if self.has_login(identities) else self.why_no_login)


def requirements(config: Config, reach: Reach = Reach.NETWORK, *, at_client_port: bool = False) -> Requirements:
    """Return what a caller who comes from `reach` must prove.

    That is what the members' client ports demand and, except `at_client_port`, what this server's own ones do.
    """
    all_ports = (config.members_ports,) if at_client_port else (config.members_ports, config.client.access)
    closed = [ports.takes_certificates for ports in all_ports if reach > ports.open_to]
    require = () if IP.text in config.auth.require else config.auth.require  # every caller has an address
    return Requirements(private_socket=False in closed, certificate=True in closed, logins=require)


def requirements_at(
    config: Config, endpoints: Iterable[str | None], transport: Any, *, at_client_port: bool = False
) -> Requirements:
    """Return the requirements for a connection that one of the listeners `endpoints` has accepted."""
    needed = requirements(config, at_client_port=at_client_port)
    if not (needed.private_socket or needed.certificate):
        return needed  # then the connection's address does not matter, which saves a system call
    if (host := getattr(transport.getHost(), "host", None)) is not None:
        reach = _reach_of_host(host)
    else:
        reaches = map(reach_of, filter(None, endpoints))
        reach = max((each for each in reaches if each <= Reach.SOCKET), default=Reach.SOCKET)
    return requirements(config, reach, at_client_port=at_client_port)


@lru_cache(64)
def _reach_of_host(local_host: str) -> Reach:
    return Reach.LOOPBACK if is_loopback(local_host) else Reach.NETWORK


def inspect_sockets(config: Config) -> None:
    """Find out at the start which of the server's Unix sockets are private, so that no request waits for the disk."""
    for _, endpoint in listeners(config):
        if endpoint.startswith("unix:"):
            wait_at_start(endpoint, partial(reach_of, endpoint))


def has_certificate(identities: Iterable[Identity]) -> bool:
    return any(scheme == X509.name for scheme, _ in identities)


def why_not_anonymous_proxy(config: Config, is_local: bool) -> str:
    """Return why a proxy needs a secret or a certificate to follow this server, or "" if it needs neither.

    Its stream ignores ACLs, so only an open server gives it away, and only to a proxy on its own machine (`is_local`).
    """
    if is_local and not any(requirements(config, Reach.LOOPBACK)):
        return ""
    cause = "clients must authenticate here" if is_local else "it is on another machine"
    return (
        f"a proxy needs a secret or a certificate, since {cause}: give it and its upstreams the same "
        "proxy.secret_file or cluster.secret_file, or [cluster.tls]"
    )


def needs_known_address(config: Config) -> bool:
    """Return whether an empty server gets the tree only at the address that an operator has given its member.

    That is so if clients must prove something and peers prove nothing: the address is then a member's only credential.
    """
    if not config.cluster.members or config.cluster.authenticates:
        return False
    return any(requirements(config, reach_of(config.peer_listen)))


def why_api_is_closed(config: Config) -> str:
    """Return why the HTTP API cannot check what the members' client ports require, with the remedy; or ""."""
    api = config.api
    return _why_closed(config, "api", api.listen, api.tls, api.tls_offloaded) if api.listen else ""


def why_client_ports_are_closed(config: Config) -> str:
    """Return why none of a proxy's client ports can check what those of the members require, with the remedy; or ""."""
    client = config.client
    unified = client.tls if client.tls and client.tls.port_unification else None
    ports = [*((each, unified) for each in client.listen), *((each, client.tls) for each in client.tls_listen)]
    reasons = [_why_closed(config, "client", endpoint, tls, client.tls_offloaded) for endpoint, tls in ports]
    return reasons[0] if all(reasons) else ""


def _why_closed(config: Config, table: str, endpoint: str, tls: TlsTable | None, is_offloaded: bool) -> str:
    needed = requirements(config, reach_of(endpoint), at_client_port=table == "client")
    why = needed.why_not_connection(is_offloaded or (tls is not None and tls.auth_mode != "none"))
    if not why:
        return ""
    if needed.private_socket:
        return f'{why}: listen at "unix:PATH:mode=660", or give the members another client port'
    advice = f"{why}: give it [{table}.tls] with client_ca"
    if needed.logins == (X509.text,):  # a load balancer passes no identity on
        return advice
    return f"{advice}, or set {table}.tls_offloaded = true if a load balancer in front checks the certificates"
