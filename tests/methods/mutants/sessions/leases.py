"""The rule that a connected client has a live session, and a proxy's way to the leader."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

LEASES = "server/sessions/leases.py"
EXPIRY = "server/sessions/expiry.py"
LIVE = "server/sessions/live.py"
HOLD = "server/sessions/hold.py"
RESUMES = "server/sessions/resumes.py"
PIPELINE = "server/requests/pipeline.py"
QUEUE = "server/requests/queue.py"
REPORT_LINK = "proxy/report_link.py"

MUTANTS = [
    Mutant("lease-is-the-whole-timeout", LEASES, "timeout_ms // 2", "timeout_ms"),
    Mutant("lease-counts-from-the-answer", LEASES, "max(self.confirmed_ms, sent_ms)", "self._clock_ms()"),
    Mutant("reports-have-no-grace", LIVE, "(REPORT_GRACE_MS if self.reporter else 0)", "0"),
    Mutant("grace-is-expected-of-any-leader", LEASES, " and self._level() >= _GRACE_LEVEL", ""),
    Mutant("grace-covers-any-session", LEASES, " and self._unreported.issubset(self._reported)", ""),
    Mutant("failed-read-renews-leases", LEASES, "if is_confirmed:", "if True:"),
    Mutant("lapsed-lease-is-renewed", LEASES, "self.enforce()  #", "pass  #"),
    Mutant("old-reports-are-repeated-for-ever", LEASES, "del self._unconfirmed[session_id]", "pass"),
    Mutant("lost-reports-are-not-repeated", LEASES, "self._send_report(self._unconfirmed)", "pass"),
    Mutant("confirmation-covers-later-reports", LEASES, "if report[0] > number", "if report[0] > number + 1"),
    Mutant("new-connection-is-not-reported", LEASES, "self._unreported.add(live.session_id)", "pass"),
    Mutant("silent-client-stays-connected", LEASES, "self._silence.watch(live)", "pass"),
    Mutant("paused-process-answers-pings", PIPELINE, "self._leases.enforce()", "pass"),
    Mutant("late-ping-is-answered-at-once", PIPELINE, "> live.timeout_ms >> 1", "> live.timeout_ms"),
    Mutant(
        "late-handshake-is-answered",
        "server/handshake.py",
        "admit(connection, live):",
        "admit(connection, live) and False:",
    ),
    Mutant("lower-maximum-shortens-a-session", "server/handshake.py", "max(max_ms, live.timeout_ms)", "max_ms"),
    Mutant("late-attach-gains-time", LIVE, "if live.former is None:", "if True:"),
    Mutant("old-confirmation-gains-time", PIPELINE, " or held_s * 2000 > live.timeout_ms", ""),
    Mutant("follower-takes-reports", "member/peer_messages.py", "elif self._sessions.leads() and", "elif"),
    Mutant("silent-server-costs-sessions", LIVE, "if reporter and", "if False and"),
    Mutant("healthy-server-delays-expiry", LIVE, " <= live.contact_ms + half_ms", " is not None"),
    Mutant("unconfirmed-member-takes-clients", "server/monitors/leader.py", " and is_answered:", ":"),
    Mutant("heard-session-runs-out-of-outages", LIVE, " or live.contact_ms > live.restarted_ms", ""),
    Mutant("void-expiry-is-not-probed-again", EXPIRY, "is_void or ", ""),
    Mutant("storm-keeps-sessions-for-ever", RESUMES, " and now_ms - self._contact_ms < live.timeout_ms", ""),
    Mutant("unread-socket-is-not-watched", QUEUE, "self._paused[connection] = connection.live", "pass"),
    Mutant("old-bytes-in-the-socket-are-heard", PIPELINE, " or connection.has_backlog", ""),
    Mutant("unconfirmed-reads-are-no-outage", EXPIRY, " if report_ms is None else report_ms", ""),
    Mutant("late-confirmations-are-no-outage", LEASES, " and sent_ms >= self.timed_report_ms", ""),
    Mutant("forwarded-writes-show-no-outage", EXPIRY, "self._has_unapplied()", "backend.outstanding"),
    Mutant("keep-alive-ignores-a-pending-expiry", "api/backend.py", "lambda: not live.closing", "lambda: True"),
    Mutant("old-copy-keeps-its-clients", "proxy/upstream.py", "is_open and not self.liveness.is_too_old:", "is_open:"),
    Mutant("other-cluster-confirms-reports", REPORT_LINK, "welcome.cluster != self._cluster or ", ""),
    Mutant("stream-misses-lost-reports", "proxy/feed/feed.py", "if downstream.is_subscribed or ", "if "),
    Mutant("report-link-misses-lost-reports", "proxy/feed/feed.py", " or downstream.only_reports", ""),
    Mutant("commands-without-a-session-share-a-key", "proxy/proposals.py", "if key == _NO_SESSION", "if False"),
]
#: The simulator has to notice these.
SIMULATED = [
    Mutant("outages-count-as-silence", EXPIRY, "stopped_ms > self._tick_ms // 2", "False"),
    Mutant("outages-keep-sessions-for-ever", LIVE, " and live.outages < MAX_OUTAGES", ""),
    Mutant("expiry-needs-no-commit", EXPIRY, "if self._time_ms <= self._probed_ms:", "if False:"),
    Mutant("full-disk-is-no-outage", EXPIRY, "if can_expire and (", "if ("),
    Mutant("late-ping-gains-time", LIVE, "if not (is_late and", "if not (False and"),
]
#: The same, for reconnect storms.
STORMS = [
    Mutant("backlog-holds-no-expiry", HOLD, "if has_backlog:", "if False:"),
    Mutant("backlog-holds-every-expiry", HOLD, " and not self.has_reported(live.server_id, live, now_ms)", ""),
    Mutant("flood-extends-the-hold", HOLD, "deadline_ms + self._max_hold_ms", "now_ms + self._max_hold_ms"),
    Mutant("client-that-was-sent-away-has-a-server", LEASES, "self.orphans.add(live)", "pass"),
    Mutant(
        "handshakes-keep-their-order", "net/tls/handshake_queue.py", "self._take(self._next_index())", "self._take(0)"
    ),
]
#: The same, for sessions that end too late.
UNSERVED = [
    Mutant("expiry-waits-for-whole-ticks", LIVE, "int(report_interval_ms(tick_ms))", "tick_ms"),
    Mutant(
        "refused-resume-is-heard",
        "server/handshake.py",
        "request.read_only)):\n",
        "request.read_only)):\n            state.sessions.heard.add(request.session_id)\n",
    ),
    Mutant("every-retry-of-a-resume-is-heard", RESUMES, " and not live.is_resuming", ""),
    Mutant("lagging-server-proposes-attaches", RESUMES, "return False  #", "pass  #"),
    Mutant("old-requests-are-heard", PIPELINE, "not (confirmed or was_held)", "not confirmed"),
    Mutant("refused-keep-alive-is-heard", "api/sessions.py", "await backend.read_barrier(lane)", "pass"),
]

TARGETS = [
    Target(
        "znoded",
        MUTANTS,
        [
            "tests/server/test_handshake.py",
            "tests/server/sessions/test_live.py",
            "tests/server/sessions/test_leases.py",
            "tests/server/sessions/test_lease_timing.py",
            "tests/server/sessions/test_outages.py",
            "tests/server/sessions/test_reconnect_storm.py",
            "tests/server/sessions/test_unread_sockets.py",
            "tests/api/test_pending_expiry.py",
            "tests/proxy/test_proposals.py",
            "tests/proxy/test_report_link.py",
        ],
    ),
    Target("znoded", STORMS, ["tests/methods/simulation/test_storms.py"]),
    Target("znoded", UNSERVED, ["tests/methods/simulation/test_unserved.py"]),
    Target(
        "znoded",
        SIMULATED,
        ["tests/methods/simulation/test_outages.py", "tests/methods/simulation/test_connected.py"],
    ),
]
