"""What a server says of itself before any login: its cluster, its listeners and the other members."""

from __future__ import annotations

import json
import socket
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

import click

from znoded.cli.output import printable
from znoded.common.addresses import Address, is_ip_address
from znoded.common.feature_level import release_in
from znoded.common.word_client import answer_parts

#: Opens a connection to one client port. Raises OSError.
Dial = Callable[[], socket.socket]
_NO_HOSTS = ("", "0.0.0.0", "::")


class OtherCluster(click.ClickException):
    """Two addresses or files that a command would join are of different clusters."""

    def __init__(self, first: str, second: str) -> None:
        super().__init__(printable(f"different clusters: {second} is not of the cluster of {first}"))


@dataclass(frozen=True)
class Server:
    """A member, a proxy or ZooKeeper. `cluster_id` is empty for ZooKeeper, for znoded 0.5, and before a join."""

    cluster_id: str = ""
    is_znoded: bool = False
    is_zookeeper: bool = False
    is_proxy: bool = False
    is_migrating: bool = False
    #: The version of a znoded that gave a plain `srvr`: before 0.6, or if the question arrived split.
    release: tuple[int, ...] = ()
    member: int | None = None
    has_leader: bool = True
    history_limit_bytes: int | None = None
    #: The host by which it was reached, if it was, and those in its server line.
    names: tuple[str, ...] = ()
    #: The interface and the port, by `client`, `client_tls`, and for the admin listener `http` or `https`.
    listeners: dict[str, Address] = field(default_factory=dict)
    admin_path: str = ""
    members: tuple[Server, ...] = ()
    #: Why it does not serve, if it says so.
    not_serving: str = ""

    def differs_from(self, other: Server) -> bool:
        """Whether the two are known to be of different clusters. In a migration, ZooKeeper counts as the same."""
        if self.is_zookeeper or other.is_zookeeper:
            return any(each.cluster_id and not each.is_migrating for each in (self, other))
        return bool(self.cluster_id and other.cluster_id) and self.cluster_id != other.cluster_id

    def addresses(self, kind: str) -> list[Address]:
        """Where a listener may be reached. With TLS its names come first, since a certificate often has no other."""
        if kind not in self.listeners:
            return []
        interface, port = self.listeners[kind]
        if interface in _NO_HOSTS or (kind in ("client_tls", "https") and is_ip_address(interface)):
            hosts = [*self.names, interface]
        else:
            hosts = [interface, *self.names] if kind == "https" else [interface]
        return [Address(host, port) for host in dict.fromkeys(hosts) if host not in _NO_HOSTS]

    def admin_urls(self) -> Iterator[str]:
        """Where its admin listener may be reached."""
        return (f"{kind}://{each}{self.admin_path}" for kind in ("https", "http") for each in self.addresses(kind))


def parse_server(text: bytes, host: str) -> Server | None:
    """The server in an answer of its directory; None for any other text."""
    with suppress(ValueError, TypeError, KeyError, AttributeError, RecursionError):
        return _from_entry(json.loads(text), host)
    return None


def _from_entry(entry: Any, host: str) -> Server:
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


def ask_server(dial: Dial, host: str, question: bytes) -> Server:
    """Ask at a client port. ZooKeeper and znoded 0.5 take the question for a plain `srvr`. Raises OSError."""
    # A member that has just lost its leader closes all connections, also one whose answer waits for the others.
    answer = ask_port(dial, question) or ask_port(dial, question)
    if server := parse_server(answer, host):
        return server
    has_leader = b"\nMode: " in answer
    release = release_in(answer)
    if has_leader and not release:
        return Server(is_zookeeper=True)
    lines = ask_port(dial, b"envi").decode(errors="replace").splitlines()
    if not answer and not lines:
        raise ConnectionResetError(0, "connection broken")
    environment = dict(line.partition("=")[::2] for line in lines)
    listeners, path = {}, ""
    with suppress(KeyError, ValueError):
        url = urlsplit(environment["znoded.admin"])
        listeners, path = {url.scheme: Address.parse(url.netloc)}, url.path
    is_znoded = has_leader or "znoded.version" in environment
    return Server(
        is_znoded=is_znoded,
        release=release,
        has_leader=has_leader,
        names=(host,),
        listeners=listeners,
        admin_path=path,
    )


def ask_port(dial: Dial, question: bytes) -> bytes:
    """A client port's answer, up to its end or a reset: ZooKeeper resets a connection with unread bytes."""
    answer = bytearray()
    with dial() as stream, suppress(ConnectionError):
        for part in answer_parts(stream, question, stream.gettimeout() or 0):
            answer += part
    return bytes(answer)
