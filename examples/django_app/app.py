"""A Django application in one file, with its configuration in znoded and a fenced job. See README.md."""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection, transaction
from django.http import HttpRequest, JsonResponse
from django.urls import path
from django.views.decorators.http import require_POST
from kazoo.client import KazooClient

from znoded.fencing import FencingGuard, StaleToken
from znoded.recipes import CachedConfig, FencedLock, Lease

HOSTS = os.environ.get("ZNODED_HOSTS", "127.0.0.1:2181")
ACCOUNT = "accounts/1"
DEFAULTS = {"deposit": 10, "work_s": 0, "session_timeout_s": 10}

logging.basicConfig(format="%(process)d %(message)s")
log = logging.getLogger("bank")
log.setLevel(logging.INFO)

settings.configure(
    ALLOWED_HOSTS=["127.0.0.1", "localhost"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "bank.sqlite3"}},
    ROOT_URLCONF=__name__,
)
application = get_wsgi_application()


def parse(znodes: Mapping[str, bytes]) -> dict[str, int]:
    return {name: int(znodes.get(name, default)) for name, default in DEFAULTS.items()}


# With --preload this runs once, before gunicorn forks. Each worker then follows the configuration by itself.
config = CachedConfig(HOSTS, "/bank/config", validate=parse, cache_file="config.json").start()
guard = FencingGuard()

with transaction.atomic(), connection.cursor() as cursor:  # a larger application has a migration for this
    guard.create_table(connection)
    cursor.execute("CREATE TABLE IF NOT EXISTS account (id TEXT PRIMARY KEY, balance INTEGER)")
    cursor.execute("INSERT OR IGNORE INTO account VALUES (%s, 0)", [ACCOUNT])
connection.close()  # the workers must not inherit it


def status(request: HttpRequest) -> JsonResponse:
    """Never waits for the cluster."""
    return JsonResponse(
        {"worker": os.getpid(), "balance": read_balance(), "config": config.value, "is_current": config.is_current}
    )


@require_POST
def deposit(request: HttpRequest) -> JsonResponse:
    """The job: read, work for a while, write. Both transactions begin with the check of the token."""
    try:
        with account_lock() as lease:
            with transaction.atomic():
                guard.check(connection, ACCOUNT, lease.token)
                balance = read_balance()
            log.info("holds token %d and has read %d", lease.token, balance)
            balance += work()
            with transaction.atomic(), connection.cursor() as cursor:
                guard.check(connection, ACCOUNT, lease.token)
                cursor.execute("UPDATE account SET balance = %s WHERE id = %s", [balance, ACCOUNT])
    except StaleToken as stale:
        return JsonResponse({"error": str(stale)}, status=409)
    return JsonResponse({"balance": balance, "token": lease.token})


urlpatterns = [path("", status), path("deposit", deposit)]


@contextmanager
def account_lock() -> Iterator[Lease]:
    """With a session of its own. `FencedLock(HOSTS, path)` does the same, with a session timeout of 10 s."""
    client = KazooClient(HOSTS, timeout=config.value["session_timeout_s"])
    client.start()
    try:
        with FencedLock(client, f"/locks/{ACCOUNT}", f"worker {os.getpid()}") as lease:
            yield lease
    finally:
        client.stop()
        client.close()


def read_balance() -> int:
    with connection.cursor() as cursor:
        cursor.execute("SELECT balance FROM account WHERE id = %s", [ACCOUNT])
        return cursor.fetchone()[0]


def work() -> int:
    """Stands for something slow, during which the process may be paused. Returns the amount to add."""
    started = time.monotonic()
    while time.monotonic() - started < config.value["work_s"]:
        time.sleep(0.05)
    return config.value["deposit"]
