"""The random transfers of tests/fencing/transfers.py with the JDBC guard. Each thread has a JVM."""

from contextlib import ExitStack

import pytest

from tests.fencing.databases import MYSQLD
from tests.fencing.transfers import THREADS, assert_every_committed_transfer_arrives, every_setup
from tests.systems.interop.java_examples.holder import Holder, jdbc_url

pytestmark = pytest.mark.tier("interop")


class Program:
    def __init__(self, holder, database):
        self._holder = holder
        self._returning = "" if MYSQLD and database.kind == "mariadb" else " RETURNING id, state"
        holder.do("open", jdbc_url(database))
        holder.do("begin", "READ_COMMITTED" if database.kind == "postgresql" else "REPEATABLE_READ")

    def run(self, statement):
        self._holder.do("sql", statement)

    def value(self, query):
        result = self._holder.ask("value", query)
        assert result.lstrip("-").isdigit(), result
        return int(result)

    def check(self, account, token):
        self._holder.do("check", account, token)

    def add_to_outbox(self):
        self.run(f"INSERT INTO outbox (state) VALUES ('new'){self._returning}")

    def commit(self):
        self.run("COMMIT")

    def rollback(self):
        self.run("ROLLBACK")


@pytest.fixture(scope="module")
def jvms(java):
    with ExitStack() as stack:
        yield [stack.enter_context(Holder([*java, "Holder"])) for _ in range(THREADS)]


@every_setup("postgresql", "mariadb")
def test_every_committed_transfer_arrives(jvms, database, setup, seed):
    with ExitStack() as stack:
        for jvm in jvms:
            stack.callback(jvm.do, "close")
        assert_every_committed_transfer_arrives(database, setup, seed, [Program(jvm, database) for jvm in jvms])
