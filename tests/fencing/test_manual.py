"""The functions of docs/reference/guards.md on real databases."""

import ast
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from tests.fencing.databases import HOST, MYSQLD, execute, only
from tests.support.server_process import ROOT
from znoded.fencing import FencingGuard, StaleSnapshot

pytestmark = pytest.mark.tier("servers")


guard = FencingGuard()
BALANCE = "SELECT balance FROM account"


@pytest.fixture
def page(database):
    """The page's functions by name, and the account that they use."""
    text = (ROOT / "docs/reference/guards.md").read_text()
    if MYSQLD:
        text = text.replace("SESSION idle_transaction_timeout", "SESSION wait_timeout")
    module = ast.parse("".join(re.findall(r"```python\n(.*?)```", text, re.S)))
    module.body = [each for each in module.body if getattr(each, "name", "").startswith(("deposit", "connect"))]
    names = {"guard": guard, "StaleSnapshot": StaleSnapshot, "random": random, "time": time}
    exec(compile(module, "guards.md", "exec"), names)
    with closing(database.connect_plain()) as admin:
        execute(admin, "ALTER TABLE account ADD id VARCHAR(20) DEFAULT 'accounts/1'")
    return names


def connect(page, database, **options):
    own = {"dbname": database.name} if database.kind == "postgresql" else {"database": database.name}
    return closing(
        page[f"connect_to_{database.kind}"](host=HOST, port=database.port, user=database.user, **own, **options)
    )


@only("mariadb")
def test_threads_that_read_first_lose_no_deposit(page, database):
    def deposit(_number):
        with closing(database.connect()) as own:
            for _ in range(25):
                execute(own, BALANCE)
                page["deposit"](own, 7, 1)

    with ThreadPoolExecutor(4) as pool, closing(database.connect()) as reader:
        list(pool.map(deposit, range(4)))
        assert execute(reader, BALANCE) == [(100,)]


@only("postgresql", "mariadb")
def test_its_connections_see_every_write_without_a_retry(page, database):
    with connect(page, database, idle_s=600) as late, closing(database.connect()) as first:
        execute(late, BALANCE)
        page["deposit"](first, 7, 1)
        page["deposit"](late, 7, 1, tries=1)
        assert execute(late, BALANCE) == [(2,)]


@only("postgresql", "mariadb")
def test_a_paused_holders_open_transaction_does_not_block_its_successor(page, database):
    with connect(page, database, idle_s=2) as paused, closing(database.connect()) as successor:
        guard.check(paused, "accounts/1", 7)
        execute(paused, "UPDATE account SET balance = 100")
        page["deposit"](successor, 8, 1)
        with pytest.raises(Exception, match="(?i)connection|gone away|inactivity"):
            paused.commit()
        assert execute(successor, BALANCE) == [(1,)]
