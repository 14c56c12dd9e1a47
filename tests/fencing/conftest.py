"""One database of each kind for the tests of a file. A test says which it needs with the parameter `kind`."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from functools import cache
from typing import Any

import pytest

from tests.fencing.databases import Database, execute, mariadb, postgresql, sqlite
from tests.systems.interop.conftest import Parts
from znoded.fencing import FencingGuard


@pytest.fixture(scope="module")
def database_of(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[[str], Database]]:
    starts = {
        "sqlite": lambda: sqlite(tmp_path_factory.mktemp("fencing")),
        "postgresql": lambda: postgresql(Parts()),
        "mariadb": lambda: mariadb(Parts()),
    }
    with ExitStack() as stack:
        yield cache(lambda kind: stack.enter_context(starts[kind]()))


@pytest.fixture
def database(database_of: Callable[[str], Database], kind: str) -> Database:
    """With an empty table of tokens, and an account whose balance is 0."""
    database = database_of(kind)
    with closing(database.connect()) as connection:
        for table in ("fencing_tokens", "account"):
            execute(connection, f"DROP TABLE IF EXISTS {table}")
        execute(connection, "CREATE TABLE account (balance BIGINT)" + (" ENGINE=InnoDB" if kind == "mariadb" else ""))
        execute(connection, "INSERT INTO account VALUES (0)")
        FencingGuard().create_table(connection)
        connection.commit()
    return database


@pytest.fixture
def stand_in(server_type: Callable[[], Any]) -> Iterator[Any]:
    """A server of stand_ins with the tables of `database`."""
    with closing(server_type()) as server:
        connection = server.connect()
        execute(connection, "CREATE TABLE account (balance BIGINT)")
        execute(connection, "INSERT INTO account VALUES (0)")
        FencingGuard().create_table(connection)
        connection.commit()
        yield server
