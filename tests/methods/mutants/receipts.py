"""The rules that keep a persistent watcher's receipt within the history, and behind what it may not have received."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

RECEIPTS = "delivery/receipts.py"

MUTANTS = [
    Mutant("receipt-is-never-renewed", "monitors/housekeeping.py", "self._receipts.renew()", "pass"),
    Mutant("receipt-is-renewed-when-idle", RECEIPTS, "if is_outdated and ", "if "),
    Mutant("receipt-passes-a-new-event", RECEIPTS, " and not connection.was_notified", ""),
    Mutant("receipt-passes-an-unproved-event", RECEIPTS, " and self._proved_ping >= self._event_ping", ""),
    Mutant("receipt-passes-unrestored-watches", RECEIPTS, "self._pings > 0 and ", ""),
    Mutant("receipt-passes-a-replayed-event", "delivery/set_watches.py", "connection.was_notified = True", "pass"),
    Mutant("receipt-is-renewed-after-a-close", RECEIPTS, " or connection.has_ended", ""),
]
