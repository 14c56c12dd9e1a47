# Release: 0.8.0
# Needs: mariadb
"""A transaction reads first and writes in place. It is retried only if a row is locked, not for an old snapshot."""

import os

import pymysql

from znoded.fencing import FencingGuard

LOCK_WAIT_TIMEOUT = 1205


def connect():
    port = int(os.environ["MARIADB_PORT"])
    return pymysql.connect(host="127.0.0.1", port=port, user="root", database="bank", ssl_disabled=True)


def run(connection, *statements):
    for statement in statements:
        (cursor := connection.cursor()).execute(statement)
    return list(cursor)


slow, fast, guard = connect(), connect(), FencingGuard(table="crate_tokens")
guard.create_table(fast)
run(fast, "CREATE TABLE crates (id INT PRIMARY KEY, items INT) ENGINE=InnoDB")
run(fast, "INSERT INTO crates VALUES (1, 0), (2, 0)", "COMMIT")
run(slow, "SET innodb_lock_wait_timeout = 0")
guard.check(fast, "crates/1", 7)
failures = []
for _ in range(2):
    try:
        run(slow, "SELECT * FROM crates WHERE id = 1")
        guard.check(slow, "crates/1", 7)
        guard.check(fast, "crates/2", 7)
        run(fast, "UPDATE crates SET items = items + 1 WHERE id = 2", "COMMIT")
        guard.check(slow, "crates/2", 7)
        run(slow, "UPDATE crates SET items = items + 1", "COMMIT")
    except pymysql.OperationalError as error:
        failures.append(error.args[0])
        slow.rollback()
        fast.commit()
assert failures == [LOCK_WAIT_TIMEOUT]
assert run(slow, "SELECT items FROM crates") == [(1,), (2,)]
