"""A guard in the database that it guards: one table, checked in the transaction of the write.

The check locks the object's row (in SQLite: the database) until the transaction ends, so checks and writes of one
object come one after another. A guard has no state, so threads and forked processes may share it.
"""

from __future__ import annotations

import re
from collections.abc import Coroutine
from typing import Any, TypeVar

from znoded.fencing.connections import Resolve, awaited, immediate, statements_on
from znoded.fencing.dialects import dialect_of
from znoded.fencing.errors import SNAPSHOT_ADVICE, StaleToken
from znoded.fencing.tokens import Token, token_number

T = TypeVar("T")

_PARAMSTYLES = ("qmark", "numeric", "named", "format", "pyformat")
#: How PostgreSQL, SQLite and MariaDB with innodb_snapshot_isolation refuse an old snapshot.
_CONFLICT = re.compile("could not serialize access|database is locked|Record has changed since last read")
_TABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*(\.[A-Za-z_][A-Za-z0-9_]*)?")


class FencingGuard:
    """The highest token per object, in the table `table` of SQLite, PostgreSQL, MariaDB or MySQL.

    A `connection` is a connection or cursor of the DB-API or of Django, or a Connection or Session of SQLAlchemy. Its
    exceptions are let through. Any number of guards may use one table. `paramstyle` is not needed, and has no effect.

    With `strict`, a transaction that read before its first check must see the writes of its own holder too.
    """

    def __init__(self, paramstyle: str | None = None, table: str = "fencing_tokens", *, strict: bool = False) -> None:
        if paramstyle is not None and paramstyle not in _PARAMSTYLES:
            raise ValueError(f"paramstyle must be one of {', '.join(_PARAMSTYLES)}, not {paramstyle!r}")
        self._table = _Table(table, strict, immediate)

    def create_table(self, connection: Any) -> None:
        """Create the table unless it exists. The caller commits, except in MariaDB and MySQL, where DDL does."""
        _complete(self._table.create(connection))

    def check(self, connection: Any, object_name: str, token: Token) -> None:
        """Let this token in, and no lower one from here on: in the caller's transaction, before its reads and writes.

        Raises StaleToken if a higher one has been here: roll back. Raises OutsideTransaction if the database has no
        open transaction, where the check would guard nothing. Raises TypeError or ValueError if the token is neither a
        whole number nor its decimal text. Raises StaleSnapshot, or the database's serialization error, if the
        transaction's snapshot lacks a write that it must see: roll back and retry.
        """
        _complete(self._table.check(connection, object_name, token))

    def highest(self, connection: Any, object_name: str) -> int | None:
        """The highest token let in; None if there was none."""
        return _complete(self._table.highest(connection, object_name))


class AsyncFencingGuard:
    """FencingGuard for asynchronous drivers, and for SQLAlchemy's AsyncConnection and AsyncSession."""

    def __init__(self, *, table: str = "fencing_tokens", strict: bool = False) -> None:
        self._table = _Table(table, strict, awaited)

    async def create_table(self, connection: Any) -> None:
        """See FencingGuard.create_table."""
        await self._table.create(connection)

    async def check(self, connection: Any, object_name: str, token: Token) -> None:
        """See FencingGuard.check."""
        await self._table.check(connection, object_name, token)

    async def highest(self, connection: Any, object_name: str) -> int | None:
        """See FencingGuard.highest."""
        return await self._table.highest(connection, object_name)


class _Table:
    """What both guards do."""

    def __init__(self, name: str, strict: bool, resolve: Resolve) -> None:
        if not _TABLE.fullmatch(name):
            raise ValueError(f"table must be a plain name, with or without a schema, not {name!r}")
        self._name = name
        self._strict = strict
        self._resolve = resolve

    async def create(self, connection: Any) -> None:
        async with statements_on(connection, self._resolve) as sql:
            dialect = await dialect_of(sql, self._name, self._strict)
            await dialect.create_table()

    async def check(self, connection: Any, object_name: str, token: Token) -> None:
        token = token_number(token)
        async with statements_on(connection, self._resolve) as sql:
            dialect = await dialect_of(sql, self._name, self._strict)
            try:
                highest = await dialect.advance(await dialect.literal(object_name), token)
            except Exception as error:
                if _CONFLICT.search(str(error)):  # it keeps its type, which applications' retry loops catch
                    error.add_note(SNAPSHOT_ADVICE)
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
            dialect = await dialect_of(sql, self._name, self._strict)
            return await dialect.read(await dialect.literal(object_name))


def _complete(coroutine: Coroutine[Any, Any, T]) -> T:
    """The result of a coroutine that awaits only `immediate`, and so never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as done:
        result: T = done.value
        return result
    raise AssertionError("a blocking guard was suspended")
