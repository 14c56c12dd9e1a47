# Release: 0.8.0
# Needs: mariadb
"""In a session at READ COMMITTED, single transactions take REPEATABLE READ. They need no retry either."""

import os

import pymysql

from znoded.fencing import FencingGuard


def connect():
    port = int(os.environ["MARIADB_PORT"])
    connection = pymysql.connect(host="127.0.0.1", port=port, user="root", database="bank", ssl_disabled=True)
    run(connection, "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
    return connection


def run(connection, *statements):
    for statement in statements:
        (cursor := connection.cursor()).execute(statement)
    return list(cursor)


slow, fast, guard = connect(), connect(), FencingGuard(table="tray_tokens")
guard.create_table(fast)
run(fast, "CREATE TABLE trays (id INT PRIMARY KEY, items INT) ENGINE=InnoDB")
run(fast, "INSERT INTO trays VALUES (1, 0), (2, 0)", "COMMIT")
for reads in [], ["SELECT * FROM trays"], []:
    run(slow, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", *reads)
    guard.check(slow, "trays/1", 7)
    guard.check(fast, "trays/2", 7)
    run(fast, "UPDATE trays SET items = items + 1 WHERE id = 2", "COMMIT")
    guard.check(slow, "trays/2", 7)
    items = "items" if reads else run(slow, "SELECT items FROM trays WHERE id = 2")[0][0]
    run(slow, f"UPDATE trays SET items = {items} + 1 WHERE id = 2", "COMMIT")
assert run(slow, "SELECT items FROM trays") == [(0,), (6,)]
