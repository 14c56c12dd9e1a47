"""One race on every client in clients.py: a holder pauses between its check and its write, and the next one comes."""

from __future__ import annotations

import asyncio
import inspect
from contextlib import closing, contextmanager

import pytest

from tests.fencing.clients import CLIENTS, KINDS, django
from tests.fencing.databases import execute
from tests.interop.conftest import Parts
from znoded.fencing import AsyncFencingGuard, FencingGuard, OutsideTransaction, StaleToken

#: With what a driver could take for a placeholder or for the end of the text.
NAME = "it's 100%s :a ? $1 \\ é"


def marks(kind, module):
    return [] if kind == "sqlite" and module in ("sqlite3", "django") else [pytest.mark.interop]


def table(is_chosen):
    rows = [pytest.param(c.kind, c, id=c.name, marks=marks(c.kind, c.module)) for c in CLIENTS if is_chosen(c)]
    return pytest.mark.parametrize(("kind", "client"), rows)


class Application:
    """Drives a blocking and an asynchronous client alike."""

    def __init__(self, client, database, runner):
        self.guard = AsyncFencingGuard() if client.is_async else FencingGuard()
        self._client, self._database, self._runner = client, database, runner

    def wait(self, result):
        async def awaited():
            return await result

        return self._runner.run(awaited()) if inspect.isawaitable(result) else result

    @contextmanager
    def block(self):
        block = self._client.block(self._database)
        if not self._client.is_async:
            with block as entered:
                yield entered
            return
        entered = self.wait(block.__aenter__())
        try:
            yield entered
        except BaseException as error:
            self.wait(block.__aexit__(type(error), error, error.__traceback__))
            raise
        self.wait(block.__aexit__(None, None, None))


@pytest.fixture
def old(client, database):
    Parts().module(client.module.partition(".")[0], "-r tests/interop/requirements.txt")
    with closing(asyncio.Runner(loop_factory=asyncio.new_event_loop)) as runner:
        yield Application(client, database, runner)


def new_holder_writes(database, no_waiting=False):
    with closing(database.connect()) as connection:
        if no_waiting:
            execute(connection, database.no_waiting)
        FencingGuard().check(connection, NAME, 6)
        execute(connection, "UPDATE account SET balance = 6")
        connection.commit()


def state(database):
    """The balance, which is the token of its writer, and the highest token."""
    with closing(database.connect()) as connection:
        return execute(connection, "SELECT balance FROM account")[0][0], FencingGuard().highest(connection, NAME)


@table(lambda client: client.holds)
def test_in_a_transaction_the_new_holder_waits_and_the_old_one_cannot_write_after_it(client, old, database):
    if not (client.kind == "mariadb" and "nested" in client.name):  # DDL would commit, and drop the savepoint
        with closing(database.connect_plain()) as connection:
            execute(connection, "DROP TABLE fencing_tokens")
    with old.block() as (handle, _):
        old.wait(old.guard.create_table(handle))
    for _ in ("the check inserts the row", "it changes nothing"):
        with old.block() as (handle, run):
            old.wait(old.guard.check(handle, NAME, 5))
            with pytest.raises(Exception, match="database is locked|lock timeout|Lock wait timeout"):
                new_holder_writes(database, no_waiting=True)
            old.wait(run("UPDATE account SET balance = 5"))
        assert state(database) == (5, 5)

    new_holder_writes(database)
    with pytest.raises(StaleToken, match="token 6 was already seen"), old.block() as (handle, _):
        old.wait(old.guard.check(handle, NAME, 5))
    with old.block() as (handle, _):
        assert old.wait(old.guard.highest(handle, NAME)) == 6
    assert state(database) == (6, 6)


@table(lambda client: not client.holds)
def test_without_a_transaction_the_check_is_refused_and_leaves_nothing_behind(old, database):
    with old.block() as (handle, run):
        old.wait(old.guard.create_table(handle))
        with pytest.raises(OutsideTransaction, match="begin a transaction first"):
            old.wait(old.guard.check(handle, NAME, 5))
        old.wait(run("UPDATE account SET balance = 1"))
        assert state(database) == (1, None)
        new_holder_writes(database)


@table(lambda client: client.is_async and client.name.endswith(("default", "transaction()", "session", "connection")))
@pytest.mark.filterwarnings("ignore:coroutine 'Cursor.* was never awaited")  # asyncmy's warn even when closed
def test_the_blocking_guard_refuses_an_asynchronous_connection(old):
    with old.block() as (handle, _):

        async def check():
            FencingGuard().check(handle, NAME, 5)

        with pytest.raises(TypeError, match="use AsyncFencingGuard"):
            old.wait(check())


@pytest.mark.parametrize("kind", [pytest.param(kind, marks=marks(kind, "django")) for kind in KINDS])
def test_a_broken_atomic_block_of_django_is_refused(database):
    from django.db import transaction

    with django(database, atomic=1) as (handle, _):
        transaction.set_rollback(True)
        with pytest.raises(transaction.TransactionManagementError):
            FencingGuard().check(handle, NAME, 5)


@pytest.mark.parametrize("kind", ["sqlite"])
def test_an_async_view_of_django_checks_and_writes_in_one_blocking_function(database):
    from asgiref.sync import sync_to_async
    from django.core.exceptions import SynchronousOnlyOperation

    def write():
        with django(database, atomic=1) as (handle, run):
            FencingGuard().check(handle, NAME, 5)
            run("UPDATE account SET balance = 5")

    async def view(handle):
        with pytest.raises(SynchronousOnlyOperation):
            await AsyncFencingGuard().check(handle, NAME, 5)
        await sync_to_async(write)()

    with django(database, passes="connection") as (handle, _), closing(asyncio.new_event_loop()) as loop:
        loop.run_until_complete(view(handle))
    assert state(database) == (5, 5)
