"""Faults of the fencing guards that let a former holder write."""

from __future__ import annotations

from tests.mutants.mutant import Mutant

MUTANTS = [
    Mutant(
        "in-process-guard-keeps-the-first-token",
        "in_process.py",
        "self._highest[object_name] = token",
        "self._highest[object_name] = highest",
    ),
    Mutant("sql-guard-accepts-a-stale-token", "sql.py", "if highest > token:", "if False:"),
    Mutant("stale-token-overwrites-the-stored-one", "dialects.py", " WHERE excluded.token >= known.token", ""),
    Mutant(
        "token-is-checked-outside-a-transaction", "dialects.py", "if not await self._is_in_transaction():", "if False:"
    ),
    Mutant("rounded-float-is-a-token", "tokens.py", " and token <= _EXACT_FLOAT_MAX", ""),
]
#: Faults that accept an old snapshot of MariaDB or MySQL.
SNAPSHOTS = [
    Mutant("second-check-misses-its-holders-write", "dialects.py", "|= not note.read_first", "|= False"),
    Mutant(
        "read-between-checks-goes-unnoticed",
        "transaction_state.py",
        " and now.reads == self.reads + _OWN",
        "",
    ),
    Mutant("returning-passes-for-a-read", "dialects.py", " and not note.doubts_read(counts)", ""),
    Mutant(
        "read-committed-is-believed",
        "dialects.py",
        "await self._examine_transaction(at_start)",
        "await self._examine_transaction(at_start); self._may_have_snapshot &= level == _REPEATABLE_READ",
    ),
    Mutant("snapshot-of-a-trigger-goes-unnoticed", "dialects.py", "counts.nested != at_start.nested", "False"),
]
TESTS = ["tests/fencing/test_in_process.py", "tests/fencing/test_sql.py", "tests/fencing/test_tokens.py"]
