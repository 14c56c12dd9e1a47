"""Records one process' load by client and path, only while a measurement runs. All measurements share the recording.

A measurement queries each process twice: to set a mark (a named start time), and later for the load since that mark.
"""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Callable
from random import Random
from typing import Any, NamedTuple, Protocol

from znoded.status.load.rows import Counts, Key, add_to, downsample
from znoded.status.survey_messages import ANSWER_BYTES
from znoded.tree.acl import Identities, login_texts
from znoded.tree.paths import parent_of

TOPIC = "load"
MAX_INTERVAL_S = 30
#: How long a mark is kept after its interval, in case the second query is late.
GRACE_S = 10
MAX_MARKS = 512
#: Marks that are closer together than this share one start time.
MIN_SLICE_S = 0.05
ROWS_PER_S = 1000
ANSWER_ROWS = 800
#: A longer path is truncated.
PATH_BYTES = 512
LOGIN_CHARACTERS = 200
#: The wildcard for one name in a path.
ANY = b"*"


class Client(Protocol):
    """The sender of a request, or the recipient of a watch event."""

    @property
    def session_id(self) -> int: ...

    @property
    def host(self) -> str: ...

    @property
    def port(self) -> int: ...

    @property
    def identities(self) -> Identities: ...


class _Slice(NamedTuple):
    start_s: float
    rows: dict[Key, Counts]


class Recording:
    """Counts requests by client and path while `znoded top` measures, in time slices that measurements share."""

    def __init__(self, clock: Callable[[], float], random: Random) -> None:
        self._clock = clock
        self._random = random
        #: The time slices, of which the last is being filled. Empty while no measurement runs.
        self.slices: deque[_Slice] = deque()
        #: The (start time, expiry time) of each mark, by name.
        self._marks: dict[str, tuple[float, float]] = {}

    def add(self, client: Client, path: bytes, counts: Counts) -> None:
        """Add `counts` (reads, writes, bytes, events) for a client and path. Call only while `znoded top` runs."""
        if len(path) > PATH_BYTES:
            path = parent_of(path[:PATH_BYTES]).rstrip(b"/") + b"/" + ANY if path[:1] == b"/" else b""
        login = ", ".join(login_texts(client.identities))[:LOGIN_CHARACTERS]
        who = client.session_id, client.host, client.port, login
        add_to(self.slices[-1].rows, (who, path), counts)

    def end_period(self, now_s: float) -> None:
        """Start a new time slice of request counts, and drop the slices that no running `znoded top` still needs."""
        if not self.slices:
            return
        self._marks = {name: times for name, times in self._marks.items() if times[1] > now_s}
        if not self._marks:
            self.slices.clear()
            return
        self._start_slice(now_s)
        oldest_s = min(set_s for set_s, _ in self._marks.values())
        while self.slices[0].start_s < oldest_s:
            self.slices.popleft()

    def _start_slice(self, now_s: float) -> None:
        if self.slices:
            start_s, rows = self.slices[-1]
            if now_s - start_s < MIN_SLICE_S:
                return
            self.slices[-1] = _Slice(start_s, downsample(rows, int(min(now_s - start_s, 1) * ROWS_PER_S), self._random))
        self.slices.append(_Slice(now_s, {}))

    def answer(self, query: Any) -> Any:
        """Handle the query that starts or ends a load measurement.

        A query with the keys "mark" and "interval_s" saves the current time under a name. One with "since" (that name)
        and "path" returns the subtree's request counts by client and path since then, or None for an unknown name.
        """
        now_s = self._clock()
        if "mark" in query:
            return self._mark(str(query["mark"])[:64], min(MAX_INTERVAL_S, float(query["interval_s"])), now_s)
        if query["since"] not in self._marks:
            return None
        since_s, _ = self._marks[query["since"]]
        top = str(query["path"]).encode().rstrip(b"/")
        below = top + b"/"
        rows: dict[Key, Counts] = {}
        for start_s, part in self.slices:
            if start_s >= since_s:
                for key, counts in part.items():
                    if not top or key[1] == top or key[1].startswith(below):
                        add_to(rows, key, counts)
        limit = ANSWER_ROWS
        while True:
            answer = {"seconds": now_s - since_s, **_encode_rows(downsample(rows, limit, self._random))}
            if (size_bytes := len(json.dumps(answer))) <= ANSWER_BYTES:
                return answer
            limit = max(1, int(len(answer["rows"]) * 0.9 * ANSWER_BYTES / size_bytes))

    def _mark(self, name: str, interval_s: float, now_s: float) -> None:
        self.end_period(now_s)
        self._start_slice(now_s)
        if len(self._marks) >= MAX_MARKS:
            del self._marks[next(iter(self._marks))]
        self._marks.setdefault(name, (self.slices[-1].start_s, now_s + interval_s + GRACE_S))


def _encode_rows(rows: dict[Key, Counts]) -> dict[str, Any]:
    """Encode rows for JSON as a list of clients and a list of [client index, path, *counts]."""
    indexes: dict[Any, int] = {}
    encoded = [
        [indexes.setdefault(who, len(indexes)), path.decode(errors="replace"), *(round(each, 2) for each in counts)]
        for (who, path), counts in rows.items()
    ]
    return {"clients": list(indexes), "rows": encoded}
