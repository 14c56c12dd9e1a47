"""Names, tables and connections that worked with the guard of release 0.4, which passed the name as a parameter."""

from __future__ import annotations

import datetime
import enum
import ipaddress
import sqlite3
import uuid
from contextlib import closing
from decimal import Decimal
from types import SimpleNamespace

import pytest

from tests.fencing.databases import NAMES, execute, only
from znoded.fencing import FencingGuard, OutsideTransaction, StaleToken

Text = enum.Enum("Text", {"JOB": "its value"}, type=str)
Number = enum.IntEnum("Number", {"JOB": 12})
Plain = enum.Enum("Plain", {"JOB": 13})
KEY = uuid.UUID(int=7)
BINARY = [b"a", b"", b"\0\xff'%s", bytearray(b"array"), memoryview(b"view")]
COMMON = [*NAMES, *BINARY, Text.JOB, Number.JOB, -7, True, False, 2.0, 0.1, 1e30, KEY, datetime.date(2026, 1, 2)]
OLD_NAMES = {
    "sqlite": [*COMMON, "a\0b"],
    "postgresql": [*COMMON, Plain.JOB, Decimal("1.50"), ("account", 1), ipaddress.ip_address("127.0.0.1")],
}


@pytest.fixture
def connection(database):
    with closing(database.connect()) as connection:
        yield connection


def assert_fences(connection, name):
    """Token 6 is stored."""
    guard = FencingGuard()
    with pytest.raises(StaleToken):
        guard.check(connection, name, 5)
    guard.check(connection, name, 7)
    assert guard.highest(connection, name) == 7


@only("sqlite", "postgresql")
def test_its_rows_still_fence(kind, connection, monkeypatch):
    monkeypatch.setitem(sqlite3.adapters, (uuid.UUID, sqlite3.PrepareProtocol), lambda key: key.bytes)
    monkeypatch.setitem(sqlite3.adapters, (datetime.date, sqlite3.PrepareProtocol), datetime.date.isoformat)
    execute(connection, "DROP TABLE fencing_tokens")
    execute(
        connection, "CREATE TABLE fencing_tokens (object VARCHAR(1024) NOT NULL PRIMARY KEY, token BIGINT NOT NULL)"
    )
    for name in OLD_NAMES[kind]:
        connection.execute(f"INSERT INTO fencing_tokens VALUES ({'?' if kind == 'sqlite' else '%s'}, 6)", (name,))
        assert_fences(connection, name)
    assert execute(connection, "SELECT token FROM fencing_tokens") == [(7,)] * len(OLD_NAMES[kind])


@only("mariadb")
def test_bytes_are_names_in_mariadb_too(connection):
    for name in BINARY:
        FencingGuard().check(connection, name, 6)
        assert_fences(connection, name)


@only("sqlite", "postgresql", "mariadb")
def test_an_object_without_a_value_is_no_name(connection):
    with pytest.raises(Exception, match="not object|cannot adapt type 'object'"):
        FencingGuard().check(connection, object(), 6)


@only("postgresql")
@pytest.mark.parametrize(("column", "name"), [("BIGINT", 7), ("UUID", KEY)])
def test_the_applications_own_table_may_have_the_type_of_its_keys(connection, column, name):
    execute(connection, f"ALTER TABLE fencing_tokens ALTER object TYPE {column} USING NULL")
    connection.execute("INSERT INTO fencing_tokens VALUES (%s, 6)", (name,))
    assert_fences(connection, name)


class ReadOnly:
    __slots__ = ("_wrapped",)

    def __init__(self, wrapped):
        self._wrapped = wrapped

    def __getattr__(self, name):
        return getattr(self._wrapped, name)


def minimal(cursor):
    return SimpleNamespace(execute=cursor.execute, fetchone=cursor.fetchone)


WRAPPERS = {
    "only cursor()": lambda raw: SimpleNamespace(cursor=raw.cursor),
    "only execute and fetchone": lambda raw: SimpleNamespace(cursor=lambda: minimal(raw.cursor())),
    "read-only cursor": lambda raw: SimpleNamespace(cursor=lambda: ReadOnly(raw.cursor())),
    "query helpers": lambda raw: SimpleNamespace(cursor=raw.cursor, fetchall=raw.execute, fetchval=raw.execute),
}


@only("sqlite", "postgresql")
@pytest.mark.parametrize("wrap", WRAPPERS.values(), ids=WRAPPERS)
def test_a_connection_may_be_wrapped(database, connection, wrap):
    FencingGuard().create_table(wrap(connection))
    FencingGuard().check(wrap(connection), "account", 6)
    assert_fences(wrap(connection), "account")
    connection.commit()
    with closing(database.connect_plain()) as plain, pytest.raises(OutsideTransaction):
        FencingGuard().check(wrap(plain), "account", 8)


@only("sqlite", "postgresql", "mariadb")
def test_a_layer_that_rolls_back_after_any_error_loses_no_write(connection):
    """The pools of DBUtils go further, and replace the connection."""

    class Cursor(ReadOnly):
        def execute(self, statement):
            try:
                self._wrapped.execute(statement)
            except Exception:
                connection.rollback()
                raise

    execute(connection, "UPDATE account SET balance = 7")
    FencingGuard().check(SimpleNamespace(cursor=lambda: Cursor(connection.cursor())), "account", 6)
    connection.commit()
    assert execute(connection, "SELECT balance FROM account") == [(7,)]
