"""Fails a run in which a program retries in a tight loop."""

from collections import deque

from znoded.jute.ops import Op

#: The most requests that a program may send in a simulated second without progress. Pings do not count.
MAX_REQUESTS = 100


class Pace:
    """Counts one program's requests, on all its connections. Progress is that an acquire of it returns or raises."""

    def __init__(self, program):
        self._program, self._world = program, program.world
        self._sent = deque()
        self.limit = MAX_REQUESTS

    def note_progress(self):
        self._sent.clear()

    def note_request(self, _socket, op):
        now_s = self._world.now_s
        self._sent.append((now_s, op))
        while self._sent[0][0] <= now_s - 1:
            self._sent.popleft()
        if len(self._sent) > self.limit and not self._world.fault:
            last = " ".join(Op(op).name for _, op in list(self._sent)[-12:])
            self._world.fault = f"{self._program.name} sent over {self.limit} requests without progress: ... {last}"
