"""The rule that a connected client has a live session, and a proxy's way to the leader."""

from __future__ import annotations

from tests.mutants.mutant import Mutant

LEASES = "server/leases.py"
REPORT_LINK = "proxy/report_link.py"

MUTANTS = [
    Mutant("lease-is-the-whole-timeout", LEASES, "timeout_ms // 2", "timeout_ms"),
    Mutant("lease-counts-from-the-answer", LEASES, "max(self.confirmed_ms, sent_ms)", "self._clock_ms()"),
    Mutant("failed-read-renews-leases", LEASES, "if is_confirmed:", "if True:"),
    Mutant("lapsed-lease-is-renewed", LEASES, "self.enforce()  #", "pass  #"),
    Mutant("old-reports-are-repeated-for-ever", LEASES, "del self._unconfirmed[session_id]", "pass"),
    Mutant("lost-reports-are-not-repeated", LEASES, "self._tell(self._unconfirmed)", "pass"),
    Mutant("confirmation-covers-later-reports", LEASES, "if report[0] > number", "if report[0] > number + 1"),
    Mutant("new-connection-is-not-reported", LEASES, "self._heard.add(live.session_id)", "pass"),
    Mutant("silent-client-stays-connected", LEASES, "self._silence.watch(live)", "pass"),
    Mutant("paused-process-answers-pings", "server/pipeline.py", "self._leases.enforce()", "pass"),
    Mutant("late-ping-is-answered-at-once", "server/pipeline.py", "> live.timeout_ms >> 1", "> live.timeout_ms"),
    Mutant(
        "late-handshake-is-answered",
        "server/handshake.py",
        "admit(connection, live):",
        "admit(connection, live) and False:",
    ),
    Mutant("unconfirmed-member-takes-clients", "server/leader_monitor.py", " and is_answered:", ":"),
    Mutant("keep-alive-ignores-a-pending-expiry", "api/backend.py", "lambda: not live.closing", "lambda: True"),
    Mutant("old-copy-keeps-its-clients", "proxy/upstream.py", "is_open and not self._is_too_old:", "is_open:"),
    Mutant("other-cluster-confirms-reports", REPORT_LINK, "welcome.cluster != self._cluster or ", ""),
    Mutant("stream-misses-lost-reports", "proxy/feed/feed.py", "if downstream.is_subscribed or ", "if "),
    Mutant("report-link-misses-lost-reports", "proxy/feed/feed.py", " or downstream.only_reports", ""),
    Mutant("commands-without-a-session-share-a-key", "proxy/proposals.py", "if key == _NO_SESSION", "if False"),
]
