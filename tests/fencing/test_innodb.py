"""Which snapshots and tables the guard accepts, on the stand-ins of MariaDB and MySQL."""

import base64
import hashlib
import zlib
from itertools import product

import pytest

from tests.fencing.databases import execute
from tests.fencing.histories import (
    WITH_COUNTER,
    WITH_PLAIN_COUNTER,
    WITHOUT_COUNTER,
    assert_no_write_is_missed,
    assert_verdicts,
    commit,
    guard,
    in_python,
    make_table,
)
from tests.fencing.stand_ins import drivers
from tests.fencing.stand_ins.engine import DatabaseError
from tests.fencing.stand_ins.innodb import MariaDB, MySQL
from znoded.fencing import FencingGuard, OutsideTransaction, StaleSnapshot
from znoded.fencing.errors import SNAPSHOT_ADVICE

READ = "SELECT * FROM account"
both_servers = pytest.mark.parametrize("server_type", [MariaDB, MySQL])


@pytest.fixture
def server_type():
    return MariaDB


@pytest.fixture
def first(stand_in):
    return stand_in.connect()


@pytest.fixture
def late(stand_in):
    return stand_in.connect()


def counters(connection, name):
    rows = execute(connection, f"SELECT object, token FROM fencing_tokens WHERE object <> '{name}'")
    connection.commit()
    return dict(rows)


@pytest.mark.parametrize("columns", [WITH_COUNTER[0], WITH_COUNTER[-1], *WITH_PLAIN_COUNTER, WITHOUT_COUNTER[-1]])
def test_a_snapshot_must_have_every_accepted_write(first, late, columns):
    assert_no_write_is_missed(first, late, columns, make_table(first, columns), "TRADITIONAL")


@pytest.mark.parametrize(
    ("server_type", "key", "snapshot_isolation", "token"),
    [
        (MySQL, "VARBINARY(255)", False, 7),
        (MariaDB, "VARBINARY(255)", True, 7),
        (MariaDB, "VARBINARY(255)", False, 8),
        (MariaDB, "SMALLINT", True, 7),
        (MariaDB, "SMALLINT", False, 7),
    ],
)
def test_no_order_of_statements_misses_a_write(server_type, first, late, key, snapshot_isolation, token):
    python = in_python(late, DatabaseError if snapshot_isolation else StaleSnapshot)
    assert_verdicts(first, python, key, snapshot_isolation, token)


def test_the_counter_has_the_key_that_other_releases_and_the_java_guard_use(first):
    def hashed(name, width):
        return ("#" + base64.b64encode(hashlib.sha256(name.encode()).digest()).decode())[:width].ljust(width, "#")

    number = (1 << 31) - 1 - zlib.crc32(b"1") % 1_000_000
    keys = {
        **dict.fromkeys(["VARBINARY(255)", "CHAR(11)", "TEXT", "BLOB"], [hashed("1", 10)]),
        **dict.fromkeys(["INT", "BIGINT UNSIGNED", "DECIMAL(12,2)", "DOUBLE"], [number]),
        **dict.fromkeys(["VARCHAR(7)", "DECIMAL(11,2)"], []),
        "VARCHAR(8)": [hashed("1", 8)],
        "BINARY(16)": [hashed("1" * 16, 16)],
    }
    tables = {f"object {key}, token BIGINT": keys[key] for key in keys} | dict.fromkeys(WITHOUT_COUNTER, [])
    for columns, expected in tables.items():
        commit(first, name := make_table(first, columns), 5)
        assert (list(counters(first, name)), guard.highest(first, name)) == (expected, 5), columns


@pytest.mark.parametrize("stored", [0, -(1 << 59), 1 << 59])
def test_each_check_adds_one_to_the_count_that_any_release_stored(first, stored):
    commit(first, "a", 5)
    execute(first, f"UPDATE fencing_tokens SET token = {stored} WHERE object <> 'a'")
    for checks, token in enumerate([5, 5, 8, 8], 1):
        commit(first, "a", token)
        assert [*counters(first, "a").values()] == [stored + checks]


@pytest.mark.parametrize("columns", [WITH_COUNTER[0], WITHOUT_COUNTER[0]])
def test_a_token_set_by_hand_is_noticed_although_it_counts_no_checks(first, late, columns):
    name = make_table(first, columns)
    for stored, (isolation, step) in zip((10, 20, 30, 40), product(["OFF", "ON"], [0, 1]), strict=True):
        commit(first, name, stored - 5)
        execute(late, f"SET innodb_snapshot_isolation = {isolation}")
        execute(late, READ)
        execute(first, f"UPDATE fencing_tokens SET token = {stored} WHERE object = '{name}'")
        first.commit()
        with pytest.raises(DatabaseError if isolation == "ON" else StaleSnapshot, match=SNAPSHOT_ADVICE):
            guard.check(late, name, stored + step)
        late.rollback()


@pytest.mark.parametrize("token", [0, 1, 2, 32_767])
def test_without_a_counter_a_repeated_check_shows_at_the_limits_of_the_column(first, late, token):
    name = make_table(first, f"object SMALLINT, token SMALLINT CHECK (token >= {min(token, 1)})")
    commit(first, name, token)
    execute(late, READ)
    commit(first, name, token)
    with pytest.raises(StaleSnapshot, match=SNAPSHOT_ADVICE):
        guard.check(late, name, token)


@pytest.mark.parametrize("server_type", [MySQL])
def test_mysql_needs_a_counter_or_another_isolation_level(stand_in, first):
    name, other = make_table(first, WITHOUT_COUNTER[-1]), stand_in.connect(isolation="READ COMMITTED")
    with pytest.raises(ValueError, match="fencing_tokens .*READ COMMITTED"):
        guard.check(first, name, 5)
    first.rollback()
    for token in 5, 5, 6:
        execute(other, READ)
        commit(other, name, token)
    assert guard.highest(first, name) == 6


@pytest.mark.parametrize("driver", [drivers.db_api, drivers.raw_connector, drivers.sqlalchemy])
def test_error_numbers_are_understood_from_each_driver(stand_in, first, late, driver):
    name = make_table(first, WITHOUT_COUNTER[-2])
    for stand_in.refusal in 1526, 1644, 3819, 4025:  # of a partition, a trigger, and a CHECK in MySQL and MariaDB
        commit(first, name, 5)
        execute(late, READ)
        commit(first, name, 5)
        with pytest.raises(StaleSnapshot):
            guard.check(driver(late), name, 6)
        late.rollback()
    stand_in.refusal = 1114  # the table is full
    with pytest.raises(Exception, match="CHECK"):
        guard.check(driver(late), name, 6)


def test_another_error_of_the_snapshots_probe_is_let_through(first, monkeypatch):
    def run(statement, run=first.run):
        if "innodb_snapshot_isolation = ON" in statement:
            raise DatabaseError(2013, "Lost connection")
        return run(statement)

    name = make_table(first, WITHOUT_COUNTER[0])
    execute(first, READ)
    monkeypatch.setattr(first, "run", run)
    with pytest.raises(DatabaseError, match="Lost connection"):
        guard.check(first, name, 6)


@both_servers
def test_a_table_that_changed_between_transactions_is_looked_up_again(first, late):
    commit(late, "a", 7)
    execute(first, "ALTER TABLE fencing_tokens ENGINE=MyISAM")
    execute(late, "UPDATE account SET balance = 3")
    with pytest.raises(OutsideTransaction, match="InnoDB"):
        guard.check(late, "a", 7)


def recorded(connection, monkeypatch):
    """Return a list that gets the connection's further statements."""
    statements = []
    monkeypatch.setattr(connection, "run", lambda each, run=connection.run: statements.append(each) or run(each))
    return statements


@both_servers
@pytest.mark.parametrize("level", ["READ COMMITTED", "READ UNCOMMITTED"])
def test_read_committed_counts_its_checks_too(stand_in, late, level):
    commit(writer := stand_in.connect(isolation=level), "a", 5)
    execute(late, READ)
    commit(writer, "a", 5)
    with pytest.raises(StaleSnapshot):
        guard.check(late, "a", 6)


@both_servers
@pytest.mark.parametrize("token", [7, 8])
def test_a_snapshot_is_noticed_although_the_session_says_read_committed(stand_in, first, token):
    commit(first, "a", 7)
    late = stand_in.connect(isolation="READ COMMITTED")
    late.isolation = "REPEATABLE READ"  # as by SET TRANSACTION
    execute(late, READ)
    commit(first, "a", 7)
    with pytest.raises(StaleSnapshot):
        guard.check(late, "a", token)


@pytest.mark.parametrize("before", [[], ["SELECT 1"]])
def test_a_snapshot_that_a_trigger_takes_before_the_lock_is_refused(first, late, before):
    execute(first, f"CREATE TRIGGER audit BEFORE INSERT ON fencing_tokens FOR EACH ROW {READ}")
    first.commits_when_awaited = True
    guard.check(first, "a", 5)
    for statement in before:
        execute(late, statement)
    with pytest.raises(StaleSnapshot):
        guard.check(late, "a", 6)


@both_servers
@pytest.mark.parametrize("token", [5, 6])
def test_a_first_check_that_waits_for_a_commit_needs_no_retry(first, late, token):
    first.commits_when_awaited = True
    guard.check(first, "a", 5)
    execute(first, "UPDATE account SET balance = 3")
    guard.check(late, "a", token)
    assert execute(late, READ) == [(3,)]


def test_a_table_without_transactions_is_refused_until_it_is_converted(first):
    execute(first, "ALTER TABLE fencing_tokens ENGINE=MyISAM")
    with pytest.raises(OutsideTransaction) as raised:
        guard.check(first, "a", 5)
    execute(first, str(raised.value).partition(": ")[2])
    guard.check(first, "a", 4)


def test_the_created_table_compares_names_as_bytes(first):
    query = (
        "SELECT column_type FROM information_schema.columns WHERE table_schema = DATABASE() AND column_name = 'object'"
    )
    assert execute(first, query) == [("varbinary(3072)",)]


@pytest.mark.parametrize(("name", "token"), [("eleven-long", 53), ("account", 1 << 31)])
def test_a_column_that_cuts_off_a_name_or_a_token_is_reported(first, name, token):
    make_table(first, "object VARCHAR(10), token INT")
    execute(first, "SET sql_mode = ''")
    with pytest.raises(ValueError, match=f"fencing_tokens.*{token}.*{name}"):
        guard.check(first, name, token)


def test_a_table_is_looked_up_in_its_own_schema(first):
    first.schema, qualified = "another_schema", FencingGuard(table="bank.fencing_tokens")
    qualified.check(first, "a", 5)
    assert qualified.highest(first, "a") == 5


def test_snapshot_isolation_stays_on_under_serializable(stand_in, monkeypatch):
    """Reads lock at that level, so only the server can notice an old snapshot."""
    connection = stand_in.connect(isolation="SERIALIZABLE")
    execute(connection, "SET innodb_snapshot_isolation = ON")
    statements = recorded(connection, monkeypatch)
    guard.check(connection, "a", 5)
    assert [each for each in statements if "OFF" in each] == []
