"""Detects whether a MariaDB or MySQL transaction may have taken its read snapshot before a fencing token is checked.

InnoDB takes the snapshot at the first plain read, and does not report whether it has one. Testing that with a read
would take the snapshot too early, since the transaction may have more rows to lock. So this uses the SQL session's
statement counters, and each token check saves its state for the next check in a user variable.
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
    """How many statements a MariaDB or MySQL session has run: transaction boundaries, reads, savepoints and so on."""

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
        """Return whether the SQL transaction has used no table yet, from the statement counters around a SAVEPOINT."""
        is_counted = self.savepoints > before_savepoint.savepoints
        return is_counted and self.engine_savepoints == before_savepoint.engine_savepoints


class Note(NamedTuple):
    """What one check of a fencing token knows about the transaction, kept in a MySQL user variable for the next."""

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
        """Return whether the SQL transaction surely has no read snapshot, given the statement counters `now`.

        That is so if it had none after the previous check of a fencing token, and has read nothing since.
        """
        return not self.may_have_snapshot and now.reads == self.reads + _OWN_STATEMENTS
