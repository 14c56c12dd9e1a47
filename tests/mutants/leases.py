"""The rule that a connected client has a live session, and a proxy's way to the leader."""

from __future__ import annotations

from tests.mutants.mutant import Mutant

LEASES = "server/sessions/leases.py"
EXPIRY = "server/sessions/expiry.py"
OUTAGES = "server/sessions/outages.py"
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
    Mutant("paused-process-answers-pings", "server/requests/pipeline.py", "self._leases.enforce()", "pass"),
    Mutant(
        "late-ping-is-answered-at-once", "server/requests/pipeline.py", "> live.timeout_ms >> 1", "> live.timeout_ms"
    ),
    Mutant(
        "late-handshake-is-answered",
        "server/handshake.py",
        "admit(connection, live):",
        "admit(connection, live) and False:",
    ),
    Mutant("late-attach-gains-time", "server/sessions/live.py", "if live.former is None:", "if True:"),
    Mutant("old-confirmation-gains-time", "server/requests/pipeline.py", " or held_s * 2000 > live.timeout_ms", ""),
    Mutant("follower-takes-reports", "member/peer_messages.py", "if not self._sessions.leads():", "if False:"),
    Mutant("unconfirmed-member-takes-clients", "server/monitors/leader.py", " and is_answered:", ":"),
    Mutant("later-outages-count-as-silence", OUTAGES, "if start_ms < timed_out_ms:", "if False:"),
    Mutant("slow-disk-stops-every-clock", OUTAGES, "end_ms - start_ms - counted_ms", "end_ms - start_ms"),
    Mutant("unconfirmed-reads-are-no-outage", EXPIRY, " - self._leases.unconfirmed_ms", ""),
    Mutant("forwarded-writes-show-no-outage", EXPIRY, "self._has_unapplied()", "backend.outstanding"),
    Mutant("keep-alive-ignores-a-pending-expiry", "api/backend.py", "lambda: not live.closing", "lambda: True"),
    Mutant("old-copy-keeps-its-clients", "proxy/upstream.py", "is_open and not self._is_too_old:", "is_open:"),
    Mutant("other-cluster-confirms-reports", REPORT_LINK, "welcome.cluster != self._cluster or ", ""),
    Mutant("stream-misses-lost-reports", "proxy/feed/feed.py", "if downstream.is_subscribed or ", "if "),
    Mutant("report-link-misses-lost-reports", "proxy/feed/feed.py", " or downstream.only_reports", ""),
    Mutant("commands-without-a-session-share-a-key", "proxy/proposals.py", "if key == _NO_SESSION", "if False"),
]
#: The simulator has to notice these.
SIMULATED = [
    Mutant("outages-count-as-silence", OUTAGES, "self._spans.append((start_ms, end_ms))", "pass"),
    Mutant("expiry-needs-no-commit", EXPIRY, "self._due_ms = due_ms", "self._expire(due_ms)"),
    Mutant(
        "refused-resume-is-not-heard",
        "server/handshake.py",
        "self._count_as_heard(request)\n            connection.abort()",
        "connection.abort()",
    ),
    Mutant("full-disk-is-no-outage", EXPIRY, "if backend.writable and (", "if ("),
    Mutant("late-ping-gains-time", "server/sessions/live.py", "if not (is_late and", "if not (False and"),
]
