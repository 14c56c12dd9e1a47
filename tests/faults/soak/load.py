"""The load: clients that send the same encoded requests again and again, which costs them next to nothing."""

import multiprocessing
import socket
import threading
import time
from contextlib import closing, contextmanager

from tests.jute.factory import multi, request
from tests.support import codec
from tests.support.socket_client import RawClient

SMALL_KEYS, LARGE_KEYS, CHILDREN = 8000, 8, 20_000
LARGE_BYTES = 500_000
#: Together they have more writes outstanding than `limits.outstanding` admits.
WRITERS = 8
WORK = ("writes", "large", "multis", "lists", "sessions")
KINDS = (*WORK, "refused", "cut off")
TIMEOUT_S = 30


def fill(port):
    """Create all znodes that stay."""
    sizes = {b"/small": SMALL_KEYS, b"/large": LARGE_KEYS, b"/wide": CHILDREN, b"/multi": 0, b"/churn": 0}
    paths = [*sizes, *(b"%s/%d" % (parent, number) for parent, size in sizes.items() for number in range(size))]
    with closing(RawClient(port, TIMEOUT_S * 1000)) as client:
        for start in range(0, len(paths), 1000):
            client.call(codec.MULTI, codec.multi_body(*paths[start : start + 1000]))
        assert len(client.children(b"/wide")) == CHILDREN


@contextmanager
def running(ports, seconds):
    """Loads each port, for at most so long. Gives a function for the counts so far, by kind, and one for a pause.

    It has a process of its own, so that the bystander does not wait for its threads.
    """
    context = multiprocessing.get_context("spawn")
    counts = context.Array("q", len(KINDS))
    is_paused = context.RawValue("b")

    @contextmanager
    def paused():
        is_paused.value = True
        try:
            yield
        finally:
            is_paused.value = False

    process = context.Process(target=_run, args=(ports, seconds, counts, is_paused))
    process.start()
    try:
        yield lambda: dict(zip(KINDS, counts.get_obj(), strict=True)), paused
    finally:
        process.kill()
        process.join()


def _run(ports, seconds, counts, is_paused):
    def count(kind, number=1):
        with counts.get_lock():
            counts[KINDS.index(kind)] += number

    for port in ports:
        for kind, requests in _batches(port):
            threading.Thread(target=_client, args=(port, kind, requests, count, is_paused), daemon=True).start()
    time.sleep(seconds)


def _batches(port):
    """For each client, its kind and the requests that it sends at once."""

    def sets(parent, numbers, size_bytes):
        return [(codec.SET_DATA, codec.set_data_body(b"%s/%d" % (parent, each), bytes(size_bytes))) for each in numbers]

    for writer in range(WRITERS):
        yield "writes", sets(b"/small", range(writer, SMALL_KEYS, WRITERS), 100)
    for _ in range(4):
        yield "large", sets(b"/large", range(LARGE_KEYS), LARGE_BYTES)
    paths = [b"/multi/%d-%d" % (port, number) for number in range(100)]
    creates = [(codec.CREATE, codec.create_body(path, bytes(1000))) for path in paths]
    deletes = [(codec.DELETE, codec.delete_body(path)) for path in paths]
    yield "multis", [(codec.MULTI, multi(*creates)), (codec.MULTI, multi(*deletes))] * 2
    yield "lists", [(codec.GET_CHILDREN, codec.path_body(b"/wide"))] * 4
    ephemeral = (codec.CREATE, codec.create_body(b"/churn/s-", b"", codec.EPHEMERAL_SEQUENTIAL))
    visit = [ephemeral, (codec.GET_DATA, codec.path_body(b"/wide/0", watch=True))]
    for _ in range(8):
        yield "sessions", [*visit, (codec.CLOSE, b"")]
        yield "sessions", visit  # these expire


def _client(port, kind, requests, count, is_paused):
    batch = b"".join(request(xid, *each) for xid, each in enumerate(requests, 1))
    while True:
        try:
            with (
                socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as connection,
                connection.makefile("rb") as file,
            ):
                connection.sendall(codec.connect_request(TIMEOUT_S * 1000))
                _frame(file)
                while True:
                    while is_paused.value:
                        time.sleep(0.2)
                    connection.sendall(batch)
                    count("refused", sum(_frame(file)[12:16] != bytes(4) for _ in requests))
                    if kind == "sessions":
                        count(kind)
                        break
                    count(kind, len(requests))
        except OSError:
            count("cut off")
        time.sleep(0.02)


def _frame(file):
    if payload := file.read(int.from_bytes(file.read(4))):
        return payload
    raise ConnectionError("the server closed the connection")
