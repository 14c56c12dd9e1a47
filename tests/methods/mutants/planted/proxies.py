"""Planted bugs in proxies and in the feed that the members send them. Only seeds with proxies can find them."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant
from tests.methods.mutants.planted.table import by_name

UPSTREAM = "proxy/upstream.py"
BACKLOG = "proxy/feed/backlog.py"

BUGS = by_name(
    Mutant(
        "a-proxy-reads-without-confirmation",
        UPSTREAM,
        "self._reads.collected.append(then)\n        self._subscription.schedule_flush()",
        "self._subscription._call_soon(lambda: then(True))",
    ),
    Mutant(
        "a-proxy-does-not-report-again",
        "daemon/front_end.py",
        "self.leases.report_again()",
        "if self.config.is_proxy:\n            return [each.leader_reached() for each in self.observers]\n"
        "        self.leases.report_again()",
    ),
    Mutant(
        "proxies-are-not-told-of-lost-reports",
        "proxy/feed/feed.py",
        "in list(self._downstreams.values()):\n            downstream.confirm_next_step()",
        "in ():\n            downstream.confirm_next_step()",
    ),
    Mutant(
        "a-proxy-reports-no-sessions",
        UPSTREAM,
        "if self._subscription.link is not None:\n            self._subscription.send(wire.encode(Kind.TELL",
        "return\n        if None:\n            self._subscription.send(wire.encode(Kind.TELL",
    ),
    Mutant(
        "a-proxy-gives-proposals-once",
        "proxy/proposals.py",
        "for proposal in reversed(self._in_flight.values()):",
        "return\n        for proposal in ():",
    ),
    Mutant("a-proxy-resumes-one-batch-late", BACKLOG, "later[::-1]", "later[::-1][1:]"),
    Mutant("a-proxy-never-resumes", BACKLOG, "later[::-1]", "None"),
    Mutant(
        "a-proxy-drops-what-comes-during-a-snapshot",
        "proxy/copy.py",
        "arriving.later.append((first_index, commands))",
        "return",
    ),
    Mutant(
        "a-proxy-closes-connections-at-a-change",
        UPSTREAM,
        "self._subscription.probe()\n        self._subscription.send(wire.encode_statuses(self._listener.statuses()))",
        "self._subscription.probe()\n        self._subscription.send(wire.encode_statuses(self._listener.statuses()))\n"
        "        self._state.admission.abort(lambda _connection: True)",
    ),
)
