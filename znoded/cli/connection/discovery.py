"""Learns the id of the cluster that a CLI command targets, and rejects any server that reports a different id."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, as_completed, wait
from contextlib import suppress
from functools import partial
from typing import TypeVar

from znoded.cli.connection.servers import Dial, OtherCluster, Server, query_server
from znoded.cli.output import warn
from znoded.common.addresses import Address
from znoded.common.word_client import IDENTITY_REQUEST, MEMBERS_REQUEST, connect
from znoded.process.threads import in_background

Key = TypeVar("Key")

#: How long to wait for the other hosts after the first has answered.
STRAGGLER_WAIT_S = 0.5


class Discovery:
    """Collects the servers' identities, and checks that all are in one cluster. `pinned_id` is from `--cluster-id`."""

    def __init__(
        self, hosts: Sequence[Address], tls: Callable[[], ssl.SSLContext | None], timeout_s: float, pinned_id: str
    ) -> None:
        self.hosts = hosts
        self._tls = tls
        self._timeout_s = timeout_s
        self.pinned_id = pinned_id
        #: The accepted identities of the user's hosts, admin listeners and data directory, keyed by display name.
        self.sources: dict[str, Server] = {}
        #: The identities of servers that the user has named too, and that the command does not use.
        self._expected: dict[str, Server] = {}
        #: The client ports that `recognize` has confirmed to be in the cluster.
        self.recognized: set[Address] = set()
        #: The replacement cluster, if the latest connection was allowed only because rediscovery found that cluster.
        self._successor: Discovery | None = None
        self._queries: dict[Address, Future[Server]] = {}

    @property
    def cluster_id(self) -> str:
        """The cluster's id, as given by the user or reported by a server or data directory; empty if unknown."""
        return max([self.pinned_id, *(each.cluster_id for each in self.sources.values())])

    @property
    def servers(self) -> dict[Address, Server]:
        """The identity of each configured host that has answered so far."""
        return {each: self.sources[str(each)] for each in self.hosts if str(each) in self.sources}

    @property
    def members(self) -> list[Server]:
        """The members that the servers have listed, except those that have reported their addresses themselves."""
        sources = self.sources.values()
        found = {each.member: each for source in sources for each in source.members}
        return [each for number, each in found.items() if all(number != s.member or not s.listeners for s in sources)]

    def failover_addresses(self, kind: str) -> list[Address]:
        """Return the other members' client ports of one `kind`; none behind a proxy, tunnel or load balancer."""
        for address, server in self.servers.items():
            if all(each.port != address.port for each in server.addresses(kind)):
                return []
        if any(server.is_proxy for server in self.sources.values()):
            return []
        return [address for member in self.members for address in member.addresses(kind)]

    def check(self, name: str, server: Server) -> None:
        """Raise OtherCluster if the cluster id of `server` conflicts with `--cluster-id` or with earlier servers."""
        pinned = [("--cluster-id", Server(self.pinned_id))]
        for other_name, other in (*pinned, *self.sources.items(), *self._expected.items()):
            if server.differs_from(other):
                raise OtherCluster(_with_id(other_name, other), _with_id(name, server))

    def add(self, name: str, server: Server) -> None:
        """Record what a server reports, under its display name. Raise OtherCluster if its cluster id conflicts."""
        self.check(name, server)
        self.sources = self.sources | {name: server}  # copy on write, since Kazoo's thread reads the dict

    def expect(self, name: str, server: Server) -> None:
        """Require the cluster of `server` of all servers, earlier and later. Raises OtherCluster."""
        self.check(name, server)
        self._expected = self._expected | {name: server}

    def query_hosts(self, wait_s: float) -> None:
        """Ask all hosts in parallel for their cluster id, unless any has answered before. Raises OtherCluster."""
        if not self.servers:
            if all(each.done() and each.exception() for each in self._queries.values()):
                self._queries = {each: in_background(partial(self._query, each, self._tls())) for each in self.hosts}
            answers = self._queries.values()
            with suppress(TimeoutError):
                if any(not each.exception() for each in as_completed(answers, min(wait_s, self._timeout_s))):
                    wait(answers, STRAGGLER_WAIT_S)
        for address, server in without_remnants(successful_results(self._queries), len(self.hosts)).items():
            self.add(str(address), server)

    def _query(self, address: Address, tls: ssl.SSLContext | None) -> Server:
        """Ask all IP addresses of a host, which may be several members, for the cluster id. Return the first answer."""
        resolved = {Address(str(each[4][0]), address.port) for each in socket.getaddrinfo(*address)}
        dials = (partial(connect, each, self._timeout_s, tls, address.host) for each in resolved)
        answers = [in_background(partial(query_server, dial, address.host, MEMBERS_REQUEST)) for dial in dials]
        return next((each for each in as_completed(answers) if not each.exception()), answers[0]).result()

    def recognize(self, address: Address) -> None:
        """Query a client port, and add it to `recognized` if it reports the expected cluster id. Raises OSError."""
        if address not in self.recognized and self._query(address, self._tls()).cluster_id == self.cluster_id:
            self.recognized.add(address)

    def failures(self) -> dict[Address, BaseException]:
        """Return the error of each host whose query has failed, or a TimeoutError if the query is still pending."""
        silent = {address: each for address, each in self._queries.items() if address not in self.servers}
        return {address: (each.done() and each.exception()) or TimeoutError() for address, each in silent.items()}

    def verify(self, address: Address, dial: Dial, rediscover: Callable[[Address], Discovery | None] | None) -> None:
        """Before a session connects and logs in, raise OSError if the client port seems to be in the wrong cluster.

        `dial` connects to the port. A different cluster id is accepted if `rediscover`, which queries the user's hosts
        afresh, finds that id too: the cluster has then been replaced, as by a restore.
        """
        self._successor = None
        if not (self.cluster_id or self._expected):
            return
        server = query_server(dial, address.host, IDENTITY_REQUEST)
        try:
            self.check(str(address), server)
        except OtherCluster as error:
            found = rediscover(address) if rediscover else None
            if not (found and found.cluster_id == server.cluster_id and (found.cluster_id or address in found.servers)):
                raise ConnectionRefusedError(0, f"refused: {error.message}") from error
            self._successor = found
        if not server.cluster_id and (self.pinned_id or (address not in self.hosts and self.members)):
            raise ConnectionRefusedError(0, "refused: it shows no cluster id")
        if server.is_joining:  # it would close the connection too, unless it has joined an unchecked cluster by then
            raise ConnectionResetError(0, "connection broken")

    def on_connected(self) -> None:
        """If the session has just connected to a cluster that replaced ours (as after a restore), adopt the new id.

        Switching any earlier would be wrong, because the old cluster may still come back.
        """
        if found := self._successor:
            old_id = self.cluster_id
            self.pinned_id, self.sources, self._queries = found.pinned_id, found.sources, found._queries
            self._expected = found._expected
            warn(f"cluster {self.cluster_id or 'without an id'} has replaced cluster {old_id}")


def without_remnants(answers: dict[Address, Server], host_count: int) -> dict[Address, Server]:
    """Drop the hosts left over from an old cluster, as after a recovery, provided that they are a minority.

    Such a host has no leader, and is in a different cluster than a host that has one.
    """
    serving = [each for each in answers.values() if each.has_leader]
    kept = {at: each for at, each in answers.items() if each.has_leader or not any(map(each.differs_from, serving))}
    return kept if 2 * (len(answers) - len(kept)) < host_count else answers


def successful_results(answers: Mapping[Key, Future[Server]]) -> dict[Key, Server]:
    """Return the identities of the servers that have answered so far."""
    return {key: each.result() for key, each in answers.items() if each.done() and not each.exception()}


def _with_id(name: str, server: Server) -> str:
    return f"{name} (ZooKeeper)" if server.is_zookeeper else f"{name} (cluster {server.cluster_id})"
