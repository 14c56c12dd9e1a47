"""Finds and ranks a cluster's admin listeners, among those that the user gave and those that servers advertise."""

from __future__ import annotations

import json
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future, as_completed, wait
from contextlib import suppress
from functools import partial
from urllib.parse import urlsplit

import click

from znoded.admin.responses.discovery import LISTENERS
from znoded.cli.connection.admin_errors import AdminError
from znoded.cli.connection.admin_listener import Listener
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S
from znoded.cli.connection.discovery import Discovery
from znoded.cli.connection.listener_factory import ListenerFactory
from znoded.cli.connection.servers import OtherCluster, Server, parse_server
from znoded.cli.connection.zk_client import NamedBy
from znoded.cli.output import warn
from znoded.common.addresses import Address, is_loopback
from znoded.process.threads import in_background


class AdminDiscovery:
    """Finds the admin listeners of the cluster that a CLI command targets. `token_member` issued the user's token."""

    def __init__(
        self,
        *,
        cluster: Discovery,
        explicit: Sequence[Listener],
        named_by: NamedBy,
        token_member: int | None,
        factory: ListenerFactory,
    ) -> None:
        self._cluster = cluster
        self._explicit = explicit
        self._named_by = named_by
        self._token_member = token_member
        self._factory = factory

    def listeners(self, timeout_s: float, failures: list[AdminError]) -> Iterator[tuple[Listener, str]]:
        """Yield (admin listener, cluster id) for this cluster's listeners, and append the others' errors to `failures`.

        Those with a leader and a proven cluster id come first, slow ones last. Raises OtherCluster if options conflict.
        """
        end_s = time.monotonic() + timeout_s
        slow: dict[Future[Server], Listener] = {}
        second_best: list[tuple[tuple[bool, ...], Listener, str]] = []

        def select_best(futures: Iterable[Future[Server]]) -> Iterator[tuple[Listener, str]]:
            for future in futures:
                listener = slow.pop(future)
                try:
                    drawbacks = self._drawbacks(listener, server := future.result())
                except AdminError as error:
                    failures.append(error)
                    continue
                if any(drawbacks):
                    second_best.append((drawbacks, listener, server.cluster_id))
                else:
                    yield listener, server.cluster_id

        def probe(listeners: Iterable[Listener]) -> Iterator[Future[Server]]:
            futures = {in_background(partial(identity_of, each, timeout_s)): each for each in listeners}
            slow.update(futures)
            deadline_s = time.monotonic() + DIAGNOSIS_TIMEOUT_S
            return (each for each in futures if wait([each], deadline_s - time.monotonic()).done)

        def remaining() -> Iterator[tuple[Listener, str]]:
            second_best.sort(key=lambda each: each[0])
            while second_best:
                yield second_best.pop(0)[1:]

        is_known = bool(self._cluster.cluster_id)
        if self._named_by is NamedBy.HOSTS:
            self._cluster.query_hosts(timeout_s)
        elif self._named_by is NamedBy.BOTH or (self._named_by is NamedBy.DEFAULTS and not is_known):
            self._cluster.query_hosts(DIAGNOSIS_TIMEOUT_S)
        given = list(select_best(probe(self._explicit)))  # compare all cluster ids before using any listener
        if self._named_by is NamedBy.ADMIN and self._cluster.cluster_id:
            self._cluster.query_hosts(DIAGNOSIS_TIMEOUT_S)
        yield from given
        if self._named_by is not NamedBy.ADMIN:
            self._cluster.query_hosts(DIAGNOSIS_TIMEOUT_S if second_best else end_s - time.monotonic())
        yield from select_best(probe(self._advertised_listeners()))
        yield from remaining()
        for future in as_completed(list(slow)):
            yield from select_best([future])
            yield from remaining()

    def _advertised_listeners(self) -> Iterator[Listener]:
        """Yield the admin listeners that the servers advertise, starting with servers that have a leader."""
        sources = sorted(self._cluster.sources.values(), key=lambda each: each.is_proxy)
        servers = sorted([*sources, *self._cluster.members], key=lambda each: not each.has_leader)
        for url in dict.fromkeys(url for each in servers for url in each.admin_urls()):
            with suppress(click.BadParameter):
                yield self._factory.listener(url)

    def _drawbacks(self, listener: Listener, server: Server) -> tuple[bool, ...]:
        """Rank an admin listener by (cluster unproven, wrong token, no leader). Raise AdminError if it is unusable."""
        cluster = self._cluster
        is_default = self._named_by is NamedBy.DEFAULTS
        # Any program may have the default port. Beside a ZooKeeper, a znoded there can be the target of a migration.
        is_stranger = is_default and any(each.is_znoded or not server.cluster_id for each in cluster.servers.values())
        names_cluster = listener.is_explicit and self._named_by is not NamedBy.HOSTS and not is_stranger
        try:
            is_proven = self._is_proven(listener, server, names_cluster)
        except OtherCluster as error:
            if listener.is_explicit and not is_default:
                raise
            raise AdminError(error.message) from error
        has_data_dir = self._token_member is not None
        is_vouched = not server.cluster_id and is_of_joining_host(listener, cluster.servers, has_data_dir)
        if not is_proven and (cluster.pinned_id or not (names_cluster or is_vouched)):
            raise AdminError(f"{listener.url} cannot be shown to be of this cluster")
        has_local_hosts = self._named_by is not NamedBy.ADMIN and all(is_loopback(at) for at, _ in cluster.hosts)
        if listener.authorization and self._factory.exposes_login(listener, has_local_hosts):
            listener.authorization = ""
        if is_proven and listener.url not in cluster.sources and not cluster.members:
            cluster.add(listener.url, _describe(listener, server))
        if listener.is_explicit and (server.is_proxy or (self._named_by is NamedBy.ADMIN and len(self._explicit) == 1)):
            return ()  # the user wants this server's view
        return not is_proven, self._token_member not in (None, server.member), not server.has_leader

    def _is_proven(self, listener: Listener, server: Server, names_cluster: bool) -> bool:
        """Return whether the listener is known to be in our cluster. Raise OtherCluster if it is known not to be."""
        cluster = self._cluster
        cluster.check(listener.url, server)
        if (server.cluster_id and cluster.cluster_id) or cluster.pinned_id:
            return bool(server.cluster_id)
        if self._named_by is NamedBy.ADMIN or not any(each.is_znoded for each in cluster.servers.values()):
            if self._named_by is NamedBy.BOTH and not cluster.sources:
                doubt = f"no host answers, so {listener.url} may be of a different cluster than the hosts"
                if server.has_leader:  # a cluster that is still forming has no open client port, and needs `status`
                    raise AdminError(f"{doubt}; give it without hosts, or add --cluster-id")
                warn(doubt)
            return names_cluster
        return False


def is_of_joining_host(listener: Listener, hosts: Mapping[Address, Server], has_data_dir: bool) -> bool:
    """Return whether an admin listener seems to belong to one of `hosts` that has no cluster id yet.

    That host must advertise the listener's port, and run on the listener's machine. If the user gave `--data-dir`, the
    host is taken to be local, so a loopback listener qualifies.
    """
    port = urlsplit(listener.url).port
    for address, each in hosts.items():
        is_here = is_loopback(listener.host) and (is_loopback(address.host) or has_data_dir)
        is_named = not each.cluster_id and any(at.port == port for at in each.listeners.values())
        if is_named and (is_here or listener.host == address.host):
            return True
    return False


def identity_of(listener: Listener, timeout_s: float) -> Server:
    """Ask an admin listener for its identity, without a login. Raises AdminError."""
    connection, server = listener.connect(timeout_s)
    connection.close()
    return server


def _describe(listener: Listener, identity: Server) -> Server:
    """Ask an admin listener for its server's ports and the other members. If that fails, return `identity`."""
    with suppress(AdminError):
        return parse_server(json.dumps(listener.get(LISTENERS)).encode(), listener.host) or identity
    return identity
