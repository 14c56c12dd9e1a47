"""Enforces the limits on a client's requests, and counts and logs every limit that a client reaches."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable

from twisted.logger import Logger

from znoded.common.write_window import WriteWindow
from znoded.server.availability import Availability
from znoded.server.backend import Backend
from znoded.server.client_memory import ClientMemory, login_bytes
from znoded.server.connection import ClientConnection, State
from znoded.server.state import ServerState
from znoded.tree import memory
from znoded.tree.acl import Identities
from znoded.watches.table import WATCH_BYTES

log = Logger()

#: The write window (the limit on writes in flight) at its smallest, and during a reconnect storm.
MIN_WINDOW_WRITES = 250
#: A connection is logged once its own limits have slowed it at this many reports in a row. A burst is no fault.
SLOWED_REPORTS = 10


class Limiter:
    """Enforces the `[limits]` on pending requests, watches and logins, and counts the hits of each limit."""

    def __init__(
        self,
        state: ServerState,
        availability: Availability,
        backend: Backend,
        quota_allows: Callable[[Iterable[bytes], bool], bool],
        clock_s: Callable[[], float],
        read_delay_s: Callable[[], float],
    ) -> None:
        """`quota_allows(paths, is_after_reconnect)` returns whether tenants' quotas allow watches on `paths`."""
        self._state = state
        self._availability = availability
        self._backend = backend
        self._quota_allows = quota_allows
        self._window = WriteWindow(MIN_WINDOW_WRITES, clock_s, read_delay_s)
        self._max_writes = min(state.limits.outstanding, MIN_WINDOW_WRITES)
        self.client_memory = ClientMemory(state)
        #: How often each limit was hit.
        self.hits: Counter[str] = Counter()
        self._throttled: dict[str, str] = {}  # each limit hit since the last report, with one throttled address
        self._slowed: dict[ClientConnection, str] = {}  # those at a limit of their own since the last report
        self._slowed_reports: dict[ClientConnection, int] = {}  # for how many reports in a row, up to the last one
        self._at_window: set[ClientConnection] = set()  # those that the write window throttled since the last report
        self._was_window_full = False

    def is_over_outstanding_limit(self, connection: ClientConnection) -> bool:
        """Return whether reading from a connection must pause because too many requests are pending.

        A server-wide limit is divided equally among the connections, and pauses only those that have used their part.
        """
        limits, backend = self._state.limits, self._backend
        pending, pending_bytes = len(connection.pending or ()), connection.waiting_bytes
        if pending >= limits.outstanding_per_connection:
            self._slowed[connection] = "outstanding_per_connection"
        elif pending_bytes >= limits.outstanding_bytes_per_connection:
            self._slowed[connection] = "outstanding_bytes_per_connection"
        elif backend.outstanding >= self._max_writes and pending >= self.share_of_writes(connection)[0]:
            if backend.outstanding < limits.outstanding:
                self._at_window.add(connection)
            else:
                self._throttled["outstanding"] = connection.host
        elif (
            backend.outstanding_bytes >= limits.outstanding_bytes
            and pending_bytes >= self.share_of_writes(connection)[1]
        ):
            self._throttled["outstanding_bytes"] = connection.host
        else:
            return False
        return True

    def write_capacity(self) -> tuple[int, int]:
        """Update the adaptive limit on writes in flight, and return how many more writes and bytes may be proposed.

        Both numbers are for all connections together.
        """
        limits, backend = self._state.limits, self._backend
        outstanding = backend.outstanding
        window = self._window.update(backend.applied_count, outstanding)
        self._max_writes = min(limits.outstanding, MIN_WINDOW_WRITES if self._availability.has_storm else window)
        return self._max_writes - outstanding, limits.outstanding_bytes - backend.outstanding_bytes

    def share_of_writes(self, connection: ClientConnection) -> tuple[int, int]:
        """Return how many requests and bytes one connection may have pending while the server has too many writes.

        The server's limit on writes in flight adapts to the load, up to `limits.outstanding`, and is divided equally
        among connections. The HTTP API's connection serves many clients, so it gets a share of that maximum instead.
        """
        limits, connections = self._state.limits, max(1, len(self._state.admission))
        writes = limits.outstanding if connection.is_own else self._max_writes
        return writes // connections, limits.outstanding_bytes // connections

    def may_watch(self, connection: ClientConnection, paths: Iterable[bytes], are_restored: bool = False) -> bool:
        """Return whether the watch limits and quotas let a connection watch `paths`. Only new paths are counted."""
        state = self._state
        added, count, size_bytes = state.watches.usage_with(paths, connection)
        if count > state.limits.watches_per_session:
            limit = "watches_per_session"
        elif size_bytes > state.limits.watch_bytes_per_session:
            limit = "watch_bytes_per_session"
        elif added and not self._has_memory(connection, WATCH_BYTES * len(added) + 2 * sum(map(len, added))):
            limit = "client_memory_bytes"
        else:
            return state.tree.tenants is None or self._quota_allows(added, are_restored)
        self.hit(limit, connection.host, "a watch is refused")
        return False

    def admit_login(self, connection: ClientConnection, gained: Identities) -> bool:
        """Reserve memory for the identities `gained` by a login. If there is none, disconnect and return False.

        Closing makes the client try other servers, which an AuthFailed reply would not.
        """
        added_bytes = login_bytes(tuple(each for each in gained if each not in connection.identities))
        if added_bytes and not self._has_memory(connection, added_bytes):
            self.cut_off(connection, "no memory for its logins (limits.client_memory_bytes)", "client_memory_bytes")
            return False
        self.client_memory.add_login(connection, added_bytes)
        return True

    def _has_memory(self, connection: ClientConnection, added_bytes: int) -> bool:
        if self.client_memory.fits(added_bytes):
            return True
        self._free_memory()
        return not connection.has_ended and self.client_memory.is_within_share(connection, added_bytes)

    def _free_memory(self) -> None:
        for connection in self.client_memory.evict():
            why = "its watches and logins take the most memory (limits.client_memory_bytes)"
            self.cut_off(connection, why, "client_memory_bytes")

    def hit(self, limit: str, host: str, effect: str, count: int = 1) -> None:
        """Count that a client reached the named limit, and log a rate-limited warning."""
        self.hits[limit] += count
        if self._state.client_log.allows(limit):
            log.warn("limits.{limit} reached by {host}: {effect}", limit=limit, host=host, effect=effect)

    def report(self) -> None:
        """Log and count the limits that have throttled clients or rejected writes. Call this once a second."""
        self._free_memory()  # a growing tree lowers the clients' memory limit
        throttled, self._throttled = self._throttled, {}
        for limit, host in throttled.items():
            self.hit(limit, host, "its requests are read more slowly")
        self._report_slowed()
        at_window, self._at_window = self._at_window, set()
        if "outstanding" not in throttled:
            self._report_window(at_window)
        self._window.fsync_ms = self._backend.fsync_ms
        self._window.update(self._backend.applied_count, self._backend.outstanding)
        tree = self._state.tree
        refusals = tree.refusals + Counter(keyspace_bytes=tree.keyspace_refusals)
        for limit, count in refusals.items():
            if count > self.hits[limit]:
                effect = "writes are refused"
                if limit == "memory_bytes" and tree.voter_memory:
                    effect += (
                        f": member {memory.smallest_voter(tree)}, the voter with the least memory, "
                        f"has {tree.memory_limit_bytes} bytes for the tree"
                    )
                self.hit(limit, "a client", effect, count - self.hits[limit])

    def _report_slowed(self) -> None:
        """Count the limits of single connections that were reached, and log those that keep slowing a connection."""
        slowed, self._slowed = self._slowed, {}
        reports = self._slowed_reports = {each: self._slowed_reports.get(each, 0) + 1 for each in slowed}
        self.hits.update(set(slowed.values()))
        lasting = {limit: each.host for each, limit in slowed.items() if reports[each] >= SLOWED_REPORTS}
        for limit, host in lasting.items():
            self.hit(limit, host, "its requests are read more slowly", count=0)

    def _report_window(self, throttled: set[ClientConnection]) -> None:
        """Log a warning if the write window has throttled connections at this report and the previous one.

        Once is not enough: the effective limit starts low and grows with the load, so any burst reaches it briefly.
        It counts as a hit of `limits.outstanding` only if these connections could reach that limit without the window.
        """
        limits = self._state.limits
        is_full = bool(throttled) and self._backend.outstanding >= self._max_writes and not self._availability.has_storm
        if is_full and self._was_window_full:
            effect = f"lowered to {self._max_writes}, since writes come faster than they are applied"
            could_reach = len(throttled) * limits.outstanding_per_connection >= limits.outstanding
            self.hit("outstanding", min(each.host for each in throttled), effect, int(could_reach))
        self._was_window_full = is_full

    def cut_off(self, connection: ClientConnection, why: str, limit: str = "") -> None:
        """Abort a connection and log the reason. If `limit` names a limit, count a hit of it."""
        if connection.state is not State.ENDED:
            if limit:
                self.hits[limit] += 1
            self._state.client_log.add(connection.host, connection.port, why)
            connection.abort()
