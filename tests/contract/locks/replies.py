"""Counts and loses the replies that a case's client gets."""

import threading
from contextlib import contextmanager
from itertools import count

from tests.recipes.proxy import Proxy


def split(data):
    """Return each ZooKeeper frame of `data`. Anything else is one reply, as the HTTP client awaits each of its own."""
    frames, at = [], 0
    while at < len(data):
        frames.append(data[at : at + 4 + int.from_bytes(data[at : at + 4])])
        at += 4 + int.from_bytes(data[at : at + 4])
    return frames if at == len(data) else [data]


class Loss:
    """Ends the connection instead of the reply with this `number`, from 0. Its request has taken effect.

    With `outage_after`, so many further replies pass, and then an outage begins.
    """

    def __init__(self, case, number, outage_after):
        self._case, self._number, self._outage_after = case, number, outage_after
        self._seen, self._mutex = 0, threading.Lock()

    @property
    def has_happened(self):
        return self._seen > self._number

    def passing(self, data):
        passed = b""
        with self._mutex:
            for reply in split(data):
                later = self._seen - self._number
                self._seen += 1
                if later == 0 or (self._outage_after is not None and later > self._outage_after):
                    break
                passed += reply
        return passed

    def __enter__(self):
        self._case.network(setattr, "filter_answers", self.passing)
        return self

    def __exit__(self, *_):
        self._case.network(setattr, "filter_answers", Proxy.filter_answers)


def each_reply(case, outage_after=None):
    """Yield a Loss of the first reply, of the second and so on, until a `with` block on one ends before its reply."""
    for number in count():
        yield (loss := Loss(case, number, outage_after))
        if not loss.has_happened:
            assert number, "no reply was lost"
            return


@contextmanager
def traffic(case):
    """Yield a list that gets the size of all that the servers send during the block."""
    sizes = []
    case.network(setattr, "filter_answers", lambda data: sizes.append(len(data)) or data)
    yield sizes
    case.network(setattr, "filter_answers", Proxy.filter_answers)
