"""What the parts of the front end share: the tree, sessions, watches, connections, limits and the back end.

It knows none of the parts. One that calls another is given that one by `FrontEnd`.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any

from twisted.logger import Logger

from znoded.config import Config
from znoded.net.rate_limited_log import Complaints
from znoded.net.wall_clock import wall_ms
from znoded.server.admission import Admission
from znoded.server.backend import Backend
from znoded.server.connection import ClientConnection, State
from znoded.server.expiry_log import ExpiryLog
from znoded.server.feed.feed import Feed
from znoded.server.flusher import Flusher
from znoded.server.read_gate import ReadGate
from znoded.server.receipts import Receipts
from znoded.server.sessions import SessionTracker
from znoded.server.tenancy import Tenancy
from znoded.server.turns import Turns
from znoded.status.four_letter_words import Words
from znoded.status.stats import ServerStats
from znoded.tree.migration.state import Phase
from znoded.tree.options import TreeOptions
from znoded.tree.proposals import new_session
from znoded.tree.sessions import AT_A_PROXY, SESSION_NUMBER_BITS, as_long
from znoded.tree.tree import Tree
from znoded.watches.table import Watches

log = Logger()

#: During a reconnect storm, `limits.outstanding` and `limits.outstanding_bytes` are at most these.
STORM_OUTSTANDING = 1000
STORM_OUTSTANDING_BYTES = 4 << 20


def tree_options(config: Config) -> TreeOptions:
    """The part of the configuration that decides what commands do."""
    return TreeOptions(
        ttl_nodes=config.tree.ttl_nodes,
        enforce_quota=config.tree.enforce_quota,
        reconfig=config.tree.reconfig,
        history_bytes=config.history.bytes,
        history_retention_ms=config.history.retention_ms,
        children_bytes=config.limits.children_bytes,
        acl_entries=config.limits.acl_entries,
        keyspace_bytes=config.limits.keyspace_bytes,
        sasl_ids=config.auth.has_sasl,
        x509_ids=config.knows_x509,
    )


class MemberState:
    """The state of one serving process, and the limits on it."""

    #: Answers the four-letter words; set by whoever knows the back end's figures.
    words: Words
    #: Whether it is a part of another process' server, which then logs what concerns the whole.
    is_worker = False
    #: Which cell it serves, where a proxy has several.
    cell_name = ""

    def __init__(self, config: Config, reactor: Any, backend: Backend) -> None:
        self.config = config
        #: Whose connections they are, in the attach of each.
        self.number = AT_A_PROXY if config.is_proxy else config.member
        self.limits = config.limits
        self.tree = Tree(tree_options(config))
        self.watches: Watches[ClientConnection] = Watches()
        self.stats = ServerStats()
        self.admission = Admission(config.limits)
        self.complaints = Complaints(self.monotonic_ms)
        #: How often each limit was hit, by its key in `[limits]`.
        self.limit_hits: Counter[str] = Counter()
        self._throttled: dict[str, str] = {}  # since the last report: the limit, and an address that it stopped
        self.receipts = Receipts(self, reactor)
        self.turns = Turns(reactor)
        self.tenancy = Tenancy(self, reactor)
        self.sessions = SessionTracker(config.tick_ms, self.monotonic_ms())
        self.flusher = Flusher(self.tree, self.stats, self.turns)
        self.expiry_log = ExpiryLog(reactor, backend, self.tree)
        self.backend = backend
        self.feed = Feed(self, reactor)
        self.tree.history.read_stored = backend.read_stored
        self.serving = False
        #: The process is about to stop: it serves the connections that it has, opens no others, and is not ready.
        self.is_draining = False
        #: Many clients resume their sessions, here or elsewhere in the cluster.
        self.has_storm = False
        #: How often a proxy has inherited other `auth` settings. What was let in before has to log in again.
        self.access_changes = 0
        #: No leader was reached for too long.
        self.is_cut_off = False
        #: Where reads wait that another member could know better; None where there is no other member.
        self.gate: ReadGate | None = None
        self._last_session_number = 0

    # ---- clocks and numbers

    @staticmethod
    def monotonic_ms() -> int:
        """The clock that sessions live by, in ms from an arbitrary start."""
        return time.monotonic_ns() // 1_000_000

    @property
    def zxid(self) -> int:
        """The zxid of the last change applied here."""
        return self.tree.zxid

    def next_session_id(self) -> int:
        """A session id never used before: the member's number, 40 bits of the clock, 16 to count (protocol 1.6).

        The clock alone would not do: set back over a restart, it would give the id of a session that ended, and its
        password with it, to another client.
        """
        by_clock = (wall_ms() & (1 << 40) - 1) << 16
        last = self.tree.session_numbers.get(self.number, 0)
        self._last_session_number = max(self._last_session_number, last, by_clock - 1) + 1
        return as_long(self.number << SESSION_NUMBER_BITS | self._last_session_number)

    # ---- the way of a write

    def propose(self, command: bytes) -> bool:
        """Hand a command to the log. False when the log takes none for now, because the disk is full."""
        return self.backend.propose([command])

    def open_session(self, attach: int, timeout_ms: int, assigned: Callable[[int], None]) -> bool:
        """Propose a new session. False, and nothing done, if the log takes none or `limits.sessions` is reached.

        `assigned(id)` is called before the command is applied. At a proxy that is later, and again after a change of
        its upstream: the last id counts, and 0 says that the session was refused after all.
        """
        if len(self.sessions) >= self.limits.sessions:
            return False
        session_id = self.next_session_id()
        if not self.propose(new_session(wall_ms(), session_id, attach, timeout_ms, None)):
            return False
        assigned(session_id)
        return True

    def propose_ends(self, commands: list[bytes]) -> bool:
        """Propose to end sessions that were silent. False, and nothing done, if the log takes nothing for now.

        Wherever their clients are, a linearizable read finds its session ended and is not answered.
        """
        return self.backend.propose_ahead_of_reads(commands)

    @property
    def outstanding(self) -> int:
        """Writes proposed and not applied yet."""
        return self.backend.outstanding

    # ---- its part in a cell

    @property
    def ends_sessions(self) -> bool:
        """Whether it is this member that decides which sessions were silent too long, and what is swept."""
        return self.backend.leads and self.tree.orders_writes

    @property
    def follows(self) -> bool:
        """Whether ZooKeeper orders the writes, in a live migration."""
        return self.tree.migration is not None and self.tree.migration.phase is Phase.FOLLOWING

    @property
    def lacks_link(self) -> bool:
        """Whether ZooKeeper owns the sessions and cannot be told that they were heard."""
        return self.tree.migration is not None and not self.tree.migration.serves_clients

    @property
    def turns_clients_away(self) -> bool:
        """Whether new clients are to look for another member."""
        return not self.serving or self.is_cut_off or bool(self.backend.stall) or self.lacks_link

    @property
    def is_read_only(self) -> bool:
        """Whether only clients that asked for it are served, with what is known here, and no writes."""
        return self.serving and self.is_cut_off and not self.backend.stall and not self.lacks_link

    # ---- limits

    def is_over_outstanding_limit(self, connection: ClientConnection) -> bool:
        """Whether so many requests of a connection wait that it must not be read from for now.

        The limits for all connections stop only those that have at least their equal share waiting.
        """
        limits = self.limits
        pending, pending_bytes = len(connection.pending or ()), connection.waiting_bytes
        if pending >= limits.outstanding_per_connection:
            limit = "outstanding_per_connection"
        elif pending_bytes >= limits.outstanding_bytes_per_connection:
            limit = "outstanding_bytes_per_connection"
        elif self.outstanding >= limits.outstanding and pending >= self.share_of_writes()[0]:
            limit = "outstanding"
        elif self.backend.outstanding_bytes >= limits.outstanding_bytes and pending_bytes >= self.share_of_writes()[1]:
            limit = "outstanding_bytes"
        else:
            return self.has_storm and self._is_over_storm_limit(pending, pending_bytes)
        self._throttled[limit] = connection.host
        return True

    def _is_over_storm_limit(self, pending: int, pending_bytes: int) -> bool:
        (room, room_bytes), (share, share_bytes) = self.room_for_writes(), self.share_of_writes()
        return (room <= 0 and pending >= share) or (room_bytes <= 0 and pending_bytes >= share_bytes)

    def _write_limits(self) -> tuple[int, int]:
        most, most_bytes = self.limits.outstanding, self.limits.outstanding_bytes
        if self.has_storm:
            return min(most, STORM_OUTSTANDING), min(most_bytes, STORM_OUTSTANDING_BYTES)
        return most, most_bytes

    def room_for_writes(self) -> tuple[int, int]:
        """How many writes, and how many bytes of them, all connections together may send before they have to wait."""
        most, most_bytes = self._write_limits()
        return most - self.outstanding, most_bytes - self.backend.outstanding_bytes

    def share_of_writes(self) -> tuple[int, int]:
        """How many requests, and how many bytes of them, one connection may have waiting when there is no room."""
        connections = max(1, len(self.admission))
        most, most_bytes = self._write_limits()
        return most // connections, most_bytes // connections

    def may_watch(self, connection: ClientConnection, paths: Iterable[bytes], are_restored: bool = False) -> bool:
        """Whether a connection may watch these paths too. One that it watches already costs nothing."""
        limits, watches = self.limits, self.watches
        added = watches.unwatched(paths, connection)
        if watches.count_of(connection) + len(added) > limits.watches_per_session:
            limit = "watches_per_session"
        elif watches.bytes_of(connection) + sum(map(len, added)) > limits.watch_bytes_per_session:
            limit = "watch_bytes_per_session"
        else:
            return self.tree.tenants is None or self.tenancy.may_watch(added, are_restored)
        self.limit_hit(limit, connection.host, "a watch is refused")
        return False

    def limit_hit(self, limit: str, host: str, effect: str, count: int = 1) -> None:
        """Count that a client reached the limit with this key, and log it, rate-limited for each limit."""
        self.limit_hits[limit] += count
        if self.complaints.allows(limit):
            log.warn("limits.{limit} reached by {host}: {effect}", limit=limit, host=host, effect=effect)

    def report_limits(self) -> None:
        """Once a second: the limits that are hit too often to report each time, and those of the tree."""
        throttled, self._throttled = self._throttled, {}
        for limit, host in throttled.items():
            self.limit_hit(limit, host, "its requests are read more slowly")
        tree = self.tree
        refusals = tree.refusals + Counter(keyspace_bytes=tree.keyspace_refusals)
        for limit, count in refusals.items():
            if count > self.limit_hits[limit]:
                self.limit_hit(limit, "a client", "writes are refused", count - self.limit_hits[limit])

    # ---- connections

    def cut_off(self, connection: ClientConnection, why: str, limit: str = "") -> None:
        """Close a connection that broke a rule, or met the limit with this key."""
        if connection.state is not State.ENDED:
            if limit:
                self.limit_hits[limit] += 1
            self.complaints.add(connection.host, connection.port, why)
            connection.abort()

    def abort_clients(self, are_meant: Callable[[ClientConnection], bool]) -> None:
        """Close these connections at once, so that their clients connect anew, here or elsewhere."""
        for connection in self.admission:
            if not connection.has_ended and are_meant(connection):
                connection.abort()
