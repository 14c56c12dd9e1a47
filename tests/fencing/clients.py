"""The ways in which applications reach a database. Each is one row of the race in test_race.py.

A client's `block` connects and yields what the application passes to the guard, and a function that runs a statement.
It commits at its end, unless an exception ends it. `holds` says whether the block is one transaction.
"""

from __future__ import annotations

import importlib
import sqlite3
import sys
from collections.abc import Callable
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from types import SimpleNamespace
from typing import Any

from tests.fencing.databases import HOST, MYSQLD, Database, execute

KINDS = ("sqlite", "postgresql", "mariadb")


@dataclass(frozen=True)
class Client:
    name: str
    kind: str
    module: str
    holds: bool
    block: Callable[[Database], Any]
    is_async: bool = False


def load(name: str) -> Any:
    """`module:attribute`, imported only by the test that needs it."""
    module, _, attribute = name.partition(":")
    return getattr(importlib.import_module(module), attribute)


def arguments(database: Database, module: str, options: dict[str, Any]) -> dict[str, Any]:
    options = {key: load(value) if isinstance(value, str) and ":" in value else value for key, value in options.items()}
    if database.kind == "sqlite":
        return {"database": database.name, **options}
    key = {"psycopg": "dbname", "aiomysql": "db"}.get(module, "database")
    return {"host": HOST, "port": database.port, "user": database.user, key: database.name, **options}


@contextmanager
def driver(module, database, *, first=(), last=None, set_=None, inside=(), passes="connection", **options):
    """`first` are statements to begin with, `set_` attributes to set, `inside` methods whose blocks are entered."""
    with ExitStack() as stack:
        connection = stack.enter_context(closing(load(f"{module}:connect")(**arguments(database, module, options))))
        for attribute, value in (set_ or {}).items():
            setattr(connection, attribute, value)
        for statement in first:
            execute(connection, statement)
        for method in inside:
            stack.enter_context(getattr(connection, method)())
        cursor = stack.enter_context(closing(connection.cursor()))
        yield connection if passes == "connection" else cursor, cursor.execute
        if last:
            cursor.execute(last)
        elif "transaction" not in inside:
            connection.commit()


@contextmanager
def pg8000_native(database, *, begin):
    with load("pg8000.native:Connection")(**arguments(database, "pg8000", {})) as connection:
        if begin:
            connection.run("BEGIN")
        yield connection, connection.run
        connection.run("COMMIT")


@contextmanager
def django(
    database, *, atomic=0, passes="proxy", debug=False, manual=False, isolation_level="repeatable read", **settings
):
    from django import conf, db, setup

    if not conf.settings.configured:
        conf.settings.configure(LOGGING_CONFIG=None, TIME_ZONE=None, USE_TZ=False)
        setup()
    engine = {"sqlite": "sqlite3", "postgresql": "postgresql", "mariadb": "mysql"}[database.kind]
    settings |= {"ENGINE": f"django.db.backends.{engine}", "NAME": database.name}
    settings |= {"HOST": HOST, "PORT": database.port, "USER": database.user}
    if database.kind == "mariadb":
        settings["OPTIONS"] = {"isolation_level": isolation_level}
    connection = db.connections["default"] = db.ConnectionHandler({"default": settings})["default"]
    connection.force_debug_cursor = debug
    with closing(connection), ExitStack() as stack:
        if manual:
            db.transaction.set_autocommit(False)
        for _ in range(atomic):
            stack.enter_context(db.transaction.atomic())
        cursor = stack.enter_context(connection.cursor())
        handles = {"proxy": db.connection, "connection": connection, "cursor": cursor, "raw": connection.connection}
        yield handles[passes], cursor.execute
        if not atomic:
            db.transaction.commit()


def engine_of(create, database, dialect, options):
    from sqlalchemy import URL, NullPool

    host = HOST if database.port else None
    if MYSQLD:
        dialect = dialect.replace("mariadb+", "mysql+")
    url = URL.create(dialect, database.user, None, host, database.port, database.name)
    return create(url, poolclass=NullPool, **options)


@contextmanager
def sqlalchemy(dialect, database, *, passes="connection", nested=False, execution_options=None, **options):
    from sqlalchemy import create_engine, orm, text

    engine = engine_of(create_engine, database, dialect, options).execution_options(**execution_options or {})
    if passes == "raw":
        with closing(engine.raw_connection()) as raw:
            yield raw, partial(execute, raw)
            raw.commit()
        return
    opens = {
        "connection": engine.connect,
        "session": lambda: orm.Session(engine),
        "scoped": lambda: orm.scoped_session(orm.sessionmaker(engine)),
    }
    with closing(opens[passes]()) as handle, handle.begin(), ExitStack() as stack:
        if nested:
            stack.enter_context(handle.begin_nested())
        yield handle, lambda statement: handle.execute(text(statement))


@asynccontextmanager
async def async_sqlalchemy(dialect, database, *, passes="connection", **options):
    from sqlalchemy import text
    from sqlalchemy.ext import asyncio

    engine = engine_of(asyncio.create_async_engine, database, dialect, options)
    async with AsyncExitStack() as stack:
        if passes == "scoped":
            handle = asyncio.async_scoped_session(asyncio.async_sessionmaker(engine), lambda: 0)
            stack.push_async_callback(handle.remove)
        else:
            opened = engine.connect() if passes == "connection" else asyncio.AsyncSession(engine)
            handle = await stack.enter_async_context(opened)
        await stack.enter_async_context(handle.begin())
        yield handle, lambda statement: handle.execute(text(statement))


@asynccontextmanager
async def asyncpg(database, *, transaction=False, passes="connection"):
    async with AsyncExitStack() as stack:
        create_pool = load("asyncpg:create_pool")
        pool = await stack.enter_async_context(create_pool(**arguments(database, "asyncpg", {"min_size": 1})))
        connection = await stack.enter_async_context(pool.acquire())
        if transaction:
            await stack.enter_async_context(connection.transaction())
        handle = connection if passes == "connection" else pool
        yield handle, handle.execute


@asynccontextmanager
async def async_driver(module, database, *, inside=(), **options):
    connect = load("psycopg:AsyncConnection").connect if module == "psycopg" else load(f"{module}:connect")
    connection = await connect(**arguments(database, module, options))

    async def run(statement):
        async with connection.cursor() as cursor:
            await cursor.execute(statement)

    try:
        async with AsyncExitStack() as stack:
            for method in inside:
                await stack.enter_async_context(getattr(connection, method)())
            yield connection, run
        await connection.commit()
    finally:
        await getattr(connection, "ensure_closed", connection.close)()


def rows(kind, module, block, holds, refuses, is_async=False):
    """`holds` and `refuses` map the name of a configuration to the options of `block`."""
    return [
        Client(f"{kind} {module} {name}", kind, module.split()[0], does_hold, partial(block, **options), is_async)
        for does_hold, configurations in ((True, holds), (False, refuses))
        for name, options in configurations.items()
    ]


def dict_row(cursor, row):
    return {column[0]: value for column, value in zip(cursor.description, row, strict=True)}


def object_row(cursor):
    return lambda values: SimpleNamespace(values=values)


BY_HAND = {"first": ["BEGIN"], "last": "COMMIT"}
AUTOCOMMIT = {"autocommit": True}
SET_AUTOCOMMIT = {"set_": AUTOCOMMIT}
#: With it, an UPDATE counts the rows that it found, and not those that it changed.
FOUND_ROWS = {"client_flag": 2}


def drivers():
    has_attribute = sys.version_info >= (3, 12)
    holds = {
        "default": {},
        "cursor": {"passes": "cursor"},
        "IMMEDIATE": {"isolation_level": "IMMEDIATE"},
        "BEGIN": {"isolation_level": None, **BY_HAND},
        "Row": {"set_": {"row_factory": sqlite3.Row}},
        "dict rows on a cursor": {"set_": {"row_factory": dict_row}, "passes": "cursor"},
        "scalar rows": {"set_": {"row_factory": lambda cursor, row: row[0], "text_factory": bytes}},
    }
    refuses = {"no isolation level": {"isolation_level": None}, "cursor": {"isolation_level": None, "passes": "cursor"}}
    if has_attribute:
        holds |= {"autocommit=False": {"autocommit": False}, "autocommit=True, BEGIN": AUTOCOMMIT | BY_HAND}
        refuses |= {"autocommit=True": AUTOCOMMIT}
    yield from rows("sqlite", "sqlite3", partial(driver, "sqlite3"), holds, refuses)

    holds = {
        "default": {},
        "transaction()": {**AUTOCOMMIT, "inside": ["transaction"]},
        "pipeline": {"inside": ["pipeline"]},
        "transaction() in a pipeline": {**AUTOCOMMIT, "inside": ["pipeline", "transaction"]},
        "dict rows": {"row_factory": "psycopg.rows:dict_row", "passes": "cursor"},
        "object rows": {"row_factory": object_row},
        "RawCursor": {"cursor_factory": "psycopg:RawCursor"},
        "ClientCursor": {"cursor_factory": "psycopg:ClientCursor"},
        "prepared": {"prepare_threshold": 0},
        "SERIALIZABLE": {"first": ["SET TRANSACTION ISOLATION LEVEL SERIALIZABLE"]},
    }
    yield from rows("postgresql", "psycopg", partial(driver, "psycopg"), holds, {"autocommit": AUTOCOMMIT})
    holds = {"default": {}, "BEGIN": SET_AUTOCOMMIT | BY_HAND}
    refuses = {"autocommit": SET_AUTOCOMMIT}
    yield from rows("postgresql", "pg8000", partial(driver, "pg8000"), holds, refuses)
    yield from rows("postgresql", "pg8000 native", pg8000_native, {"BEGIN": {"begin": True}}, {"": {"begin": False}})
    holds |= {name: {"cursor_factory": f"psycopg2.extras:{name}"} for name in ("RealDictCursor", "DictCursor")}
    yield from rows("postgresql", "psycopg2", partial(driver, "psycopg2"), holds, refuses)

    levels = ("READ UNCOMMITTED", "READ COMMITTED", "SERIALIZABLE")
    particular = {
        "pymysql": {
            "dict rows": {"cursorclass": "pymysql.cursors:DictCursor"},
            "unbuffered": {"cursorclass": "pymysql.cursors:SSCursor"},
            "FOUND_ROWS": FOUND_ROWS,
            **{level: {"first": [f"SET SESSION TRANSACTION ISOLATION LEVEL {level}"]} for level in levels},
        },
        "MySQLdb": {"dict rows": {"cursorclass": "MySQLdb.cursors:DictCursor"}, "FOUND_ROWS": FOUND_ROWS},
        "mysql.connector": {"pure, raw": {"use_pure": True, "raw": True}, "strict": {"raise_on_warnings": True}},
        "mariadb": {},
    }
    for module, holds in particular.items():
        holds |= {"default": {}, "BEGIN": AUTOCOMMIT | BY_HAND}
        refuses = {"autocommit": AUTOCOMMIT, "SET autocommit": {"first": ["SET autocommit = 1"]}}
        yield from rows("mariadb", module, partial(driver, module), holds, refuses)


def frameworks():
    for kind in KINDS:
        handles = ("proxy", "connection", "cursor", "raw")
        holds = {f"atomic, {handle}": {"atomic": 1, "passes": handle} for handle in handles} | {
            "nested atomic": {"atomic": 2},
            "debug cursor": {"atomic": 1, "debug": True},
            "AUTOCOMMIT False": {"AUTOCOMMIT": False},
            "set_autocommit(False)": {"manual": True},
        }
        if kind == "mariadb":  # Django's default
            holds["READ COMMITTED"] = {"atomic": 1, "isolation_level": "read committed"}
        yield from rows(kind, "django", django, holds, {handle: {"passes": handle} for handle in handles})

    dialects = {
        "sqlite": ["pysqlite"],
        "postgresql": ["psycopg", "psycopg2", "pg8000"],
        "mariadb": ["pymysql", "mysqldb", "mysqlconnector", "mariadbconnector"],
    }
    for kind, (usual, *others) in dialects.items():
        for name in (usual, *others):
            handles = ("connection", "session", "scoped", "raw") if name == usual else ("session",)
            holds = {handle: {"passes": handle} for handle in handles}
            refuses = {
                f"AUTOCOMMIT {handle}": {"passes": handle, "isolation_level": "AUTOCOMMIT"} for handle in handles
            }
            if name == usual:
                holds["begin_nested"] = {"passes": "session", "nested": True}
                refuses["AUTOCOMMIT option"] = {"execution_options": {"isolation_level": "AUTOCOMMIT"}}
            yield from rows(kind, f"sqlalchemy {name}", partial(sqlalchemy, f"{kind}+{name}"), holds, refuses)


def asynchronous():
    refuses = {"no transaction": {}, "pool": {"transaction": True, "passes": "pool"}}
    yield from rows("postgresql", "asyncpg", asyncpg, {"transaction()": {"transaction": True}}, refuses, True)
    holds = {"default": {}, "pipeline": {"inside": ["pipeline"]}, "dict rows": {"row_factory": "psycopg.rows:dict_row"}}
    yield from rows(
        "postgresql", "psycopg async", partial(async_driver, "psycopg"), holds, {"autocommit": AUTOCOMMIT}, True
    )
    for kind, module, autocommit in (
        ("sqlite", "aiosqlite", {"isolation_level": None}),
        ("mariadb", "aiomysql", AUTOCOMMIT),
        ("mariadb", "asyncmy", AUTOCOMMIT),
    ):
        yield from rows(kind, module, partial(async_driver, module), {"default": {}}, {"autocommit": autocommit}, True)
    for dialect in (
        "sqlite+aiosqlite",
        "postgresql+asyncpg",
        "postgresql+psycopg",
        "mariadb+asyncmy",
        "mariadb+aiomysql",
    ):
        kind, name = dialect.split("+")
        holds = {handle: {"passes": handle} for handle in ("connection", "session", "scoped")}
        refuses = {"AUTOCOMMIT": {"passes": "session", "isolation_level": "AUTOCOMMIT"}}
        yield from rows(kind, f"sqlalchemy async {name}", partial(async_sqlalchemy, dialect), holds, refuses, True)


CLIENTS = [*drivers(), *frameworks(), *asynchronous()]
