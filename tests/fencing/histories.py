"""What a transaction of MariaDB may do before a check, and the guard's verdict on each, in Python and in Java."""

import pytest

from tests.fencing.databases import MYSQLD, execute
from znoded.fencing import FencingGuard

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
}
#: What comes before another thread's write and the check of its object, and what then happens to that write.
HISTORIES = {
    "check": "seen",
    "ping begin savepoint check check savepoint check": "seen",
    "read check commit check check": "seen",
    "check same-token check": "seen",
    "stale check": "seen",
    "check lock": "seen",
    "check write insert check subquery": "seen",
    "check read": "refused",
    "check read check": "refused",
    "check checksum": "refused",
    "write check": "refused",
    "read check rollback write check": "refused",
    "check other-table": "refused",
    "read": "missed",
    "read write": "missed",
    "read check write check": "missed",
    "check commit read check": "missed",
    "check snapshot": "missed",
}


def every_setting(test):
    for names, values in {
        "key": ["VARBINARY(255)"] + ([] if MYSQLD else ["SMALLINT"]),  # with and without a counter
        "snapshot_isolation": [False] + ([] if MYSQLD else [True]),
        "token, strict": [(7, False), (7, True), (8, False)],
    }.items():
        test = pytest.mark.parametrize(names, values)(test)
    return test


def assert_verdicts(rival, late, key, snapshot_isolation, token, strict):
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
                assert late.check("fencing_tokens", False, 2, 7) == "ok"
            elif step == "stale":
                assert late.check("fencing_tokens", False, 2, 1) == "stale"
            else:
                table = {"check": "fencing_tokens", "other-table": "other_tokens"}[step]
                assert late.check(table, False, number, number) == "ok"
        rival_writes(1)
        if (result := late.check("fencing_tokens", strict, 1, token)) != "ok":
            return result
        return "seen" if late.value("SELECT balance FROM account") == 3 else "missed"

    execute(rival, f"ALTER TABLE fencing_tokens MODIFY object {key} NOT NULL")
    execute(rival, "CREATE TABLE IF NOT EXISTS jobs (id INT PRIMARY KEY) ENGINE=InnoDB SELECT 1 AS id")
    FencingGuard(table="other_tokens").create_table(rival)
    expected = dict(HISTORIES)
    if snapshot_isolation:
        late.run("SET innodb_snapshot_isolation = ON")
    if strict or token > 7:
        expected |= {history: "refused" for history in HISTORIES if HISTORIES[history] == "missed"}
    wrong = {history: found for history in HISTORIES if (found := verdict(history)) != expected[history]}
    assert not wrong, wrong
    late.run("ROLLBACK")
    reads = "SELECT COUNT(*) INTO @jobs FROM jobs"
    execute(rival, f"CREATE TRIGGER audit BEFORE INSERT ON fencing_tokens FOR EACH ROW {reads}")
    assert [verdict(""), verdict("check")] == ["seen", "refused"]
