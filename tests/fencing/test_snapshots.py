"""Which snapshots the guard accepts in MariaDB and MySQL: in tables that users made, and beside earlier releases."""

from contextlib import closing
from pathlib import Path

import pytest

from tests.contract.upgrade.conftest import LAST, python_of
from tests.fencing.clients import driver
from tests.fencing.databases import MYSQLD, execute, only
from tests.fencing.histories import (
    WITH_COUNTER,
    WITH_PLAIN_COUNTER,
    WITHOUT_COUNTER,
    assert_no_write_is_missed,
    assert_verdicts,
    commit,
    every_setting,
    in_python,
    make_table,
)
from tests.systems.interop.programs import Conversation
from znoded.fencing import FencingGuard, StaleSnapshot, StaleToken

pytestmark = [pytest.mark.tier("servers"), only("mariadb")]
guard = FencingGuard()
TABLES = WITH_COUNTER + WITH_PLAIN_COUNTER + ([] if MYSQLD else WITHOUT_COUNTER)
#: For each line, it reads or commits a check of that token. Its argument is a folder with PyMySQL.
RELEASED_GUARD = """
import sys
from znoded.fencing import FencingGuard
sys.path.append(sys.argv[1])
import pymysql

connection = pymysql.connect(host="127.0.0.1", port={port}, user="root", database="bank", ssl_disabled=True)
for line in sys.stdin:
    try:
        if line == "read\\n":
            connection.cursor().execute("SELECT * FROM account")
        else:
            FencingGuard().check(connection, "a", line)
            connection.commit()
        print("ok")
    except Exception as error:
        connection.rollback()
        print(type(error).__name__)
"""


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
def test_a_snapshot_must_have_every_accepted_write(first, late, columns, name, sql_mode):
    assert_no_write_is_missed(first, late, columns, name, sql_mode)


@every_setting
def test_no_order_of_statements_misses_a_write(first, late, key, snapshot_isolation, token):
    refusal = late.OperationalError if snapshot_isolation else StaleSnapshot
    assert_verdicts(first, in_python(late, refusal), key, snapshot_isolation, token)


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


@pytest.mark.parametrize("before", ["INSERT INTO log VALUES (1)", "CREATE TEMPORARY TABLE own (id INT) ENGINE=MEMORY"])
def test_a_driver_that_raises_warnings_may_first_write_what_cannot_be_rolled_back(database, first, before):
    execute(first, "CREATE TABLE IF NOT EXISTS log (id INT) ENGINE=MyISAM")
    with driver("mysql.connector", database, first=[before], raise_on_warnings=True) as (own, _):
        guard.check(own, "a", 7)
    assert guard.highest(first, "a") == 7


def test_a_guard_of_the_last_release_shares_the_table(database, first):
    import pymysql

    program = RELEASED_GUARD.format(port=database.port)
    with Conversation([str(python_of(LAST)), "-Iuc", program, str(Path(pymysql.__file__).parents[1])]) as released:

        def released_checks(token):
            released.say(str(token), "^(ok|Stale.*)$")
            return released.heard[-1]

        assert released_checks(5) == "ok"
        for token in 5, 6:
            execute(first, "SELECT * FROM account")
            assert released_checks(token) == "ok"
            with pytest.raises(StaleSnapshot):
                guard.check(first, "a", token)
            first.rollback()
            commit(first, "a", token)
        released.say("read", "^ok$")
        commit(first, "a", 6)
        assert [released_checks(token) for token in (7, 7, 6)] == ["StaleSnapshot", "ok", "StaleToken"]
        with pytest.raises(StaleToken):
            guard.check(first, "a", 6)
        commit(first, "a", 8)
        assert released_checks(7) == "StaleToken"
