"""A mail service. Each process registers, follows its configuration, may be the scheduler, and works on shards."""

import asyncio
import os
import sqlite3
from contextlib import asynccontextmanager, closing
from functools import partial

from fastapi import FastAPI, Request

from znoded.client.asyncio_io import asyncio_client
from znoded.fencing import FencingGuard

SHARDS = 8
guard = FencingGuard()
connect = partial(sqlite3.connect, "mail.sqlite3")


def write(name, token, statement, *values):
    with closing(connect()) as database, database:
        guard.check(database, name, token)  # raises if a later holder has written
        database.execute(statement, values)


async def schedule(config, held):
    while await held.wait_until_safe():
        await asyncio.to_thread(write, "scheduler", held.token, "INSERT INTO mail (is_sent) VALUES (0)")
        await asyncio.sleep(config.value)


async def send(shard, held):
    statement = "UPDATE mail SET is_sent = 1 WHERE NOT is_sent AND id % ? = ?"
    while await held.wait_until_safe():
        await asyncio.to_thread(write, f"shard-{shard}", held.token, statement, SHARDS, shard)
        await asyncio.sleep(0.5)


@asynccontextmanager
async def lifespan(_app):
    with closing(connect()) as database, database:
        guard.create_table(database)
        database.execute("CREATE TABLE IF NOT EXISTS mail (id INTEGER PRIMARY KEY, is_sent INTEGER)")
    async with (
        asyncio_client(os.environ["CLUSTER"]) as client,
        client.cached_config("/mail/config", validate=lambda znodes: float(znodes["interval_s"])) as config,
        client.lead("/mail/scheduler", partial(schedule, config)) as leader,
        client.shards("/mail/senders", SHARDS, send) as worker,
        client.register("/services/mail", "127.0.0.1", int(os.environ.get("UVICORN_PORT", 8000))),
    ):
        yield {"config": config, "leader": leader, "worker": worker}


app = FastAPI(lifespan=lifespan)


@app.get("/")
async def status(request: Request):
    state = request.state
    return {"interval_s": state.config.value, "leads": bool(state.leader.lease), "shards": sorted(state.worker.leases)}
