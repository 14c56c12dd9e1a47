"""Runs SQL on the connection of any driver or framework. Drivers are recognized by duck typing, never imported.

All of this is written as coroutines. For a blocking connection they never suspend, so they need no event loop.
"""

from __future__ import annotations

import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from typing import Any

#: Turns the return value of a driver's method into its result: `awaited` or `immediate`.
Resolve = Callable[[Any], Awaitable[Any]]


async def awaited(result: Any) -> Any:
    """Await `result` if it is awaitable, else return it. Asynchronous drivers have synchronous methods too."""
    return await result if inspect.isawaitable(result) else result


async def immediate(result: Any) -> Any:
    """Return a blocking driver's `result` unchanged. Raises TypeError if it is awaitable."""
    if inspect.isawaitable(result):
        with suppress(AttributeError):
            result.close()  # type: ignore[attr-defined]  # or Python warns that it was never awaited
        raise TypeError("this connection is asynchronous: use AsyncFencingGuard")
    return result


def text_of(value: object) -> str:
    """Convert a column value to `str`. A driver may be configured to return bytes."""
    return bytes(value).decode() if isinstance(value, bytes | bytearray | memoryview) else str(value)


class Statements:
    """Runs SQL in a connection's current transaction, for any driver. `cursor` is the DB-API cursor, if any."""

    def __init__(
        self, run: Callable[..., Any], rows: Callable[[Any], Any], resolve: Resolve, cursor: Any = None
    ) -> None:
        self.cursor = cursor
        self._run = run
        self._rows = rows
        self._resolve = resolve

    async def run(self, statement: str, *arguments: Any) -> Any:
        """Execute a statement, and return the driver's raw result."""
        return await self._resolve(self._run(statement, *arguments))

    async def rows(self, query: str, *arguments: Any) -> list[tuple[Any, ...]]:
        """Run a query, and return its rows as tuples. Column names must be distinct, as a driver may return dicts."""
        rows = await self._resolve(self._rows(await self.run(query, *arguments)))
        return [tuple(row.values() if isinstance(row, Mapping) else row) for row in rows or ()]

    async def value(self, query: str, *arguments: Any) -> Any:
        """Run a query for a single value, and return it, or None if there is no row."""
        rows = await self.rows(query, *arguments)
        return rows[0][0] if rows else None


@asynccontextmanager
async def statements_on(connection: Any, resolve: Resolve) -> AsyncIterator[Statements]:
    """Wrap a database connection, session or cursor as `Statements`. Raises TypeError for any other object."""
    if hasattr(connection, "get_bind"):  # a session of SQLAlchemy
        connection = await resolve(connection.connection())
    if hasattr(connection, "exec_driver_sql"):  # a connection of SQLAlchemy
        yield Statements(connection.exec_driver_sql, lambda result: result.fetchall(), resolve)
    elif hasattr(connection, "fetchval") and hasattr(connection, "fetchrow"):  # asyncpg
        yield Statements(connection.fetch, list, resolve)
    elif callable(getattr(connection, "cursor", None)):  # the DB-API, its asynchronous forms, and Django
        cursor = await resolve(connection.cursor())
        close = getattr(cursor, "close", lambda: None)
        try:
            if hasattr(cursor, "row_factory"):  # ask for tuples: psycopg 3 has its own way
                with suppress(AttributeError):  # a wrapper may be read-only
                    cursor.row_factory = (lambda _: tuple) if hasattr(cursor, "pgresult") else None
            yield _on_cursor(cursor, resolve)
        except BaseException:
            with suppress(Exception):  # the first error is the one to report
                await resolve(close())
            raise
        await resolve(close())
    elif hasattr(connection, "fetchall"):  # a cursor
        yield _on_cursor(connection, resolve)
    elif hasattr(connection, "run") and hasattr(connection, "prepare"):  # pg8000.native
        yield Statements(connection.run, list, resolve)
    else:
        raise TypeError(
            f"pass the connection, session or cursor that has the transaction, not {type(connection).__name__}"
        )


def _on_cursor(cursor: Any, resolve: Resolve) -> Statements:
    """Wrap a DB-API cursor as `Statements`. Queries fetch every row, because an unbuffered cursor requires that."""

    def rows(_: object) -> Any:
        return cursor.fetchall() if hasattr(cursor, "fetchall") else list(iter(cursor.fetchone, None))

    return Statements(cursor.execute, rows, resolve, cursor)
