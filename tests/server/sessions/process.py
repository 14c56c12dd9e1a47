"""The session parts of one process on a clock that is exact to the millisecond, without its log and its sockets."""

from types import SimpleNamespace

from twisted.internet.task import Clock

from znoded.common.feature_level import Level
from znoded.common.session_reports import Activity, ClientReport
from znoded.net.rate_limited_log import ClientLog
from znoded.server.backend import Uplink
from znoded.server.connection import NEW
from znoded.server.sessions.last_clients import LastClients
from znoded.server.sessions.leases import Leases
from znoded.server.sessions.live import SessionTracker
from znoded.server.sessions.orphans import Orphans
from znoded.server.sessions.unconnected import SessionUser

START_MS = 1_000_000
LONG_LEASE_MS = 3_000
SERVER_ID = 0xABCDEF02


class Connection:
    has_ended = client_has_closed = is_own = False
    is_reading = True
    state, session_id, host, port = NEW, 0, "192.0.2.1", 50_000
    identities_record, was_dropped = b"", False

    def __init__(self, process, live=None):
        self._process, self.live, self.accepted_ms = process, live, process.now_ms()
        self.attach = live.attach if live else 0
        #: The times of its aborts, from the start of the test.
        self.aborts_ms = []

    def abort(self):
        self.has_ended = True
        self.aborts_ms.append(self._process.now_ms() - START_MS)

    def stop_reading(self):
        self.is_reading = False


class Channel:
    def on_close(self, callback):
        self.close = lambda was_dropped: callback(self, was_dropped)


USER = SessionUser(Channel(), "192.0.2.8", b"")


class Process:
    """By default a follower. `reads` and `heartbeat_reads` collect the callbacks of its confirmations."""

    def __init__(self, tick_ms=2_000, **backend):
        self.clock, self.paused_ms = Clock(), 0
        self.sent, self.reads, self.heartbeat_reads, self.connections = [], [], [], []
        flags = {"standalone": False, "leads": False, "reaches_leader": True, "writable": True, "term": 7}
        flags |= {"sessions_only": False, **backend}
        self.backend = SimpleNamespace(send_to_leader=self.sent.append, **flags)
        self.availability = SimpleNamespace(
            serving=True, has_storm=False, is_draining=False, rejects_clients=False, ends_sessions=True
        )
        self.sessions = SessionTracker(tick_ms, START_MS, lambda: self.backend.leads, hold_ms=45_000)
        self.tree = SimpleNamespace(level=Level.ONE_ENGINE, zxid=900, moves=SimpleNamespace(ending=set()))
        self.state = SimpleNamespace(
            sessions=self.sessions,
            tree=self.tree,
            monotonic_ms=self.now_ms,
            config=SimpleNamespace(tick_ms=tick_ms),
            client_log=ClientLog(self.now_ms),
        )
        uplink = Uplink(
            open_session=None,
            confirm_reports=self.reads.append,
            name=str,
            neighbours=list,
            confirm_at_heartbeat=self.heartbeat_reads.append,
            long_lease_ms=LONG_LEASE_MS,
        )
        self.orphans, self.has_backlog = Orphans(self.sessions, SERVER_ID), False
        self.leases = Leases(
            reactor=self.clock,
            clock_ms=self.now_ms,
            backend=self.backend,
            uplink=uplink,
            sessions=self.sessions,
            connections=self.connections,
            orphans=self.orphans,
            has_backlog=lambda: self.has_backlog,
            level=lambda: self.tree.level,
        )
        self.clients = LastClients(
            reactor=self.clock,
            sessions=self.sessions,
            availability=self.availability,
            backend=self.backend,
            leases=self.leases,
            clock_ms=self.now_ms,
            server_name=lambda: "member 2",
        )

    def now_ms(self):
        return START_MS + self.paused_ms + round(self.clock.seconds() * 1000)

    def wait(self, time_ms):
        """Let time pass, and run each timer at its own time."""
        end_s = round(self.clock.seconds() + time_ms / 1000, 3)
        while (next_s := min((call.getTime() for call in self.clock.calls), default=end_s + 1)) <= end_s + 1e-6:
            self.clock.rightNow = next_s
            self.clock.advance(0)
        self.clock.rightNow = end_s

    def session(self, session_id, timeout_ms=4_000, attach=0):
        return self.sessions.add(session_id, timeout_ms, self.now_ms(), attach)

    def connect(self, session_id, timeout_ms=4_000, attach=0):
        """A connection with a new session and a lease."""
        live = self.session(session_id, timeout_ms, attach)
        live.connection = Connection(self, live)
        self.connections.append(live.connection)
        assert self.leases.admit(live.connection, live)
        return live.connection

    def confirm(self):
        """Send a report that is confirmed at once."""
        self.leases.renew()
        self.reads.pop()(True)

    def reports(self):
        """The reports since the last call: the set of a report's sessions, or a `ClientReport`."""
        payloads, self.sent[:] = list(self.sent), []
        return [ClientReport.decode(each) or set(Activity.decode(each)[0]) for each in payloads]
