"""Queries a server's identity without logging in: its cluster, its listeners and the other members."""

from __future__ import annotations

import json
import socket
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

import click

from znoded.cli.output import printable
from znoded.common.addresses import Address, is_ip_address
from znoded.common.feature_level import parse_release
from znoded.common.word_client import response_chunks

if TYPE_CHECKING:
    from znoded.status.rows import ServerEntry

#: Opens a connection to one client port. Raises OSError.
Dial = Callable[[], socket.socket]
_NO_HOSTS = ("", "0.0.0.0", "::")


class OtherCluster(click.ClickException):
    """Two servers or files that a command would use together belong to different clusters."""

    def __init__(self, first: str, second: str) -> None:
        super().__init__(printable(f"different clusters: {second} is not of the cluster of {first}"))


class Server(NamedTuple):
    """The identity and addresses that a member, a proxy or a ZooKeeper server reports.

    `cluster_id` is empty for ZooKeeper, and for a server that has not joined a cluster yet.
    """

    cluster_id: str = ""
    is_znoded: bool = False
    is_zookeeper: bool = False
    is_proxy: bool = False
    is_migrating: bool = False
    member: int | None = None
    has_leader: bool = True
    history_limit_bytes: int | None = None
    #: The server's host names: the name that was dialled, if any, and the names in its `server.N` line.
    names: tuple[str, ...] = ()
    #: The interface and the port, by `client`, `client_tls`, and for the admin listener `http` or `https`.
    listeners: Mapping[str, Address] = MappingProxyType({})
    admin_path: str = ""
    members: tuple[Server, ...] = ()
    #: The reason that the server gives for not serving, if any.
    not_serving: str = ""

    @property
    def is_joining(self) -> bool:
        """Whether it serves nobody yet, and will have a cluster id when it does."""
        return not (self.cluster_id or self.has_leader) and (self.is_proxy or self.member is not None)

    def differs_from(self, other: Server) -> bool:
        """Return whether two servers are known to be in different clusters.

        A znoded cluster in a live migration counts as the same cluster as any ZooKeeper server.
        """
        if self.is_zookeeper or other.is_zookeeper:
            return any(each.cluster_id and not each.is_migrating for each in (self, other))
        return bool(self.cluster_id and other.cluster_id) and self.cluster_id != other.cluster_id

    def addresses(self, kind: str) -> list[Address]:
        """Return the addresses to try for one `kind` of port. With TLS, names go first: certificates often lack IPs."""
        if kind not in self.listeners:
            return []
        interface, port = self.listeners[kind]
        if interface in _NO_HOSTS or (kind in ("client_tls", "https") and is_ip_address(interface)):
            hosts = [*self.names, interface]
        else:
            hosts = [interface, *self.names] if kind == "https" else [interface]
        return [Address(host, port) for host in dict.fromkeys(hosts) if host not in _NO_HOSTS]

    def admin_urls(self) -> Iterator[str]:
        """Yield the candidate URLs of the server's admin listener."""
        return (f"{kind}://{each}{self.admin_path}" for kind in ("https", "http") for each in self.addresses(kind))


def parse_server(text: bytes, host: str) -> Server | None:
    """Parse a server's JSON description of itself. Return None for any other text."""
    with suppress(ValueError, TypeError, KeyError, AttributeError, RecursionError):
        return _from_entry(json.loads(text), host)
    return None


def _from_entry(entry: ServerEntry, host: str) -> Server:
    return Server(
        bytes.fromhex(entry["cluster_id"]).hex(),
        is_znoded=True,
        is_proxy=entry["member"] is None,
        is_migrating=bool(entry["is_migrating"]),
        member=None if entry["member"] is None else int(entry["member"]),
        has_leader=bool(entry["has_leader"]),
        history_limit_bytes=int(entry.get("history_limit_bytes", 0)) or None,
        names=(host, *map(str, entry.get("names", ()))),
        listeners={kind: Address(str(at), int(port)) for kind, (at, port) in entry.get("listeners", {}).items()},
        admin_path=str(entry.get("admin_path", "")),
        members=tuple(_from_entry(each, "") for each in entry.get("members", ())),
        not_serving=printable(str(entry.get("not_serving", ""))),
    )


def query_server(dial: Dial, host: str, request: bytes) -> Server:
    """Query a client port for the server's identity. ZooKeeper sends `srvr` output instead.

    Raises OSError, also if a znoded sends that output: its cluster could not be checked.
    """
    # Retry: a member that loses its leader closes all connections, even while it gathers this response. And ZooKeeper's
    # reset can discard its response to anything longer than the word.
    response = query_port(dial, request) or query_port(dial, request) or query_port(dial, b"srvr")
    if not response:
        raise ConnectionResetError(0, "connection broken")
    if server := parse_server(response, host):
        return server
    if parse_release(response):
        raise ConnectionRefusedError(0, "refused: it shows no cluster id, and may be older than znoded 0.10")
    is_serving = b"\nMode: " in response
    return Server(is_zookeeper=is_serving, has_leader=is_serving)


def query_port(dial: Dial, request: bytes) -> bytes:
    """Send a request to a client port, and read until EOF or a reset. ZooKeeper resets if it has unread bytes."""
    response = bytearray()
    with dial() as stream, suppress(ConnectionError):
        for part in response_chunks(stream, request, stream.gettimeout() or 0):
            response += part
    return bytes(response)
