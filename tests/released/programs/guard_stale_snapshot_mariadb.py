# Release: 0.6.0
# Needs: mariadb
"""A new holder whose snapshot lacks the old holder's last write has to retry, so no update is lost."""

import os
from contextlib import suppress

import pymysql

from znoded.fencing import FencingGuard, StaleSnapshot, StaleToken


def connect():
    port = int(os.environ["MARIADB_PORT"])
    connection = pymysql.connect(host="127.0.0.1", port=port, user="root", database="bank", ssl_disabled=True)
    execute(connection, "SET default_storage_engine = InnoDB")
    return connection


def execute(connection, statement):
    cursor = connection.cursor()
    cursor.execute(statement)
    return cursor


def deposit(connection, token):
    guard.check(connection, "account", token)
    (balance,) = execute(connection, "SELECT balance FROM account").fetchone()
    execute(connection, f"UPDATE account SET balance = {balance + 1}")
    connection.commit()


old, new, guard = connect(), connect(), FencingGuard(table="account_tokens")
guard.create_table(old)
execute(old, "CREATE TABLE account AS SELECT 0 AS balance")
deposit(old, 7)
execute(new, "SELECT * FROM account")
deposit(old, 7)
with suppress(StaleSnapshot):
    deposit(new, 8)
    raise AssertionError("expected StaleSnapshot")
new.rollback()
deposit(new, 8)
with suppress(StaleToken):
    deposit(old, 7)
    raise AssertionError("expected StaleToken")
assert execute(new, "SELECT balance FROM account").fetchone() == (3,)
