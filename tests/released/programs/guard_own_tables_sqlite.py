# Release: 0.5.0
"""The guard works in tables that the application's migrations made."""

import sqlite3
from contextlib import suppress

from znoded.fencing import FencingGuard, StaleToken

KEYS = {
    "text": ("TEXT", "nightly"),
    "bytes": ("BLOB", b"\x00\xff"),
    "number": ("INTEGER", 1),
    "constrained": ("TEXT CHECK (object LIKE 'job/%')", "job/1"),
}


def connect():
    return sqlite3.connect("bank.sqlite3", timeout=120)


def execute(connection, statement):
    cursor = connection.cursor()
    cursor.execute(statement)
    return cursor


database = connect()
refused = []
for number, (kind, (column, name)) in enumerate(KEYS.items()):
    execute(database, f"CREATE TABLE own_{number} (object {column}, token BIGINT NOT NULL, PRIMARY KEY (object))")
    database.commit()
    guard = FencingGuard(table=f"own_{number}")
    try:
        for token in 7, 7, 8:
            guard.check(database, name, token)
            database.commit()
    except Exception as error:
        print(kind, repr(error), flush=True)
        refused.append(kind)
    else:
        assert guard.highest(database, name) == 8, kind
        with suppress(StaleToken):
            guard.check(database, name, 7)
            raise AssertionError("expected StaleToken")
    database.rollback()
assert not refused, f"keys refused: {', '.join(refused)}"
