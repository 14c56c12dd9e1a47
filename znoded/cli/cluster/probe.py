"""`znoded drill --probe`: takes a lock at intervals, and exports availability and latency for Prometheus."""

from __future__ import annotations

import random
import secrets
import sys
import time
from contextlib import suppress
from itertools import count as counting
from itertools import islice

import click
from kazoo.exceptions import NoAuthError, NodeExistsError, NoNodeError, NotEmptyError
from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, start_http_server

from znoded.cli.connection.kazoo_errors import errors_for
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import print_json, print_line, time_text
from znoded.cli.retries import Retrier
from znoded.cli.signals import interrupted_by_sigterm
from znoded.cli.subtree.paths import child_path
from znoded.common.acl_rule import Use
from znoded.common.addresses import Address
from znoded.recipes.inheritance import Inheritance

LOCK_NAME = "znoded-probe"
BUCKETS_S = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10)
#: Attempts to join the lock queue. Another probe may delete the empty lock znode just before an attempt.
QUEUE_TRIES = 5


def take_lock(connection: Connection, lock: str) -> float:
    """Open a session, acquire the lock and release it. Return the seconds spent acquiring. Raises ClickException.

    This is a read lock with Kazoo's znode names, so probes never wait for each other. Kazoo's own recipe is not used
    because it has no deadline while disconnected.
    """
    result, hosts = connection.result, connection.probed_addresses()
    with connection.open(random.sample(hosts, len(hosts)), writes=True, waits=True) as client, errors_for(lock):
        retrier = Retrier(count=QUEUE_TRIES - 1, jitter=random.random)
        inheritance = Inheritance(client, lambda send: result(send()))
        while True:
            with suppress(NodeExistsError):
                result(client.create_async(lock, acl=inheritance.for_missing(lock, Use.PARENT_OF_EPHEMERALS)))
            try:
                acl, start_s = inheritance.below(lock, Use.EPHEMERAL), time.monotonic()
                own = result(client.create_async(f"{lock}/{secrets.token_hex(16)}__rlock__", b"probe", acl, True, True))
                break
            except NoNodeError:
                if not retrier.pause():
                    raise
        contenders = result(client.get_children_async(lock))
        took_s = time.monotonic() - start_s
        if own.rpartition("/")[2] not in contenders:
            raise click.ClickException(f"{lock}: the probe's own znode is missing from the queue")
        result(client.delete_async(own))
        with suppress(NotEmptyError, NoNodeError, NoAuthError):
            result(client.delete_async(lock))
    return took_s


def run_probe(
    connection: Connection, path: str, listen: str, interval_s: float, count: int | None, as_json: bool
) -> int:
    """Take a test lock `count` times, or until interrupted, and serve metrics at `listen`. Return 1 if a try failed."""
    connection.check()
    registry = CollectorRegistry()
    up = Gauge("znoded_probe_up", "1 if the last probe succeeded", registry=registry)
    attempts = Counter("znoded_probe_attempts", "Probes", ["result"], registry=registry)
    duration = Histogram(
        "znoded_probe_lock_duration_seconds", "Time to take the lock", buckets=BUCKETS_S, registry=registry
    )
    last = Gauge("znoded_probe_last_success_timestamp_seconds", "When a probe last succeeded", registry=registry)
    successes, failures = attempts.labels("success"), attempts.labels("failure")
    _serve(listen, registry)
    status, due_s = 0, time.monotonic()
    with interrupted_by_sigterm():
        for _ in islice(counting(), count):
            time.sleep(max(due_s - time.monotonic(), 0))
            due_s = time.monotonic() + interval_s
            took_s, error = None, None
            try:
                took_s = take_lock(connection, child_path(path, LOCK_NAME))
            except click.ClickException as failed:
                status, error = 1, failed.message
                failures.inc()
            else:
                successes.inc()
                duration.observe(took_s)
                last.set_to_current_time()
            up.set(error is None)
            now = time_text(int(time.time() * 1000))
            if as_json:
                print_json({"time": now, "ok": error is None, "lock_duration_s": took_s, "error": error}, one_line=True)
            else:
                print_line(f"{now} failed: {error}" if took_s is None else f"{now} ok {took_s * 1000:.1f} ms")
            sys.stdout.flush()
    return status


def _serve(listen: str, registry: CollectorRegistry) -> None:
    try:
        host, port = Address.parse(listen)
        start_http_server(port, host or "0.0.0.0", registry)
    except (ValueError, OverflowError) as error:
        raise click.ClickException(f"--listen {listen}: expected HOST:PORT") from error
    except OSError as error:
        raise click.ClickException(f"cannot listen on {listen}: {error.strerror}") from error
