"""Checks the client addresses published in /zookeeper/config, for `status` and before a membership change.

If any server line has a client address, Curator replaces its host list with the published addresses, including the
observers'. For a wildcard address, Curator uses the host of the peer address. It never switches between plain and TLS,
and it keeps its last host list when no line has an address.
"""

from __future__ import annotations

import re
import ssl
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple
from urllib.parse import urlsplit

import click

from znoded.admin.responses.cluster import ClusterStatus
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import printable, warn
from znoded.common.addresses import Address, dial_address, host_of, is_loopback, with_port
from znoded.common.word_client import send_word
from znoded.status.health_warnings import HealthWarning
from znoded.zab_raft.membership.server_lines import BadServers, Member, Role, parse_members, parse_operator_line

PLAIN, TLS = "plain", "TLS"
PROBE_TIMEOUT_S = 1.0


class Published(NamedTuple):
    """The client addresses that the members publish in /zookeeper/config, and those on which they really listen.

    `listeners` maps a serving member's number to {address: the clients that it accepts there (PLAIN, TLS)}. `closed`
    holds the members whose published address failed a probe.
    """

    members: dict[int, Member]
    listeners: dict[int, dict[str, set[str]]]
    closed: Collection[int] = ()

    @classmethod
    def from_report(cls, report: ClusterStatus) -> Published:
        """Parse a `GET /cluster` response."""
        rows = {row["number"]: row for row in report.get("members", ()) if row["phase"] != "leaving"}
        members = {n: Member(n, row["peer"], row["client"], Role[row["role"].upper()]) for n, row in rows.items()}
        with suppress(BadServers):
            if shown := {each.number: each.client for each in parse_members(report.get("published", ""))}:
                members = {n: replace(each, client=shown.get(n, "")) for n, each in members.items()}
        found = cls(members, {})
        for row in report["servers"]:
            if row["member"] in found.members and row.get("metrics"):
                plain, secure = row["client_addresses"], row["secure_client_addresses"]
                found.add_listeners(row["member"], plain, secure, row["client_addresses_take_tls"])
                if (own := found.listeners[row["member"]]) and (admin := urlsplit(row["admin_url"]).netloc):
                    own[dial_address(admin, members[row["member"]].peer)] = set()
        return found

    def add_listeners(self, number: int, plain: list[str], secure: list[str], is_unified: bool) -> None:
        """Record a member's client listeners, ignoring loopback ones unless its peer address is loopback too."""
        peer = self.members[number].peer
        kinds = {each: {PLAIN, TLS} if is_unified else {PLAIN} for each in plain} | {each: {TLS} for each in secure}
        shared = [each for each in kinds if is_loopback(host_of(peer)) or not is_loopback(host_of(each))]
        self.listeners[number] = {dial_address(each, peer): kinds[each] for each in shared}

    @property
    def addresses(self) -> dict[int, str]:
        """The addresses that Curator would connect to, by member number."""
        return {number: dial_address(each.client, each.peer) for number, each in self.members.items() if each.client}

    def _kinds_in_use(self) -> set[str]:
        """Guess whether clients use PLAIN, TLS or both: each counts if it has its own port or all members take it."""
        offers = [list(each.values()) for each in self.listeners.values() if each]
        everywhere = {PLAIN, TLS}.intersection(*(set().union(*each) for each in offers))
        return everywhere | {kind for kind in (PLAIN, TLS) if any({kind} in each for each in offers)}

    def faults(self, clients: set[str] | None = None) -> Iterator[tuple[int, str]]:
        """Yield (member number, message) for each client address in /zookeeper/config that is missing or unusable.

        An address is unusable if it is closed, or rejects any of `clients` (PLAIN, TLS; by default, those that seem to
        be in use). Learners and members without a client port need no address.
        """
        for number, member in self.members.items() if self.addresses else ():
            address, own = self.addresses.get(number), self.listeners.get(number, {})
            if not address:
                if member.role is Role.VOTER and (own or number not in self.listeners):
                    yield number, f"member {number} has no client address"
            elif number in self.closed:
                yield number, f"{address} of member {number} is closed"
            else:
                for kind in (clients or self._kinds_in_use()) - _kinds_accepted_at(own, address):
                    yield number, f"{address} of member {number} takes no {kind} clients"

    def address_for(self, member: Member) -> str:
        """Return an address of `member` that suits all the cluster's clients, plain or TLS, or "" if there is none.

        A member that is not serving is assumed to use the same port as the other members.
        """
        if (own := self.listeners.get(member.number)) is not None:
            return next((at for at, kinds in own.items() if kinds >= self._kinds_in_use()), "")
        others = {self.members[number].peer: self.address_for(self.members[number]) for number in self.listeners}
        others |= {self.members[n].peer: self.addresses[n] for n in self.addresses.keys() - self.closed}
        if not all(host_of(at) == host_of(peer) != host_of(member.peer) for peer, at in others.items()):
            return ""
        candidates = {with_port(member.peer, Address.parse(at).port) for at in others.values()}
        return candidates.pop() if len(candidates) == 1 else ""

    def warnings(self) -> list[HealthWarning]:
        """Return one warning about all missing or unusable client addresses in /zookeeper/config, or else []."""
        if not (faults := dict(self.faults())):
            return []
        fixed = [replace(self.members[n], client=self.address_for(self.members[n])) for n in faults]
        advice = "Run this, and keep the configuration files in step"
        if not all(each.client for each in fixed):
            fixed = [replace(self.members[n], client="") for n in self.addresses]
            advice = "Give every member an address that suits all clients. Or publish none, and then restart Curator"
        lines = " ".join(f"'{each.line}'" for each in fixed)
        found = f"Curator takes its hosts from /zookeeper/config, where {', '.join(faults.values())}"
        return [HealthWarning("addresses", printable(f"{found}. {advice}: znoded members add {lines}"))]


def _kinds_accepted_at(listeners: dict[str, set[str]], address: str) -> set[str]:
    """Return which of PLAIN and TLS a member accepts on the port of `address`. Assume both if the port is unknown."""
    by_port = {with_port(address, Address.parse(at).port): kinds for at, kinds in listeners.items()} | listeners
    return by_port.get(address, {PLAIN, TLS})


def _accepts_tls(address: str) -> bool:
    """Return whether a TLS handshake with `address` gets as far as the server's certificate."""
    try:
        send_word(Address.parse(address), b"", PROBE_TIMEOUT_S, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    except OSError as error:
        return isinstance(error, ssl.SSLCertVerificationError)
    return True


def published_at_hosts(connection: Connection) -> Published:
    """Read the members' client addresses with `conf` at a client port, for use when no admin listener is reachable."""
    for address, server in connection.cluster.servers.items():
        if server.member is not None and server.has_leader and not server.is_migrating:
            with suppress(OSError, BadServers):
                lines = re.findall(r"(?m)^server\..*", connection.word(address, b"conf"))
                found = Published({each.number: each for each in parse_members(",".join(lines))}, {})
                for each in (server, *server.members):
                    if each.has_leader and each.member in found.members:
                        at = {kind: [str(Address(host or "::", port))] for kind, (host, port) in each.listeners.items()}
                        secure = at.get("client_tls", [])
                        found.add_listeners(each.member, at.get("client", []), secure, is_unified=not secure)
                return found
    return Published({}, {})


def probe_addresses(published: Published) -> Published:
    """Probe the client addresses in /zookeeper/config, and return `published` with the members that failed in `closed`.

    An address on which the member does not listen may still be forwarded to it, so only a probe can tell.
    """
    closed = []
    for number, address in published.addresses.items():
        own = published.listeners.get(number)
        if own and {TLS} in own.values() and (plain := _kinds_accepted_at(own, address)) == {PLAIN}:
            plain |= {TLS} if _accepts_tls(address) else set()  # port unification is not always reported
        if own is not None and address not in own:
            try:
                send_word(Address.parse(address), b"", PROBE_TIMEOUT_S)
            except OSError as error:  # a host that is unreachable from here may be reachable for clients
                if isinstance(error, ConnectionRefusedError) or host_of(address) in map(host_of, own):
                    closed.append(number)
    return published._replace(closed=closed)


def adjust_server_lines(before: Published, lines: Sequence[str], leaving: Collection[int]) -> list[str]:
    """Return the server lines of a membership change, adjusted so that all voters have a client address, or none has.

    Raises BadServers for an invalid line. Raises ClickException if the cluster gets its first client addresses, and
    some of them would fail for plain clients and some for TLS clients.
    """
    requested = list(map(parse_operator_line, lines))
    members = {number: each for number, each in before.members.items() if number not in leaving}
    members |= {each.number: each for each in requested}
    others = members.keys() - {each.number for each in requested}
    unmoved = {n for n, old in before.members.items() if n in members and host_of(old.peer) == host_of(members[n].peer)}
    after = Published(members, {n: own for n, own in before.listeners.items() if n in unmoved})
    clients = {}
    if others & before.addresses.keys():  # other members publish addresses, so the given lines must too
        clients = {n: after.address_for(members[n]) for n, _ in after.faults() if n not in {*others, *after.addresses}}
        clients |= {n: before.members[n].client for n in unmoved & before.addresses.keys() - after.addresses.keys()}
    elif after.addresses.keys() & after.listeners.keys():  # a running member starts to publish, so all must
        clients = {n: after.address_for(members[n]) for n, _ in after.faults() if n not in after.addresses}
    elif others and not before.addresses:  # Curator would know only the new members
        clients = dict.fromkeys(after.addresses, "")
    adjusted = {n: replace(members[n], client=client) for n, client in clients.items() if client != members[n].client}
    after = probe_addresses(after._replace(members=members | adjusted))
    faults, suits_nobody = dict(after.faults()), all(any(after.faults({kind})) for kind in (PLAIN, TLS))
    # Only the first list is refused: a later one may publish a new port just before the member restarts.
    if faults and suits_nobody and not before.addresses:
        advice = "give all members a right client address or none, in one command; --force takes the lines as written"
        raise click.ClickException(f"Curator could not reconnect, since {', '.join(faults.values())}: {advice}")
    for each in adjusted.values():
        warn(f"using '{each.line}', since Curator needs the client addresses of all voters or of none (see --force)")
    for warning in after.warnings():
        warn(f"warning: {warning.message}")
    kept = [line for line, each in zip(lines, requested, strict=True) if each.number not in adjusted]
    return kept + [each.line for each in adjusted.values()]
