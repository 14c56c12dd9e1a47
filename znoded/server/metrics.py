"""Collects the metrics that members and proxies have in common.

Metrics need no login, so their labels name only top-level znodes that an anonymous client could list.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import fields
from typing import Any

from znoded.access.requirements import requirements
from znoded.common.metrics.metric import PARENT, SUM, Metric, counter, durations, gauge
from znoded.config import Limits
from znoded.config.fields import OnProxy, declared_as
from znoded.net.backlog import Backlog
from znoded.net.reactor.batch_policy import BatchPolicy
from znoded.server.admission import Admission
from znoded.server.handshake import Handshake
from znoded.server.monitors.alarms import Alarms
from znoded.server.requests.read_coalescing import ReadCoalescer
from znoded.server.requests.read_gate import ReadGate
from znoded.server.sessions.hold import ExpiryHold
from znoded.server.sessions.leases import Leases
from znoded.server.sessions.live import SessionTracker
from znoded.server.sessions.resumes import Resumes
from znoded.server.state import ServerState
from znoded.status.server_status import node_count
from znoded.status.stats import ServerStats
from znoded.tree import memory
from znoded.tree.keyspace import NO_LIMIT
from znoded.tree.tree import Tree
from znoded.watches.table import Watches


def namespace_metrics(state: ServerState) -> Iterator[Metric]:
    """Return the load metrics per top-level znode. Labels show only names that are public anyway.

    Those are tenant names, and the other top-level names if a client without a login may list the root.
    """
    tree, config = state.tree, state.config
    may_list = not any(requirements(config)) and (config.auth.skip_acl or tree.may_read(b"/", tree.acls.get(b"/"), ()))
    tenants = tree.tenants.by_name if tree.tenants else {}
    return state.load.namespaces.metrics(lambda name: may_list or name in tenants)


#: The bytes of a stored znode that are not data: the Stat and the data's length.
NODE_OVERHEAD_BYTES = 72
#: The tree's data size is cached for this multiple of the time that computing it took.
CACHE_TIME_FACTOR = 100
#: The keys of `[limits]` that a client can run into. A session timeout out of range is negotiated, not refused.
COUNTED_LIMITS = tuple(each.name for each in fields(Limits) if not each.name.startswith("session_timeout_"))
#: The limits that the tree enforces. The parent process applies every write, so its counts include its workers'
#: clients.
TREE_LIMITS = frozenset(declared_as(Limits, OnProxy.IGNORED)) | {"memory_bytes"}


def request_metrics(stats: ServerStats, watches: Watches[Any]) -> Iterator[Metric]:
    """Yield the metrics of traffic, watches and logins."""
    yield counter("bytes_received_count", stats.received_bytes, "bytes", "Received from clients", SUM)
    yield counter(
        "connection_drop_count", stats.dropped_count, "connections", "Ended by the client or the network", SUM
    )
    yield gauge("watch_count", watches.data_count + watches.children_count, "watches", "Data and child watches", SUM)
    yield durations("watch_delivery_delay_seconds", stats.watch_delays, "From a write to its notifications", SUM)
    yield counter("auth_failed_count", stats.auth_failures, "requests", "Failed auth requests and SASL exchanges", SUM)
    checks, text = stats.ensemble_checks, "Auth requests of the scheme ensemble"
    yield counter("ensemble_auth_success", checks["success"], "requests", text, SUM)
    yield counter("ensemble_auth_skip", checks["skip"], "requests", text, SUM)
    yield counter("ensemble_auth_fail", checks["fail"], "requests", text, SUM)


def connection_metrics(admission: Admission, limit_hits: Mapping[str, int]) -> Iterator[Metric]:
    """Yield the metrics of connections, and the number of hits of each limit."""
    yield gauge("num_alive_connections", len(admission), "connections", "Open client connections", SUM)
    yield gauge("connection_drop_probability", 0.0, "", "Always 0: connections are not dropped at random", PARENT)
    yield counter("connection_rejected", admission.rejected, "connections", "Refused by a limit", SUM)
    yield counter("sessionless_connections_expired", admission.overstayed_count, "connections", "No handshake", SUM)
    hits = {**limit_hits, **admission.rejected_by}
    for limit in COUNTED_LIMITS:
        workers = PARENT if limit in TREE_LIMITS else SUM
        yield counter("limit_hits", hits.get(limit, 0), "hits", "A client reached a limit", workers, limit=limit)


def handshake_metrics(handshake: Handshake, resumes: Resumes) -> Iterator[Metric]:
    """Yield the metrics of connect requests, and of clients that wait to open or resume a session."""
    yield counter("connection_request_count", handshake.request_count, "requests", "Connect requests", SUM)
    yield counter("connection_revalidate_count", handshake.revalidate_count, "requests", "Session resumptions", SUM)
    text = "Session resumptions at other servers, counted by the leader"
    yield counter("revalidate_count", handshake.remote_resume_count, "requests", text, PARENT)
    text = "Refused because the client saw a higher zxid"
    yield counter("connection_refused_zxid_ahead", handshake.zxid_ahead_count, "connections", text, SUM)
    yield gauge("resumes_waiting", len(resumes), "connections", "Clients that wait for a session that they had", SUM)
    # Every process notices a storm, so a sum would count it several times.
    yield counter("reconnect_storms", resumes.storm_count, "storms", "Very many clients resumed at once", PARENT)
    queue = handshake.new_sessions
    yield gauge("new_sessions_waiting", len(queue), "connections", "Clients in the queue for a new session", SUM)
    yield counter("new_sessions_delayed", queue.delayed_count, "connections", "Clients that joined that queue", SUM)


def backlog_metrics(backlog: Backlog, hold: ExpiryHold) -> Iterator[Metric]:
    """Yield the metrics of the queue of TLS handshakes, and of the expiries that the leader holds back for backlogs."""
    yield gauge("tls_handshakes_waiting", backlog.handshake_count, "connections", "In the queue for a handshake", SUM)
    yield counter("tls_handshakes_abandoned", backlog.abandoned_count, "connections", "Ended in that queue", SUM)
    yield gauge("sessions_held", len(hold), "sessions", "Timed out, but kept because of a backlog", PARENT)
    yield counter("session_expiries_held", hold.total_count, "sessions", "Expiries held back for a backlog", PARENT)


def session_metrics(sessions: SessionTracker, leases: Leases) -> Iterator[Metric]:
    """Yield the counts of live and expired sessions, and of clients disconnected for lack of leader contact."""
    yield gauge("global_sessions", len(sessions), "sessions", "Live sessions of the whole cluster", PARENT)
    yield gauge("local_sessions", 0, "", "Always 0: there are no local sessions", PARENT)
    yield counter("session_leases_lapsed", leases.lapsed_count, "connections", "Closed for a lapsed lease", SUM)
    yield counter("stale_sessions_expired", sessions.expired_count, "sessions", "Expired by this member", PARENT)


def batching_metrics(gate: ReadGate | None, coalescer: ReadCoalescer, policy: BatchPolicy | None) -> Iterator[Metric]:
    """Yield how long the server has delayed requests in order to batch them, and whether it runs with SCHED_BATCH."""
    yield batch_delay("read", gate.delay.total_s if gate else 0.0)
    yield batch_delay("poll", coalescer.slept_s)
    is_on = policy is not None and policy.is_on
    yield gauge("sched_batch", int(is_on), "", "1 while the process has switched to SCHED_BATCH", PARENT)


def batch_delay(kind: str, total_s: float) -> Metric:
    """Return the metric of the time spent waiting to batch more requests. `kind` labels the place, such as "read"."""
    return counter(
        "batch_delay_seconds", total_s, "seconds", "Time spent waiting for larger batches", PARENT, kind=kind
    )


def digest_metrics(index: int, value: int) -> Iterator[Metric]:
    """Yield the latest state digest and its log index. The digest is cut to 48 bits to fit a Prometheus float."""
    yield gauge("state_digest", value % (1 << 48), "", "Low 48 bits of the latest digest of the state", PARENT)
    yield gauge("state_digest_index", index, "", "The log index of that digest", PARENT)


def alarm_metrics(alarms: Alarms) -> Iterator[Metric]:
    """Yield the number of divergence alarms that no operator has cleared."""
    yield gauge("divergence_alarms", len(alarms.raised), "alarms", "Processes found with a different state", PARENT)


class TreeMetrics:
    """Collects the metrics of the size of the tree and of its history."""

    def __init__(self, tree: Tree, monotonic_ms: Callable[[], int]) -> None:
        self._tree = tree
        self._monotonic_ms = monotonic_ms
        self._data_bytes = 0
        self._data_bytes_good_until_ms = 0

    def collect(self) -> Iterator[Metric]:
        tree = self._tree
        yield gauge("znode_count", node_count(tree), "znodes", "With the root counted twice, as in ZooKeeper", PARENT)
        ephemerals = sum(len(session.ephemerals or ()) for session in tree.sessions.values())
        yield gauge("ephemerals_count", ephemerals, "znodes", "Ephemeral znodes", PARENT)
        yield gauge("approximate_data_size", self.data_bytes, "bytes", "Size of all paths and data", PARENT)
        limit_bytes = 0 if tree.keyspace_limit_bytes == NO_LIMIT else tree.keyspace_limit_bytes
        yield gauge("keyspace_bytes", tree.keyspace_bytes, "bytes", "Size of the tree, as its limit counts it", PARENT)
        yield gauge("keyspace_limit_bytes", limit_bytes, "bytes", "limits.keyspace_bytes in force; 0 for none", PARENT)
        yield counter("keyspace_refusals", tree.keyspace_refusals, "writes", "Refused for that limit", PARENT)
        limit_bytes = tree.memory_limit_bytes if tree.voter_memory else 0
        yield gauge("tree_memory_bytes", memory.estimate(tree), "bytes", "Estimated memory of the tree", PARENT)
        yield gauge("tree_memory_limit_bytes", limit_bytes, "bytes", "What the smallest voter has for it", PARENT)
        yield gauge("tree_memory_limit_member", memory.smallest_voter(tree), "", "That voter; -1 for none", PARENT)
        yield gauge("feature_level", int(tree.level), "", "The feature level of the cluster", PARENT)
        yield gauge("history_bytes", tree.history.log.size_bytes, "bytes", "Size of the history", PARENT)
        yield gauge("history_oldest_revision", tree.history.oldest, "revision", "The oldest that can be read", PARENT)
        yield gauge("history_limit_bytes", tree.options.history_bytes, "bytes", "history.bytes in force", PARENT)
        if since_ms := tree.history.log.dropped_time_ms or tree.time_ms:
            text = "The time back to which the history reaches"
            yield gauge("history_oldest_timestamp_seconds", -(-since_ms // 1000), "seconds since 1970", text, PARENT)

    @property
    def data_bytes(self) -> int:
        """The total size of all paths and data. It is cached, since it takes a full scan and anyone can request it."""
        began_ms = self._monotonic_ms()
        if began_ms >= self._data_bytes_good_until_ms:
            nodes = self._tree.nodes
            sizes_bytes = sum(map(len, nodes)) + sum(map(len, nodes.values()))
            self._data_bytes = sizes_bytes - NODE_OVERHEAD_BYTES * len(nodes)
            took_ms = self._monotonic_ms() - began_ms
            self._data_bytes_good_until_ms = began_ms + CACHE_TIME_FACTOR * took_ms
        return self._data_bytes
