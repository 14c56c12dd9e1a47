"""A worker of the drill: SERVERS DATABASE NAME fenced|plain. It adds to a number, under a lock, again and again.

It prints `holding` when it has the lock and the number, and `wrote` or `stale` when it has tried to write it back.
After SIGUSR1 it stops itself between the two. A SIGSTOP from outside could come late, and hit a database transaction.
"""

from __future__ import annotations

import os
import random
import signal
import sqlite3
import sys
import time
from contextlib import closing

from kazoo.client import KazooClient

from znoded.fencing import FencingGuard, StaleToken
from znoded.recipes import FencedLock

SESSION_TIMEOUT_S = 1.0
THINKS_S = (0.02, 0.1)
DATABASE_TIMEOUT_S = 60.0
RETRY = {"max_tries": -1, "delay": 0.05, "backoff": 1, "max_delay": 0.2}
NUMBER = "SELECT value FROM number WHERE kind = ?"
WRITE = "UPDATE number SET value = ? WHERE kind = ?"
ACCEPT = "INSERT INTO accepted (kind, token) VALUES (?, ?)"


def make_tables(database: sqlite3.Connection) -> None:
    with database:
        FencingGuard().create_table(database)
        database.execute("CREATE TABLE number (kind TEXT PRIMARY KEY, value INTEGER)")
        database.execute("CREATE TABLE accepted (place INTEGER PRIMARY KEY AUTOINCREMENT, kind TEXT, token INTEGER)")
        database.executemany("INSERT INTO number VALUES (?, 0)", [("fenced",), ("plain",)])


def work_fenced(client: KazooClient, database: sqlite3.Connection, name: str) -> None:
    guard = FencingGuard()
    lock = FencedLock(client, "/locks/fenced", name)
    while True:
        with lock.acquire() as lease:
            try:
                with database:
                    guard.check(database, "number", lease.token)
                    (value,) = database.execute(NUMBER, ("fenced",)).fetchone()
                say(f"holding {lease.token}")
                think()
                with database:
                    guard.check(database, "number", lease.token)
                    database.execute(WRITE, (value + 1, "fenced"))
                    database.execute(ACCEPT, ("fenced", lease.token))
                say("wrote")
            except StaleToken:
                say("stale")


def work_plain(client: KazooClient, database: sqlite3.Connection, name: str) -> None:
    while True:
        with client.Lock("/locks/plain", name):
            (value,) = database.execute(NUMBER, ("plain",)).fetchone()
            say("holding")
            think()
            with database:
                database.execute(WRITE, (value + 1, "plain"))
                database.execute(ACCEPT, ("plain", None))
            say("wrote")


def think() -> None:
    time.sleep(random.uniform(*THINKS_S))
    if signal.SIGUSR1 in signal.sigpending():
        signal.sigwait([signal.SIGUSR1])
        signal.raise_signal(signal.SIGSTOP)


def say(word: str) -> None:
    """Print a line in one write: Kazoo's thread logs to the same pipe."""
    os.write(sys.stdout.fileno(), f"{word}\n".encode())


def main(servers: str, database_path: str, name: str, kind: str) -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    client = KazooClient(servers, timeout=SESSION_TIMEOUT_S, connection_retry=RETRY, command_retry=RETRY)
    client.start(timeout=DATABASE_TIMEOUT_S)
    work = {"fenced": work_fenced, "plain": work_plain}[kind]
    with closing(sqlite3.connect(database_path, timeout=DATABASE_TIMEOUT_S)) as database:
        work(client, database, name)


if __name__ == "__main__":
    main(*sys.argv[1:])
