"""The data that the parts of one front end share: configuration, tree, sessions, watches and connections."""

from __future__ import annotations

import time
from collections.abc import Callable
from random import Random

from znoded.config import Config
from znoded.config.memory import buffer_bytes, process_bytes, tree_room_bytes, unstored_limit_bytes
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
    """The part of the configuration that decides what commands do."""
    return TreeOptions(
        history_bytes=buffer_bytes(config, config.history.bytes) if config.is_proxy else config.history.bytes,
        history_memory_bytes=unstored_limit_bytes(config) * 3 // 2,  # with the writes that are under way
        room_bytes=tree_room_bytes(config, process_bytes(config)),
        history_retention_ms=config.history.retention_ms,
        child_lists_bytes=buffer_bytes(config, TreeOptions().child_lists_bytes),
        keyspace_bytes=config.limits.keyspace_bytes,
    ).configured(config)


class ServerState:
    """Shared data. It proposes nothing and runs no timer."""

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
        """`read_stored` and `leads` are the back end's. `pulse` is called during long work, to send heartbeats.

        `occupancy` is given where the cells of a proxy share the limits on connections.
        """
        #: A proxy replaces both when it inherits settings.
        self.config, self.limits = config, config.limits
        #: Whether it is a part of another process' server, which then logs what concerns the whole.
        self.is_worker = is_worker
        #: Where its operator token is. A member and its workers show the members and have one; a proxy does neither.
        self.token_dir = config.data_dir if shows_members else None
        #: Which cell it serves, where a proxy has several.
        self.cell_name = cell_name
        #: Whose connections they are, in the attach of each.
        self.number = AT_A_PROXY if config.is_proxy else config.member
        self.tree = Tree(tree_options(config), pulse, read_stored)
        self.watches: Watches[ClientConnection] = Watches(pulse)
        if not shows_members:
            self.tree.shown_config = self.tree.nodes[CONFIG]
        cut_off_ms = config.cell.election_ms + self.leaderless_ms
        self.sessions = SessionTracker(config.tick_ms, self.monotonic_ms(), leads, cut_off_ms)
        self.admission = Admission(config.limits, occupancy)
        self.stats = ServerStats()
        self.load = Load(self.tree, time.monotonic, Random())
        self.clients = Clients(self.admission, self.stats, self.watches, self.load.namespaces)
        #: Connections whose session is on its way through the log, by its id and their attach.
        self.opening: dict[tuple[int, int], ClientConnection] = {}
        self.client_log = ClientLog(self.monotonic_ms)
        #: How many connections the HTTP API may have.
        self.api_connections = config.limits.api_connections
        #: How often a proxy has inherited other `auth` settings. What was let in before has to log in again.
        self.access_changes = 0
        #: How often its tree was found to differ from the cluster's. What was read before has to be read again.
        self.divergences = 0
        self._last_session_number = 0

    @staticmethod
    def monotonic_ms() -> int:
        """The clock that sessions live by, in ms from an arbitrary start."""
        return time.monotonic_ns() // 1_000_000

    @property
    def zxid(self) -> int:
        """The zxid of the last change applied here."""
        return self.tree.zxid

    @property
    def leaderless_ms(self) -> int:
        """Without a leader for so long, a process sends its clients away. An election can end in that time."""
        return max(3 * self.config.tick_ms // 2, 2 * self.config.cell.election_ms)

    def track_sessions(self) -> None:
        """Track the sessions of a recovered tree. No client was heard meanwhile, so each has its full timeout.

        Those that began in the log's tail are tracked already, but may have been taken over since.
        """
        now_ms = self.monotonic_ms()
        for session in self.tree.sessions.values():
            live = self.sessions.get(session.id)
            if live is None:
                live = self.sessions.add(session.id, session.timeout_ms, now_ms, session.attach)
            live.attach = session.attach
        self.sessions.restart_clock(now_ms)

    def disown_answers(self) -> None:
        """The tree differs from the cluster's: no client may go on as if what it has read were right."""
        self.divergences += 1
        self.admission.abort(lambda connection: connection.state is not NEW)

    def next_session_id(self) -> int:
        """A session id never used before: the member's number, 40 bits of the clock, 16 to count (protocol 1.6).

        The clock alone would not do: set back over a restart, it would give the id of a session that ended, and its
        password with it, to another client.
        """
        by_clock = (wall_ms() & (1 << 40) - 1) << 16
        last = self.tree.session_numbers.get(self.number, 0)
        self._last_session_number = max(self._last_session_number, last, by_clock - 1) + 1
        return as_long(self.number << SESSION_NUMBER_BITS | self._last_session_number)
