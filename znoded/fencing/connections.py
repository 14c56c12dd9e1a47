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


class Statements:
    """Runs statements without parameters, in whatever transaction the connection has."""

    def __init__(self, run: Callable[[str], Any], rows: Callable[[Any], Any], resolve: Resolve) -> None:
        self._run = run
        self._rows = rows
        self._resolve = resolve

    async def run(self, statement: str) -> Any:
        """Returns what the driver does."""
        return await self._resolve(self._run(statement))

    async def value(self, query: str) -> Any:
        """The value that a query of one column and at most one row returns; None if there is no row."""
        rows = await self._resolve(self._rows(await self.run(query)))
        if not rows:
            return None
        (value,) = rows[0].values() if isinstance(rows[0], Mapping) else rows[0]
        return value


@asynccontextmanager
async def statements_on(connection: Any, resolve: Resolve) -> AsyncIterator[Statements]:
    """Raises TypeError if it is not a connection, a session or a cursor."""
    if hasattr(connection, "get_bind"):  # a session of SQLAlchemy
        connection = await resolve(connection.connection())
    if hasattr(connection, "exec_driver_sql"):  # a connection of SQLAlchemy
        yield Statements(connection.exec_driver_sql, lambda result: result.fetchall(), resolve)
    elif hasattr(connection, "fetchval"):  # asyncpg
        yield Statements(connection.fetch, list, resolve)
    elif hasattr(connection, "fetchall"):  # a cursor
        yield Statements(connection.execute, lambda _: connection.fetchall(), resolve)
    elif hasattr(connection, "cursor"):  # the DB-API, its asynchronous forms, and Django
        cursor = await resolve(connection.cursor())
        try:
            if hasattr(cursor, "row_factory"):  # ask for tuples: psycopg 3 has its own way
                cursor.row_factory = (lambda _: tuple) if hasattr(cursor, "pgresult") else None
            yield Statements(cursor.execute, lambda _: cursor.fetchall(), resolve)
        except BaseException:
            with suppress(Exception):  # the first error is the one to report
                await resolve(cursor.close())
            raise
        await resolve(cursor.close())
    elif hasattr(connection, "run") and hasattr(connection, "prepare"):  # pg8000.native
        yield Statements(connection.run, list, resolve)
    else:
        raise TypeError(
            f"pass the connection, session or cursor that has the transaction, not {type(connection).__name__}"
        )
