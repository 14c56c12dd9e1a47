"""Which snapshots the guard accepts in MariaDB and MySQL: in tables that users made, and beside release 0.6."""

from contextlib import closing

import pytest

from tests.fencing.databases import MYSQLD, execute, only
from tests.fencing.histories import (
    WITH_COUNTER,
    WITH_PLAIN_COUNTER,
    WITHOUT_COUNTER,
    assert_only_own_writes_may_be_missed,
    assert_verdicts,
    commit,
    every_setting,
    in_python,
    make_table,
)
from znoded.fencing import FencingGuard, StaleSnapshot

pytestmark = only("mariadb")
guard = FencingGuard()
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
    return make_table(first, columns)


@pytest.mark.parametrize("columns", TABLES)
@pytest.mark.parametrize("sql_mode", ["TRADITIONAL", ""])
def test_a_snapshot_may_lack_only_the_holders_own_writes(first, late, columns, name, sql_mode):
    assert_only_own_writes_may_be_missed(first, late, columns, name, sql_mode)


@every_setting
def test_only_a_transaction_that_read_first_may_miss_a_write(first, late, key, snapshot_isolation, token, rule):
    refusal = late.OperationalError if snapshot_isolation else StaleSnapshot
    assert_verdicts(first, in_python(late, refusal), key, snapshot_isolation, token, rule)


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
