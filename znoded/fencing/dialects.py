"""The guard's SQL for SQLite from 3.24, PostgreSQL from 9.5, MariaDB and MySQL.

The database itself is asked what it is and whether a transaction is open. Drivers and frameworks may be wrong about
that, or not say. Statements have no parameters, because placeholders depend on the driver and on its configuration. A
token is an integer, and `literal` encodes a name so that no setting of the connection changes how it is read.

A name of another type than `str` is stored as the driver would store it as a parameter. Release 0.4 wrote such rows.
"""

from __future__ import annotations

import math
import re
import sys
from contextlib import suppress
from typing import Protocol
from uuid import UUID

from znoded.fencing.connections import Statements
from znoded.fencing.errors import SNAPSHOT_ADVICE, OutsideTransaction, StaleSnapshot

#: Only SQLite does not convert the text to compare it, and only MariaDB and MySQL run the comment.
_WHICH_DIALECT = "SELECT CASE WHEN '1' = 1 THEN 1 /*! + 1 */ ELSE 0 END AS dialect"
_COLUMNS = "(object VARCHAR(1024) NOT NULL PRIMARY KEY, token BIGINT NOT NULL)"  # SQLite's keys may be NULL else
_NO_TRANSACTION = "begin a transaction first: the token check and the write must be atomic"
_PLAIN_NAME = re.compile(r"[A-Za-z0-9_./-]*")
_Binary = bytes | bytearray | memoryview


class Dialect(Protocol):
    """The guard's table in one kind of database. A `name` is what `literal` returned."""

    async def literal(self, object_name: object) -> str:
        """An SQL expression for the object's key. Raises TypeError."""

    async def create_table(self) -> None:
        """Create the table unless it exists, even if others do so at the same time."""

    async def advance(self, name: str, token: int) -> int | None:
        """Lock the object's row until the transaction ends, raise its token to this one, and return its token.

        Raises OutsideTransaction, and stores nothing, if the lock would not outlast the statement.
        Raises StaleSnapshot, or the database's own error, if the transaction does not see the last accepted one.
        """

    async def read(self, name: str) -> int | None:
        """The object's token; None if it has no row."""


async def dialect_of(sql: Statements, table: str) -> Dialect:
    dialects: tuple[Dialect, ...] = (_SQLite(sql, table), _PostgreSQL(sql, table), _MariaDB(sql, table))
    return dialects[int(await sql.value(_WHICH_DIALECT))]


class _SQLite:
    def __init__(self, sql: Statements, table: str) -> None:
        self._sql = sql
        self._table = table

    async def literal(self, object_name: object) -> str:
        """Text is not in hexadecimal, which SQLite would read in the file's encoding. Only the quote is special."""
        if sqlite3 := sys.modules.get("sqlite3"):  # the application may have registered adapters
            object_name = sqlite3.adapt(object_name, sqlite3.PrepareProtocol, object_name)
        if isinstance(object_name, _Binary):
            return f"x'{object_name.hex()}'"
        if isinstance(object_name, float) and math.isfinite(object_name):
            return float.__repr__(object_name)
        return "'" + _utf8(object_name).decode().replace("'", "''").replace("\0", "' || char(0) || '") + "'"

    async def create_table(self) -> None:
        await self._sql.run(f"CREATE TABLE IF NOT EXISTS {self._table} {_COLUMNS}")

    async def advance(self, name: str, token: int) -> int | None:
        await self._sql.run(_empty_write(self._table, name))
        if not await self._is_in_transaction():
            raise OutsideTransaction(_NO_TRANSACTION)
        await self._sql.run(_upsert(self._table, name, token))
        return await self.read(name)

    async def _is_in_transaction(self) -> bool:
        """The flag is SQLite's own. Prefer it: after a failed statement, a pool may roll back or reconnect."""
        if getattr(getattr(self._sql.cursor, "connection", None), "in_transaction", None) is True:
            return True
        try:
            await self._sql.run("BEGIN")  # a savepoint would prove nothing: it begins a transaction here
        except Exception as error:
            if "within a transaction" not in _database_message(error):
                raise
            return True
        await self._sql.run("COMMIT")
        return False

    async def read(self, name: str) -> int | None:
        token = await self._sql.value(_select(self._table, name))
        if isinstance(token, str | bytes):  # SQLite stores these in any column, and sorts them above all numbers
            raise ValueError(
                f"the stored token of {name} is {token!r:.40}, not a number: set it to the token of the present holder"
            )
        return _number(token)


class _PostgreSQL:
    def __init__(self, sql: Statements, table: str) -> None:
        self._sql = sql
        self._table = table

    async def literal(self, object_name: object) -> str:
        """A plain literal takes the column's type. An expression needs its collation, or no index would be used."""
        if isinstance(object_name, _Binary):
            object_name = f"\\x{object_name.hex()}"
        elif self._sql.cursor is not None and not _has_own_text(object_name):
            object_name = await self._sql.value("SELECT CAST(%s AS VARCHAR) AS name", (object_name,))
        name = _utf8(object_name)
        if _PLAIN_NAME.fullmatch(text := name.decode()):
            return f"'{text}'"
        return f"convert_from(decode('{name.hex()}', 'hex'), 'UTF8') COLLATE \"default\""

    async def create_table(self) -> None:
        """Despite IF NOT EXISTS, PostgreSQL fails a transaction that had to wait for another one to create it."""
        await self._sql.run(
            f"DO $$ BEGIN CREATE TABLE IF NOT EXISTS {self._table} {_COLUMNS};"
            " EXCEPTION WHEN unique_violation OR duplicate_table OR duplicate_object THEN NULL; END $$"
        )

    async def advance(self, name: str, token: int) -> int | None:
        try:
            await _use_savepoint(self._sql, self._table, name)
            await self._sql.run(_upsert(self._table, name, token))
            return await self.read(name)  # in a pipeline, this is where an earlier statement's error arrives
        except Exception as error:
            if not _is_about_savepoint(error):
                raise
            with suppress(Exception):  # collect the results that a pipeline still owes
                await self._sql.value("SELECT 1")
            raise OutsideTransaction(_NO_TRANSACTION) from None

    async def read(self, name: str) -> int | None:
        return _number(await self._sql.value(_select(self._table, name)))


class _MariaDB:
    """MariaDB and MySQL, where a transaction may lock and write a row that is newer than its snapshot.

    Such a snapshot shows in a plain read that differs from a locking one. A token stays the same while its holder
    writes, so a second row counts the object's checks. Unlike a column, it needs no change to an existing table.
    """

    def __init__(self, sql: Statements, table: str) -> None:
        self._sql = sql
        self._table = table

    async def literal(self, object_name: object) -> str:
        """It is compared as bytes, whatever the column's collation."""
        name = object_name if isinstance(object_name, _Binary) else _utf8(object_name)
        return f"CAST(x'{name.hex()}' AS BINARY)"

    async def create_table(self) -> None:
        """A binary key, since the usual collations ignore case and trailing spaces."""
        if await self._is_innodb() is None:  # CREATE TABLE commits the open transaction, even if the table exists
            await self._sql.run(
                f"CREATE TABLE IF NOT EXISTS {self._table}"
                " (object VARBINARY(3072) NOT NULL PRIMARY KEY, token BIGINT NOT NULL) ENGINE=InnoDB ROW_FORMAT=DYNAMIC"
            )

    async def advance(self, name: str, token: int) -> int | None:
        try:
            await _use_savepoint(self._sql, self._table, name)
        except Exception as error:
            if not _is_about_savepoint(error):
                raise
            raise OutsideTransaction(_NO_TRANSACTION) from None
        await self._lock(name)  # before any read: in MySQL, even one of information_schema takes the snapshot
        if not await self._is_innodb():
            raise OutsideTransaction(
                f"{self._table} must be an InnoDB table to take part in the transaction:"
                f" ALTER TABLE {self._table} ENGINE=InnoDB"
            )
        counter = await self._counter_of(name)
        await self._lock(counter)
        highest, checks = await self._read_latest(name), await self._read_latest(counter)
        if highest is None or checks is None:
            return None
        if highest > token:
            return highest
        if await self.read(counter) != checks or await self.read(name) != highest:  # release 0.5 counts no checks
            raise StaleSnapshot(f"the transaction's snapshot is older than the last accepted write: {SNAPSHOT_ADVICE}")
        await self._sql.run(f"UPDATE {self._table} SET token = token + 1 WHERE object = {counter}")
        if highest == token:
            return highest
        await self._sql.run(f"UPDATE {self._table} SET token = {token} WHERE object = {name}")
        return await self.read(name)

    async def _lock(self, name: str) -> None:
        """Create or lock a row without changing it: a transaction always sees the rows that it changed."""
        await self._sql.run(
            f"INSERT INTO {self._table} (object, token) VALUES ({name}, 0) ON DUPLICATE KEY UPDATE token = token"
        )

    async def _counter_of(self, name: str) -> str:
        """The key of the row that counts an object's checks. A table that a user made may have numbers as keys."""
        query = f"SELECT object = CONCAT('0', object) AS is_number FROM {self._table} WHERE object = {name} FOR UPDATE"
        if _number(await self._sql.value(query)):
            return f"(2147483647 - CRC32({name}) MOD 1000000)"
        return f"CAST(CONCAT('#', LEFT(TO_BASE64(UNHEX(SHA2({name}, 256))), 9)) AS BINARY)"

    async def _read_latest(self, name: str) -> int | None:
        """The row's value, whatever the transaction's snapshot."""
        return _number(await self._sql.value(f"{_select(self._table, name)} FOR UPDATE"))

    async def read(self, name: str) -> int | None:
        return _number(await self._sql.value(_select(self._table, name)))

    async def _is_innodb(self) -> int | None:
        """None if there is no such table."""
        schema, _, table = self._table.rpartition(".")
        query = (
            "SELECT engine = 'InnoDB' AS is_innodb FROM information_schema.tables"
            f" WHERE table_schema = {repr(schema) if schema else 'DATABASE()'} AND table_name = '{table}'"
        )
        return _number(await self._sql.value(query))


def _has_own_text(object_name: object) -> bool:
    return isinstance(object_name, str | int | UUID) and not isinstance(object_name, bool)


def _utf8(object_name: object) -> bytes:
    """A primary key is a natural name too, and stands for its text."""
    if isinstance(object_name, str):
        return str.encode(object_name)
    if isinstance(object_name, int):
        return b"%d" % object_name
    if isinstance(object_name, UUID):
        return str(object_name).encode()
    raise TypeError(f"an object's name is non-null text, bytes, an integer or a UUID, not {type(object_name).__name__}")


def _upsert(table: str, name: str, token: int) -> str:
    """Raises the token. It rewrites an equal one too, so that PostgreSQL fails the checks of older snapshots."""
    return (
        f"INSERT INTO {table} AS known (object, token) VALUES ({name}, {token})"
        " ON CONFLICT (object) DO UPDATE SET token = excluded.token WHERE excluded.token >= known.token"
    )


def _select(table: str, name: str) -> str:
    return f"SELECT token FROM {table} WHERE object = {name}"


def _empty_write(table: str, name: str) -> str:
    """For a layer that begins a transaction before a write, as sqlite3 does, or commits after one."""
    return f"UPDATE {table} SET token = token WHERE object = {name} AND 1 = 0"


async def _use_savepoint(sql: Statements, table: str, name: str) -> None:
    """Fails unless one transaction spans the three statements."""
    await sql.run("SAVEPOINT fencing_savepoint")
    await sql.run(_empty_write(table, name))
    await sql.run("RELEASE SAVEPOINT fencing_savepoint")


def _is_about_savepoint(error: Exception) -> bool:
    """The word is in the server's message in any language, and drivers have no common place for error codes."""
    return "savepoint" in _database_message(error).lower()


def _database_message(error: BaseException) -> str:
    """The driver's own message. That of SQLAlchemy also quotes the statement."""
    return str(getattr(error, "orig", error))


def _number(value: int | str | bytes | None) -> int | None:
    """A driver may be configured to return every value as text."""
    return None if value is None else int(value)
