"""Fencing guards for SQL databases. Tokens are kept in a table, and checked in the same transaction as the write.

The check locks the object's row (in SQLite: the database) until the transaction ends, which serializes the checks and
writes of one object. A guard has no state, so threads and forked processes may share it.
"""

from __future__ import annotations

import re
from collections.abc import Coroutine
from typing import Any, TypeVar

from znoded.fencing.connections import Resolve, awaited, immediate, statements_on
from znoded.fencing.dialects import dialect_of
from znoded.fencing.errors import INNODB_ADVICE, SNAPSHOT_ADVICE, StaleToken
from znoded.fencing.tokens import Token, token_number

T = TypeVar("T")

#: The messages with which PostgreSQL, SQLite and MariaDB (with innodb_snapshot_isolation) reject a stale snapshot.
_ADVICE_BY_CONFLICT = {
    "could not serialize access": SNAPSHOT_ADVICE,
    "database is locked": SNAPSHOT_ADVICE,
    "Record has changed since last read": INNODB_ADVICE,
}
_TABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*(\.[A-Za-z_][A-Za-z0-9_]*)?")


class FencingGuard:
    """Rejects stale fencing tokens. It stores each object's highest token in SQLite, PostgreSQL, MariaDB or MySQL.

    A `connection` is a connection or cursor of the DB-API or of Django, or a Connection or Session of SQLAlchemy. Its
    exceptions propagate. Any number of guards may use one table.
    """

    def __init__(self, *, table: str = "fencing_tokens") -> None:
        self._table = _Table(table, immediate)

    def create_table(self, connection: Any) -> None:
        """Create the token table unless it exists. The caller commits, but MariaDB and MySQL commit implicitly."""
        _run_sync(self._table.create(connection))

    def check(self, connection: Any, object_name: str, token: Token) -> None:
        """Check `token`, and record it as the object's highest. Call this in the transaction, before reads and writes.

        Raises StaleToken if a higher token was seen: roll back. Raises OutsideTransaction if the database has no
        open transaction, where the check would guard nothing. Raises TypeError or ValueError if the token is neither a
        whole number nor its decimal text. Raises StaleSnapshot, or the database's serialization error, if the
        transaction's snapshot lacks an accepted write of the object, even one with this token: roll back and retry.
        """
        _run_sync(self._table.check(connection, object_name, token))

    def highest(self, connection: Any, object_name: str) -> int | None:
        """Return the highest token accepted for the object, or None if there was none."""
        return _run_sync(self._table.highest(connection, object_name))


class AsyncFencingGuard:
    """FencingGuard for asynchronous drivers, and for SQLAlchemy's AsyncConnection and AsyncSession."""

    def __init__(self, *, table: str = "fencing_tokens") -> None:
        self._table = _Table(table, awaited)

    async def create_table(self, connection: Any) -> None:
        """Create the token table unless it exists. See `FencingGuard.create_table`."""
        await self._table.create(connection)

    async def check(self, connection: Any, object_name: str, token: Token) -> None:
        """Check `token`, and record it as the object's highest. See `FencingGuard.check`."""
        await self._table.check(connection, object_name, token)

    async def highest(self, connection: Any, object_name: str) -> int | None:
        """Return the highest token accepted for the object, or None if there was none."""
        return await self._table.highest(connection, object_name)


class _Table:
    """The operations on the SQL table of fencing tokens, shared by `FencingGuard` and its asynchronous version."""

    def __init__(self, name: str, resolve: Resolve) -> None:
        if not _TABLE.fullmatch(name):
            raise ValueError(f"table must be a plain name, with or without a schema, not {name!r}")
        self._name = name
        self._resolve = resolve

    async def create(self, connection: Any) -> None:
        async with statements_on(connection, self._resolve) as sql:
            dialect = await dialect_of(sql, self._name)
            await dialect.create_table()

    async def check(self, connection: Any, object_name: str, token: Token) -> None:
        token = token_number(token)
        async with statements_on(connection, self._resolve) as sql:
            dialect = await dialect_of(sql, self._name)
            try:
                highest = await dialect.advance(await dialect.literal(object_name), token)
            except Exception as error:
                for conflict, advice in _ADVICE_BY_CONFLICT.items():
                    if conflict in str(error):  # keep the error's type, which applications' retry loops catch
                        error.add_note(advice)
                raise
        if highest is None or highest < token:
            raise ValueError(
                f"{self._name} did not store token {token} for {object_name!r:.80}: a column is too narrow,"
                " or the collation takes the name for that of another object"
            )
        if highest > token:
            raise StaleToken(object_name, token, highest)

    async def highest(self, connection: Any, object_name: str) -> int | None:
        async with statements_on(connection, self._resolve) as sql:
            dialect = await dialect_of(sql, self._name)
            return await dialect.read(await dialect.literal(object_name))


def _run_sync(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never suspends, without an event loop, and return its result."""
    try:
        coroutine.send(None)
    except StopIteration as done:
        result: T = done.value
        return result
    raise AssertionError("a blocking guard was suspended")
