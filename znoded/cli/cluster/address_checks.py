"""Checks the client addresses in /zookeeper/config, for `status` and before a change of members.

If any server line has one, Curator replaces its hosts by them, with those of observers. For a wildcard it takes the
peer's host. It keeps its own choice of TLS, and keeps its last hosts when no line has an address.
"""

from __future__ import annotations

import re
import ssl
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import click

from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import printable, warn
from znoded.common.addresses import Address, dialled, host_of, is_loopback, with_port
from znoded.common.word_client import ask_word
from znoded.status.health_warnings import HealthWarning
from znoded.zab_raft.membership.server_lines import BadServers, Member, Role, parse_members, parse_operator_line

PLAIN, TLS = "plain", "TLS"
PROBE_TIMEOUT_S = 1.0


class Published(NamedTuple):
    """By number: the members, and for those that serve, the kinds of client that each of their listeners accepts."""

    members: dict[int, Member]
    listeners: dict[int, dict[str, set[str]]]
    closed: Collection[int] = ()

    @classmethod
    def from_report(cls, report: Mapping[str, Any]) -> Published:
        """Read an answer of `GET /cluster`. A member of 0.6.0 without a TLS port may take TLS at its plain one."""
        rows = {row["number"]: row for row in report.get("members", ()) if row["phase"] != "leaving"}
        members = {n: Member(n, row["peer"], row["client"], Role[row["role"].upper()]) for n, row in rows.items()}
        with suppress(BadServers):
            if shown := {each.number: each.client for each in parse_members(report.get("published", ""))}:
                members = {n: replace(each, client=shown.get(n, "")) for n, each in members.items()}
        found = cls(members, {})
        for row in report.get("servers", ()):
            if row["member"] in found.members and row.get("metrics"):
                plain, secure = row["client_addresses"], row["secure_client_addresses"]
                found.add_listeners(row["member"], plain, secure, row.get("client_addresses_take_tls", not secure))
                if (own := found.listeners[row["member"]]) and (admin := urlsplit(row.get("admin_url", "")).netloc):
                    own[dialled(admin, members[row["member"]].peer)] = set()
        return found

    def add_listeners(self, number: int, plain: list[str], secure: list[str], is_unified: bool) -> None:
        """Note a member's listeners, except those that only its own machine reaches."""
        peer = self.members[number].peer
        kinds = {each: {PLAIN, TLS} if is_unified else {PLAIN} for each in plain} | {each: {TLS} for each in secure}
        shared = [each for each in kinds if is_loopback(host_of(peer)) or not is_loopback(host_of(each))]
        self.listeners[number] = {dialled(each, peer): kinds[each] for each in shared}

    @property
    def addresses(self) -> dict[int, str]:
        """The hosts that Curator takes."""
        return {number: dialled(each.client, each.peer) for number, each in self.members.items() if each.client}

    def _kinds_in_use(self) -> set[str]:
        """The kinds of client that have a listener of their own somewhere, or that all members accept."""
        offers = [list(each.values()) for each in self.listeners.values() if each]
        everywhere = {PLAIN, TLS}.intersection(*(set().union(*each) for each in offers))
        return everywhere | {kind for kind in (PLAIN, TLS) if any({kind} in each for each in offers)}

    def faults(self, clients: set[str] | None = None) -> Iterator[tuple[int, str]]:
        """Each member whose address is wrong, and why. A learner, or a member without a client port, needs none."""
        for number, member in self.members.items() if self.addresses else ():
            address, own = self.addresses.get(number), self.listeners.get(number, {})
            if not address:
                if member.role is Role.VOTER and (own or number not in self.listeners):
                    yield number, f"member {number} has no client address"
            elif number in self.closed:
                yield number, f"{address} of member {number} is closed"
            else:
                for kind in (clients or self._kinds_in_use()) - _listener_at(own, address):
                    yield number, f"{address} of member {number} takes no {kind} clients"

    def address_for(self, member: Member) -> str:
        """A member's address that suits all clients, or empty. One that does not serve is taken to be like the rest."""
        if (own := self.listeners.get(member.number)) is not None:
            return next((at for at, kinds in own.items() if kinds >= self._kinds_in_use()), "")
        others = {self.members[number].peer: self.address_for(self.members[number]) for number in self.listeners}
        others |= {self.members[n].peer: self.addresses[n] for n in self.addresses.keys() - self.closed}
        if not all(host_of(at) == host_of(peer) != host_of(member.peer) for peer, at in others.items()):
            return ""
        alike = {with_port(member.peer, Address.parse(at).port) for at in others.values()}
        return alike.pop() if len(alike) == 1 else ""

    def warnings(self) -> list[HealthWarning]:
        """One warning with all faults and the command that mends them, or none."""
        if not (faults := dict(self.faults())):
            return []
        mended = [replace(self.members[n], client=self.address_for(self.members[n])) for n in faults]
        advice = "Run this, and keep the configuration files in step"
        if not all(each.client for each in mended):
            mended = [replace(self.members[n], client="") for n in self.addresses]
            advice = "Give every member an address that suits all clients. Or publish none, and then restart Curator"
        lines = " ".join(f"'{each.line}'" for each in mended)
        found = f"Curator takes its hosts from /zookeeper/config, where {', '.join(faults.values())}"
        return [HealthWarning("addresses", printable(f"{found}. {advice}: znoded members add {lines}"))]


def _listener_at(own: dict[str, set[str]], address: str) -> set[str]:
    """The kinds of client that a member takes at the port of an address; both if it is none of its ports."""
    by_port = {with_port(address, Address.parse(at).port): kinds for at, kinds in own.items()} | own
    return by_port.get(address, {PLAIN, TLS})


def _takes_tls(address: str) -> bool:
    """Whether a handshake gets as far as the server's certificate."""
    try:
        ask_word(Address.parse(address), b"", PROBE_TIMEOUT_S, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    except OSError as error:
        return isinstance(error, ssl.SSLCertVerificationError)
    return True


def published_at_hosts(connection: Connection) -> Published:
    """What a member's client port tells, if no admin listener is in reach."""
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


def probed(published: Published) -> Published:
    """Find the closed addresses of serving members. One at which a member does not listen itself may be forwarded."""
    closed = []
    for number, address in published.addresses.items():
        own = published.listeners.get(number)
        if own and {TLS} in own.values() and (plain := _listener_at(own, address)) == {PLAIN}:
            plain |= {TLS} if _takes_tls(address) else set()  # not every source tells of port unification
        if own is not None and address not in own:
            try:
                ask_word(Address.parse(address), b"", PROBE_TIMEOUT_S)
            except OSError as error:  # clients may reach another host that this machine does not
                if isinstance(error, ConnectionRefusedError) or host_of(address) in map(host_of, own):
                    closed.append(number)
    return published._replace(closed=closed)


def fitted_lines(before: Published, lines: Sequence[str], leaving: Collection[int]) -> list[str]:
    """Adjust server lines so that all voters publish an address, or none. Raises BadServers and ClickException."""
    given = list(map(parse_operator_line, lines))
    members = {number: each for number, each in before.members.items() if number not in leaving}
    members |= {each.number: each for each in given}
    others = members.keys() - {each.number for each in given}
    unmoved = {n for n, old in before.members.items() if n in members and host_of(old.peer) == host_of(members[n].peer)}
    after = Published(members, {n: own for n, own in before.listeners.items() if n in unmoved})
    clients = {}
    if others & before.addresses.keys():  # the lines follow the members that publish
        clients = {n: after.address_for(members[n]) for n, _ in after.faults() if n not in {*others, *after.addresses}}
        clients |= {n: before.members[n].client for n in unmoved & before.addresses.keys() - after.addresses.keys()}
    elif after.addresses.keys() & after.listeners.keys():  # a running member begins to publish, and so do the rest
        clients = {n: after.address_for(members[n]) for n, _ in after.faults() if n not in after.addresses}
    elif others and not before.addresses:  # Curator would know only the new members
        clients = dict.fromkeys(after.addresses, "")
    fitted = {n: replace(members[n], client=client) for n, client in clients.items() if client != members[n].client}
    after = probed(after._replace(members=members | fitted))
    faults, suits_nobody = dict(after.faults()), all(any(after.faults({kind})) for kind in (PLAIN, TLS))
    if faults and suits_nobody and not before.addresses:  # a later change may come just before a restart
        way_out = "give all members a right client address or none, in one command; --force takes the lines as written"
        raise click.ClickException(f"Curator could not reconnect, since {', '.join(faults.values())}: {way_out}")
    for each in fitted.values():
        warn(f"using '{each.line}', since Curator needs the client addresses of all voters or of none (see --force)")
    for warning in after.warnings():
        warn(f"warning: {warning.message}")
    kept = [line for line, each in zip(lines, given, strict=True) if each.number not in fitted]
    return kept + [each.line for each in fitted.values()]
