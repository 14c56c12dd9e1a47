"""Builds the Raft replica and its peer connections from the configuration."""

from __future__ import annotations

import random
from functools import partial

from twisted.logger import Logger

from znoded.access.peer_credentials import cluster_secret, is_unprotected, peer_tls, proxy_access
from znoded.access.requirements import needs_known_address
from znoded.config import Config
from znoded.config.memory import buffer_bytes, unstored_limit_bytes
from znoded.member.membership import configured_membership
from znoded.net.reactor.interface import Reactor
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.own_line import Listing
from znoded.zab_raft.peers.peers import PeerHandler, Peers
from znoded.zab_raft.peers.proxies import Proxies
from znoded.zab_raft.replica.options import (
    LOG_BACKLOG_BYTES,
    WAITING_BYTES,
    Environment,
    ReplicaOptions,
    bootstrap_table,
)
from znoded.zab_raft.replica.replica import Replica
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.options import StorageOptions

log = Logger()


def storage_options(config: Config) -> StorageOptions:
    return StorageOptions(
        data_dir=config.data_dir,
        member=config.member,
        segment_bytes=config.log.segment_bytes,
        checkpoint_interval_ms=config.log.checkpoint_interval_ms,
        checkpoint_bytes=config.log.checkpoint_bytes,
        log_dir=config.log.dir,
        unstored_limit_bytes=unstored_limit_bytes(config),
    )


def replica_options(config: Config, is_installed: bool = False) -> ReplicaOptions:
    membership = configured_membership(config)
    cluster = config.cluster
    return ReplicaOptions(
        storage=storage_options(config),
        membership=membership,
        table=bootstrap_table(membership)._replace(migrates=config.migrate is not None),
        heartbeat_ms=cluster.heartbeat_ms,
        election_ms=cluster.election_ms,
        log_tail_bytes=cluster.log_tail_bytes,
        batch_delays=config.batch_delays,
        log_backlog_bytes=buffer_bytes(config, LOG_BACKLOG_BYTES),
        waiting_bytes=buffer_bytes(config, WAITING_BYTES),
        hold_level=config.hold_feature_level,
        priority=config.priority,
        zone=config.zone,
        is_installed=is_installed,
    )


def make_peers(
    config: Config,
    reactor: Reactor,
    identity: Identity,
    directory: str,
    handler: PeerHandler,
    proxies: Proxies | None,
    files: Files | None = None,
) -> Peers:
    """Build the connections to the other members. A standalone server never opens them."""
    cluster = config.cluster
    if peer_port_is_open(config):
        log.warn(
            "the peer port ({endpoint}) has no authentication: whoever reaches it can act as a member, and read and "
            "change all data; set cluster.secret_file, or [cluster.tls] with certificates required "
            "(sslQuorum in a zoo.cfg)",
            endpoint=config.peer_listen,
        )
    return Peers(
        reactor,
        config.peer_listen if cluster.members else "",
        cluster.members[config.member].peer if cluster.members else "",
        identity=identity,
        directory=directory,
        files=files,
        handler=handler,
        secret=cluster_secret(config) if cluster.members else b"",
        random=random.SystemRandom().random,
        tls=peer_tls(cluster.tls) if cluster.members and cluster.tls else None,
        election_s=cluster.election_ms / 1000,
        snapshot_bytes_per_second=cluster.snapshot_bytes_per_second,
        configured={
            each.number: Listing(each.peer, each.line) for each in configured_membership(config).members.values()
        },
        proxy_access=proxy_access(lambda: config, proxies) if cluster.members and proxies is not None else None,
        needs_known_address=needs_known_address(config),
    )


def peer_port_is_open(config: Config) -> bool:
    """Return whether other machines can use the peer port without a secret or a certificate."""
    return bool(config.cluster.members) and is_unprotected(config, config.peer_listen)


def make_replica(
    config: Config, reactor: Reactor, environment: Environment | None = None, is_installed: bool = False
) -> Replica:
    """Build the Raft replica for `config`, without starting it. `is_installed`: the installer set this member up."""
    peers = partial(make_peers, config, reactor, files=environment.files if environment else None)
    return Replica(reactor, replica_options(config, is_installed), peers, environment)
