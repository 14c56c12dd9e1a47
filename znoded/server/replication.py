"""Makes the Raft replica, and its connections to the other members, that a configuration describes."""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial
from typing import Any, SupportsBytes

from twisted.logger import Logger

from znoded.access.tls import settings_of
from znoded.config import CellTlsConfig, Config
from znoded.config.values import place_of, read_secret
from znoded.net.hosts import LOCALHOST, is_loopback
from znoded.net.reloaded import ReloadedSecret
from znoded.net.tls import ReloadingContext
from znoded.server.membership import configured_roster
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.own_line import Listing
from znoded.zab_raft.peers.peers import PeerHandler, Peers, Tls
from znoded.zab_raft.peers.proxies import Proxies, ProxyDoor
from znoded.zab_raft.replica.machine import CellMachine
from znoded.zab_raft.replica.options import CellOptions, founding_table
from znoded.zab_raft.replica.replica import Replica
from znoded.zab_raft.storage.options import StorageOptions

log = Logger()


def storage_options(config: Config) -> StorageOptions:
    """The part of the configuration that the storage needs."""
    return StorageOptions(
        data_dir=config.data_dir,
        member=config.member,
        segment_bytes=config.log.segment_bytes,
        checkpoint_interval_ms=config.log.checkpoint_interval_ms,
        checkpoint_bytes=config.log.checkpoint_bytes,
        log_dir=config.log.dir,
    )


def cell_options(config: Config) -> CellOptions:
    """The part of the configuration that the replica needs."""
    roster = configured_roster(config)
    cell = config.cell
    return CellOptions(
        storage=storage_options(config),
        roster=roster,
        table=founding_table(roster),
        heartbeat_ms=cell.heartbeat_ms,
        election_ms=cell.election_ms,
        log_tail_bytes=cell.log_tail_bytes,
        batch_delays=config.batch_delays,
    )


def make_peers(
    config: Config, reactor: Any, machine: CellMachine, identity: Identity, directory: str, handler: PeerHandler
) -> Peers:
    """The connections to the other members that a configuration describes; a standalone member never opens them."""
    cell = config.cell
    if peer_port_is_open(config):
        log.warn(
            "the peer port ({endpoint}) has no authentication: whoever reaches it can act as a member, and read and "
            "change all data; set cell.secret_file, or [cell.tls] with certificates required (sslQuorum in a zoo.cfg)",
            endpoint=config.peer_listen,
        )
    return Peers(
        reactor,
        config.peer_listen if cell.members else "",
        cell.members[config.member].peer if cell.members else "",
        identity,
        directory,
        handler,
        _cell_secret(config) if cell.members else b"",
        random.SystemRandom().random,
        tls=peer_tls(cell.tls) if cell.members and cell.tls else None,
        snapshot_bytes_per_second=cell.snapshot_bytes_per_second,
        configured={each.number: Listing(each.peer, each.line) for each in configured_roster(config).members.values()},
        proxy_door=proxy_door(config, machine.proxies) if cell.members else None,
    )


def peer_port_is_open(config: Config) -> bool:
    """Whether other machines can reach the peer port with neither a secret nor a certificate."""
    return bool(config.cell.members) and is_unprotected(config, config.peer_listen)


def is_unprotected(config: Config, endpoint: str) -> bool:
    """The same for any endpoint at which the cluster's secret and TLS apply."""
    cell = config.cell
    if cell.secret_file or cell.secret or (cell.tls and cell.tls.authenticates):
        return False
    place = place_of(endpoint)
    return place is not None and place.interface != LOCALHOST and not is_loopback(place.interface)


def peer_tls(table: CellTlsConfig) -> Tls:
    """Raises TlsFilesError."""
    context = ReloadingContext(settings_of(table))
    return Tls(
        server=context,
        client=None if table.dial_plain else context,
        accepts_plain=table.port_unification,
        verify_hosts=table.verify_hosts,
        verify_incoming_hosts=table.verify_incoming_hosts,
    )


def proxy_door(config: Config, proxies: Proxies) -> ProxyDoor:
    """What a proxy has to show here."""
    return ProxyDoor(proxies, proxy_secret(config), config.proxy.hosts)


def proxy_secret(config: Config) -> SupportsBytes:
    """What a proxy and its upstream prove to each other; empty if there is nothing."""
    path = config.proxy.secret_file
    return _secret(path, "proxy.secret_file") if path else _cell_secret(config)


def _cell_secret(config: Config) -> SupportsBytes:
    cell = config.cell
    return _secret(cell.secret_file, "cell.secret_file") if cell.secret_file else (cell.secret or "").encode()


def _secret(path: str, key: str) -> ReloadedSecret:
    def read() -> bytes:
        try:
            return read_secret(path)
        except ValueError as error:
            raise ValueError(f"{key} must be {error}") from error

    return ReloadedSecret([path], read)


def make_replica(
    config: Config, reactor: Any, machine: CellMachine, on_fatal: Callable[[BaseException], None]
) -> Replica:
    """The replica of this configuration, not started yet."""
    return Replica(reactor, cell_options(config), machine, on_fatal, partial(make_peers, config, reactor, machine))
