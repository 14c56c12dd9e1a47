"""Looks at a real server with workers from outside."""

import os
import re
import socket
import time
from contextlib import contextmanager
from urllib.request import urlopen

from kazoo.client import KazooClient

from tests.support.waiting import wait_until
from znoded.proxy.workers.messages import HEARTBEAT_S

DEADLINE_S = 45


def connect(address):
    """To a port of 127.0.0.1, a pair of host and port, or the path of a Unix socket."""
    if not isinstance(address, str):
        return socket.create_connection(("127.0.0.1", address) if isinstance(address, int) else address, DEADLINE_S)
    client = socket.socket(socket.AF_UNIX)
    client.settimeout(DEADLINE_S)
    client.connect(address)
    return client


def receive(client, size_bytes):
    data = b""
    while len(data) < size_bytes:
        data += (more := client.recv(size_bytes - len(data)))
        assert more, "the connection was closed"
    return data


def answer_of(client):
    with client:
        return b"".join(iter(lambda: client.recv(65536), b"")).decode()


def word(address, text):
    """As `nc` asks: it closes its half of the connection at once."""
    client = connect(address)
    client.sendall(text.encode())
    client.shutdown(socket.SHUT_WR)
    return answer_of(client)


def metrics(admin_port):
    """By name without the prefix, with the labels."""
    with urlopen(f"http://127.0.0.1:{admin_port}/metrics") as answer:
        lines = re.findall(r"^znoded_(\S+) (\S+)$", answer.read().decode(), re.MULTILINE)
    return {name: float(value) for name, value in lines}


def spread(admin_port):
    """The connections of the parent, and of each worker."""
    figures = metrics(admin_port)
    workers = [int(count) for name, count in figures.items() if name.startswith("worker_connections")]
    return [int(figures["num_alive_connections"]) - sum(workers), *workers]


def wait_for_spread(admin_port, count):
    """Until so many connections are open: how they are spread."""
    found = wait_until(lambda: sum(counts := spread(admin_port)) == count and counts)
    if not count:
        _let_the_parent_count()
    return found


def wait_for_workers(admin_port, count):
    wait_until(lambda: metrics(admin_port).get("workers_serving") == count)
    _let_the_parent_count()


def _let_the_parent_count():
    """It places connections by counts that it renews once a heartbeat, so closed ones weigh until then."""
    time.sleep(2 * HEARTBEAT_S)


def worker_pids(log_path):
    """The latest process of each worker, by its number."""
    return {int(n): int(pid) for n, pid in re.findall(r"started worker (\d+) as process (\d+)", log_path.read_text())}


def is_gone(pid):
    """An orphan stays a zombie where nobody collects it."""
    try:
        os.kill(pid, 0)
        with open(f"/proc/{pid}/stat") as file:
            return file.read().rpartition(")")[2].split()[0] == "Z"
    except ProcessLookupError:
        return True
    except FileNotFoundError:
        return False


@contextmanager
def clients(address, count, **options):
    made = [KazooClient(address, timeout=40, **options) for _ in range(count)]
    try:
        for client in made:
            client.start(DEADLINE_S)
        yield made
    finally:
        for client in made:
            client.stop()
            client.close()
