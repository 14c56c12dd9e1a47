"""Keeps sessions alive while their clients reconnect, and detects reconnect storms.

During a storm, new sessions and pipelined writes are delayed, so that attaches (the commands that resume sessions)
commit quickly. Every process applies every attach, so even those without reconnecting clients notice and slow down.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from twisted.logger import Logger

from znoded.net.reactor.interface import Reactor
from znoded.server.availability import Availability
from znoded.server.connection import ClientConnection
from znoded.server.sessions.leases import Leases
from znoded.server.sessions.live import LiveSession
from znoded.server.sessions.reports import report_interval_ms
from znoded.server.state import ServerState

#: A storm starts when this many resumes wait here, or this many sessions resume cluster-wide within `STORM_WINDOW_S`.
STORM_WAITING = 100
STORM_ATTACHES = 500
#: A storm ends when neither threshold has been reached for this long.
STORM_WINDOW_S = 1.0

Callback = Callable[[bool], None]

log = Logger()


class Resumes:
    """Tracks the clients that wait to resume a session, and detects when very many reconnect at once (a storm)."""

    def __init__(self, state: ServerState, availability: Availability, leases: Leases, reactor: Reactor) -> None:
        self._state = state
        self._availability = availability
        self._leases = leases
        self._reactor = reactor
        #: The connections that sent the right session password and have no connect response yet.
        self._waiting: dict[ClientConnection, LiveSession] = {}
        self._unconfirmed: dict[Callable[[Callback], None], list[Callback]] = {}
        self._is_sending = False
        self._contact_ms = 0  # when a resume last restarted a session's timeout
        self._window_ends_s = self._storm_ends_s = 0.0
        self._window_sessions: set[int] = set()
        self.storm_count = 0

    def __len__(self) -> int:
        return len(self._waiting)

    def admit(self, connection: ClientConnection, live: LiveSession, timeout_ms: int, is_writable: bool) -> bool:
        """Register an authenticated request to resume a session, and return whether it may proceed.

        It may not if this server has been out of touch with the leader for half the session timeout, except in a
        reconnect storm. If the log `is_writable`, a client's first attempt restarts its session's timeout at the
        leader at once, or an expiry could overtake the resume. Retries do not: a client whose attempts all fail must
        not keep its session alive.
        """
        has_lease = self._leases.covers(timeout_ms)
        if not has_lease and not self._storm_covers(live, self._state.monotonic_ms()):
            return False  # each attach would renew the session
        self._waiting[connection] = live
        self._leases.orphans.claim(live)
        if has_lease and is_writable and not live.is_resuming:
            live.is_resuming = True
            self._contact_ms = self._state.monotonic_ms()
            self._state.sessions.touch(live, self._contact_ms)
            self._send_soon()
        if len(self._waiting) >= STORM_WAITING:
            self._note_storm()
        return True

    def _storm_covers(self, live: LiveSession, now_ms: int) -> bool:
        """Return whether to keep a session alive while its client waits to resume it among very many others.

        This holds during a reconnect storm, for one session timeout after any client's first attempt was last admitted.
        """
        return self._availability.has_storm and now_ms - self._contact_ms < live.timeout_ms

    def forget(self, connection: ClientConnection) -> None:
        """Stop tracking a connection that has got its session or is closed."""
        if (live := self._waiting.pop(connection, None)) is not None and connection.has_ended:
            self._leases.orphans.add(live)

    def confirm(self, confirm: Callable[[Callback], None], then: Callback) -> None:
        """Run `confirm`, a read-index check, once per reactor iteration, and tell `then` whether it succeeded."""
        self._unconfirmed.setdefault(confirm, []).append(then)
        self._send_soon()

    def attached(self, session_id: int) -> None:
        """Count an applied session resume from any server, to detect reconnect storms.

        A session counts once per window, so that one client that reconnects in a loop is not a storm.
        """
        if not self._availability.serving:
            return  # the log is being replayed
        now_s = self._reactor.seconds()
        if now_s >= self._window_ends_s:
            self._window_ends_s, self._window_sessions = now_s + STORM_WINDOW_S, set()
        self._window_sessions.add(session_id)
        if len(self._window_sessions) >= STORM_ATTACHES:
            self._note_storm()

    def _note_storm(self) -> None:
        self._storm_ends_s = self._reactor.seconds() + STORM_WINDOW_S
        if self._availability.has_storm:
            return
        self._availability.has_storm = True
        self.storm_count += 1
        self._schedule_check()
        if self._state.client_log.allows("storm"):
            log.info("reconnect storm: many clients resume their sessions; new sessions and bulk writes are delayed")

    def _send_soon(self) -> None:
        if not self._is_sending:
            self._is_sending = True
            self._reactor.callLater(0, self._send)

    def _send(self) -> None:
        self._is_sending = False
        unconfirmed, self._unconfirmed = self._unconfirmed, {}
        if self._availability.serving:
            self._leases.report()
        for confirm, waiting in unconfirmed.items():
            confirm(partial(_call_all, waiting))

    def _schedule_check(self) -> None:
        self._reactor.callLater(min(STORM_WINDOW_S, report_interval_ms(self._state.config.tick_ms) / 1000), self._check)

    def _check(self) -> None:
        """While very many clients wait to resume their sessions, keep those alive, and detect when that is over."""
        now_ms = self._state.monotonic_ms()
        for connection, live in self._waiting.items():
            if not connection.has_ended and self._storm_covers(live, now_ms):
                self._state.sessions.touch(live, now_ms)
        if len(self._waiting) >= STORM_WAITING:
            self._note_storm()
        elif self._reactor.seconds() >= self._storm_ends_s:
            self._availability.has_storm = False
        if self._availability.has_storm:
            self._schedule_check()


def _call_all(waiting: list[Callback], is_confirmed: bool) -> None:
    for then in waiting:
        then(is_confirmed)
