"""Random transfers between accounts on real databases, by several threads and holders. No money may be lost.

A seed fixes each thread's transactions; the database decides how they interleave. FIRST_SEED chooses other seeds.
"""

import itertools
import os
import random
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from tests.fencing.databases import MYSQLD, execute
from znoded.fencing import FencingGuard, StaleToken
from znoded.fencing.errors import SNAPSHOT_ADVICE

FIRST_SEED = int(os.environ.get("FIRST_SEED", 0))
ACCOUNTS, THREADS, TRANSFERS = range(1, 7), 4, 25
LEVELS = ("READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE")


def setups():
    """Yields the kind of database, a setting of each connection, and another type for the guard's keys."""
    yield "sqlite", "PRAGMA journal_mode = WAL", None
    for level in LEVELS:
        yield "postgresql", f"SET default_transaction_isolation = '{level}'", None
        yield "mariadb", f"SET SESSION TRANSACTION ISOLATION LEVEL {level}", None
    if not MYSQLD:
        yield "mariadb", "SET innodb_snapshot_isolation = ON", None
        yield "mariadb", "SET innodb_snapshot_isolation = OFF", "SMALLINT"  # too narrow for a counter


def transfer(connection, style, amounts, tokens):
    """Add the amounts to their accounts, in one of the ways that the manual allows."""
    guard = FencingGuard(strict=style == "reads first, strict")
    if style.startswith("reads first"):
        execute(connection, "SELECT * FROM settings")
    elif style == "writes first":
        execute(connection, "INSERT INTO outbox VALUES (1)")
    for account in amounts if style != "checks in turn" else ():
        guard.check(connection, account, tokens[account])
    for account, amount in amounts.items():
        if style == "checks in turn":
            guard.check(connection, account, tokens[account])
        ((balance, writer),) = execute(connection, f"SELECT balance, writer FROM ledger WHERE id = {account}")
        assert writer <= tokens[account], "a former holder was accepted"
        new = f"{'balance' if style == 'reads first, in place' else balance} + {amount}"
        execute(connection, f"UPDATE ledger SET balance = {new}, writer = {tokens[account]} WHERE id = {account}")
    connection.commit()


def commits(connection, *plan):
    """Retry a transfer as the manual says. Returns False if one of its holders was replaced."""
    while True:
        try:
            transfer(connection, *plan)
            return True
        except Exception as error:
            connection.rollback()
            if isinstance(error, StaleToken):
                return False
            retried = (SNAPSHOT_ADVICE, "could not serialize", "Record has changed", "Deadlock", "database is locked")
            if not any(words in str(error) for words in retried):
                raise


@pytest.mark.interop
@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + 2))
@pytest.mark.parametrize(("kind", "setting", "key"), list(setups()))
def test_every_committed_transfer_arrives(database, kind, setting, key, seed):
    styles = ["checks first", "checks in turn", "writes first", "reads first, strict", "reads first, in place"]
    holders, new_tokens = dict.fromkeys(ACCOUNTS, 1), itertools.count(2)

    def work(thread):
        chance, moved, tokens = random.Random(f"{seed} {thread}"), Counter(), dict(holders)
        with closing(database.connect()) as connection:
            execute(connection, setting)
            connection.commit()
            for _ in range(TRANSFERS):
                source, *targets = sorted(chance.sample(ACCOUNTS, chance.randint(2, 4)))
                credits = {target: chance.randint(1, 10**6) for target in targets}
                amounts = {source: -sum(credits.values()), **credits}
                if chance.random() < 0.1:  # a new holder of some locks, unknown to the other threads
                    holders.update(dict.fromkeys(targets, next(new_tokens)))
                    tokens = dict(holders)
                if commits(connection, chance.choice(styles), amounts, tokens):
                    moved.update(amounts, transfers=1)
                else:
                    tokens = dict(holders)
        return moved

    with closing(database.connect_plain()) as admin, ThreadPoolExecutor(THREADS) as pool:
        execute(admin, setting)
        ledger = "id INT PRIMARY KEY, balance BIGINT, writer BIGINT"
        for table, columns in {"ledger": ledger, "settings": "id INT", "outbox": "id INT"}.items():
            execute(admin, f"DROP TABLE IF EXISTS {table}")
            execute(admin, f"CREATE TABLE {table} ({columns})" + " ENGINE=InnoDB" * (kind == "mariadb"))
        execute(admin, "INSERT INTO ledger VALUES " + ", ".join(f"({account}, 0, 0)" for account in ACCOUNTS))
        if key:
            execute(admin, f"ALTER TABLE fencing_tokens MODIFY object {key} NOT NULL")
        moved = list(pool.map(work, range(THREADS)))
        balances = dict(execute(admin, "SELECT id, balance FROM ledger"))
    assert all(each["transfers"] for each in moved)
    assert sum(balances.values()) == 0
    assert balances == {account: sum(each[account] for each in moved) for account in ACCOUNTS}
