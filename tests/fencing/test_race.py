"""Races of two holders, on every client in clients.py and at every isolation level."""

from __future__ import annotations

import asyncio
import inspect
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

import pytest

from tests.fencing.clients import CLIENTS, KINDS, django
from tests.fencing.databases import MYSQLD, execute, only
from tests.support.waiting import wait_until
from tests.systems.interop.conftest import Parts
from znoded.fencing import AsyncFencingGuard, FencingGuard, OutsideTransaction, StaleSnapshot, StaleToken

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
    Parts().module(client.module.partition(".")[0], "-r tests/systems/interop/requirements.txt")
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


@pytest.mark.tier("ci")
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
    from asgiref.sync import ThreadSensitiveContext, sync_to_async
    from django.core.exceptions import SynchronousOnlyOperation

    def write():
        with django(database, atomic=1) as (handle, run):
            FencingGuard().check(handle, NAME, 5)
            run("UPDATE account SET balance = 5")

    async def view(handle):
        with pytest.raises(SynchronousOnlyOperation):
            await AsyncFencingGuard().check(handle, NAME, 5)
        async with ThreadSensitiveContext():  # as around a request; it ends its thread
            await sync_to_async(write)()

    with django(database, passes="connection") as (handle, _), closing(asyncio.new_event_loop()) as loop:
        loop.run_until_complete(view(handle))
    assert state(database) == (5, 5)


ADVICE = "roll back and retry"
LEVELS = ("READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE")


def isolation_levels():
    """Yields the kind of database, the settings of a connection, and whether transactions read from a snapshot."""
    yield "sqlite", ["PRAGMA journal_mode = WAL"], True
    for level in LEVELS:
        yield "postgresql", [f"SET default_transaction_isolation = '{level}'"], level in LEVELS[2:]
        setting = f"SET SESSION TRANSACTION ISOLATION LEVEL {level}"
        yield "mariadb", [setting], level == "REPEATABLE READ"
        if not MYSQLD:
            yield "mariadb", [setting, "SET innodb_snapshot_isolation = ON"], level in LEVELS[2:]


every_level = pytest.mark.parametrize(
    ("kind", "settings", "has_snapshot"),
    [
        pytest.param(kind, settings, has_snapshot, id=" ".join([kind, *settings]), marks=marks(kind, "sqlite3"))
        for kind, settings, has_snapshot in isolation_levels()
    ],
)
#: The token that was accepted before the race, if any, and the token of the rival. The one under test is 6.
every_history = pytest.mark.parametrize(("earlier", "rival"), [(None, 5), (None, 6), (4, 5), (5, 5), (6, 6)])


@pytest.fixture
def begin(database, settings):
    """Returns a function that begins a transaction on a new connection."""

    def begin():
        connection = stack.enter_context(closing(database.connect_plain()))
        for statement in (*settings, "BEGIN"):
            execute(connection, statement)
        return connection

    with ExitStack() as stack:
        connection = begin()
        engine = " ENGINE=InnoDB" if database.kind == "mariadb" else ""
        execute(connection, f"CREATE TABLE IF NOT EXISTS users (id INT){engine}")
        connection.commit()
        yield begin
    if database.kind == "sqlite":
        with closing(database.connect_plain()) as connection:
            execute(connection, "PRAGMA journal_mode = DELETE")


def add_one(connection, token):
    """Check, read, modify and write. Returns the connection, to be committed."""
    FencingGuard().check(connection, NAME, token)
    ((balance,),) = execute(connection, "SELECT balance FROM account")
    execute(connection, f"UPDATE account SET balance = {balance + 1}")
    return connection


def add_one_as_advised(connection):
    """Add with token 6, and retry once if the error says so. Returns whether that was needed."""
    try:
        add_one(connection, 6).commit()
    except Exception as error:
        if ADVICE not in f"{error} {getattr(error, '__notes__', '')}":
            raise
        connection.rollback()
        execute(connection, "BEGIN")
        add_one(connection, 6).commit()
        return True
    return False


@every_level
@every_history
def test_no_update_is_lost_after_an_earlier_read(database, begin, settings, has_snapshot, earlier, rival):
    if earlier:
        add_one(begin(), earlier).commit()
    late = begin()
    execute(late, "SELECT * FROM users")
    add_one(begin(), rival).commit()
    assert add_one_as_advised(late) == has_snapshot
    assert state(database) == (3 if earlier else 2, 6)


def has_waiter(database):
    """Whether a transaction waits for a row. SQLite does not tell."""
    queries = {
        "sqlite": "SELECT 1",
        "postgresql": "SELECT count(*) FROM pg_locks WHERE NOT granted",
        "mariadb": "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'",
    }
    with closing(database.connect_plain()) as connection:
        return int(execute(connection, queries[database.kind])[0][-1]) > 0


@every_level
@every_history
@pytest.mark.parametrize("checked_before", [[], ["another object"]], ids=["one object", "two objects"])
def test_no_update_is_lost_by_a_check_that_waits(
    kind, database, begin, settings, has_snapshot, earlier, rival, checked_before
):
    def wait_and_add():
        for name in checked_before:
            FencingGuard().check(late, name, 1)
        return add_one_as_advised(late)

    if earlier:
        add_one(begin(), earlier).commit()
    late = begin()
    with ThreadPoolExecutor() as pool:
        first = add_one(begin(), rival)
        was_refused = pool.submit(wait_and_add)
        try:
            wait_until(lambda: was_refused.done() or has_waiter(database), "the second check to wait")
        finally:
            first.commit()
    if was_refused.result():
        assert has_snapshot
        assert checked_before or kind == "postgresql" or "SET innodb_snapshot_isolation = ON" in settings
    assert state(database) == (3 if earlier else 2, 6)


@every_level
def test_a_snapshot_that_has_every_write_of_its_objects_is_accepted(kind, database, begin, has_snapshot):
    add_one(begin(), 5).commit()
    late = begin()
    execute(late, "SELECT * FROM users")
    if kind != "sqlite":  # its lock is the whole database
        other = begin()
        FencingGuard().check(other, "unrelated", 9)
        other.commit()
    for token in (5, 6, 6):
        FencingGuard().check(late, "another object", token)
        add_one(late, token)
    late.commit()
    assert state(database) == (4, 6)


@table(lambda client: client.holds and client.kind != "sqlite" and not client.name.endswith(LEVELS))
def test_every_client_refuses_an_old_snapshot_and_accepts_the_retry(kind, old, database):
    def check(is_overtaken):
        with old.block() as (handle, _):
            old.wait(old.guard.highest(handle, NAME))  # takes the snapshot
            if is_overtaken:
                new_holder_writes(database)
            old.wait(old.guard.check(handle, NAME, 7))

    new_holder_writes(database)
    with closing(database.connect_plain()) as admin, ExitStack() as stack:
        if kind == "postgresql":
            execute(admin, "ALTER ROLE postgres SET default_transaction_isolation = 'REPEATABLE READ'")
            stack.callback(execute, admin, "ALTER ROLE postgres RESET ALL")
        with pytest.raises(StaleSnapshot if kind == "mariadb" else Exception, match=ADVICE):
            check(is_overtaken=True)
        check(is_overtaken=False)


@pytest.mark.tier("servers")
@table(lambda client: client.holds and client.kind == "mariadb" and not client.name.endswith((*LEVELS, "begin_nested")))
@pytest.mark.skipif(bool(MYSQLD), reason="MySQL needs the counter")
def test_every_client_does_so_in_a_table_that_refuses_the_counter(kind, old, database):
    """The server rolls back as for a deadlock, so SQLAlchemy's `begin_nested` would report its lost savepoint."""
    with closing(database.connect_plain()) as admin:
        execute(admin, "ALTER TABLE fencing_tokens ADD CHECK (object NOT LIKE '#%')")
    test_every_client_refuses_an_old_snapshot_and_accepts_the_retry(kind, old, database)


@only("mariadb")
def test_a_token_set_by_hand_is_noticed_until_the_rollback(database):
    with closing(database.connect()) as released, closing(database.connect()) as late:
        for token in (3, 5):
            execute(late, "SELECT balance FROM account")
            execute(
                released,
                f"INSERT INTO fencing_tokens (object, token) VALUES ('a', {token})"
                f" ON DUPLICATE KEY UPDATE token = GREATEST(token, {token})",
            )
            released.commit()
            for _ in range(2):
                with pytest.raises(StaleSnapshot):
                    FencingGuard().check(late, "a", token + 1)
            late.rollback()
            FencingGuard().check(late, "a", token + 1)
            late.commit()
            assert execute(released, "SELECT * FROM fencing_tokens WHERE object = 'a'") == [(b"a", token + 1)]
