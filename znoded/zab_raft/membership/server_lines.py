"""Parses and formats ZooKeeper's server lines (protocol.md 12), as used in configurations and reconfig requests:

    server.1=host:2888:3888:participant;host:2181

Peers use only the first port. The second, ZooKeeper's election port, is kept only for display, because Java clients
reject a line in which both ports are equal.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import IntEnum

from znoded.common.addresses import HOST, MAX_PORT, WILDCARD_HOSTS, Address, listener_key, with_port

#: The offset from the peer port to the default election port, as between ZooKeeper's 2888 and 3888.
ELECTION_PORT_DISTANCE = 1_000

_ADDRESS = re.compile(rf"({HOST}):(\+?\d{{1,9}}):?", re.ASCII)
_SERVER = re.compile(rf"({HOST}):(\+?\d{{1,9}}):(\+?\d{{1,9}})(?::([^:;|]*))?:?", re.ASCII)
_WITHOUT_ELECTION_PORT = re.compile(rf"(\s*server\.\d+\s*=\s*{HOST}(:\d+))(?=\s*(?:;|$|:\s*[A-Za-z]))", re.ASCII)
_PORT = re.compile(r"\+?\d{1,9}:?", re.ASCII)
_NUMBER = re.compile(r"[+-]?\d{1,18}", re.ASCII)
_VERSION = re.compile(r"[+-]?[0-9A-Fa-f]{1,16}", re.ASCII)
_PROPERTY = re.compile(r"([^\s=:]+)\s*(?:[=:]\s*|\s+|$)(.*)")

SERVER_FORM = "HOST:PORT:ELECTION_PORT[:participant|:observer];[CLIENT_HOST:]CLIENT_PORT"
OPERATOR_FORM = "HOST:PORT[:ELECTION_PORT][:participant|:observer][;[CLIENT_HOST:]CLIENT_PORT]"


class BadServers(ValueError):
    """A list of server lines is malformed or has conflicting members. The message says what is expected."""


class NoNumber(BadServers):
    """A member number or configuration version is not a valid number."""


class Role(IntEnum):
    """A member's intended role. A voter that has not caught up yet is still a learner in the Raft core."""

    VOTER = 0
    LEARNER = 1


ROLE_TEXTS = {Role.VOTER: "participant", Role.LEARNER: "observer"}
ROLES = {"": Role.VOTER} | {text: role for role, text in ROLE_TEXTS.items()}


@dataclass(frozen=True, slots=True)
class Member:
    """One member's entry in the membership. `number` is ZooKeeper's server id; `peer` and `client` are HOST:PORT.

    `client` is empty if the member publishes no client address.
    """

    number: int
    peer: str
    client: str
    role: Role = Role.VOTER
    election_port: int = 0

    @property
    def line(self) -> str:
        """The member as a line of ZooKeeper's configuration."""
        peer = with_port(self.peer, Address.parse(self.peer).port)
        client = f";{self.client}" if self.client else ""
        return f"server.{self.number}={peer}:{self.shown_election_port}:{ROLE_TEXTS[self.role]}{client}"

    @property
    def listeners(self) -> list[str]:
        """The normalized HOST:PORT of the member's peer and client listeners. No two members may share one."""
        return [listener_key(address, self.peer) for address in (self.peer, self.client) if address]

    @property
    def shown_election_port(self) -> int:
        """The election port to show in the server line: the configured one, or one derived from the peer port."""
        if self.election_port:
            return self.election_port
        port = Address.parse(self.peer).port
        above = port + ELECTION_PORT_DISTANCE
        return above if above <= MAX_PORT else port - ELECTION_PORT_DISTANCE


def parse_server(number: int, spec: str) -> Member:
    """Parse `spec`, the value of a `server.N=` line, into a member. Raises BadServers."""
    server, _, client = spec.strip().partition(";")
    if "|" in server:
        raise BadServers(f"server.{number} has several addresses in {server!r}: only one is supported")
    match = _SERVER.fullmatch(server)
    role = ROLES.get((match[4] or "").strip().lower()) if match else None
    if match is None or role is None:
        raise BadServers(f"server.{number}={spec} is invalid: it must be {SERVER_FORM}")
    peer_port, election_port = _port(match[2]), _port(match[3])
    return Member(
        number,
        f"{match[1]}:{peer_port}",
        _client_address(client, f"server.{number}={spec}"),
        role,
        0 if election_port == peer_port else election_port,
    )


def parse_operator_line(line: str) -> Member:
    """Parse one `server.N=SPEC` line. Unlike in a reconfig, the election port is optional. Raises BadServers."""
    short = _WITHOUT_ELECTION_PORT.match(line)
    whole = f"{short[1]}{short[2]}{line[short.end() :]}" if short else line
    try:
        found = parse_members(whole) if line.strip().startswith("server.") else []
    except BadServers as error:
        if not str(error).endswith(SERVER_FORM):
            raise
        raise BadServers(f"{line} is invalid: it must be server.N={OPERATOR_FORM}") from None
    if len(found) != 1:
        raise BadServers(f"{line!r} is not a server line: expected server.N={OPERATOR_FORM}")
    return found[0]


def parse_joining(text: str) -> list[Member]:
    """Parse a reconfig's joining list, `server.N=SPEC,...`. Each needs a client address. Raises BadServers."""
    return [_joiner(part) for part in _parts(text)]


def parse_leaving(text: str) -> list[int]:
    """Parse a reconfig's leaving list of comma-separated member numbers. Raises NoNumber."""
    return [_number(part) for part in _parts(text)]


def parse_members(text: str) -> list[Member]:
    """Parse a full member list, separated by newlines or commas. The last line for a number wins. Raises BadServers."""
    members: dict[int, Member] = {}
    for line in _parts(text.replace("\n", ",").replace("\r", ",")):
        if line[0] in "#!":
            continue
        match = _PROPERTY.fullmatch(line)
        key, value = (match[1], match[2]) if match else (line, "")
        if key.startswith("server."):
            number = _number(key.removeprefix("server."))
            members[number] = parse_server(number, value)
        elif key != "version":
            raise BadServers(f"{key} is invalid: it must be server.N (hierarchical quorums are not supported)")
        elif not _VERSION.fullmatch(value):
            raise NoNumber(f"version={value} is invalid: it must be a hexadecimal number")
    return sorted(members.values(), key=lambda member: member.number)


def _joiner(text: str) -> Member:
    key, separator, spec = text.partition("=")
    if not (key.strip() and separator and spec.strip()) or "=" in spec:
        raise BadServers(f"{text!r} is invalid: it must be server.N={SERVER_FORM}")
    member = parse_server(_number(key.strip().rpartition(".")[2]), spec)
    if not member.client:
        raise BadServers(f"{text!r} has no client address: it must be server.N={SERVER_FORM}")
    return member


def _client_address(text: str, spec: str) -> str:
    """Normalize `[HOST:]PORT` to HOST:PORT, with a wildcard as the default host. Empty text stays empty."""
    if not text:
        return ""
    address = f"{WILDCARD_HOSTS[0]}:{text}" if _PORT.fullmatch(text) else text
    match = _ADDRESS.fullmatch(address)
    if match is None:
        raise BadServers(f"{spec} is invalid: it must be {SERVER_FORM}")
    return f"{match[1]}:{_port(match[2])}"


def _port(text: str) -> int:
    port = int(text)
    if port > MAX_PORT:
        raise BadServers(f"port {port} is invalid: it must be a number up to {MAX_PORT}")
    return port


def _number(text: str) -> int:
    if not _NUMBER.fullmatch(text):
        raise NoNumber(f"{text!r} is invalid: it must be the number of a member")
    return int(text)


def _parts(text: str) -> list[str]:
    return [part.strip() for part in text.split(",") if part.strip()]
