"""Parses, merges and encodes the cluster's list of ZooKeeper's servers and their addresses.

The list is replicated, and client addresses are never removed from it. The operator deletes those addresses from
zoo.cfg before the cutover, which is just when the cluster must check that they are closed.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import astuple, replace

from znoded.common.addresses import Address
from znoded.config.old_ensemble import OldServer
from znoded.config.zoo_cfg.servers import server_line

MAX_SERVERS = 255
MAX_CLIENT_ADDRESSES = 16


def encode_servers(servers: Iterable[OldServer]) -> bytes:
    return json.dumps([astuple(server) for server in servers]).encode()


def decode_servers(stored: bytes) -> list[OldServer]:
    rows = json.loads(stored or b"[]")
    return [OldServer(number, peer, is_observer, tuple(clients)) for number, peer, is_observer, clients in rows]


def parse_servers(config_text: bytes) -> list[OldServer]:
    """Parse the `server.N` lines of a /zookeeper/config value, skipping invalid ones."""
    found = []
    for number, line in re.findall(r"^server\.([0-9]{1,18})=(.*)$", config_text.decode(errors="replace"), re.MULTILINE):
        with suppress(ValueError):
            found.append(OldServer.of_line(int(number), server_line(line)))
    return found


def merge_servers(*lists: Iterable[OldServer]) -> list[OldServer]:
    """Merge server lists by server number. Client addresses are combined; for other fields the first list wins."""
    found: dict[int, OldServer] = {}
    for server in (server for servers in lists for server in servers):
        first = found.get(server.number, server)
        clients = tuple(dict.fromkeys(first.clients + server.clients))[:MAX_CLIENT_ADDRESSES]
        found[server.number] = replace(first, clients=clients)
    return sorted(found.values(), key=lambda server: server.number)[:MAX_SERVERS]


def retreat_targets(
    servers: Iterable[OldServer], serving: Mapping[str, bool], listed: Iterable[str]
) -> list[OldServer]:
    """Return the ZooKeeper servers that clients can be sent back to, each with a working client address of its own.

    `serving` maps each working address to whether it uses TLS. A server's address must have the same port as its first
    configured address, since clients cannot switch between plain and TLS. A server without one gets a working non-TLS
    address from `listed`, the operator's `migrate.client_addresses`.
    """
    spares = [address for address in listed if serving.get(address) is False]
    found: dict[str, OldServer] = {}
    for server in (server for server in servers if server.clients):
        own = [each for each in server.clients if Address.parse(each).port == Address.parse(server.clients[0]).port]
        if address := next((each for each in (*own, *spares) if each in serving and each not in found), ""):
            found[address] = replace(server, clients=(address,))
    return list(found.values())


def config_text(servers: Iterable[OldServer], version: int) -> bytes:
    """Return a /zookeeper/config value that sends Curator to `servers`. Curator uses only the client addresses."""
    lines = [
        f"server.{each.number}={each.peer}:{_election_port(each)}:"
        f"{'observer' if each.is_observer else 'participant'};{each.clients[0]}\n"
        for each in servers
        if each.clients
    ]
    return f"{''.join(lines)}version={version:x}".encode()


def _election_port(server: OldServer) -> int:
    """Return a dummy election port. It must differ from the quorum port, or Curator fails to parse the server line."""
    return 3889 if server.peer.endswith(":3888") else 3888
