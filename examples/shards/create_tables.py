"""Prepares the database of the workers. See README.md."""

import sys

import psycopg
from psycopg.sql import SQL, Identifier

from znoded.fencing import FencingGuard

with psycopg.connect(sys.argv[1]) as database:
    FencingGuard().create_table(database)
    database.execute("CREATE TABLE counters (shard INT PRIMARY KEY, value BIGINT NOT NULL DEFAULT 0)")
    database.execute("INSERT INTO counters (shard) SELECT generate_series(0, 63)")
    # Otherwise a worker that is paused in a transaction blocks the next owner of its shard.
    limit = SQL("ALTER DATABASE {} SET idle_in_transaction_session_timeout = '10s'")
    database.execute(limit.format(Identifier(database.info.dbname)))
