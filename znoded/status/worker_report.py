"""A worker's report of its clients, from which its parent answers for all processes."""

from __future__ import annotations

from typing import NamedTuple

from znoded.metrics.metric import Metric
from znoded.net.tls.deadlines import Deadline
from znoded.status.load.namespaces import Usage
from znoded.status.stats import RequestStats

#: The words about clients, and the word that workers are asked for each. Those that need the same share a round.
QUESTIONS = {
    **dict.fromkeys((b"mntr", b"srvr"), "mntr"),
    **dict.fromkeys((b"cons", b"stat", b"dump"), "cons"),
    **dict.fromkeys((b"wchc", b"wchp"), "wchc"),
    **{word.encode(): word for word in ("wchs", "srst", "crst")},
}
#: Anybody may ask for `wchs`. Of a worker with more paths, one that is also watched elsewhere counts twice.
MAX_COMPARED_PATHS = 10_000


class LiveRow(NamedTuple):
    """A `LiveView`."""

    timeout_ms: int
    heard_ms: int


class ConnectionRow(NamedTuple):
    """A `ConnectionView`. The monotonic clock is the same in all processes of a machine."""

    host: str
    port: int
    session_id: int
    live: LiveRow | None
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
    """A connection with data watches. `paths` is empty unless a word lists them."""

    session_id: int
    paths: list[bytes]


class Lists(NamedTuple):
    """The rows that were asked for. `uncompared_count` is that of the watched paths which are not in `paths`."""

    connections: list[ConnectionRow]
    watchers: list[Watcher]
    paths: list[bytes]
    uncompared_count: int


class Report(NamedTuple):
    """Of one front end."""

    connection_count: int
    data_watch_count: int
    child_watch_count: int
    stats: RequestStats
    #: Those that are declared as `SUM`.
    metrics: list[Metric]
    #: The reads since the last report.
    namespaces: dict[bytes, Usage]
    deadlines: list[Deadline]
