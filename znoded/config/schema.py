"""Every key of the configuration, with its type, range and default.

docs/reference/configuration.md and limits.md list them.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, fields
from functools import partial

from znoded.common.addresses import Address, endpoint_at, is_ip_address
from znoded.common.login_schemes import REQUIRABLE
from znoded.common.word_traits import WORDS
from znoded.config import values
from znoded.config.cell_tables import FollowedCell, RouteConfig, read_cells, read_routes
from znoded.config.fields import OnProxy, key, read_section, section
from znoded.config.kerberos import KerberosConfig
from znoded.config.reach import OPEN, PortAccess, port_access
from znoded.config.tls_tables import CellTlsConfig, ServerTlsConfig, TlsConfig
from znoded.config.values import Problem, shown, wrong

HARMLESS_WORDS = tuple(name for name, word in WORDS.items() if word.is_default)
ADMIN_SCHEMES = ("digest", "sasl", "kerberos", "x509", "token")

MIB = 1 << 20
MAX_FRAME_BYTES = 64 * MIB
MAX_WORKERS = 64
HOUR_MS = 3_600_000
INT32_MAX = (1 << 31) - 1
#: The minimum election timeout, in heartbeat intervals. With less, one late heartbeat would trigger an election.
ELECTION_HEARTBEATS = 4
#: The largest command in a cluster. It must fit into a 16 MiB peer frame together with a batch of other commands.
MAX_CLUSTER_COMMAND_BYTES = 14 * MIB
#: The default leader priority. It is above 0 so that a single member can be ranked either up or down.
DEFAULT_PRIORITY = 100
NETWORKS = values.list_of(values.network, '["192.0.2.7", "10.0.0.0/24"]')


@dataclass(frozen=True, slots=True)
class ClientConfig:
    """Where clients connect, and how their reads are answered."""

    #: A standalone server has another default: see `default_listener`.
    listen: tuple[str, ...] = key(values.list_of(values.endpoint, '["127.0.0.1:2181"]'), ("tcp:2181",))
    reads: str = key(values.choice("linearizable", "serializable"), "linearizable", proxy=OnProxy.INHERITED)
    #: The load balancers whose connections begin with a PROXY header.
    proxy_protocol_from: tuple[str, ...] = key(NETWORKS, ())
    #: The time over which a shutdown gradually closes the connections of ZooKeeper clients and of the HTTP API.
    drain_ms: int = key(values.integer(1, HOUR_MS, "ms", zero="all at once"), 0)
    #: The number of extra processes that serve the connections of these listeners.
    workers: int = key(values.integer(1, MAX_WORKERS, "", zero="none"), 0)
    #: Whether a load balancer in front ends TLS and checks the clients' certificates.
    tls_offloaded: bool = key(values.boolean, False)
    tls: TlsConfig | None = section(TlsConfig, optional=True)

    @property
    def tls_listen(self) -> tuple[str, ...]:
        """The endpoints of the TLS client listeners; empty without TLS."""
        return self.tls.listen if self.tls else ()

    @property
    def access(self) -> PortAccess:
        """Whom these ports admit."""
        if self.tls_offloaded:
            return port_access((), True)
        if self.tls and self.tls.listen and self.tls.auth_mode == "need":
            return port_access(self.listen, True)
        return port_access(self.listen + self.tls_listen, False)


@dataclass(frozen=True, slots=True)
class AuthConfig:
    """Client authentication settings. `super_digest` is ZooKeeper's superDigest; `sasl_users` are for DIGEST-MD5."""

    super_digest: str | None = key(values.super_digest, None, repr=False, proxy=OnProxy.INHERITED)
    sasl_users: Mapping[str, str] = key(
        values.table_of(values.password, 'a table of user = "password"'), default_factory=dict, repr=False
    )
    #: ZooKeeper's skipACL: every client passes every ACL.
    skip_acl: bool = key(values.boolean, False, proxy=OnProxy.INHERITED)
    #: The names accepted in the auth scheme `ensemble`. If empty, any name is accepted.
    ensemble_names: tuple[str, ...] = key(values.list_of(values.text, '["production"]'), (), proxy=OnProxy.INHERITED)
    #: ZooKeeper's enforce.auth: a client must authenticate with one of these schemes. If empty, no login is required.
    require: tuple[str, ...] = key(values.list_of(values.choice(*REQUIRABLE), '["sasl"]'), (), proxy=OnProxy.INHERITED)
    #: Identities that pass every ACL, each as SCHEME:NAME.
    superusers: tuple[str, ...] = key(
        values.list_of(values.superuser, '["sasl:ops", "x509:CN=ops"]'), (), proxy=OnProxy.INHERITED
    )
    kerberos: KerberosConfig | None = section(KerberosConfig, optional=True)

    @property
    def has_sasl(self) -> bool:
        """Whether a client can get a `sasl` identity."""
        return bool(self.sasl_users or self.kerberos)


@dataclass(frozen=True, slots=True)
class AuditConfig:
    """Settings of the audit log, which as in ZooKeeper has a line for each write by this server's clients."""

    enabled: bool = key(values.boolean, False, proxy=OnProxy.INHERITED)
    #: The path of the audit log. None sends the lines to the member's log.
    file: str | None = key(values.file_path, None)
    #: While the log is slow, the server waits for each line, waits only when its queue is full, or drops lines then.
    when_slow: str = key(values.choice("wait", "queue", "drop"), "queue")


@dataclass(frozen=True, slots=True)
class AdminConfig:
    """Settings of the admin HTTP listener for health, metrics and commands. It is off if `listen` is None."""

    listen: str | None = key(values.optional_endpoint, "tcp:8080:interface=127.0.0.1")
    #: Every request except a health probe must log in with one of these schemes. If empty, no login is required.
    require: tuple[str, ...] = key(values.list_of(values.choice(*ADMIN_SCHEMES), '["sasl", "token"]'), ())
    #: The users who may log in with `digest` in addition to `auth.super_digest`, in the same format.
    digest_users: tuple[str, ...] = key(values.list_of(values.super_digest, '["user:base64"]'), (), repr=False)
    #: Additional host names under which browsers and tools may reach this listener.
    hosts: tuple[str, ...] = key(values.list_of(values.host_name, '["zk1.example.org"]'), ())
    #: Whether the member starts without this listener if it cannot be opened.
    optional: bool = key(values.boolean, False)
    #: Whether the web page may create, change and delete znodes, with the rights of its viewer.
    edit: bool = key(values.boolean, False)
    #: Whether a caller without a verified login may read znodes here, if the client ports would let it.
    anonymous_reads: bool = key(values.boolean, True)
    tls: ServerTlsConfig | None = section(ServerTlsConfig, optional=True)


@dataclass(frozen=True, slots=True)
class MetricsConfig:
    """Settings of a Prometheus-only HTTP listener, like ZooKeeper's metrics provider. Off if `listen` is None."""

    listen: str | None = key(values.optional_endpoint, None)
    tls: ServerTlsConfig | None = section(ServerTlsConfig, optional=True)


@dataclass(frozen=True, slots=True)
class ApiConfig:
    """Settings of the HTTP API listener, which is off if `listen` is None. `hosts` are its accepted host names."""

    listen: str | None = key(values.optional_endpoint, None)
    hosts: tuple[str, ...] = key(values.list_of(values.host_name, '["znoded.example.org"]'), ())
    proxy_protocol_from: tuple[str, ...] = key(NETWORKS, ())
    #: Whether a load balancer in front ends TLS and checks the clients' certificates.
    tls_offloaded: bool = key(values.boolean, False)
    tls: ServerTlsConfig | None = section(ServerTlsConfig, optional=True)


@dataclass(frozen=True, slots=True)
class Limits:
    """The server's resource limits. docs/reference/limits.md says what happens when each is reached."""

    frame_bytes: int = key(values.integer(1024, MAX_FRAME_BYTES, "bytes"), 1_048_575, proxy=OnProxy.CAPPED)
    connections_per_address: int = key(values.integer(1, INT32_MAX, "connections", zero="no limit"), 60)
    connections: int = key(values.integer(1, INT32_MAX, "connections", zero="no limit"), 12_000)
    sessions: int = key(values.integer(1, INT32_MAX, "sessions"), 100_000, proxy=OnProxy.INHERITED)
    new_sessions_waiting: int = key(values.integer(1, INT32_MAX, "connections"), 10_000)
    session_timeout_min_ms: int = key(values.integer(1, INT32_MAX, "ms", zero="two ticks"), 0, proxy=OnProxy.INHERITED)
    session_timeout_max_ms: int = key(
        values.integer(1, INT32_MAX, "ms", zero="twenty ticks"), 0, proxy=OnProxy.INHERITED
    )
    handshake_timeout_ms: int = key(values.integer(100, HOUR_MS, "ms"), 10_000)
    watches_per_session: int = key(values.integer(1, INT32_MAX, "watches"), 500_000, proxy=OnProxy.INHERITED)
    watch_bytes_per_session: int = key(values.integer(1024, INT32_MAX, "bytes"), 64 * MIB, proxy=OnProxy.INHERITED)
    identity_bytes_per_connection: int = key(values.integer(1024, INT32_MAX, "bytes"), 8192, proxy=OnProxy.CAPPED)
    multi_read_bytes: int = key(values.integer(65_536, INT32_MAX, "bytes"), 32 * MIB, proxy=OnProxy.INHERITED)
    outstanding_per_connection: int = key(values.integer(1, INT32_MAX, "requests"), 1_000)
    outstanding: int = key(values.integer(1, INT32_MAX, "requests"), 20_000)
    expiry_hold_ms: int = key(values.integer(0, 45_000, "ms"), 45_000, proxy=OnProxy.IGNORED)
    outstanding_bytes_per_connection: int = key(values.integer(65_536, INT32_MAX, "bytes"), 4 * MIB)
    outstanding_bytes: int = key(values.integer(65_536, INT32_MAX, "bytes"), 64 * MIB)
    queued_bytes_per_connection: int = key(values.integer(65_536, INT32_MAX, "bytes"), 4 * MIB)
    children_bytes: int = key(values.integer(1024, INT32_MAX, "bytes"), 32 * MIB, proxy=OnProxy.IGNORED)
    keyspace_bytes: int | None = key(
        values.integer(4096, 1024 * 1024 * MIB, "bytes", zero="no limit"), None, proxy=OnProxy.IGNORED
    )
    #: The server's memory limit. None detects it from the system.
    memory_bytes: int | None = key(values.integer(MIB, 1 << 50, "bytes", zero="no limit"), None)
    client_memory_bytes: int = key(values.integer(MIB, 1 << 50, "bytes", zero="a part of the memory"), 0)
    acl_entries: int = key(values.integer(1, INT32_MAX, "entries"), 1_000, proxy=OnProxy.IGNORED)
    unread_bytes: int = key(values.integer(MIB, 1024 * 1024 * MIB, "bytes"), 256 * MIB)
    api_connections: int = key(values.integer(1, INT32_MAX, "connections"), 12_000)
    api_connections_per_address: int = key(values.integer(1, INT32_MAX, "connections", zero="no limit"), 250)
    api_unread_bytes: int = key(values.integer(MIB, 1024 * 1024 * MIB, "bytes"), 256 * MIB)


@dataclass(frozen=True, slots=True)
class TreeConfig:
    """Settings of the znode tree: the sweep of container and TTL znodes, and switches for optional features."""

    sweep_interval_ms: int = key(values.integer(10, 24 * HOUR_MS, "ms"), 60_000)
    ttl_nodes: bool = key(values.boolean, True)
    enforce_quota: bool = key(values.boolean, True)
    reconfig: bool = key(values.boolean, False)


@dataclass(frozen=True, slots=True)
class WordsConfig:
    """The four-letter words that are answered; `*` stands for all."""

    allow: tuple[str, ...] = key(
        values.list_of(values.word, '["ruok", "mntr"]'), HARMLESS_WORDS, proxy=OnProxy.INHERITED
    )
    #: ZooKeeper's readonlymode.enabled: without a quorum, `srvr`, `stat` and `mntr` report read-only mode.
    read_only_mode: bool = key(values.boolean, False, proxy=OnProxy.INHERITED)


@dataclass(frozen=True, slots=True)
class LogConfig:
    """Settings of the write-ahead log. A checkpoint is due after an interval or a byte count, whichever is first."""

    #: A directory for the log, on a disk of its own; None: the data directory.
    dir: str | None = key(values.directory, None)
    segment_bytes: int = key(values.integer(65_536, 1024 * MIB, "bytes"), 16 * MIB)
    checkpoint_interval_ms: int = key(values.integer(10, 24 * HOUR_MS, "ms"), 5_000)
    checkpoint_bytes: int = key(values.integer(65_536, 4096 * MIB, "bytes"), 16 * MIB)


@dataclass(frozen=True, slots=True)
class LoggingConfig:
    """Settings of diagnostic logging: level, format, and the thresholds for logging a slow fsync or request."""

    level: str = key(values.log_level, "info")
    format: str = key(values.choice("text", "json"), "text")
    slow_fsync_ms: int = key(values.integer(1, HOUR_MS, "ms", zero="never"), 250)
    slow_request_ms: int = key(values.integer(1, HOUR_MS, "ms", zero="never"), 1_000)


@dataclass(frozen=True, slots=True)
class HistoryConfig:
    """Retention of the change history: changes are kept for `retention_ms`, up to a total size of `bytes`."""

    retention_ms: int = key(values.integer(1_000, 7 * 24 * HOUR_MS, "ms"), 7 * 24 * HOUR_MS)
    bytes: int = key(values.integer(MIB, 4096 * MIB, "bytes"), 256 * MIB)


@dataclass(frozen=True, slots=True)
class MemberConfig:
    """A member of the cluster: its peer and client addresses, and whether it votes."""

    peer: str = key(values.address)
    #: The address published to clients; empty to publish none.
    client: str = key(values.optional_address, "")
    role: str = key(values.choice("voter", "learner"), "voter")
    #: Zone and priority are not in the replicated membership: each member reports its own values to its peers.
    zone: str = key(values.zone, "")
    priority: int = key(values.integer(0, 255, ""), DEFAULT_PRIORITY)


def _read_members(value: object, key: str, problems: list[Problem]) -> dict[int, MemberConfig | None] | None:
    expected = f"tables [{key}.1], [{key}.2] and so on"
    members = values.table_of(partial(read_section, MemberConfig), expected)(value, key, problems) or {}
    invalid = [name for name in members if not (re.fullmatch("0|[1-9][0-9]{0,2}", name) and int(name) <= 254)]
    problems.extend(wrong(f"{key}.{name}", shown(name), "a number from 0 to 254") for name in invalid)
    return {int(name): member for name, member in sorted(members.items()) if name not in invalid}


@dataclass(frozen=True, slots=True)
class ClusterConfig:
    """The `[cluster]` table: members by number, peer security and Raft tuning. No members means standalone."""

    members: Mapping[int, MemberConfig] = key(_read_members, default_factory=dict)
    #: The endpoint of this member's peer listener. None derives it from the member's own `peer` address.
    listen: str | None = key(values.optional_endpoint, None, proxy=OnProxy.IGNORED)
    #: ZooKeeper's dynamic configuration file, if any. It is rewritten when the membership changes.
    dynamic_file: str | None = key(values.file_path, None, proxy=OnProxy.IGNORED)
    secret_file: str | None = key(values.secret_file, None)
    #: The members' shared secret, instead of `secret_file`. A zoo.cfg with quorum SASL derives it from the JAAS logins.
    secret: str | None = key(values.secret, None, repr=False)
    tls: CellTlsConfig | None = section(CellTlsConfig, optional=True)
    heartbeat_ms: int = key(values.integer(1, 60_000, "ms"), 100, proxy=OnProxy.INHERITED)
    election_ms: int = key(values.integer(4, 600_000, "ms"), 1_000, proxy=OnProxy.INHERITED)
    snapshot_bytes_per_second: int = key(
        values.integer(65_536, INT32_MAX, "bytes", zero="no cap"), 0, proxy=OnProxy.IGNORED
    )
    log_tail_bytes: int = key(values.integer(65_536, 4096 * MIB, "bytes"), 32 * MIB, proxy=OnProxy.IGNORED)
    #: Whether this member, while it leads, replaces a member that comes back without its data.
    auto_replace: bool = key(values.boolean, True, proxy=OnProxy.IGNORED)

    @property
    def authenticates(self) -> bool:
        """Whether every peer must prove a secret or present a certificate."""
        return bool(self.secret_file or self.secret or (self.tls and self.tls.authenticates))


@dataclass(frozen=True, slots=True)
class ProxyConfig:
    """The `[proxy]` table: a proxy's upstream servers, and how any server serves the proxies that connect to it."""

    #: The peer addresses of members, or the `listen` addresses of standalone servers or proxies. Set only on a proxy.
    upstream: tuple[str, ...] = key(values.list_of(values.address, '["zk1.example.org:2888"]'), ())
    #: The proxy's name. None uses the host name and the client port.
    name: str | None = key(values.text, None)
    zone: str = key(values.zone, "")
    max_lag_ms: int = key(values.integer(100, HOUR_MS, "ms"), 5_000)
    #: A listener only for downstream proxies. A cluster member also accepts proxies on its peer port.
    listen: str | None = key(values.optional_endpoint, None)
    #: The secret with which proxies authenticate instead of the cluster's, so that they cannot impersonate members.
    secret_file: str | None = key(values.secret_file, None)
    #: The allowed proxy hosts: with `[cluster.tls]`, a proxy's certificate must name one of them, or a member's host.
    #: If the list is empty, names are checked only if those of incoming members are.
    hosts: tuple[str, ...] = key(values.list_of(values.host_name, '["proxy.example.org"]'), ())
    backlog_bytes: int = key(values.integer(65_536, 4096 * MIB, "bytes"), 32 * MIB)
    #: Instead of `upstream`: several clusters by name. `routes` and `default_cell` pick the cell for a connection.
    cells: Mapping[str, FollowedCell] = key(read_cells, default_factory=dict)
    default_cell: str | None = key(values.text, None)
    routes: tuple[RouteConfig, ...] = key(read_routes, ())


@dataclass(frozen=True, slots=True)
class BackupConfig:
    """Scheduled backups, which the leader takes. Without recipients they are not encrypted."""

    destination: str = key(values.backup_destination)
    interval_ms: int = key(values.integer(1_000, 31 * 24 * HOUR_MS, "ms"), HOUR_MS)
    keep: int = key(values.integer(1, 100_000, "backups"), 24)
    age_recipients: tuple[str, ...] = key(values.list_of(values.age_recipient, '["age1..."]'), ())
    s3_endpoint: str | None = key(values.http_url, None)
    s3_region: str | None = key(values.text, None)


@dataclass(frozen=True, slots=True)
class MigrateConfig:
    """Settings of a live migration: a cluster bootstrapped with them follows the ZooKeeper ensemble of `zoo_cfg`."""

    zoo_cfg: str = key(values.file_path)
    #: Client addresses of ZooKeeper servers that `zoo_cfg` does not list. The cutover checks that they are closed.
    client_addresses: tuple[str, ...] = key(values.list_of(values.address, '["zk1.example.org:2181"]'), ())
    #: Set by `znoded migrate run`: ZooKeeper keeps the client ports and the metrics port until the handover.
    in_place: bool = key(values.boolean, False)


@dataclass(frozen=True, slots=True)
class Config:
    """The complete configuration of a member or proxy."""

    member: int = key(values.integer(0, 254, ""), 1, proxy=OnProxy.IGNORED)
    data_dir: str = key(values.directory, default_factory=lambda: os.path.abspath("znoded-data"), proxy=OnProxy.IGNORED)
    #: Whether the relative paths in a file start at its directory, and not at the working directory.
    paths_relative_to_file: bool = key(values.boolean, False)
    tick_ms: int = key(values.integer(1, HOUR_MS, "ms"), 2_000, proxy=OnProxy.INHERITED)
    #: Whether to wait briefly for larger batches under load, and to run with SCHED_BATCH.
    batch_delays: bool = key(values.boolean, True)
    #: The cap on the feature level, so that an upgrade can be rolled back. It cannot be 1, which has another format.
    hold_feature_level: int = key(values.integer(2, 255, "", zero="no hold"), 0, proxy=OnProxy.IGNORED)
    client: ClientConfig = section(ClientConfig)
    auth: AuthConfig = section(AuthConfig)
    audit: AuditConfig = section(AuditConfig)
    admin: AdminConfig = section(AdminConfig)
    metrics: MetricsConfig = section(MetricsConfig)
    api: ApiConfig = section(ApiConfig)
    limits: Limits = section(Limits)
    tree: TreeConfig = section(TreeConfig, proxy=OnProxy.IGNORED)
    words: WordsConfig = section(WordsConfig)
    log: LogConfig = section(LogConfig, proxy=OnProxy.IGNORED)
    logging: LoggingConfig = section(LoggingConfig)
    history: HistoryConfig = section(HistoryConfig)
    cluster: ClusterConfig = section(ClusterConfig)
    proxy: ProxyConfig = section(ProxyConfig)
    backup: BackupConfig | None = section(BackupConfig, optional=True, proxy=OnProxy.IGNORED)
    migrate: MigrateConfig | None = section(MigrateConfig, optional=True, proxy=OnProxy.IGNORED)

    @property
    def is_proxy(self) -> bool:
        """Whether this is the configuration of a proxy."""
        return bool(self.proxy.upstream or self.proxy.cells)

    @property
    def members_ports(self) -> PortAccess:
        """At a proxy that has met its cluster, whom the members' client ports admit."""
        return OPEN

    @property
    def members_cas(self) -> tuple[str, ...]:
        """At a proxy that has met its cluster, the CAs whose clients the members accept, as PEM."""
        return ()

    @property
    def zone(self) -> str:
        """The zone of this member or proxy; empty if it has none."""
        if self.is_proxy:
            return self.proxy.zone
        return self.cluster.members[self.member].zone if self.cluster.members else ""

    @property
    def priority(self) -> int:
        """This member's leader priority. The healthy member with the highest priority becomes the leader."""
        return self.cluster.members[self.member].priority if self.cluster.members else DEFAULT_PRIORITY

    @property
    def session_timeout_min_ms(self) -> int:
        """The minimum session timeout granted to a client; two ticks by default."""
        return self.limits.session_timeout_min_ms or 2 * self.tick_ms

    @property
    def session_timeout_max_ms(self) -> int:
        """The maximum session timeout granted to a client; twenty ticks by default."""
        return self.limits.session_timeout_max_ms or 20 * self.tick_ms

    @property
    def tls_tables(self) -> dict[str, ServerTlsConfig | CellTlsConfig]:
        """The configured TLS tables, by the name of their listener, such as "client" or "cluster"."""
        tables = {each.name: getattr(getattr(self, each.name), "tls", None) for each in fields(self)}
        return {name: table for name, table in tables.items() if table is not None}

    @property
    def all_tls_tables(self) -> list[ServerTlsConfig | CellTlsConfig]:
        """The TLS sections of the configuration: those of all listeners, and of each cluster behind a proxy."""
        return [*self.tls_tables.values(), *(cell.tls for cell in self.proxy.cells.values() if cell.tls)]

    @property
    def knows_x509(self) -> bool:
        """Whether a client can get an x509 identity."""
        return any(table is not None and table.client_ca is not None for table in (self.client.tls, self.api.tls))

    @property
    def peer_listen(self) -> str:
        """The peer listener's endpoint. By default it binds the `peer` host if that is an IP address, else all."""
        if self.cluster.listen:
            return self.cluster.listen
        host, port = Address.parse(self.cluster.members[self.member].peer)
        return endpoint_at(str(port), host if is_ip_address(host) else "")  # a DNS name may not be a local address
