"""Which snapshots the guard accepts in MariaDB and MySQL: in tables that users made, and beside release 0.6."""

from contextlib import closing, nullcontext
from functools import partial
from types import SimpleNamespace

import pytest

from tests.fencing.databases import MYSQLD, execute, only
from tests.fencing.histories import assert_verdicts, every_setting
from znoded.fencing import FencingGuard, StaleSnapshot, StaleToken

pytestmark = only("mariadb")
guard = FencingGuard()
NAME = "1"
WITH_COUNTER = [
    "object VARBINARY(255), token BIGINT",
    "object VARCHAR(8), token BIGINT",
    "object BINARY(16), token BIGINT",
    "object INT, token BIGINT UNSIGNED",
]
WITH_PLAIN_COUNTER = ["object CHAR(36), token INT", "object BIGINT, token BIGINT CHECK (token >= 0)"]
WITHOUT_COUNTER = [
    "object SMALLINT, token BIGINT",
    "object CHAR(2), token BIGINT",
    "object ENUM('1', 'a rather long name'), token BIGINT",
    "object INT, token BIGINT, FOREIGN KEY (object) REFERENCES owners (id)",
    "object VARCHAR(255) CHECK (object LIKE '1%'), token BIGINT",
    "object VARCHAR(255), token BIGINT CHECK (token > 0)",
]
TABLES = WITH_COUNTER + WITH_PLAIN_COUNTER + ([] if MYSQLD else WITHOUT_COUNTER)


@pytest.fixture
def first(database):
    with closing(database.connect()) as connection:
        yield connection


@pytest.fixture
def late(database):
    with closing(database.connect()) as connection:
        yield connection


@pytest.fixture
def name(first, columns):
    """Makes the table, and returns a name that fits it."""
    execute(first, "DROP TABLE fencing_tokens")
    execute(first, "CREATE TABLE IF NOT EXISTS owners (id INT PRIMARY KEY) ENGINE=InnoDB SELECT 1 AS id")
    execute(first, f"CREATE TABLE fencing_tokens ({columns}, PRIMARY KEY (object)) ENGINE=InnoDB")
    return NAME * 16 if " BINARY" in columns else NAME


def commit(connection, name, *tokens):
    for token in tokens:
        guard.check(connection, name, token)
        connection.commit()


@pytest.mark.parametrize("columns", TABLES)
@pytest.mark.parametrize("sql_mode", ["TRADITIONAL", ""])
def test_a_snapshot_may_lack_only_the_holders_own_writes(first, late, columns, name, sql_mode):
    for connection in (first, late):
        execute(connection, f"SET sql_mode = '{sql_mode}'")
    knows_first_check = columns in WITH_COUNTER
    for seen, missed, is_accepted in [
        ([5], [], True),
        ([5, 7], [7, 7], True),
        ([], [7, 7], knows_first_check),
        ([5, 5], [7, 7], knows_first_check),
        ([], [5], False),
        ([], [5, 7], False),
        ([5], [5], False),
        ([5], [5, 7], False),
        ([5], [6, 7], False),
    ]:
        execute(first, "TRUNCATE fencing_tokens")
        commit(first, name, *seen)
        execute(late, "SELECT * FROM account")
        commit(first, name, *missed)
        with nullcontext() if is_accepted else pytest.raises(StaleSnapshot):
            guard.check(late, name, 7)
        if not is_accepted:
            late.rollback()
        commit(late, name, 7)
        with pytest.raises(StaleToken):
            guard.check(first, name, 6)
        assert len(execute(first, "SELECT * FROM fencing_tokens")) == (1 if columns in WITHOUT_COUNTER else 2)


@every_setting
def test_only_a_transaction_that_read_first_may_miss_a_write(first, late, key, snapshot_isolation, token, strict):
    def check(table, strict, name, token):
        try:
            FencingGuard(table=table, strict=strict).check(late, name, token)
        except StaleToken:
            return "stale"
        except refusal:
            return "refused"
        return "ok"

    refusal = late.OperationalError if snapshot_isolation else StaleSnapshot
    python = SimpleNamespace(run=partial(execute, late), value=lambda query: execute(late, query)[0][0], check=check)
    assert_verdicts(first, python, key, snapshot_isolation, token, strict)


@pytest.mark.skipif(not MYSQLD, reason="MariaDB needs no counter")
@pytest.mark.parametrize("columns", WITHOUT_COUNTER)
def test_mysql_needs_a_counter_or_another_isolation_level(first, name):
    with pytest.raises(ValueError, match="READ COMMITTED"):
        guard.check(first, name, 5)
    first.rollback()
    execute(first, "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
    commit(first, name, 5, 5, 6)


@pytest.mark.parametrize(
    ("columns", "counter"),
    [
        (WITH_COUNTER[0], "CONCAT('#', LEFT(TO_BASE64(UNHEX(SHA2('1', 256))), 9))"),
        (WITH_COUNTER[3], "2147483647 - CRC32('1') MOD 1000000"),
    ],
)
def test_the_counter_is_shared_with_release_0_6(first, late, name, counter):
    values = set()
    for token in (5, 5, 6, 6):
        commit(first, name, token)
        values.update(execute(first, f"SELECT token FROM fencing_tokens WHERE object = {counter}"))
    assert len(values) == 4
    execute(late, "SELECT * FROM account")
    execute(first, f"UPDATE fencing_tokens SET token = token + 1 WHERE object = {counter}")
    first.commit()
    with pytest.raises(StaleSnapshot):
        guard.check(late, name, 7)
