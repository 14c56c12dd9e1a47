"""A lock over the HTTP API, without a library."""

import http.client
import json
import secrets
import threading
import time
from contextlib import closing, suppress

from tests.contract.locks.libraries.base import Library
from tests.support.waiting import InThread
from znoded.library_core.tenure import Standing, Tenure


class PlainHttp(Library):
    """Follows the steps of docs/reference/locks.md, with one connection for each request."""

    #: Its work goes on after a loss.
    is_at_work = False
    uses_api = True
    marker = b"/v1/lock/"

    def open(self):
        self.is_cancelled, self.closed, self.keys = False, threading.Event(), []

    def contend(self):
        sent_s, answer = self._post("session/create", {"timeout_ms": 1000 * self.options.timeout_s})
        self.session = {"session": answer["session"]}
        self.contender = {**self.session, "lock": self.path, "contender": secrets.token_hex(16)}
        grace_s = self.options.grace_s
        self.tenure = Tenure(sent_s, answer["timeout_ms"] / 1000, grace_s or 3600, bool(grace_s))
        InThread(self._keep_alive)

    def _post(self, path, fields, gives_up=lambda: False, timeout_s=None, repeats=()):
        """Repeat a request at each member in turn. Returns when the last one was sent, and its response."""
        while not self.closed.is_set():
            for host in self.hosts.split(","):
                if gives_up():
                    return 0, {}
                sent_s, link = time.monotonic(), http.client.HTTPConnection(host, timeout=timeout_s)
                with suppress(OSError, http.client.HTTPException), closing(link):
                    link.request("POST", f"/v1/{path}", json.dumps(fields), {"Content-Type": "application/json"})
                    response = link.getresponse()
                    answer = json.load(response)
                    if response.status not in (429, 503, 504, *repeats):
                        return sent_s, answer
            self.closed.wait(0.2)
        return 0, {}

    def _keep_alive(self):
        while not self.closed.wait(self.options.timeout_s / 4) and not self._is_lost():
            fields = {**self.session, "keys": self.keys}
            sent_s, answer = self._post("session/keepalive", fields, self._is_lost, self.options.timeout_s / 5)
            if answer.get("missing") != []:
                break
            self.tenure.confirm(sent_s, time.monotonic())
        self.tenure.end()
        if not self.is_at_work:
            self._post("session/close", self.session)

    def _is_lost(self):
        return self.tenure.standing(time.monotonic()) is Standing.LOST

    def _acquire(self, _timeout_s):
        fields = {**self.contender, "timeout_ms": 600_000}
        _, answer = self._post("lock/acquire", fields, lambda: self.is_cancelled, repeats=[409])
        if self.is_cancelled or "token" not in answer:
            self._release()  # again, as the first withdrawal may have overtaken the acquire
            raise RuntimeError(answer)
        self.keys, self.token = [answer["key"]], answer["token"]

    def _release(self):
        self.keys = []
        InThread(lambda: self._post("lock/release", self.contender, repeats=[403]))

    def cancel(self):
        self.is_cancelled = True
        self.release()

    def standing(self):
        return self.tenure.standing(time.monotonic()) if self.keys else Standing.LOST

    def close(self):
        self.closed.set()
