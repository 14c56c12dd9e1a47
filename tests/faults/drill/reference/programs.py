"""The tenant's programs: kazoo|asyncio|batch DIRECTORY HOSTS.

The first two contend for the election, and print an `Event` a line. After SIGUSR1, a leader freezes itself at the worst
moment: it has found itself safe, and has not written yet.
"""

from __future__ import annotations

import asyncio
import json
import logging
import signal
import sqlite3
import sys
import time
from collections import deque
from pathlib import Path

from kazoo.exceptions import ConnectionLoss, SessionExpiredError, SessionMovedError

from tests.faults.drill.reference.deployment import SESSION_TIMEOUT_S, started_kazoo, tls_context
from tests.faults.drill.reference.history import Event
from znoded.client import ApiError, Standing, Unavailable
from znoded.client.asyncio_io import asyncio_client
from znoded.fencing import FencingGuard, StaleToken
from znoded.recipes import FencedElection, GuardedTransaction, LeaseLost

TENANT = "jobs"
ELECTION, RUNS, BATCH = (f"/{TENANT}/{name}" for name in ("scheduler", "runs", "batch"))
DATABASE = "runs.sqlite"
BATCH_WRITES = 50
PAUSE_S = 0.1
DISCONNECTED = (ConnectionLoss, SessionExpiredError, SessionMovedError)

log = logging.getLogger("drill")


class KazooContender:
    def __init__(self, directory: Path, hosts: str) -> None:
        self._client = started_kazoo(directory, "app", hosts)

    async def campaign(self):
        return await asyncio.to_thread(FencedElection(self._client, ELECTION, survive_outage=True).campaign)

    async def wait_until_safe(self, lease) -> bool:
        return await asyncio.to_thread(lease.wait_until_safe)

    async def write(self, lease) -> str:
        # `lease.guarded()` would refuse a lost lease by itself, and the cluster would never see a stale write.
        transaction = GuardedTransaction(self._client, lease.node, lease.token)
        transaction.create(f"{RUNS}/{lease.token}-", sequence=True)
        try:
            await asyncio.to_thread(transaction.commit)
        except LeaseLost:
            return "refused"
        except DISCONNECTED:
            return "unknown"
        return "accepted"


class AsyncioContender:
    def __init__(self, directory: Path, hosts: str) -> None:
        self._client = asyncio_client(hosts, tls=tls_context(directory, "app"))

    async def campaign(self):
        session = await self._client.session(SESSION_TIMEOUT_S * 1000, survive_outage=True)
        return await self._client.campaign(session, ELECTION, timeout_s=600)

    async def wait_until_safe(self, held) -> bool:
        return await held.wait_until_safe()

    async def write(self, held) -> str:
        transaction = held.guard(self._client.txn()).create(f"{RUNS}/{held.token}-", b"", sequential=True)
        try:
            return "accepted" if (await transaction.commit()).succeeded else "refused"
        except (ApiError, Unavailable) as error:
            log.info("write failed: %s", error)
            return "refused" if isinstance(error, ApiError) and error.code == "session_expired" else "unknown"


CONTENDERS = {"kazoo": KazooContender, "asyncio": AsyncioContender}


def report(token: int, began_s: float, what: str) -> str:
    print(json.dumps(Event(what, token, began_s, time.monotonic())), flush=True)
    return what


async def report_standing(lease) -> None:
    while report(lease.token, time.monotonic(), lease.standing.value) != Standing.LOST.value:
        await asyncio.sleep(PAUSE_S)


def write_row(database: sqlite3.Connection, token: int) -> str:
    try:
        with database:
            FencingGuard().check(database, "runs", token)
            database.execute("INSERT INTO runs VALUES (?)", (token,))
    except StaleToken:
        return "refused"
    return "accepted"


async def schedule(contender: KazooContender | AsyncioContender, database: sqlite3.Connection) -> None:
    """Campaign again and again, and as the leader write to the database and the tree while it is safe."""
    freeze = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, freeze.set)
    while True:
        lease = await contender.campaign()
        reporting = asyncio.create_task(report_standing(lease))
        while await contender.wait_until_safe(lease):
            if is_stale := freeze.is_set():
                freeze.clear()
                report(lease.token, time.monotonic(), "frozen")
                signal.raise_signal(signal.SIGSTOP)
                report(lease.token, time.monotonic(), lease.standing.value)
            report(lease.token, time.monotonic(), f"database {write_row(database, lease.token)}")
            while True:
                outcome = report(lease.token, time.monotonic(), f"tree {await contender.write(lease)}")
                await asyncio.sleep(PAUSE_S)
                if not is_stale or outcome != "tree unknown":  # a stale write is repeated until the cluster answers it
                    break
        await reporting


def run_batch(directory: Path, hosts: str) -> None:
    """Keep writes waiting for the tenant's rate."""
    client, pending = started_kazoo(directory, "app", hosts), deque()
    while True:
        pending.append(client.set_async(BATCH, b"progress"))
        if len(pending) == BATCH_WRITES:
            try:
                pending.popleft().get()
            except DISCONNECTED:
                pending.clear()
                time.sleep(PAUSE_S)


def main(kind: str, directory: Path, hosts: str) -> None:
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(name)s %(message)s")
    if kind == "batch":
        run_batch(directory, hosts)
    else:
        asyncio.run(schedule(CONTENDERS[kind](directory, hosts), sqlite3.connect(directory / DATABASE)))


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), sys.argv[3])
