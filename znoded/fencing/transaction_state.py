"""Detects whether a MariaDB or MySQL transaction may have taken its read snapshot before a fencing token is checked.

InnoDB takes the snapshot at the first plain read, and does not report whether it has one. Testing that with a read
would take the snapshot too early, since the transaction may have more rows to lock. So this uses the SQL session's
statement counters, and each token check saves its state for the next check in a user variable.
"""

from __future__ import annotations

import re
from enum import IntEnum
from typing import NamedTuple

from znoded.fencing.connections import Statements, text_of

NOTE_VARIABLE = "@znoded_fencing"
_COUNTERS = (
    "SHOW SESSION STATUS WHERE Value <> '0' AND LEFT(Variable_name, 4) IN ('Com_', 'Feat', 'Hand', 'Ques', 'Tabl')"
)
_BOUNDARIES = "Com_(begin|commit|rollback|xa_start)"
_WRITES = "Com_(insert|update|delete|replace).*"
#: A write or a SET locks what it reads. BEGIN counts as a read, since WITH CONSISTENT SNAPSHOT shares its counter.
_READS = f"(?!{_WRITES})Com_(?!commit|rollback|set_option|.*savepoint|admin_|stmt_|show_(status|variables|warnings)).*"
#: A check begins with one SELECT, which fetches the note, and one SHOW VARIABLES.
_OWN = 1


class Product(IntEnum):
    """The kinds of server that use InnoDB, as far as the guard must tell them apart."""

    MYSQL = 0
    MARIADB = 1
    MARIADB_13 = 2


#: SQL for the server's `Product`. Only MariaDB executes these comments, the second one from that version.
WHICH_PRODUCT = "0 /*M! + 1 */ /*M!130000 + 1 */"
#: The counters of the writes that can have a RETURNING clause.
_RETURNING = {
    Product.MYSQL: "",
    Product.MARIADB: "Feature_insert_returning|Com_delete.*",
    Product.MARIADB_13: "Feature_insert_returning|Com_(delete|update).*",
}


class Counts(NamedTuple):
    """How many statements a MariaDB or MySQL session has run: transaction boundaries, reads, savepoints and so on."""

    #: Statements that begin or end a transaction.
    boundaries: int
    #: Statements that may take a snapshot.
    reads: int
    #: Writes that may have returned rows, and SHOW VARIABLES. This and the next are 0 until the session writes.
    returning: int
    #: A lower bound of the SELECTs that read no table.
    tableless: int
    savepoints: int
    #: Savepoints set in a transaction that had already used a table.
    engine_savepoints: int
    #: Statements that the client did not send, such as a trigger's.
    nested: int

    @classmethod
    async def of(cls, sql: Statements, product: Product) -> Counts:
        values = {text_of(name): text_of(value) for name, value in await sql.rows(_COUNTERS)}

        def total(pattern: str) -> int:
            return sum(int(value) for name, value in values.items() if re.fullmatch(pattern, name))

        writes = total(_WRITES)
        # In MySQL, SHOW VARIABLES opens a table.
        selects = total("Com_(select|show_variables)" if product is Product.MYSQL else "Com_select")
        return cls(
            boundaries=total(_BOUNDARIES),
            reads=total(_READS),
            returning=writes and total(_RETURNING[product]) + total("Com_show_variables"),
            tableless=writes and writes + selects - total("Table_open_cache_(hits|misses)"),
            savepoints=total("Com_savepoint"),
            engine_savepoints=total("Handler_savepoint"),
            nested=total("Com_(?!admin_|stmt_).*") - total("Questions"),
        )

    def shows_unused_transaction(self, before_savepoint: Counts) -> bool:
        """Return whether the SQL transaction has used no table yet, from the statement counters around a SAVEPOINT."""
        is_counted = self.savepoints > before_savepoint.savepoints
        return is_counted and self.engine_savepoints == before_savepoint.engine_savepoints


class Note(NamedTuple):
    """What one check of a fencing token knows about the session, kept in a MySQL user variable for the next.

    The defaults describe a session that has just connected.
    """

    table: str = ""
    boundaries: int = -1
    reads: int = 0
    returning: int = 0
    tableless: int = 0
    #: Whether the application read before the transaction's first check.
    read_first: int = False
    may_have_snapshot: int = False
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

    def past(self, failed_check: Counts) -> Note:
        """Return the note for after a check that failed, so that its statements cause no doubt in `doubts_read`."""
        return self._replace(returning=failed_check.returning, tableless=failed_check.tableless)

    def is_of_this_transaction(self, now: Counts) -> bool:
        return now.boundaries == self.boundaries

    def rules_out_snapshot(self, now: Counts) -> bool:
        """Return whether the SQL transaction surely has no read snapshot, given the statement counters `now`.

        That is so if nothing was read since the previous check of a token, and it had none then or has begun since.
        """
        had_one = self.may_have_snapshot and self.is_of_this_transaction(now)
        return not had_one and now.reads == self.reads + _OWN

    def doubts_read(self, now: Counts) -> bool:
        """Return whether a statement since the previous check may have returned rows without taking a snapshot.

        Examples are INSERT ... RETURNING and SELECT LAST_INSERT_ID(). The counters do not show whether it came last.
        A failed check that left no note counts too, since its many tables would hide such a SELECT.
        """
        return now.returning > self.returning + _OWN or now.tableless > self.tableless + _OWN
