"""Checks that a peer's TLS certificate names the host of the member that it claims to be (*pinning*).

Only hosts set by an operator count: the host in the membership, and the host in this member's configuration, which is
newer while a member moves. The address that a peer announces or connects from proves nothing.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from twisted.logger import Logger

from znoded.common.addresses import host_of
from znoded.net.rate_limited_log import printable
from znoded.net.tls.certificate_hosts import host_names, names_host
from znoded.zab_raft.peers.identity import Identity, is_pinned

SETTING = "cluster.tls.verify_hosts"
SHOWN_NAMES_CHARACTERS = 100
WARNINGS_LIMIT = 256
MALFORMED = "no host, since it is malformed"

log = Logger()


class Pinning:
    """Checks that the TLS certificate of a member, a proxy or a proxy's upstream names the host expected of it.

    `configured` maps member numbers to peer addresses. `verify` turns the checks on or off; None means on, except in a
    cluster created by znoded 0.1. If `incoming` is false, only outgoing connections are checked.
    """

    def __init__(self, configured: Mapping[int, str], verify: bool | None = False, incoming: bool = True) -> None:
        self._configured = configured
        self._verify = verify
        self._incoming = incoming
        self._membership: dict[int, str] = {}
        self._warned: set[str] = set()

    def set_members(self, members: Mapping[int, tuple[int, str]]) -> None:
        """Record each member's host, for checking its certificate. `members` maps raft ids to (number, address)."""
        self._membership = dict(members[raft_id] for raft_id in sorted(members))

    def knows(self, number: int) -> bool:
        """Return whether the membership or the configuration has a host for member `number`."""
        return bool(self._hosts(number))

    def warn_if_off(self, own: Identity) -> None:
        """Warn if the host names in peers' certificates go unchecked because znoded 0.1 created the cluster."""
        if self._verify is None and not own.unjoined and not is_pinned(own.cell):
            log.warn(
                "this cluster was created by znoded 0.1, so any certificate of the CA can act as any member; give each "
                "member a certificate for its peer host and set {setting} = true",
                setting=SETTING,
            )

    def why_not(self, own: Identity, other: Identity, transport: Any, *, incoming: bool) -> str:
        """Return the reason to reject the peer's certificate as that of member `other`, or "" to accept it.

        A peer without a certificate passes: the TLS settings decide whether one is required.
        """
        if self._verify is False or (incoming and not self._incoming):
            return ""
        peer_cert = transport.getPeerCertificate() if hasattr(transport, "getPeerCertificate") else None
        if peer_cert is None:
            return ""
        why = self._mismatch(peer_cert, own.number, other.number)
        if (
            why
            and self._verify is None
            and self._is_shared(peer_cert, transport.getHandle().get_certificate(), own.number)
        ):
            self._warn("the members share a certificate that names no peer host, so each can act as any other")
            return ""
        # An unjoined member uses the default of the cluster that it is about to join.
        cell = other if own.unjoined else own
        if not why or self._verify or cell.unjoined or is_pinned(cell.cell):
            return why
        self._warn(why)
        return ""

    def why_not_proxy(self, own: Identity, transport: Any, hosts: Collection[str]) -> str:
        """Return the reason to reject a proxy's certificate, or "" to accept it.

        A proxy sees all data, so its certificate must name one of `hosts` or a member's host. If the operator has
        listed `hosts`, the check applies even when host checks of members are off.
        """
        peer_cert = transport.getPeerCertificate() if hasattr(transport, "getPeerCertificate") else None
        if peer_cert is None:
            return "the proxy showed no certificate, and proxy.hosts requires one" if hosts else ""
        pins = (own.unjoined or is_pinned(own.cell)) if self._verify is None else self._verify
        if not hosts and not (pins and self._incoming):
            return ""
        numbers = {*self._membership, *self._configured}
        names = _names_if_not_for(peer_cert, [*hosts, *(host for number in numbers for host in self._hosts(number))])
        if not names or self._is_shared(peer_cert, transport.getHandle().get_certificate(), own.number):
            return ""
        return f"the certificate of the proxy is for {names}; list one of its names in proxy.hosts"

    def why_not_upstream(self, host: str, transport: Any) -> str:
        """Return the reason for a proxy to reject the certificate of its upstream at `host`, or "" to accept it."""
        peer_cert = transport.getPeerCertificate() if hasattr(transport, "getPeerCertificate") else None
        names = "" if peer_cert is None or self._verify is False else _names_if_not_for(peer_cert, [host])
        if not names or (
            self._verify is None and self._is_shared(peer_cert, transport.getHandle().get_certificate(), 0)
        ):
            return ""
        return f"its certificate is for {names}, not for {host} ({SETTING})"

    def _warn(self, why: str) -> None:
        if why not in self._warned and len(self._warned) < WARNINGS_LIMIT:
            self._warned.add(why)
            log.warn("accepted, but refused once {setting} = true: {why}", setting=SETTING, why=why)

    def _is_shared(self, peer_cert: Any, own: Any, own_number: int) -> bool:
        """Return whether the peer's certificate has the same names as ours, none of which is this member's host."""
        try:
            theirs, ours = peer_cert.to_cryptography(), own.to_cryptography()
            is_same = (theirs.issuer, theirs.subject, host_names(theirs)) == (
                ours.issuer,
                ours.subject,
                host_names(ours),
            )
            return is_same and not any(names_host(ours, host) for host in self._hosts(own_number))
        except Exception:  # a malformed certificate: see `_names_if_not_for`
            return False

    def _hosts(self, number: int) -> list[str]:
        addresses = (self._membership.get(number), self._configured.get(number))
        return list(dict.fromkeys(host_of(address) for address in addresses if address))

    def _mismatch(self, peer_cert: Any, own_number: int, number: int) -> str:
        hosts = self._hosts(number)
        if not hosts:
            return (
                f"member {own_number} knows no host of member {number} to check its certificate against; if this "
                f"lasts, list member {number} in the configuration file of member {own_number}"
            )
        names = _names_if_not_for(peer_cert, hosts)
        if names in ("", MALFORMED):
            return names and f"the certificate of member {number} is malformed"
        return f"the certificate of member {number} is for {names}, not for its host {' or '.join(hosts)} ({SETTING})"


def _names_if_not_for(peer_cert: Any, hosts: Collection[str]) -> str:
    """Return "" if the certificate matches one of `hosts`, and otherwise its host names for an error message."""
    try:
        certificate = peer_cert.to_cryptography()
        if any(names_host(certificate, host) for host in hosts):
            return ""
        return printable(", ".join(host_names(certificate))[:SHOWN_NAMES_CHARACTERS]) or "no host"
    except Exception:  # OpenSSL parses certificates that `cryptography` refuses, with errors of many classes
        return MALFORMED
