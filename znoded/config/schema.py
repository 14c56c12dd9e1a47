"""Every key of the configuration, with its type, range and default.

docs/reference/configuration.md and limits.md list them.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, fields

from znoded.common.addresses import Address, endpoint_at, is_ip_address
from znoded.common.login_schemes import REQUIRABLE
from znoded.config import values
from znoded.config.cell_tables import FollowedCell, RouteConfig, read_cells, read_routes
from znoded.config.fields import OnProxy, key, name_in_files, section, section_reader
from znoded.config.kerberos import KerberosConfig
from znoded.config.tls_tables import CellTlsConfig, ServerTlsConfig, TlsConfig
from znoded.config.values import Problem, shown, wrong

HARMLESS_WORDS = ("ruok", "srvr", "stat", "mntr", "conf", "envi", "isro", "cons", "wchs", "dirs")
ADMIN_SCHEMES = ("digest", "sasl", "kerberos", "x509", "token")

MIB = 1 << 20
FRAME_BYTES_MOST = 64 * MIB
WORKERS_MOST = 64
HOUR_MS = 3_600_000
INT32_MAX = (1 << 31) - 1
#: The least time without a leader before an election; fewer heartbeats, and a late one would cause it.
ELECTION_HEARTBEATS = 4
#: A command has to fit into a frame of 16 MiB between members, with a batch of others.
CELL_COMMAND_BYTES_MOST = 14 * MIB
#: Above 0, so that one member alone can be ranked up or down.
DEFAULT_PRIORITY = 100
NETWORKS = values.list_of(values.network, '["192.0.2.7", "10.0.0.0/24"]')


@dataclass(frozen=True, slots=True)
class ClientConfig:
    """Where clients connect, and how their reads are answered."""

    listen: tuple[str, ...] = key(values.list_of(values.endpoint, '["127.0.0.1:2181"]'), ("tcp:2181",))
    reads: str = key(values.choice("linearizable", "serializable"), "linearizable", proxy=OnProxy.INHERITED)
    #: The load balancers whose connections begin with a PROXY header.
    proxy_protocol_from: tuple[str, ...] = key(NETWORKS, ())
    #: Over this time a stop closes the connections of ZooKeeper clients and of the HTTP API.
    drain_ms: int = key(values.integer(1, HOUR_MS, "ms", zero="all at once"), 0)
    #: Further processes that serve the connections of these listeners.
    workers: int = key(values.integer(1, WORKERS_MOST, "", zero="none"), 0)
    tls: TlsConfig | None = section(TlsConfig, optional=True)

    @property
    def tls_listen(self) -> tuple[str, ...]:
        """The listeners for TLS, if there are any."""
        return self.tls.listen if self.tls else ()


@dataclass(frozen=True, slots=True)
class AuthConfig:
    """Who may be whom. `super_digest` is ZooKeeper's superDigest; `sasl_users` are for SASL DIGEST-MD5."""

    super_digest: str | None = key(values.super_digest, None, repr=False, proxy=OnProxy.INHERITED)
    sasl_users: Mapping[str, str] = key(
        values.table_of(values.password, 'a table of user = "password"'), default_factory=dict, repr=False
    )
    #: ZooKeeper's skipACL: every client passes every ACL.
    skip_acl: bool = key(values.boolean, False, proxy=OnProxy.INHERITED)
    #: The names that a client may give in the auth scheme `ensemble`; none: any.
    ensemble_names: tuple[str, ...] = key(values.list_of(values.text, '["production"]'), (), proxy=OnProxy.INHERITED)
    #: ZooKeeper's enforce.auth: a client needs an identity of one of these schemes; none: it needs none.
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
    """ZooKeeper's audit log: a line for each write of this member's clients."""

    enabled: bool = key(values.boolean, False, proxy=OnProxy.INHERITED)
    #: None: the lines go to the member's log.
    file: str | None = key(values.file_path, None)


@dataclass(frozen=True, slots=True)
class AdminConfig:
    """The HTTP listener for health, metrics and commands; None: there is none."""

    listen: str | None = key(values.optional_endpoint, "tcp:8080:interface=127.0.0.1")
    #: The schemes of which every request but a health probe needs a login; none: it needs none.
    require: tuple[str, ...] = key(values.list_of(values.choice(*ADMIN_SCHEMES), '["sasl", "token"]'), ())
    #: Who may log in with `digest` beside the user of `auth.super_digest`, each in the same form.
    digest_users: tuple[str, ...] = key(values.list_of(values.super_digest, '["user:base64"]'), (), repr=False)
    #: Further names by which browsers and tools call this listener.
    hosts: tuple[str, ...] = key(values.list_of(values.host_name, '["zk1.example.org"]'), ())
    #: Whether the member starts without this listener if it cannot be opened.
    optional: bool = key(values.boolean, False)
    #: Whether the web page may create, change and delete znodes, with the rights of its viewer.
    edit: bool = key(values.boolean, False)
    tls: ServerTlsConfig | None = section(ServerTlsConfig, optional=True)


@dataclass(frozen=True, slots=True)
class MetricsConfig:
    """An HTTP listener for Prometheus metrics alone, as ZooKeeper's metrics provider has; None: there is none."""

    listen: str | None = key(values.optional_endpoint, None)
    tls: ServerTlsConfig | None = section(ServerTlsConfig, optional=True)


@dataclass(frozen=True, slots=True)
class ApiConfig:
    """The HTTP listener for the HTTP API; None: there is none. `hosts` are the names by which clients call it."""

    listen: str | None = key(values.optional_endpoint, None)
    hosts: tuple[str, ...] = key(values.list_of(values.host_name, '["znoded.example.org"]'), ())
    proxy_protocol_from: tuple[str, ...] = key(NETWORKS, ())
    tls: ServerTlsConfig | None = section(ServerTlsConfig, optional=True)


@dataclass(frozen=True, slots=True)
class Limits:
    """All limits. docs/reference/limits.md has what happens at each."""

    frame_bytes: int = key(values.integer(1024, FRAME_BYTES_MOST, "bytes"), 1_048_575, proxy=OnProxy.CAPPED)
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
    outstanding_bytes_per_connection: int = key(values.integer(65_536, INT32_MAX, "bytes"), 4 * MIB)
    outstanding_bytes: int = key(values.integer(65_536, INT32_MAX, "bytes"), 64 * MIB)
    queued_bytes_per_connection: int = key(values.integer(65_536, INT32_MAX, "bytes"), 4 * MIB)
    children_bytes: int = key(values.integer(1024, INT32_MAX, "bytes"), 32 * MIB, proxy=OnProxy.IGNORED)
    keyspace_bytes: int | None = key(
        values.integer(4096, 1024 * 1024 * MIB, "bytes", zero="no limit"), None, proxy=OnProxy.IGNORED
    )
    #: None: what the system says.
    memory_bytes: int | None = key(values.integer(MIB, 1 << 50, "bytes", zero="no limit"), None)
    client_memory_bytes: int = key(values.integer(MIB, 1 << 50, "bytes", zero="a part of the memory"), 0)
    acl_entries: int = key(values.integer(1, INT32_MAX, "entries"), 1_000, proxy=OnProxy.IGNORED)
    unread_bytes: int = key(values.integer(MIB, 1024 * 1024 * MIB, "bytes"), 256 * MIB)
    api_connections: int = key(values.integer(1, INT32_MAX, "connections"), 12_000)
    api_connections_per_address: int = key(values.integer(1, INT32_MAX, "connections", zero="no limit"), 250)
    api_unread_bytes: int = key(values.integer(MIB, 1024 * 1024 * MIB, "bytes"), 256 * MIB)


@dataclass(frozen=True, slots=True)
class TreeConfig:
    """What the tree does by itself and what it refuses."""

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
    """The log on disk, and the checkpoint behind it: due after the interval or the bytes, whichever is first."""

    #: A directory for the log, on a disk of its own; None: the data directory.
    dir: str | None = key(values.directory, None)
    segment_bytes: int = key(values.integer(65_536, 1024 * MIB, "bytes"), 16 * MIB)
    checkpoint_interval_ms: int = key(values.integer(10, 24 * HOUR_MS, "ms"), 5_000)
    checkpoint_bytes: int = key(values.integer(65_536, 4096 * MIB, "bytes"), 16 * MIB)


@dataclass(frozen=True, slots=True)
class LoggingConfig:
    """The log for operators: its level and format, and from which duration on an operation is logged as slow."""

    level: str = key(values.log_level, "info")
    format: str = key(values.choice("text", "json"), "text")
    slow_fsync_ms: int = key(values.integer(1, HOUR_MS, "ms", zero="never"), 250)
    slow_request_ms: int = key(values.integer(1, HOUR_MS, "ms", zero="never"), 1_000)


@dataclass(frozen=True, slots=True)
class HistoryConfig:
    """How much of the history is kept: for so long, unless it takes more than so many bytes."""

    retention_ms: int = key(values.integer(1_000, 7 * 24 * HOUR_MS, "ms"), HOUR_MS)
    bytes: int = key(values.integer(MIB, 4096 * MIB, "bytes"), 256 * MIB)


@dataclass(frozen=True, slots=True)
class MemberConfig:
    """A member of the cell: where its peers and its clients reach it, and whether it votes."""

    peer: str = key(values.address)
    #: Empty: nobody is told where its clients reach it.
    client: str = key(values.optional_address, "")
    role: str = key(values.choice("voter", "learner"), "voter")
    #: These two are not part of the membership: each member reports those of its own entry to the others.
    zone: str = key(values.zone, "")
    priority: int = key(values.integer(0, 255, ""), DEFAULT_PRIORITY)


def _read_members(value: object, key: str, problems: list[Problem]) -> dict[int, MemberConfig | None] | None:
    expected = f"tables [{key}.1], [{key}.2] and so on"
    members = values.table_of(section_reader(MemberConfig), expected)(value, key, problems) or {}
    strange = [name for name in members if not (re.fullmatch("0|[1-9][0-9]{0,2}", name) and int(name) <= 254)]
    problems.extend(wrong(f"{key}.{name}", shown(name), "a number from 0 to 254") for name in strange)
    return {int(name): member for name, member in sorted(members.items()) if name not in strange}


@dataclass(frozen=True, slots=True)
class CellConfig:
    """The members of the cell, by number; none: this member stands alone. What they tell each other, and how."""

    members: Mapping[int, MemberConfig] = key(_read_members, default_factory=dict)
    #: Where this member listens for the others; None: at its own `peer`.
    listen: str | None = key(values.optional_endpoint, None, proxy=OnProxy.IGNORED)
    #: ZooKeeper's dynamic configuration file, which is rewritten when the membership changes; None: there is none.
    dynamic_file: str | None = key(values.file_path, None, proxy=OnProxy.IGNORED)
    secret_file: str | None = key(values.secret_file, None)
    #: In place of the file. A zoo.cfg with quorum SASL derives it from the JAAS logins.
    secret: str | None = key(values.secret, None, repr=False)
    tls: CellTlsConfig | None = section(CellTlsConfig, optional=True)
    heartbeat_ms: int = key(values.integer(1, 60_000, "ms"), 100, proxy=OnProxy.INHERITED)
    election_ms: int = key(values.integer(4, 600_000, "ms"), 1_000, proxy=OnProxy.INHERITED)
    snapshot_bytes_per_second: int = key(
        values.integer(65_536, INT32_MAX, "bytes", zero="no cap"), 0, proxy=OnProxy.IGNORED
    )
    log_tail_bytes: int = key(values.integer(65_536, 4096 * MIB, "bytes"), 32 * MIB, proxy=OnProxy.IGNORED)
    #: As the leader, replace a member that comes back without its data.
    auto_replace: bool = key(values.boolean, True, proxy=OnProxy.IGNORED)


@dataclass(frozen=True, slots=True)
class ProxyConfig:
    """What a proxy follows, and how a member or proxy feeds those that follow it."""

    #: Peer addresses of members, or where standalone servers and other proxies `listen`. Only a proxy has any.
    upstream: tuple[str, ...] = key(values.list_of(values.address, '["zk1.example.org:2888"]'), ())
    #: None: the host name and the client port.
    name: str | None = key(values.text, None)
    zone: str = key(values.zone, "")
    max_lag_ms: int = key(values.integer(100, HOUR_MS, "ms"), 5_000)
    #: A port for proxies alone. A member of a cluster takes them at its peer port too.
    listen: str | None = key(values.optional_endpoint, None)
    #: What proxies prove in place of the cell's secret, so that they cannot pass for members.
    secret_file: str | None = key(values.secret_file, None)
    #: Where peers are pinned, the certificate of a proxy names one of these, or the host of a member.
    hosts: tuple[str, ...] = key(values.list_of(values.host_name, '["proxy.example.org"]'), ())
    backlog_bytes: int = key(values.integer(65_536, 4096 * MIB, "bytes"), 32 * MIB)
    #: In place of `upstream`: several cells by name, and which of them a connection goes to.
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
    """A live migration: a cell that is founded with this table follows the ensemble of that zoo.cfg."""

    zoo_cfg: str = key(values.file_path)
    #: Client addresses of the old servers that the file does not give. The cutover checks that they are closed.
    client_addresses: tuple[str, ...] = key(values.list_of(values.address, '["zk1.example.org:2181"]'), ())
    #: Set by `znoded migrate run`: the client ports and the metrics port are ZooKeeper's until it hands them over.
    in_place: bool = key(values.boolean, False)


@dataclass(frozen=True, slots=True)
class Config:
    """Everything a member is told from outside."""

    member: int = key(values.integer(0, 254, ""), 1, proxy=OnProxy.IGNORED)
    data_dir: str = key(values.directory, default_factory=lambda: os.path.abspath("znoded-data"), proxy=OnProxy.IGNORED)
    #: Whether the relative paths in a file start at its directory, and not at the working directory.
    paths_relative_to_file: bool = key(values.boolean, False)
    tick_ms: int = key(values.integer(1, HOUR_MS, "ms"), 2_000, proxy=OnProxy.INHERITED)
    #: The short waits that make larger batches under load, and SCHED_BATCH.
    batch_delays: bool = key(values.boolean, True)
    #: The feature level does not rise above this, so that an upgrade can be rolled back. Level 1 has another format.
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
    cell: CellConfig = section(CellConfig, name="cluster")
    proxy: ProxyConfig = section(ProxyConfig)
    backup: BackupConfig | None = section(BackupConfig, optional=True, proxy=OnProxy.IGNORED)
    migrate: MigrateConfig | None = section(MigrateConfig, optional=True, proxy=OnProxy.IGNORED)

    @property
    def is_proxy(self) -> bool:
        """Whether this is the configuration of a proxy."""
        return bool(self.proxy.upstream or self.proxy.cells)

    @property
    def zone(self) -> str:
        """The zone of this member or proxy; empty if it has none."""
        if self.is_proxy:
            return self.proxy.zone
        return self.cell.members[self.member].zone if self.cell.members else ""

    @property
    def priority(self) -> int:
        """The priority of this member. Among fit members, the one with the highest leads."""
        return self.cell.members[self.member].priority if self.cell.members else DEFAULT_PRIORITY

    @property
    def session_timeout_min_ms(self) -> int:
        """The least session timeout a client is given: two ticks unless the limits say otherwise."""
        return self.limits.session_timeout_min_ms or 2 * self.tick_ms

    @property
    def session_timeout_max_ms(self) -> int:
        """The greatest session timeout a client is given: twenty ticks unless the limits say otherwise."""
        return self.limits.session_timeout_max_ms or 20 * self.tick_ms

    @property
    def tls_tables(self) -> dict[str, ServerTlsConfig | CellTlsConfig]:
        """Those that there are, by the name of their listener."""
        tables = {name_in_files(each): getattr(getattr(self, each.name), "tls", None) for each in fields(self)}
        return {name: table for name, table in tables.items() if table is not None}

    @property
    def all_tls_tables(self) -> list[ServerTlsConfig | CellTlsConfig]:
        """Those of the listeners, and of a proxy's cells."""
        return [*self.tls_tables.values(), *(cell.tls for cell in self.proxy.cells.values() if cell.tls)]

    @property
    def knows_x509(self) -> bool:
        """Whether a client can get an x509 identity."""
        return any(table is not None and table.client_ca is not None for table in (self.client.tls, self.api.tls))

    @property
    def peer_listen(self) -> str:
        """The endpoint at which this member of a cell listens for the others: on its own address if `peer` has one."""
        if self.cell.listen:
            return self.cell.listen
        host, port = Address.parse(self.cell.members[self.member].peer)
        return endpoint_at(str(port), host if is_ip_address(host) else "")
