"""Faults of the fencing guards that let a former holder write."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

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
    Mutant(
        "holders-own-write-may-be-missed",
        "dialects.py",
        "if await self._read_both(name, counter) != (highest, count):",
        "if highest < token and await self._read_both(name, counter) != (highest, count):",
    ),
    Mutant("check-is-not-counted", "dialects.py", "counter, count + 1", "counter, count"),
    Mutant(
        "table-without-counter-misses-a-write", "dialects.py", "if can_verify:", "if can_verify and highest < token:"
    ),
]
TESTS = ["tests/fencing/test_in_process.py", "tests/fencing/test_sql.py", "tests/fencing/test_tokens.py"]
