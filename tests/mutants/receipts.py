"""The rules that keep a persistent watcher's receipt within the history, and behind what it may not have received."""

from __future__ import annotations

from tests.mutants.mutant import Mutant

RECEIPTS = "delivery/receipts.py"

MUTANTS = [
    Mutant("receipt-is-never-renewed", "monitors/housekeeping.py", "self._receipts.renew()", "pass"),
    Mutant("receipt-is-renewed-when-idle", RECEIPTS, "if is_outdated and ", "if "),
    Mutant("receipt-passes-a-new-event", RECEIPTS, " and frames + self.extra_frames == self._frames", ""),
    Mutant("receipt-passes-an-unproved-event", RECEIPTS, " and not self._marks and ", " and "),
    Mutant("receipt-is-renewed-after-a-close", RECEIPTS, " or connection.has_ended", ""),
]
