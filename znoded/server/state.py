"""The data shared by the code that serves a cluster's clients: configuration, tree, sessions, watches, connections."""

from __future__ import annotations

import time
from collections.abc import Callable
from random import Random

from znoded.config import Config
from znoded.config.memory import buffer_bytes, process_bytes, tree_capacity_bytes, unstored_limit_bytes
from znoded.net.rate_limited_log import ClientLog
from znoded.net.reactor.interface import wall_ms
from znoded.server.admission import Admission, Occupancy
from znoded.server.connection import NEW, ClientConnection
from znoded.server.sessions.live import SessionTracker
from znoded.status.clients import Clients
from znoded.status.load.observer import Load
from znoded.status.stats import ServerStats
from znoded.tree.options import TreeOptions
from znoded.tree.pulse import no_pulse
from znoded.tree.reconfig import CONFIG
from znoded.tree.sessions import AT_A_PROXY, SESSION_NUMBER_BITS, as_long
from znoded.tree.tree import Tree
from znoded.watches.table import Watches


def tree_options(config: Config) -> TreeOptions:
    """Build the tree's options from the server's configuration."""
    return TreeOptions(
        history_bytes=buffer_bytes(config, config.history.bytes) if config.is_proxy else config.history.bytes,
        history_memory_bytes=unstored_limit_bytes(config) * 3 // 2,  # the extra half is for writes in flight
        capacity_bytes=tree_capacity_bytes(config, process_bytes(config)),
        history_retention_ms=config.history.retention_ms,
        child_lists_bytes=buffer_bytes(config, TreeOptions().child_lists_bytes),
        keyspace_bytes=config.limits.keyspace_bytes,
    ).configured(config)


class ServerState:
    """The state that all parts of a front end share. It is passive: it proposes no commands and runs no timers."""

    def __init__(
        self,
        config: Config,
        read_stored: Callable[[bytes, bytes, slice], bytes | None],
        *,
        leads: Callable[[], bool] = lambda: False,
        pulse: Callable[[], None] = no_pulse,
        shows_members: bool = True,
        is_worker: bool = False,
        cell_name: str = "",
        occupancy: Occupancy | None = None,
    ) -> None:
        """Create the state, with an empty tree.

        `read_stored(table, key, part)` reads a slice of a stored value. `leads()` returns whether this is the leader.
        `pulse` is called during long work, to send heartbeats. `occupancy` counts connections across a proxy's cells.
        """
        #: A proxy replaces both when it inherits settings.
        self.config, self.limits = config, config.limits
        #: Whether this is a worker process, which leaves server-wide log messages to its parent.
        self.is_worker = is_worker
        #: The directory of the operator token. Members and their workers (`shows_members`) have one; proxies do not.
        self.token_dir = config.data_dir if shows_members else None
        #: At a proxy with several cells, the cell that this front end serves.
        self.cell_name = cell_name
        #: The member number that identifies this server in session ids and attaches.
        self.number = AT_A_PROXY if config.is_proxy else config.member
        self.tree = Tree(tree_options(config), pulse, read_stored)
        self.watches: Watches[ClientConnection] = Watches(pulse)
        if not shows_members:
            self.tree.shown_config = self.tree.nodes[CONFIG]
        cut_off_ms = config.cluster.election_ms + self.leaderless_ms
        self.sessions = SessionTracker(
            config.tick_ms, self.monotonic_ms(), leads, cut_off_ms, config.limits.expiry_hold_ms
        )
        self.admission = Admission(config.limits, occupancy)
        self.stats = ServerStats()
        self.load = Load(self.tree, time.monotonic, Random())
        self.clients = Clients(self.admission, self.stats, self.watches, self.load.namespaces)
        #: The connections waiting for their session to be created or resumed, by session id and attach.
        self.opening: dict[tuple[int, int], ClientConnection] = {}
        self.client_log = ClientLog(self.monotonic_ms)
        #: How many connections the HTTP API may have.
        self.api_connections = config.limits.api_connections
        #: How often a proxy has inherited new `auth` settings. Clients admitted before a change must log in again.
        self.access_changes = 0
        #: How often the tree was found to differ from the cluster's. Each time invalidates all earlier reads.
        self.divergences = 0
        self._last_session_number = 0

    @staticmethod
    def monotonic_ms() -> int:
        """Return the monotonic time in ms, which session timeouts are measured in."""
        return time.monotonic_ns() // 1_000_000

    @property
    def zxid(self) -> int:
        """The zxid of the last change applied here."""
        return self.tree.zxid

    @property
    def leaderless_ms(self) -> int:
        """How long a process without a leader keeps its clients connected. It is long enough for an election."""
        return max(3 * self.config.tick_ms // 2, 2 * self.config.cluster.election_ms)

    def track_sessions(self) -> None:
        """Start tracking the sessions of a recovered tree. Each gets a full timeout, since no client could connect.

        Sessions created during log replay are tracked already; for those, update which connection owns them.
        """
        now_ms = self.monotonic_ms()
        for session in self.tree.sessions.values():
            live = self.sessions.get(session.id)
            if live is None:
                live = self.sessions.add(session.id, session.timeout_ms, now_ms, session.attach)
            live.attach = session.attach
        self.sessions.restart_clock(now_ms)

    def invalidate_reads(self) -> None:
        """Disconnect all clients because the tree has diverged from the cluster's, so their reads may be wrong."""
        self.divergences += 1
        self.admission.abort(lambda connection: connection.state is not NEW)

    def next_session_id(self) -> int:
        """Return an unused session id: the member's number, 40 bits of the clock and a 16-bit counter.

        The id also exceeds every id that the tree has recorded for this member. Otherwise a clock set back across a
        restart could give an ended session's id, and so its password, to another client.
        """
        by_clock = (wall_ms() & (1 << 40) - 1) << 16
        last = self.tree.session_numbers.get(self.number, 0)
        self._last_session_number = max(self._last_session_number, last, by_clock - 1) + 1
        return as_long(self.number << SESSION_NUMBER_BITS | self._last_session_number)
