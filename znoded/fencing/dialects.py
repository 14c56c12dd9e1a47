"""The SQL that checks fencing tokens in SQLite from 3.24, PostgreSQL from 9.5, MariaDB and MySQL.

The dialect and the transaction state are queried from the database, since drivers and frameworks may report them
wrongly or not at all. Statements have no parameters, because placeholders depend on the driver and its configuration.
Values are written into the SQL instead, which is safe: a token is an integer, and `literal` encodes an object's name so
that no connection setting changes how it is read.

An object is what a lock protects. A non-`str` name is converted as the driver would, to match rows from release 0.4.
"""

from __future__ import annotations

import math
import re
import sys
from contextlib import suppress
from typing import NoReturn, Protocol
from uuid import UUID

from znoded.fencing.connections import Statements, text_of
from znoded.fencing.errors import INNODB_ADVICE, OutsideTransaction, StaleSnapshot

#: Detects the database: '1' = 1 is false only in SQLite, and only MariaDB and MySQL execute the comment.
_WHICH_DIALECT = "SELECT CASE WHEN '1' = 1 THEN 1 ELSE 0 END /*! + 1 */ AS dialect"
_COLUMNS = "(object VARCHAR(1024) NOT NULL PRIMARY KEY, token BIGINT NOT NULL)"  # SQLite allows NULL keys by default
_NO_TRANSACTION = "begin a transaction first: the token check and the write must be atomic"
_PLAIN_NAME = re.compile(r"[A-Za-z0-9_./-]*")
_Binary = bytes | bytearray | memoryview

_OLD_SNAPSHOT = f"the transaction's snapshot is older than the last accepted write: {INNODB_ADVICE}"
#: Error numbers of MariaDB and MySQL: a row is newer than the snapshot; a partition, trigger or CHECK refuses a row.
_RECORD_CHANGED = 1020
_ROW_REFUSED = (1526, 1644, 3819, 4025)
_ISOLATION_SETTINGS = (
    "SHOW VARIABLES WHERE Variable_name IN ('transaction_isolation', 'tx_isolation', 'innodb_snapshot_isolation')"
)
_REPEATABLE_READ = "REPEATABLE-READ"
#: The usual and the minimum length of a counter row's key. It is cut to fit its column, but shorter keys could collide.
_COUNTER_KEY_WIDTH, _MIN_COUNTER_KEY_WIDTH = 10, 8
_NO_KEY, _NUMERIC_KEY = 0, -1


class Dialect(Protocol):
    """One database's SQL for the table of each protected object's highest fencing token. `name` is from `literal`."""

    async def literal(self, object_name: object) -> str:
        """Return the object's name as an SQL expression. Raises TypeError for an unsupported type."""

    async def create_table(self) -> None:
        """Create the table unless it exists, even if others do so at the same time."""

    async def advance(self, name: str, token: int) -> int | None:
        """Lock the row of the protected object `name`, store the fencing `token` if higher, and return the highest.

        Raises OutsideTransaction, and stores nothing, if no open transaction would keep the row locked. Raises
        StaleSnapshot, or the database's own error, if the transaction reads from a snapshot that is too old.
        """

    async def read(self, name: str) -> int | None:
        """Return the highest fencing token stored for the protected object `name`, or None if it has no row."""


async def dialect_of(sql: Statements, table: str) -> Dialect:
    """Detect which database the connection is to, and return its dialect for the fencing tokens in `table`."""
    return (_SQLite, _PostgreSQL, _MariaDB)[int(await sql.value(_WHICH_DIALECT))](sql, table)


class _SQLite:
    def __init__(self, sql: Statements, table: str) -> None:
        self._sql = sql
        self._table = table

    async def literal(self, object_name: object) -> str:
        """Return the name as an SQL literal. Text is quoted, since SQLite would decode hex in the file's encoding."""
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
        """Return whether a transaction is open, by SQLite's own flag or else by trying BEGIN.

        The flag is preferred, because a pool may roll back or reconnect after a failed statement.
        """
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
        """Return a protected object's name as an SQL string literal, or in hex if it has special characters.

        A literal is preferred because it adapts to the type of the table's key. The hex form names its collation, since
        PostgreSQL would otherwise not use the index.
        """
        if isinstance(object_name, _Binary):
            object_name = f"\\x{object_name.hex()}"
        elif self._sql.cursor is not None and not _has_own_text(object_name):
            object_name = await self._sql.value("SELECT CAST(%s AS VARCHAR) AS name", (object_name,))
        name = _utf8(object_name)
        if _PLAIN_NAME.fullmatch(text := name.decode()):
            return f"'{text}'"
        return f"convert_from(decode('{name.hex()}', 'hex'), 'UTF8') COLLATE \"default\""

    async def create_table(self) -> None:
        """Create the table, ignoring the errors that a concurrent creation causes despite IF NOT EXISTS."""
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
            with suppress(Exception):  # drain a pipeline's pending results
                await self._sql.value("SELECT 1")
            raise OutsideTransaction(_NO_TRANSACTION) from None

    async def read(self, name: str) -> int | None:
        return _number(await self._sql.value(_select(self._table, name)))


class _MariaDB:
    """The dialect for MariaDB and MySQL, where a transaction may lock and write a row that is newer than its snapshot.

    So this class detects stale snapshots itself. Each object has a counter row, which every accepted check changes. A
    snapshot has all accepted writes if it shows the latest token and the latest count. If the table cannot hold such a
    row, each check rewrites the token's row, and asks MariaDB whether the snapshot has that row's latest version.

    It does so under READ COMMITTED too, since SET TRANSACTION gives a transaction another level that no variable shows.
    """

    def __init__(self, sql: Statements, table: str) -> None:
        self._sql = sql
        self._table = table
        schema, _, name = table.rpartition(".")
        self._in_catalog = f"table_schema = {repr(schema) if schema else 'DATABASE()'} AND table_name = '{name}'"
        #: A query for whether the token table uses InnoDB. It finds no row if there is no such table.
        self._is_innodb_sql = (
            f"SELECT engine = 'InnoDB' AS is_innodb FROM information_schema.tables WHERE {self._in_catalog}"
        )
        #: A statement prefix that turns off innodb_snapshot_isolation, which would reject a check that had to wait.
        self._lenient = ""

    async def literal(self, object_name: object) -> str:
        """Return a protected object's name as a binary SQL value, which is compared bytewise under any collation."""
        name = object_name if isinstance(object_name, _Binary) else _utf8(object_name)
        return f"CAST(x'{name.hex()}' AS BINARY)"

    async def create_table(self) -> None:
        """Create the table if missing. Its key is binary, as the usual collations ignore case and trailing spaces."""
        # CREATE TABLE commits the open transaction, even if the table exists.
        if await self._sql.value(self._is_innodb_sql) is None:
            await self._sql.run(
                f"CREATE TABLE IF NOT EXISTS {self._table}"
                " (object VARBINARY(3072) NOT NULL PRIMARY KEY, token BIGINT NOT NULL) ENGINE=InnoDB ROW_FORMAT=DYNAMIC"
            )

    async def advance(self, name: str, token: int) -> int | None:
        settings = {text_of(key): text_of(value) for key, value in await self._sql.rows(_ISOLATION_SETTINGS)}
        level = settings.get("transaction_isolation") or settings.get("tx_isolation")
        snapshot_isolation = settings.get("innodb_snapshot_isolation")
        if snapshot_isolation == "ON" and level == _REPEATABLE_READ:
            self._lenient = "SET STATEMENT innodb_snapshot_isolation = OFF FOR "
        try:
            await _use_savepoint(self._sql, self._table, name)
        except Exception as error:
            if not _is_about_savepoint(error):
                raise
            raise OutsideTransaction(_NO_TRANSACTION) from None
        # Lock the row before any read: in MySQL, even a read of information_schema takes the snapshot.
        if not await self._try(self._lock_sql(name, 0)):
            await self._run(self._lock_sql(name, token))
        counter = _counter_key(name, await self._look_up_key_width())
        highest = await self._read_latest(name)
        if highest is None or highest > token:
            return highest
        if counter is not None and (count := await self._lock_counter(counter)) is not None:
            if await self._read_both(name, counter) != (highest, count):  # a token that was set by hand is not counted
                await self._refuse_snapshot(name, counter)
            await self._run(self._update_sql(counter, count + 1))
            if highest < token:
                await self._run(self._update_sql(name, token))
        elif snapshot_isolation is None and level == _REPEATABLE_READ:
            raise ValueError(
                f"{self._table} cannot store the row that counts token checks, because of the type of its column"
                " `object`, a foreign key or a constraint. Without that row, this server cannot detect a stale"
                " snapshot under REPEATABLE READ, and an update could be lost."
                " Set the session to READ COMMITTED, or make `object` a VARBINARY(255) without constraints"
            )
        else:
            await self._advance_without_counter(name, token, highest, can_verify=snapshot_isolation is not None)
        return highest if highest == token else await self._read_latest(name)

    async def _advance_without_counter(self, name: str, token: int, highest: int, can_verify: bool) -> None:
        """Store the fencing token in a table that cannot count checks. Fail if the transaction's snapshot is stale.

        `highest` is the stored token. `can_verify` says whether the server supports innodb_snapshot_isolation.
        """
        if await self.read(name) != highest:
            await self._refuse_snapshot(name)
        if can_verify:
            query = f"SET STATEMENT innodb_snapshot_isolation = ON FOR {_select(self._table, name)} FOR UPDATE"
            try:
                await self._sql.value(query)
            except Exception as error:
                if self._lenient or _error_number(error) != _RECORD_CHANGED:
                    raise
                raise StaleSnapshot(_OLD_SNAPSHOT) from None
        # A new row version takes two updates, since the server skips an update that changes nothing.
        await self._run(self._update_sql(name, token - 1 if token > 1 else token + 1))
        await self._run(self._update_sql(name, token))

    async def _refuse_snapshot(self, *keys: str) -> NoReturn:
        """Reject a transaction whose read snapshot is outdated, by raising the server's error or StaleSnapshot.

        With innodb_snapshot_isolation, locking the rows `keys` raises the former, which retry loops already handle.
        """
        for key in keys:
            await self._sql.value(f"{_select(self._table, key)} FOR UPDATE")
        raise StaleSnapshot(_OLD_SNAPSHOT)

    async def _look_up_key_width(self) -> int:
        """Read the table's column types, and return the `_counter_key_width`. A failed trial insert leaves gap locks.

        Raises OutsideTransaction unless the table uses InnoDB.
        """
        rows = await self._sql.rows(
            "SELECT column_type, COALESCE(character_maximum_length, numeric_precision - COALESCE(numeric_scale, 0), 0),"
            f" (SELECT COUNT(referenced_table_name) FROM information_schema.key_column_usage WHERE {self._in_catalog}"
            " AND column_name IN ('object', 'token')) AS foreign_keys,"
            f" ({self._is_innodb_sql}) AS is_innodb FROM information_schema.columns"
            f" WHERE {self._in_catalog} AND column_name = 'object'"
        )
        if not rows or not _number(rows[0][-1]):
            raise OutsideTransaction(
                f"{self._table} must be an InnoDB table to take part in the transaction:"
                f" ALTER TABLE {self._table} ENGINE=InnoDB"
            )
        key_type, width, foreign_keys, _ = map(text_of, rows[0])
        return _NO_KEY if int(foreign_keys) else _counter_key_width(key_type, int(width))

    async def _lock_counter(self, key: str) -> int | None:
        """Create or lock the counter row `key`, and return its latest count. Return None if a constraint forbids it."""
        return await self._read_latest(key) if await self._try(self._lock_sql(key, 0)) else None

    def _lock_sql(self, key: str, initial: int) -> str:
        """Return SQL that locks the row `key` without changing it, or inserts it with the value `initial`.

        A transaction reads its own changes, so after a change it could not tell that its snapshot of the row was old.
        """
        insert = f"INSERT INTO {self._table} (object, token) VALUES ({key}, {initial})"
        return f"{insert} ON DUPLICATE KEY UPDATE token = token"

    def _update_sql(self, key: str, value: int) -> str:
        return f"UPDATE {self._table} SET token = {value} WHERE object = {key}"

    async def _run(self, statement: str) -> None:
        await self._sql.run(self._lenient + statement)

    async def _try(self, statement: str) -> bool:
        """Run a write, and return whether the table's constraints allowed it."""
        try:
            await self._run(statement)
        except Exception as error:
            if _error_number(error) not in _ROW_REFUSED:
                raise
            return False
        return True

    async def _read_latest(self, name: str) -> int | None:
        """Read the row's latest value with FOR UPDATE, bypassing the transaction's snapshot."""
        return _number(await self._sql.value(f"{self._lenient}{_select(self._table, name)} FOR UPDATE"))

    async def read(self, name: str) -> int | None:
        return _number(await self._sql.value(self._lenient + _select(self._table, name)))

    async def _read_both(self, name: str, key: str) -> tuple[int | None, int | None]:
        """Read an object's token and the row `key` that counts its checks, as the transaction's snapshot has them."""
        query = f"SELECT ({_select(self._table, name)}) AS highest, ({_select(self._table, key)}) AS checks"
        ((highest, checks),) = await self._sql.rows(self._lenient + query)
        return _number(highest), _number(checks)


def _counter_key_width(column_type: str, width: int) -> int:
    """Return how long the key of a counter row can be, in a key column of this SQL type and `width`.

    A counter row counts an object's fencing token checks. The result is `_NUMERIC_KEY` if the key must be a number, and
    `_NO_KEY` if the column cannot hold a key.
    """
    if re.match("int|bigint|decimal|double", column_type) and width >= _COUNTER_KEY_WIDTH:
        return _NUMERIC_KEY
    if not re.match("[a-z]*(char|binary|text|blob)", column_type) or width < _MIN_COUNTER_KEY_WIDTH:
        return _NO_KEY
    return width if column_type.startswith("binary") else min(width, _COUNTER_KEY_WIDTH)


def _counter_key(name: str, width: int) -> str | None:
    """Return SQL that hashes the object's `name` into the key of the row that counts its fencing token checks.

    `width` is the key's length, or `_NUMERIC_KEY`, or `_NO_KEY`, which returns None. Stored rows have these keys.
    """
    if width == _NO_KEY:
        return None
    if width == _NUMERIC_KEY:
        return f"(2147483647 - CRC32({name}) MOD 1000000)"
    return f"CAST(RPAD(CONCAT('#', TO_BASE64(UNHEX(SHA2({name}, 256)))), {width}, '#') AS BINARY)"


def _error_number(error: BaseException) -> object:
    """Return the MariaDB or MySQL error number from any driver, even if Django or SQLAlchemy wrapped the error."""
    error = getattr(error, "orig", error)
    return getattr(error, "errno", None) or next(iter(error.args), None)


def _has_own_text(object_name: object) -> bool:
    return isinstance(object_name, str | int | UUID) and not isinstance(object_name, bool)


def _utf8(object_name: object) -> bytes:
    """Encode an object's name as UTF-8. Integers and UUIDs, the usual primary keys, are converted to text."""
    if isinstance(object_name, str):
        return str.encode(object_name)
    if isinstance(object_name, int):
        return b"%d" % object_name
    if isinstance(object_name, UUID):
        return str(object_name).encode()
    raise TypeError(f"an object's name is non-null text, bytes, an integer or a UUID, not {type(object_name).__name__}")


def _upsert(table: str, name: str, token: int) -> str:
    """Return SQL that stores the fencing `token` for the protected object `name`, unless a higher token is stored.

    It also rewrites an equal token. The new row version makes PostgreSQL raise a serialization error in any other
    transaction that checks this object from an older snapshot.
    """
    return (
        f"INSERT INTO {table} AS known (object, token) VALUES ({name}, {token})"
        " ON CONFLICT (object) DO UPDATE SET token = excluded.token WHERE excluded.token >= known.token"
    )


def _select(table: str, name: str) -> str:
    return f"SELECT token FROM {table} WHERE object = {name}"


def _empty_write(table: str, name: str) -> str:
    """Return an UPDATE that changes nothing, to trigger a driver's implicit BEGIN (as in sqlite3) or COMMIT."""
    return f"UPDATE {table} SET token = token WHERE object = {name} AND 1 = 0"


async def _use_savepoint(sql: Statements, table: str, name: str) -> None:
    """Raise the database's error unless a transaction is open. In autocommit mode, using a savepoint fails."""
    await sql.run("SAVEPOINT fencing_savepoint")
    await sql.run(_empty_write(table, name))
    await sql.run("RELEASE SAVEPOINT fencing_savepoint")


def _is_about_savepoint(error: Exception) -> bool:
    """Return whether the error mentions "savepoint", as it does in any locale. Drivers expose no common error code."""
    return "savepoint" in _database_message(error).lower()


def _database_message(error: BaseException) -> str:
    """Return the driver's error message, without the statement that SQLAlchemy adds to it."""
    return str(getattr(error, "orig", error))


def _number(value: int | str | bytes | None) -> int | None:
    """Convert a column value to int, keeping None. A driver may be configured to return every value as text."""
    return None if value is None else int(value)
