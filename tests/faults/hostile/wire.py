"""An honest client that checks its answers while another one misbehaves, and what the server shows meanwhile."""

from __future__ import annotations

import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from bench.server import cpu_seconds
from tests.jute.factory import i4, request, string
from tests.server.harness import create, get_data, set_data
from tests.support.server_process import ServerProcess
from tests.support.socket_client import Wire
from tests.support.waiting import wait_until
from znoded.jute.ops import Op

#: How long any answer may take; a busy machine is no failure, a server that stands still is.
ANSWER_TIMEOUT_S = 10.0


def connect(server: ServerProcess) -> Wire:
    """A connection that takes a late answer for a failure."""
    return Wire(server.port, ANSWER_TIMEOUT_S)


class HonestClient(threading.Thread):
    """Writes and reads its own node until told to stop. What went wrong is in `fault`."""

    def __init__(self, server: ServerProcess) -> None:
        super().__init__(daemon=True)
        self._wire = connect(server)
        self._stopping = threading.Event()
        self.fault: BaseException | None = None
        self.rounds = 0
        #: The server's processor time during the slowest round, which other work on the machine does not add to.
        self.slowest_s = 0.0
        self._pid = server.pid
        assert self._wire.shake()
        auth = request(-4, Op.AUTH, i4(0), string(b"digest"), string(b"honest:secret"))
        assert self._wire.ask(auth) == (-4, 0)
        mine = i4(1) + i4(31) + string(b"auth") + string(b"")
        for path in (b"/honest", b"/honest/node"):
            assert self._wire.ask(request(1, Op.CREATE, string(path), string(b""), mine, i4(0)))[1] in (0, -110)

    def run(self) -> None:
        """Work until told to stop."""
        try:
            while not self._stopping.is_set():
                self._work()
        except BaseException as fault:
            self.fault = fault

    def _work(self) -> None:
        self.rounds += 1
        data = b"%d" % self.rounds
        began_s = cpu_seconds(self._pid)
        assert self._wire.ask(set_data(1, b"/honest/node", data)) == (1, 0)
        self._wire.send(get_data(2, b"/honest/node"))
        payload = self._wire.receive()
        assert payload.startswith(i4(2)), payload
        assert payload[16:].startswith(string(data))
        self.slowest_s = max(self.slowest_s, cpu_seconds(self._pid) - began_s)

    def finish(self) -> None:
        """Stop working, and fail if anything was wrong."""
        self._stopping.set()
        self.join(2 * ANSWER_TIMEOUT_S)
        self._wire.close()
        if self.fault is not None:
            raise self.fault


@contextmanager
def unharmed(server: ServerProcess, slowest_s: float = 2.0, grown_bytes: int = 100 << 20) -> Iterator[HonestClient]:
    """Inside the block an honest client works; after it, all its answers were right, and none took long.

    The server's memory has not grown by more than `grown_bytes`, and its log holds no error.
    """
    before_bytes = anonymous_bytes(server)
    honest = HonestClient(server)
    honest.start()
    memory = PeakMemory(server)
    memory.start()
    try:
        yield honest
        wait_until(lambda: honest.rounds > 5 or honest.fault, "the honest client's rounds")
    finally:
        memory.finish()
        honest.finish()
    assert honest.slowest_s < slowest_s
    assert memory.peak_bytes - before_bytes < grown_bytes
    assert_log_is_clean(server)


class PeakMemory(threading.Thread):
    """Looks at the server's memory now and then."""

    def __init__(self, server: ServerProcess) -> None:
        super().__init__(daemon=True)
        self._server = server
        self._stopping = threading.Event()
        self.peak_bytes = 0

    def run(self) -> None:
        """Look until told to stop."""
        while not self._stopping.wait(0.05):
            self.peak_bytes = max(self.peak_bytes, anonymous_bytes(self._server))

    def finish(self) -> None:
        """Look a last time."""
        self._stopping.set()
        self.join()
        self.peak_bytes = max(self.peak_bytes, anonymous_bytes(self._server))


def anonymous_bytes(server: ServerProcess) -> int:
    """The memory of the server that is its own and no file's."""
    match = re.search(r"RssAnon:\s+(\d+) kB", Path(f"/proc/{server.pid}/status").read_text())
    assert match is not None
    return int(match[1]) * 1024


def assert_log_is_clean(server: ServerProcess) -> None:
    """The server met no error that it did not expect."""
    text = server.log_path.read_text(errors="replace")
    assert "Traceback" not in text
    assert "Unhandled" not in text


def log_lines(server: ServerProcess, part: str) -> list[str]:
    """The lines of the log that hold `part`."""
    return [line for line in server.log_path.read_text(errors="replace").splitlines() if part in line]


def make_node(server: ServerProcess, path: bytes, data: bytes = b"") -> None:
    """Create a node."""
    with connect(server) as wire:
        assert wire.shake()
        assert wire.ask(create(1, path, data)) == (1, 0)
