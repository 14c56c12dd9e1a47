"""What a transaction of MariaDB may do before a check, and the guard's verdict on each, in Python and in Java."""

from contextlib import nullcontext
from functools import partial
from types import SimpleNamespace

import pytest

from tests.fencing.databases import MYSQLD, execute
from znoded.fencing import FencingGuard, StaleSnapshot, StaleToken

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
STEPS = {
    "begin": "BEGIN",
    "commit": "COMMIT",
    "rollback": "ROLLBACK",
    "savepoint": "SAVEPOINT own",
    "ping": "SELECT 1",
    "snapshot": "START TRANSACTION WITH CONSISTENT SNAPSHOT",
    "read": "SELECT * FROM jobs",
    "lock": "SELECT * FROM jobs FOR UPDATE",
    "write": "UPDATE jobs SET id = 1",
    "insert": "INSERT IGNORE INTO jobs VALUES (1)",
    "subquery": "UPDATE jobs SET id = (SELECT 1 FROM (SELECT MAX(id) FROM jobs) AS own)",
    "checksum": "CHECKSUM TABLE jobs",
    "set": "SET @own = 1",
    "delete": "DELETE FROM jobs WHERE id = 2",
    "insert-returning": "INSERT IGNORE INTO jobs VALUES (1) RETURNING id",
    "replace-returning": "REPLACE INTO jobs VALUES (1) RETURNING id",
    "delete-returning": "DELETE FROM jobs WHERE id = 2 RETURNING id",
}
#: What comes before another thread's write and the check of its object, and what then happens to that write.
HISTORIES = {
    "check": "seen",
    "ping begin savepoint check check savepoint check": "seen",
    "read check commit check check": "seen",
    "check same-token check": "seen",
    "stale check": "seen",
    "check lock": "seen",
    "check write insert check subquery set": "seen",
    "check read": "refused",
    "check read check": "refused",
    "check checksum": "refused",
    "check commit begin write check": "refused",
    "check read commit write check": "refused",
    "check commit write ping check": "refused",
    "check write commit failure rollback write ping check": "refused",
    "check read in-place": "refused",
    "read": "missed",
    "read write": "missed",
    "check commit read check write check": "missed",
    "check write insert commit write read check": "missed",
    "check commit read check": "missed",
    "check write commit failure rollback read check": "missed",
    "check snapshot": "missed",
    "check commit snapshot write": "missed",
}
#: MySQL takes a snapshot to look a table up, which it can only take back before the transaction's first write.
SEEN_ONLY_IN_MARIADB = ["check commit set write check", "read same-token rollback write check", "check other-table"]
ONLY_IN_MARIADB = {
    "check commit insert-returning check": "seen",
    "check read commit insert-returning check": "refused",
    "check read commit replace-returning check check": "refused",
    "check read commit delete-returning check": "refused",
    "check commit insert-returning check read": "refused",
    "insert-returning check commit read check": "missed",
}


def make_table(first, columns):
    """Replace the guard's table, and return a name that fits it."""
    execute(first, "DROP TABLE fencing_tokens")
    execute(first, "CREATE TABLE IF NOT EXISTS owners (id INT PRIMARY KEY) ENGINE=InnoDB SELECT 1 AS id")
    execute(first, f"CREATE TABLE fencing_tokens ({columns}, PRIMARY KEY (object)) ENGINE=InnoDB")
    return NAME * 16 if " BINARY" in columns else NAME


def commit(connection, name, *tokens):
    for token in tokens:
        guard.check(connection, name, token)
        connection.commit()


def assert_only_own_writes_may_be_missed(first, late, columns, name, sql_mode):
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


def in_python(late, refusal):
    """The `late` of `assert_verdicts` for a connection, on which an old snapshot raises `refusal`."""

    def check(table, rule, name, token):
        try:
            FencingGuard(table=table, strict=rule == "strict", in_place=rule == "in_place").check(late, name, token)
        except StaleToken:
            return "stale"
        except refusal:
            return "refused"
        return "ok"

    return SimpleNamespace(run=partial(execute, late), value=lambda query: execute(late, query)[0][0], check=check)


def every_setting(test):
    for names, values in {
        "key": ["VARBINARY(255)"] + ([] if MYSQLD else ["SMALLINT"]),  # with and without a counter
        "snapshot_isolation": [False] + ([] if MYSQLD else [True]),
        "token, rule": [(7, "default"), (7, "strict"), (7, "in_place"), (8, "default"), (8, "in_place")],
    }.items():
        test = pytest.mark.parametrize(names, values)(test)
    return test


def assert_verdicts(rival, late, key, snapshot_isolation, token, rule, is_mysql=bool(MYSQLD)):
    """`rival` is a connection. `late` has `run`, `value`, and `check`, which returns "ok", "stale" or "refused"."""

    def rival_writes(name):
        FencingGuard().check(rival, name, 7)
        execute(rival, "UPDATE account SET balance = balance + 1")
        rival.commit()

    def verdict(history):
        late.run("ROLLBACK")
        execute(rival, "DELETE FROM fencing_tokens")
        execute(rival, "UPDATE account SET balance = 0")
        rival_writes(1)
        rival_writes(2)
        for number, step in enumerate(history.split(), 10):
            if step in STEPS:
                late.run(STEPS[step])
            elif step == "same-token":
                assert late.check("fencing_tokens", "default", 2, 7) == "ok"
            elif step == "in-place":
                rival_writes(2)
                assert late.check("fencing_tokens", "in_place", 2, 7) == "ok"
            elif step == "failure":
                late.run(STEPS["read"])
                commit(rival, 2, 7)
                assert late.check("fencing_tokens", "default", 2, 8) == "refused"
            elif step == "stale":
                assert late.check("fencing_tokens", "default", 2, 1) == "stale"
            else:
                table = {"check": "fencing_tokens", "other-table": "other_tokens"}[step]
                assert late.check(table, "default", number, number) == "ok"
        rival_writes(1)
        if (result := late.check("fencing_tokens", rule, 1, token)) != "ok":
            return result
        return "seen" if late.value("SELECT balance FROM account") == 3 else "missed"

    execute(rival, f"ALTER TABLE fencing_tokens MODIFY object {key} NOT NULL")
    execute(rival, "CREATE TABLE IF NOT EXISTS jobs (id INT PRIMARY KEY) ENGINE=InnoDB SELECT 1 AS id")
    FencingGuard(table="other_tokens").create_table(rival)
    expected = HISTORIES | dict.fromkeys(SEEN_ONLY_IN_MARIADB, "refused" if is_mysql else "seen")
    expected |= {"check delete commit read check": "missed"} if is_mysql else ONLY_IN_MARIADB
    if snapshot_isolation:
        late.run("SET innodb_snapshot_isolation = ON")
    if rule != "default" or token > 7:
        unseen = "missed" if rule == "in_place" and token == 7 else "refused"
        expected |= {history: unseen for history in expected if expected[history] != "seen"}
    wrong = {history: found for history in expected if (found := verdict(history)) != expected[history]}
    assert not wrong, wrong
    late.run("ROLLBACK")
    reads = "SELECT COUNT(*) INTO @jobs FROM jobs"
    execute(rival, f"CREATE TRIGGER audit BEFORE INSERT ON fencing_tokens FOR EACH ROW {reads}")
    assert [verdict(""), verdict("check")] == ["seen", expected["check read"]]
