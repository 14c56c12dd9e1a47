"""Lock handovers: Kazoo clients, each in a process of its own, take one lock in turn and release it at once."""

from __future__ import annotations

import time
from concurrent.futures import ProcessPoolExecutor
from itertools import cycle, islice
from multiprocessing import get_context
from threading import Barrier

from kazoo.client import KazooClient

from bench.driver import DriverError, Result
from bench.server import LOOPBACK
from znoded.testing.process import START_TIMEOUT_S


def handovers(ports: list[int], contenders: int, seconds: float, warm_up: float) -> Result:
    """As a result of the load driver. A request is one turn, and its latency is the wait for the lock."""
    context = get_context("spawn")
    with context.Manager() as manager, ProcessPoolExecutor(contenders, context) as pool:
        connected = manager.Barrier(contenders, timeout=START_TIMEOUT_S)
        runs = [pool.submit(contend, port, connected, seconds, warm_up) for port in islice(cycle(ports), contenders)]
        waits_ms = sorted(wait_ms for run in runs for wait_ms in run.result())
    if not waits_ms:
        raise DriverError(f"no client got the lock within {seconds} s")
    turns = len(waits_ms)
    return {
        "requests": turns,
        "requests_per_s": turns / seconds,
        "p50_ms": waits_ms[turns // 2],
        "p99_ms": waits_ms[turns * 99 // 100],
    }


def contend(port: int, connected: Barrier, seconds: float, warm_up: float) -> list[float]:
    """The milliseconds that each measured turn waited."""
    client = KazooClient(f"{LOOPBACK}:{port}")
    client.start()
    lock, waits_ms = client.Lock("/handover"), []
    connected.wait()
    from_s = time.monotonic() + warm_up
    while (requested_s := time.monotonic()) < from_s + seconds:
        with lock:
            if from_s <= (acquired_s := time.monotonic()) < from_s + seconds:
                waits_ms.append((acquired_s - requested_s) * 1000)
    client.stop()
    return waits_ms
