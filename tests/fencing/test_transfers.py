"""The random transfers of transfers.py with Python's guard, and with SQLAlchemy's ORM on the same connection."""

from contextlib import ExitStack, closing

import pytest

from tests.fencing.databases import MYSQLD, execute
from tests.fencing.transfers import THREADS, assert_every_committed_transfer_arrives, every_setup
from tests.systems.interop.conftest import Parts
from znoded.fencing import FencingGuard

pytestmark = pytest.mark.tier("servers")


DIALECTS = {"sqlite": "sqlite", "postgresql": "postgresql+psycopg", "mariadb": "mysql+pymysql"}


class Program:
    def __init__(self, database):
        Parts().module("sqlalchemy", "SQLAlchemy")
        from sqlalchemy import Column, Integer, StaticPool, String, create_engine, event, orm

        class Message(orm.declarative_base()):
            __tablename__ = "outbox"
            id = Column(Integer, primary_key=True)
            state = Column(String, server_default="new")

        self._connection, self._message = database.connect(), Message
        self._engine = create_engine(
            f"{DIALECTS[database.kind]}://", creator=lambda: self._connection, poolclass=StaticPool
        )
        self._engine.connect().close()  # its first queries end with a rollback
        self._session = orm.Session(self._engine)
        #: What the ORM has sent by itself.
        self.inserts = []

        @event.listens_for(self._engine, "before_cursor_execute")
        def record(connection, cursor, statement, *others):
            if statement.startswith("INSERT INTO outbox"):
                self.inserts.append(statement)

    def run(self, statement):
        return execute(self._connection, statement)

    def value(self, query):
        return self.run(query)[0][0]

    def check(self, account, token):
        handle = self._session if self._session.in_transaction() else self._connection
        FencingGuard().check(handle, account, token)

    def add_to_outbox(self):
        self._session.add(self._message())
        self._session.flush()

    def commit(self):
        (self._session if self._session.in_transaction() else self._connection).commit()

    def rollback(self):
        self._session.rollback()
        self._connection.rollback()

    def close(self):
        self._session.close()
        self._engine.dispose()


@every_setup("sqlite", "postgresql", "mariadb")
def test_every_committed_transfer_arrives(database, setup, seed):
    with ExitStack() as stack:
        programs = [stack.enter_context(closing(Program(database))) for _ in range(THREADS)]
        assert_every_committed_transfer_arrives(database, setup, seed, programs)
    has_returning = not (MYSQLD and database.kind == "mariadb")
    assert {"RETURNING" in insert for program in programs for insert in program.inserts} == {has_returning}
