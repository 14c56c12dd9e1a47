# Release: 0.5.0
# Needs: postgresql
"""The guard works in tables that the application's migrations made."""

import os
import uuid
from contextlib import suppress

import psycopg

from znoded.fencing import FencingGuard, StaleToken

KEYS = {
    "uuid": ("UUID", uuid.UUID(int=1)),
    "short text": ("VARCHAR(8)", "nightly"),
    "small number": ("SMALLINT", 1),
    "foreign key": ("INT REFERENCES owners (id)", 1),
    "constrained": ("TEXT CHECK (object LIKE 'job/%')", "job/1"),
}


def connect():
    return psycopg.connect(host="127.0.0.1", port=os.environ["POSTGRESQL_PORT"], user="postgres")


def execute(connection, statement):
    cursor = connection.cursor()
    cursor.execute(statement)
    return cursor


database = connect()
execute(database, "CREATE TABLE owners (id INT PRIMARY KEY)")
execute(database, "INSERT INTO owners VALUES (1)")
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
