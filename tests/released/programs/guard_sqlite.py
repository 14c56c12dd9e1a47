# Release: 0.5.0
"""A guard rejects a lower token, takes tokens as text, and needs a transaction."""

import sqlite3
from contextlib import suppress

from znoded.fencing import FencingGuard, OutsideTransaction, StaleToken

database, guard = sqlite3.connect("bank.sqlite3"), FencingGuard()
with database:
    guard.create_table(database)
    database.execute("CREATE TABLE account AS SELECT 0 AS balance")


def deposit(token):
    with database:
        guard.check(database, "account", token)
        database.execute("UPDATE account SET balance = balance + 1")


for token in 9, 9, "10", b"11":
    deposit(token)
rejected = None
try:
    deposit("9")
except StaleToken as stale:
    rejected = stale.object_name, stale.token, stale.highest
assert rejected == ("account", 9, 11)
with suppress(OutsideTransaction):
    guard.check(sqlite3.connect("bank.sqlite3", isolation_level=None), "account", 12)
    raise AssertionError("expected OutsideTransaction")
assert guard.highest(database, "account") == 11
assert database.execute("SELECT balance FROM account").fetchone() == (4,)
