"""Which snapshots and tables the guard accepts, on the stand-ins of MariaDB and MySQL."""

import base64
import hashlib
import zlib
from contextlib import nullcontext
from itertools import product

import pytest

from tests.fencing.databases import execute
from tests.fencing.histories import (
    WITH_COUNTER,
    WITH_PLAIN_COUNTER,
    WITHOUT_COUNTER,
    assert_only_own_writes_may_be_missed,
    assert_verdicts,
    commit,
    guard,
    in_python,
    make_table,
)
from tests.fencing.stand_ins import drivers
from tests.fencing.stand_ins.engine import DatabaseError
from tests.fencing.stand_ins.innodb import MariaDB, MariaDB13, MySQL
from znoded.fencing import FencingGuard, OutsideTransaction, StaleSnapshot
from znoded.fencing.errors import SNAPSHOT_ADVICE
from znoded.fencing.transaction_state import Note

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
def test_a_snapshot_may_lack_only_the_holders_own_writes(first, late, columns):
    assert_only_own_writes_may_be_missed(first, late, columns, make_table(first, columns), "TRADITIONAL")


@pytest.mark.parametrize(
    ("server_type", "key", "snapshot_isolation", "token", "rule"),
    [
        (MySQL, "VARBINARY(255)", False, 7, "default"),
        (MySQL, "VARBINARY(255)", False, 7, "in_place"),
        (MariaDB, "VARBINARY(255)", True, 7, "strict"),
        (MariaDB, "VARBINARY(255)", False, 8, "default"),
        (MariaDB, "VARBINARY(255)", False, 8, "in_place"),
        (MariaDB, "SMALLINT", True, 7, "default"),
        (MariaDB, "SMALLINT", False, 7, "strict"),
    ],
)
def test_only_a_transaction_that_read_first_may_miss_a_write(
    server_type, first, late, key, snapshot_isolation, token, rule
):
    python = in_python(late, DatabaseError if snapshot_isolation else StaleSnapshot)
    assert_verdicts(first, python, key, snapshot_isolation, token, rule, is_mysql=server_type is MySQL)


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


@pytest.mark.parametrize(("token_type", "sign"), [("BIGINT", -1), ("BIGINT UNSIGNED", 1), ("INT", 0)])
def test_the_counter_grows_with_each_check_and_restarts_for_a_new_token_as_in_java(first, token_type, sign):
    name = make_table(first, f"object VARBINARY(255), token {token_type}")
    last = value = 0
    for token in 5, 5, 5, 8, 8:
        start = int(hashlib.sha256(f"{last} {value} {token}".encode()).hexdigest()[:15], 16)
        last, value = token, sign * start if sign and token != last else value + 1
        commit(first, name, token)
        assert [*counters(first, name).values()] == [value]
        guard.check(first, name, token)  # the next check takes the table's layout from this one's note
        value += 1


@pytest.mark.parametrize(("checks", "is_accepted"), [(-1, False), (0, True), ((1 << 20) - 1, True), (1 << 20, False)])
def test_a_snapshot_from_before_the_holders_first_check_is_recognised_for_many_checks(first, late, checks, is_accepted):
    commit(first, "a", 5)
    execute(late, READ)
    commit(first, "a", 7)
    execute(first, f"UPDATE fencing_tokens SET token = token + {checks} WHERE object <> 'a'")
    first.commit()
    for _ in range(3):
        with nullcontext() if is_accepted else pytest.raises(StaleSnapshot):
            guard.check(late, "a", 7)
    assert guard.highest(late, "a") == (7 if is_accepted else 5)


@pytest.mark.parametrize("columns", [WITH_COUNTER[0], WITHOUT_COUNTER[0]])
def test_a_new_token_of_release_0_5_is_noticed_although_it_counts_no_checks(first, late, columns):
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
        FencingGuard(strict=True).check(late, name, token)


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
def test_a_drivers_own_commands_and_further_writes_cost_no_retry(first, late):
    execute(late, "SET @znoded_fencing = 'of another release'")
    for name, write in enumerate(["DELETE FROM account", "REPLACE INTO account VALUES (2)", "SAVEPOINT own", "COMMIT"]):
        commit(first, name, 5)
        guard.check(drivers.raw_connector(late), name, 6)
        execute(late, write)
    assert [guard.highest(first, name) for name in range(4)] == [6] * 4


def test_a_transaction_that_has_missed_its_holders_write_may_miss_others(first, late):
    execute(late, READ)
    execute(late, "UPDATE account SET balance = 3")
    for name in "abc":
        commit(first, name, 7)
        guard.check(late, name, 7)
    assert guard.highest(late, "c") == 7


@pytest.mark.parametrize(("server_type", "is_accepted"), [(MariaDB, True), (MariaDB13, False), (MySQL, True)])
def test_an_update_can_pass_for_a_read_only_where_it_can_return_rows(first, late, is_accepted):
    commit(late, "a", 7)
    for statement in READ, "UPDATE account SET balance = 3", "COMMIT", READ:
        execute(late, statement)
    guard.check(late, "a", 7)
    commit(first, "b", 7)
    with nullcontext() if is_accepted else pytest.raises(StaleSnapshot):
        guard.check(late, "b", 7)


@both_servers
@pytest.mark.parametrize(
    ("before", "is_accepted"),
    [
        (["SELECT 1", "SELECT 2", "SHOW VARIABLES WHERE Variable_name = 'sql_mode'", READ], True),
        (["UPDATE account SET balance = 3", READ], True),
        (["UPDATE account SET balance = 3", "SELECT 1"], False),
    ],
)
def test_a_new_connection_reads_first_only_if_it_surely_read_a_table(first, late, before, is_accepted):
    for statement in before:
        execute(late, statement)
    guard.check(late, "a", 7)
    commit(first, "b", 7)
    with nullcontext() if is_accepted else pytest.raises(StaleSnapshot, match="READ COMMITTED.*in_place=True"):
        guard.check(late, "b", 7)


@both_servers
@pytest.mark.parametrize("leaves_note", [False, True])
def test_the_statements_of_a_refused_check_hide_no_select_without_a_table(first, late, monkeypatch, leaves_note):
    if not leaves_note:
        monkeypatch.setattr(Note, "past", lambda note, _counts: note)
    commit(late, "a", 7)
    execute(late, READ)
    commit(first, "a", 7)
    late.status["Table_open_cache_hits"] += 20  # as for MySQL's catalog
    with pytest.raises(StaleSnapshot):
        guard.check(late, "a", 8)
    for statement in "ROLLBACK", "UPDATE account SET balance = 3", "SELECT 1":
        execute(late, statement)
    guard.check(late, "a", 7)
    commit(first, "b", 7)
    with pytest.raises(StaleSnapshot):
        guard.check(late, "b", 7)


def test_a_connection_that_never_reads_needs_no_retry_in_mariadb(first, late):
    for token in 7, 7, 8:
        execute(late, "SET @own = 1")
        execute(late, "UPDATE account SET balance = balance + 1")
        guard.check(late, "a", token)
        commit(first, "b", token)
        commit(late, "b", token)
    assert execute(first, READ) == [(3,)]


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


@pytest.mark.parametrize(("before", "counted"), [([], 2), (["SELECT 1"], 3), ([READ], 3)])
def test_mariadb_is_asked_for_its_counters_no_more_than_needed_and_for_no_rollback(late, monkeypatch, before, counted):
    commit(late, "a", 5)
    for statement in before:
        execute(late, statement)
    statements = recorded(late, monkeypatch)
    guard.check(late, "a", 5)
    assert sum(each.startswith("SHOW SESSION") for each in statements) == counted
    assert [each for each in statements if each.startswith("ROLLBACK")] == []


@both_servers
@pytest.mark.parametrize("level", ["READ COMMITTED", "READ UNCOMMITTED"])
def test_read_committed_counts_its_checks_too(stand_in, late, level):
    commit(writer := stand_in.connect(isolation=level), "a", 5)
    execute(late, READ)
    commit(writer, "a", 5)
    with pytest.raises(StaleSnapshot):
        guard.check(late, "a", 6)


@both_servers
@pytest.mark.parametrize(("token", "options"), list(product([7, 8], [{}, {"in_place": True}, {"strict": True}])))
def test_a_snapshot_is_noticed_although_the_session_says_read_committed(stand_in, first, token, options):
    commit(first, "a", 7)
    late = stand_in.connect(isolation="READ COMMITTED")
    late.isolation = "REPEATABLE READ"  # as by SET TRANSACTION
    execute(late, READ)
    commit(first, "a", 7)
    with pytest.raises(StaleSnapshot) if token == 8 or "strict" in options else nullcontext():
        FencingGuard(**options).check(late, "a", token)


@both_servers
def test_checks_take_no_snapshot_although_the_session_says_read_committed(stand_in, first):
    late = stand_in.connect(isolation="READ COMMITTED")
    late.isolation = "REPEATABLE READ"  # as by SET TRANSACTION
    guard.check(late, "a", 7)
    execute(first, "UPDATE account SET balance = 3")
    commit(first, "b", 7)
    guard.check(late, "b", 7)
    assert execute(late, READ) == [(3,)]


def test_a_check_on_a_lost_connection_raises_the_first_error(late, monkeypatch):
    errors, run = iter([DatabaseError(2013, "Lost connection"), DatabaseError(2006, "Gone away")]), late.run

    def run_until_lost(statement):
        if statement.startswith("SHOW"):
            raise next(errors)
        return run(statement)

    monkeypatch.setattr(late, "run", run_until_lost)
    with pytest.raises(DatabaseError, match="Lost connection"):
        guard.check(late, "a", 7)


@both_servers
@pytest.mark.parametrize("warning", [*(DatabaseError(number, "kept") for number in (1196, 1751, 1752)), Warning()])
def test_the_warning_of_the_guards_own_rollback_is_no_error(first, late, warning):
    late.rollback_warning = warning
    guard.check(late, "a", 7)
    commit(first, "b", 7)
    guard.check(late, "b", 7)
    assert guard.highest(late, "b") == 7


@pytest.mark.parametrize("server_type", [MySQL])
def test_another_error_of_that_rollback_is_let_through(late):
    late.rollback_warning = DatabaseError(2013, "Lost connection")
    with pytest.raises(DatabaseError, match="Lost connection"):
        guard.check(late, "a", 7)


def test_a_failed_statement_is_no_read(first, late):
    execute(late, "BEGIN")
    execute(late, "UPDATE account SET balance = 3")
    with pytest.raises(DatabaseError):
        execute(late, "UPDATE missing SET balance = 3")
    guard.check(late, "a", 7)
    commit(first, "b", 7)
    with pytest.raises(StaleSnapshot):
        guard.check(late, "b", 7)


@pytest.mark.parametrize("before", [[], ["SELECT 1"]])
def test_a_snapshot_that_a_trigger_takes_before_the_lock_is_refused(first, late, before):
    execute(first, f"CREATE TRIGGER audit BEFORE INSERT ON fencing_tokens FOR EACH ROW {READ}")
    first.commits_when_awaited = True
    guard.check(first, "a", 5)
    for statement in before:
        execute(late, statement)
    with pytest.raises(StaleSnapshot):
        guard.check(late, "a", 6)


@pytest.mark.parametrize("token", [5, 6])
def test_a_snapshot_that_a_trigger_takes_after_the_lock_counts_for_the_next_check(first, late, token):
    commit(first, "a", 5)
    execute(first, f"CREATE TRIGGER audit BEFORE UPDATE ON fencing_tokens FOR EACH ROW {READ}")
    execute(late, "SELECT 1")
    guard.check(late, "a", token)
    commit(first, "b", 7)
    with pytest.raises(StaleSnapshot):
        guard.check(late, "b", 7)


def test_a_server_that_shows_no_counters_is_taken_to_have_a_snapshot(stand_in, first, late):
    stand_in.is_shown = lambda condition, name: False
    execute(late, READ)
    commit(first, "a", 5)
    with pytest.raises(StaleSnapshot):
        guard.check(late, "a", 6)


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
