"""The records in which a worker process reports its clients to its parent, which shows the combined status."""

from __future__ import annotations

from typing import NamedTuple

from znoded.common.metrics.metric import Metric
from znoded.common.word_traits import WORDS
from znoded.net.tls.deadlines import Deadline
from znoded.status.load.namespaces import Usage
from znoded.status.stats import RequestStats

#: The query sent to the workers for each four-letter word about clients.
QUERIES = {name.encode(): word.worker_query for name, word in WORDS.items() if word.worker_query}
#: The most watched paths that a worker sends for deduplication, which bounds the cost of the unauthenticated `wchs`. If
#: a worker has more, a path that another process also watches is counted twice.
MAX_COMPARED_PATHS = 10_000


class LiveRow(NamedTuple):
    """A copy of a session's last contact time. Implements `LiveView`."""

    contact_ms: int


class ConnectionRow(NamedTuple):
    """A `ConnectionView` copied from a worker. Its times stay valid, since processes share the monotonic clock."""

    host: str
    port: int
    session_id: int
    live: LiveRow | None
    timeout_ms: int
    is_reading: bool
    is_blocked: bool
    pending: range
    accepted_ms: int
    stats: RequestStats
    last_op: int
    last_xid: int
    last_zxid: int
    is_secure: bool


class Watcher(NamedTuple):
    """One client's data watches: its session id and, only for `wchc` and `wchp`, the paths that it watches."""

    session_id: int
    paths: list[bytes]


class Lists(NamedTuple):
    """The connections and watches that a worker lists for a four-letter word.

    `paths` has the watched paths. If there are too many to send, it is empty and `uncompared_count` is their number.
    """

    connections: list[ConnectionRow]
    watchers: list[Watcher]
    paths: list[bytes]
    uncompared_count: int


class Report(NamedTuple):
    """A worker's client counts and metrics for one server, as sent to its parent."""

    connection_count: int
    data_watch_count: int
    child_watch_count: int
    stats: RequestStats
    #: The metrics that are summed over the workers (`SUM`).
    metrics: list[Metric]
    #: The reads since the last report.
    namespaces: dict[bytes, Usage]
    deadlines: list[Deadline]
