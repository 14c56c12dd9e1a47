"""Run a statement on the connection of any driver or framework. None is imported: each is known by its methods.

All of this is written as coroutines. For a blocking connection they never suspend, so they need no event loop.
"""

from __future__ import annotations

import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from typing import Any

#: Turns what a connection's method returned into its result: `awaited` or `immediate`.
Resolve = Callable[[Any], Awaitable[Any]]


async def awaited(result: Any) -> Any:
    """The result of a call on an asynchronous connection, which has plain methods too."""
    return await result if inspect.isawaitable(result) else result


async def immediate(result: Any) -> Any:
    """The result of a call on a blocking connection."""
    if inspect.isawaitable(result):
        with suppress(AttributeError):
            result.close()  # type: ignore[attr-defined]  # or Python warns that it was never awaited
        raise TypeError("this connection is asynchronous: use AsyncFencingGuard")
    return result


def text_of(value: object) -> str:
    """A value as text. A driver may be configured to return bytes."""
    return bytes(value).decode() if isinstance(value, bytes | bytearray | memoryview) else str(value)


class Statements:
    """Runs statements in whatever transaction the connection has. `cursor` is that of the DB-API, if one is used."""

    def __init__(
        self, run: Callable[..., Any], rows: Callable[[Any], Any], resolve: Resolve, cursor: Any = None
    ) -> None:
        self.cursor = cursor
        self._run = run
        self._rows = rows
        self._resolve = resolve

    async def run(self, statement: str, *arguments: Any) -> Any:
        """Returns what the driver does."""
        return await self._resolve(self._run(statement, *arguments))

    async def rows(self, query: str, *arguments: Any) -> list[tuple[Any, ...]]:
        """The rows of a query whose columns have different names."""
        rows = await self._resolve(self._rows(await self.run(query, *arguments)))
        return [tuple(row.values() if isinstance(row, Mapping) else row) for row in rows or ()]

    async def value(self, query: str, *arguments: Any) -> Any:
        """The value that a query of one column and at most one row returns; None if there is no row."""
        rows = await self.rows(query, *arguments)
        return rows[0][0] if rows else None


@asynccontextmanager
async def statements_on(connection: Any, resolve: Resolve) -> AsyncIterator[Statements]:
    """Raises TypeError if it is not a connection, a session or a cursor."""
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
    """An unbuffered cursor must be read to its end. An application's wrapper may only have `fetchone`."""

    def rows(_: object) -> Any:
        return cursor.fetchall() if hasattr(cursor, "fetchall") else list(iter(cursor.fetchone, None))

    return Statements(cursor.execute, rows, resolve, cursor)
