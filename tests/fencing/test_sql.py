"""The guard in SQLite, PostgreSQL and MariaDB: in the transaction of the write, or not at all."""

from __future__ import annotations

import os
import pickle
import random
import signal
import threading
import uuid
from collections.abc import Iterator
from contextlib import closing, nullcontext
from typing import Any

import pytest

from tests.fencing.databases import MYSQLD, NAMES, Database, execute, only
from znoded.fencing import FencingGuard, OutsideTransaction, StaleSnapshot, StaleToken


@pytest.fixture(
    params=["sqlite", *(pytest.param(kind, marks=pytest.mark.interop) for kind in ("postgresql", "mariadb"))]
)
def kind(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def guard(database: Database) -> FencingGuard:
    return FencingGuard()


@pytest.fixture
def connection(database: Database) -> Iterator[Any]:
    with closing(database.connect()) as connection:
        yield connection


def balance(connection: Any) -> int:
    cursor = connection.cursor()
    cursor.execute("SELECT balance FROM account")
    return int(cursor.fetchone()[0])


def test_a_lower_token_is_rejected_and_the_same_is_not(guard: FencingGuard, connection: Any) -> None:
    assert guard.highest(connection, "account") is None
    for token in (5, 5, 1 << 40):
        guard.check(connection, "account", token)
    with pytest.raises(StaleToken, match="token 6 for 'account' is stale: token 1099511627776") as raised:
        guard.check(connection, "account", 6)
    assert (raised.value.object_name, raised.value.token, raised.value.highest) == ("account", 6, 1 << 40)
    guard.check(connection, "another account", 1)
    connection.commit()
    assert guard.highest(connection, "account") == 1 << 40


def test_a_token_is_let_in_and_rejected_where_answers_come_late(guard: FencingGuard, connection: Any) -> None:
    """In a pipeline of psycopg's it is not known at once how many rows a statement changed."""
    guard.check(connection, "account", 5)
    with getattr(connection, "pipeline", nullcontext)():
        guard.check(connection, "account", 6)
        guard.check(connection, "account", 6)
        with pytest.raises(StaleToken, match="6"):
            guard.check(connection, "account", 5)
    assert guard.highest(connection, "account") == 6


def test_a_token_counts_only_if_its_transaction_does(guard: FencingGuard, connection: Any) -> None:
    guard.check(connection, "account", 9)
    connection.cursor().execute("UPDATE account SET balance = 9")
    connection.rollback()
    assert balance(connection) == 0
    guard.check(connection, "account", 8)
    connection.cursor().execute("UPDATE account SET balance = 8")
    connection.commit()
    assert (balance(connection), guard.highest(connection, "account")) == (8, 8)


def test_a_check_outside_a_transaction_is_refused(guard: FencingGuard, database: Database) -> None:
    with closing(database.connect_plain()) as connection, pytest.raises(OutsideTransaction):
        guard.check(connection, "account", 1)


def test_a_check_outside_a_transaction_is_refused_where_answers_come_late(
    guard: FencingGuard, database: Database
) -> None:
    with closing(database.connect_plain()) as connection:
        pipeline = getattr(connection, "pipeline", nullcontext)
        with pipeline(), pytest.raises(OutsideTransaction):
            guard.check(connection, "account", 1)
        connection.cursor().execute("BEGIN")
        with pipeline():
            guard.check(connection, "account", 1)
            connection.cursor().execute("ROLLBACK")


def test_a_check_in_a_transaction_that_was_begun_by_hand_is_good(guard: FencingGuard, database: Database) -> None:
    with closing(database.connect_plain()) as connection:
        connection.cursor().execute("BEGIN")
        guard.check(connection, "account", 1)
        connection.cursor().execute("ROLLBACK")


def test_checks_of_many_at_once_let_no_older_one_in_behind_a_newer_one(guard: FencingGuard, database: Database) -> None:
    accepted: list[int] = []

    def work(seed: int) -> None:
        chance = random.Random(seed)
        with closing(database.connect()) as connection:
            for turn in range(20):
                token = turn + chance.randrange(3)
                try:
                    guard.check(connection, "account", token)
                except StaleToken:
                    connection.rollback()
                else:
                    accepted.append(token)  # while nobody else is let in
                    execute(connection, f"UPDATE account SET balance = {balance(connection) + 1}")
                    connection.commit()

    threads = [threading.Thread(target=work, args=(seed,)) for seed in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert accepted
    assert accepted == sorted(accepted)
    with closing(database.connect()) as connection:
        assert balance(connection) == len(accepted), "one who had waited read from a snapshot of before"


def test_the_table_may_have_another_name(database: Database, connection: Any) -> None:
    guard = FencingGuard(table="tokens_of_mine")
    guard.create_table(connection)
    guard.create_table(connection)
    guard.check(connection, "account", 3)
    assert guard.highest(connection, "account") == 3
    assert FencingGuard().highest(connection, "account") is None
    connection.rollback()


def test_the_table_may_be_named_with_its_schema(kind: str, connection: Any) -> None:
    guard = FencingGuard(table={"sqlite": "main", "postgresql": "public", "mariadb": "bank"}[kind] + ".fencing_tokens")
    guard.create_table(connection)
    guard.check(connection, "account", 3)
    assert FencingGuard().highest(connection, "account") == 3


@pytest.mark.parametrize("how", ["in a transaction", "outside"])
def test_many_may_make_the_table_at_one_time(database: Database, connection: Any, how: str) -> None:
    """PostgreSQL fails one that waited for another: `IF NOT EXISTS` was true when both looked."""
    guard = FencingGuard(table="tokens_of_many")
    connect = database.connect if how == "in a transaction" else database.connect_plain
    workers = 4
    begin = threading.Barrier(workers)
    failures: list[Exception] = []

    def work() -> None:
        with closing(connect()) as own:
            begin.wait()
            try:
                guard.create_table(own)
                own.commit()
            except Exception as failure:
                failures.append(failure)

    for _ in range(20):
        threads = [threading.Thread(target=work) for _ in range(workers)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        connection.cursor().execute("DROP TABLE tokens_of_many")
        connection.commit()
    assert failures == []


def test_what_else_is_in_the_transaction_stays_when_the_table_is_made(guard: FencingGuard, connection: Any) -> None:
    connection.cursor().execute("UPDATE account SET balance = 7")
    guard.create_table(connection)
    connection.rollback()
    assert balance(connection) == 0
    connection.cursor().execute("UPDATE account SET balance = 7")
    guard.create_table(connection)
    connection.commit()
    assert balance(connection) == 7


def test_a_table_that_cannot_be_made_leaves_no_transaction(guard: FencingGuard, database: Database) -> None:
    with closing(database.connect_plain()) as failed, closing(database.connect()) as other:
        with pytest.raises(Exception, match="(?i)nowhere"):
            FencingGuard(table="nowhere.tokens").create_table(failed)
        failed.cursor().execute("UPDATE account SET balance = 7")
        assert balance(other) == 7


def test_the_table_is_made_in_a_pipeline(database: Database) -> None:
    for connect in (database.connect, database.connect_plain):
        table = f"tokens_{uuid.uuid4().hex}"
        guard = FencingGuard(table=table)
        with closing(connect()) as connection, closing(database.connect()) as other:
            with getattr(connection, "pipeline", nullcontext)():
                guard.create_table(connection)
            connection.commit()
            assert execute(other, f"SELECT object, token FROM {table}") == []


@only("postgresql")
def test_waiting_for_the_table_can_be_interrupted(database: Database) -> None:
    """The interrupt is raised, not an error of the cleanup after it. SQLite's wait cannot be interrupted."""
    guard = FencingGuard(table="tokens_of_one")
    with closing(database.connect()) as first, closing(database.connect()) as second:
        guard.create_table(first)
        interrupt = threading.Timer(0.5, os.kill, (os.getpid(), signal.SIGINT))
        interrupt.start()
        with pytest.raises(KeyboardInterrupt):
            guard.create_table(second)
        interrupt.join()
        first.rollback()


def test_a_table_name_that_is_not_plain_is_refused() -> None:
    with pytest.raises(ValueError, match="plain name"):
        FencingGuard(table="tokens; DROP TABLE account")


def test_what_has_no_name_is_no_object(guard: FencingGuard, connection: Any) -> None:
    """SQLite would take each NULL for another key."""
    with pytest.raises(Exception, match="(?i)null"):
        guard.check(connection, None, 9)  # type: ignore[arg-type]
    connection.rollback()


@pytest.mark.parametrize("name", [7, uuid.UUID(int=7)])
def test_a_primary_key_stands_for_its_text(guard: FencingGuard, connection: Any, name: Any) -> None:
    guard.check(connection, name, 3)
    assert guard.highest(connection, str(name)) == 3


def test_names_are_stored_and_compared_exactly(kind: str, guard: FencingGuard, connection: Any) -> None:
    for token, name in reversed(list(enumerate(NAMES))):
        guard.check(connection, name, token)
    stored = [name for (name,) in execute(connection, "SELECT object FROM fencing_tokens ORDER BY token")]
    if kind == "mariadb":  # each object has a row that counts its checks
        assert len(stored) == 2 * len(NAMES)
        stored = [name.decode() for name in stored if not name.startswith(b"#")]
    assert stored == NAMES


@pytest.mark.parametrize(
    ("kind", "setting"),
    [
        pytest.param("postgresql", "SET standard_conforming_strings = off", marks=pytest.mark.interop),
        pytest.param("postgresql", "SET client_encoding = 'SJIS'", marks=pytest.mark.interop),
        pytest.param("mariadb", "SET NAMES latin1", marks=pytest.mark.interop),
        pytest.param("mariadb", "SET sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES'", marks=pytest.mark.interop),
        pytest.param("mariadb", "SET sql_safe_updates = 1", marks=pytest.mark.interop),
    ],
)
def test_a_name_is_one_object_whatever_the_connection_has_set(guard, database, connection, setting) -> None:
    for name in NAMES:
        guard.check(connection, name, 6)
    connection.commit()
    with closing(database.connect()) as other:
        execute(other, setting)
        for name in NAMES:
            with pytest.raises(StaleToken):
                guard.check(other, name, 5)


@only("postgresql", "mariadb")
def test_a_check_locks_no_other_object(guard: FencingGuard, database: Database, connection: Any) -> None:
    guard.check(connection, "b", 1)
    connection.commit()
    guard.check(connection, "b", 1)
    guard.check(connection, "d", 1)
    with closing(database.connect()) as other:
        execute(other, database.no_waiting)
        for name in "ace":
            guard.check(other, name, 2)
        assert guard.highest(other, "e") == 2


@only("postgresql")
def test_a_check_uses_the_index(guard: FencingGuard, connection: Any) -> None:
    execute(connection, "INSERT INTO fencing_tokens SELECT n, n FROM generate_series(1, 5000) n")
    scans = "SELECT seq_scan FROM pg_stat_xact_user_tables WHERE relname = 'fencing_tokens'"
    before = execute(connection, scans)
    for name in ("account", "it's encoded"):
        guard.check(connection, name, 1)
    assert execute(connection, scans) == before


@only("postgresql")
def test_the_error_of_a_failed_transaction_is_let_through(guard: FencingGuard, connection: Any) -> None:
    with pytest.raises(Exception, match="division"):
        execute(connection, "SELECT 1 / 0")
    with pytest.raises(Exception, match="transaction is aborted"):
        guard.check(connection, "account", 1)


def test_a_missing_table_is_not_reported_as_a_missing_transaction(connection: Any) -> None:
    with pytest.raises(Exception, match="no_table") as raised:
        FencingGuard(table="no_table").check(connection, "account", 1)
    assert not isinstance(raised.value, OutsideTransaction)


@only("mariadb")
def test_a_snapshot_does_not_hide_a_newer_token(guard: FencingGuard, database: Database, connection: Any) -> None:
    guard.check(connection, "account", 5)
    connection.commit()
    assert guard.highest(connection, "account") == 5  # takes the snapshot
    with closing(database.connect()) as new:
        guard.check(new, "account", 6)
        new.commit()
    with pytest.raises(StaleToken):
        guard.check(connection, "account", 5)


@only("mariadb")
@pytest.mark.parametrize("engine", ["MyISAM", "MEMORY" if MYSQLD else "Aria"])
def test_a_table_without_transactions_is_refused_until_it_is_converted(guard, connection, engine) -> None:
    execute(connection, "ALTER TABLE fencing_tokens MODIFY object VARBINARY(200)")
    execute(connection, f"ALTER TABLE fencing_tokens ENGINE={engine}")
    with pytest.raises(OutsideTransaction, match="must be an InnoDB table") as raised:
        guard.check(connection, "account", 5)
    execute(connection, str(raised.value).partition(": ")[2])
    guard.check(connection, "account", 4)


@only("mariadb")
@pytest.mark.parametrize(("name", "token"), [("ACCOUNT", 4), ("account ", 6), ("a" * 20, 5), ("account", 1 << 40)])
def test_a_table_of_the_users_own_that_changes_a_name_or_a_token_is_named(guard, connection, name, token) -> None:
    execute(connection, "SET sql_mode = ''")
    execute(
        connection, "ALTER TABLE fencing_tokens MODIFY object VARCHAR(10) COLLATE utf8mb4_general_ci, MODIFY token INT"
    )
    guard.check(connection, "account", 5)
    with pytest.raises(ValueError, match="too narrow, or the collation"):
        guard.check(connection, name, token)


@only("mariadb")
def test_a_transaction_that_ddl_has_committed_is_none(guard: FencingGuard, database: Database) -> None:
    with closing(database.connect_plain()) as connection:
        execute(connection, "BEGIN")
        execute(connection, "ALTER TABLE account COMMENT 'changed'")
        with pytest.raises(OutsideTransaction):
            guard.check(connection, "account", 1)


def test_a_layer_that_commits_each_write_is_refused(guard: FencingGuard, connection: Any) -> None:
    """As SQLAlchemy 1.4 does outside `begin()`, while the driver's autocommit is off."""
    cursor = connection.cursor()

    class Committing:
        fetchall = cursor.fetchall

        def execute(self, statement: str) -> None:
            cursor.execute(statement)
            if statement.startswith(("INSERT", "UPDATE")):
                connection.commit()

    with pytest.raises(OutsideTransaction):
        guard.check(Committing(), "account", 1)


@pytest.mark.parametrize("thing", [None, "bank.sqlite3", object()], ids=["none", "text", "object"])
def test_what_is_no_connection_is_refused(thing: Any) -> None:
    with pytest.raises(TypeError, match="pass the connection, session or cursor"):
        FencingGuard().check(thing, "account", 1)


def test_a_stale_token_can_be_reported_by_another_process() -> None:
    copy = pickle.loads(pickle.dumps(StaleToken("account", 5, 6)))
    assert (copy.object_name, copy.token, copy.highest) == ("account", 5, 6)


@only("mariadb")
@pytest.mark.parametrize("key_type", ["INT", "BIGINT UNSIGNED", "VARCHAR(10)"])
def test_a_table_of_the_users_own_refuses_an_old_snapshot(guard, database, connection, key_type) -> None:
    execute(connection, f"ALTER TABLE fencing_tokens MODIFY object {key_type}")
    with closing(database.connect()) as late:
        for _ in range(2):
            guard.highest(late, 42)
            guard.check(connection, 42, 5)
            connection.commit()
            with pytest.raises(StaleSnapshot):
                guard.check(late, 42, 6)
            late.rollback()
        guard.check(late, 42, 6)
