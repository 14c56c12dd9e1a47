"""Detects whether a MariaDB or MySQL transaction may have taken its snapshot before a token check.

InnoDB takes the snapshot at the first plain read, and does not report whether it has one. A plain read in a check would
take it too early, before the next object is locked. So the guard uses the session's statement counters, and each check
saves its state for the next check in a user variable.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from znoded.fencing.connections import Statements, text_of

NOTE_VARIABLE = "@znoded_fencing"
_COUNTERS = "SHOW SESSION STATUS WHERE Value <> '0' AND LEFT(Variable_name, 4) IN ('Com_', 'Hand', 'Ques')"
_BOUNDARIES = "Com_(begin|commit|rollback|xa_start)"
_READS = "Com_(?!insert|update|delete|replace|.*savepoint|admin_|stmt_|show_(status|variables|warnings)).*"
#: The guard's own statements between two checks: one stores the note, and one fetches it.
_OWN_STATEMENTS = 2


class Counts(NamedTuple):
    """How many statements of each kind a session has run."""

    #: Statements that begin or end a transaction.
    boundaries: int
    #: Statements that may take a snapshot.
    reads: int
    savepoints: int
    #: Savepoints set in a transaction that had already used a table.
    engine_savepoints: int
    #: Statements that the client did not send, such as a trigger's.
    nested: int

    @classmethod
    async def of(cls, sql: Statements) -> Counts:
        values = {text_of(name): text_of(value) for name, value in await sql.rows(_COUNTERS)}

        def total(pattern: str) -> int:
            return sum(int(value) for name, value in values.items() if re.fullmatch(pattern, name))

        nested = total("Com_(?!admin_|stmt_).*") - total("Questions")
        return cls(total(_BOUNDARIES), total(_READS), total("Com_savepoint"), total("Handler_savepoint"), nested)

    def shows_unused_transaction(self, before_savepoint: Counts) -> bool:
        """Return whether the transaction has used no table yet, judging by the counts before and after a SAVEPOINT."""
        is_counted = self.savepoints > before_savepoint.savepoints
        return is_counted and self.engine_savepoints == before_savepoint.engine_savepoints


class Note(NamedTuple):
    """What a token check saves in a MySQL user variable for the next check. The defaults mean "no earlier check"."""

    table: str = ""
    boundaries: int = -1
    reads: int = -1
    #: Whether the application read before the transaction's first check.
    read_first: int = False
    may_have_snapshot: int = True
    #: The table's layout, cached because MySQL takes a snapshot to look it up.
    key_width: int = 0
    sign: int = 0

    @classmethod
    def parse(cls, stored: object) -> Note:
        table, *numbers = text_of(stored).split(" ")
        return cls(table, *map(int, numbers)) if len(numbers) == len(cls._fields) - 1 else cls()

    async def store(self, sql: Statements) -> None:
        numbers = " ".join(f"{number:d}" for number in self[1:])
        await sql.run(f"SET {NOTE_VARIABLE} = '{self.table} {numbers}'")

    def rules_out_snapshot(self, now: Counts) -> bool:
        """Return whether the transaction surely has no snapshot: the last check left none, and nothing read since."""
        return not self.may_have_snapshot and now.reads == self.reads + _OWN_STATEMENTS
