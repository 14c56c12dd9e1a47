"""Every way to hold a lock, behind one interface whose methods do not block."""

import asyncio
import http.client
import json
import secrets
import signal
import subprocess
import threading
import time
from contextlib import closing, suppress
from pathlib import Path

from kazoo.client import KazooClient
from twisted.internet.defer import Deferred
from twisted.internet.epollreactor import EPollReactor

from tests.cli.lock.lock_command import ZNODED, end_session, environment
from tests.support.waiting import WAIT_TIMEOUT_S, InThread, wait_until
from znoded.client.asyncio_io import asyncio_client
from znoded.client.twisted_io import twisted_client
from znoded.common.tenure import Standing, Tenure
from znoded.recipes import FencedElection, FencedLock, FencedReadLock

#: Calls of the HTTP clients give up this soon, so that the cleanup in the background is tested.
REQUEST_TIMEOUT_S = 1.0


class Holder:
    """`call` is the latest `acquire` or `release`, which `cancel` gives up. Without `grace_s` it has the defaults."""

    uses_api = False
    #: In each request that queues or removes a contender.
    marker = b"fenced-"
    token = None

    def __init__(self, hosts, path, timeout_s, grace_s):
        self.hosts, self.path, self.timeout_s, self.grace_s = hosts, path, timeout_s, grace_s
        self.options = {"survive_outage": True, "grace_s": grace_s} if grace_s else {}
        self.open()

    def acquire(self):
        self.call = InThread(self._acquire)

    def release(self):
        self.call = InThread(self._release)


class Recipe(Holder):
    kind = FencedLock
    lease = None

    def open(self):
        self.client = KazooClient(self.hosts, timeout=self.timeout_s)
        self.client.start(WAIT_TIMEOUT_S)
        self.recipe = self.kind(self.client, self.path, **self.options)

    def _acquire(self):
        self.lease = self.recipe.campaign() if self.kind is FencedElection else self.recipe.acquire()
        self.token = self.lease.token

    def _release(self):
        self.lease.release()

    def cancel(self):
        (self.recipe.cancel if self.kind is FencedElection else self.recipe.close)()

    def standing(self):
        return self.lease.standing

    def close(self):
        self.client.stop()
        self.client.close()


class ReadLock(Recipe):
    kind = FencedReadLock


class Election(Recipe):
    kind = FencedElection


class RecipeFromHosts(Recipe):
    def open(self):
        self.recipe = FencedLock(self.hosts, self.path, **self.options)

    def close(self):
        self.cancel()
        if self.lease:
            self.lease.release()


class Coroutine:
    """As `InThread`, for a coroutine in the loop of an `Asyncio` holder."""

    def __init__(self, holder, work):
        self.is_done, self._error = False, None

        async def run():
            try:
                await work
            except BaseException as error:
                self._error = error
            self.is_done = True

        holder.soon(lambda: setattr(self, "task", holder.spawn(run())))

    def result(self):
        wait_until(lambda: self.is_done)
        if self._error:
            raise self._error


class Asyncio(Holder):
    uses_api = True
    marker = b"/v1/lock/"
    is_shared = False

    def make_loop(self):
        loop = asyncio.new_event_loop()
        stop = asyncio.Event()
        self.soon, self.spawn, self.stop = loop.call_soon_threadsafe, loop.create_task, stop.set
        self.client = asyncio_client(self.hosts, patience_s=WAIT_TIMEOUT_S)

        def run():
            with asyncio.Runner(loop_factory=lambda: loop) as runner:
                runner.run(stop.wait())

        return run

    def open(self):
        self.loop = InThread(self.make_loop())
        Coroutine(self, self._open()).result()

    async def _open(self):
        self.session = await self.client.session(1000 * self.timeout_s, **self.options)
        self.client.patience_s = REQUEST_TIMEOUT_S

    async def _acquire(self):
        self.held = await self.client.lock(self.session, self.path, timeout_s=600, shared=self.is_shared)
        self.token = self.held.token

    def acquire(self):
        self.call = Coroutine(self, self._acquire())

    def release(self):
        self.call = Coroutine(self, self.held.release())

    def cancel(self):
        self.soon(self.soon, lambda: self.call.task.cancel())  # a turn later, when the task has begun

    def standing(self):
        return self.held.standing

    def close(self):
        Coroutine(self, self.client.__aexit__()).result()
        self.soon(self.stop)
        self.loop.result()


class AsyncioReadLock(Asyncio):
    is_shared = True


class Twisted(Asyncio):
    def make_loop(self):
        reactor = EPollReactor()
        reactor._registerAsIOThread = False
        self.soon, self.spawn, self.stop = reactor.callFromThread, Deferred.fromCoroutine, reactor.stop
        self.client = twisted_client(reactor, self.hosts, patience_s=WAIT_TIMEOUT_S)
        return lambda: reactor.run(installSignalHandlers=False)


class PlainHttp(Holder):
    """Follows the steps of docs/reference/locks.md, with one connection for each request."""

    #: Its work goes on after a loss.
    is_at_work = False
    uses_api = True
    marker = b"/v1/lock/"

    def open(self):
        self.is_cancelled, self.closed, self.keys = False, threading.Event(), []
        sent_s, answer = self._post("session/create", {"timeout_ms": 1000 * self.timeout_s})
        self.session = {"session": answer["session"]}
        self.contender = {**self.session, "lock": self.path, "contender": secrets.token_hex(16)}
        self.tenure = Tenure(sent_s, answer["timeout_ms"] / 1000, self.grace_s or 3600, bool(self.grace_s))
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
        while not self.closed.wait(self.timeout_s / 4) and not self._is_lost():
            fields = {**self.session, "keys": self.keys}
            sent_s, answer = self._post("session/keepalive", fields, self._is_lost, self.timeout_s / 5)
            if answer.get("missing") != []:
                break
            self.tenure.confirm(sent_s, time.monotonic())
        self.tenure.end()
        if not self.is_at_work:
            self._post("session/close", self.session)

    def _is_lost(self):
        return self.tenure.standing(time.monotonic()) is Standing.LOST

    def _acquire(self):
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


class LockCommand(Holder):
    """It counts as safe while a grandchild of its command can run."""

    SCRIPT = "(sh -c 'echo $ZNODED_TOKEN $$; read line'; true); true"

    def open(self):
        self.process = None

    def acquire(self):
        options = [f"--timeout={self.timeout_s}", *([f"--grace={self.grace_s}"] if self.grace_s else [])]
        self.process = subprocess.Popen(
            [*ZNODED, "lock", self.path, *options, "--", "sh", "-c", self.SCRIPT],
            env=environment(self.hosts),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        )
        super().acquire()

    def _acquire(self):
        token, self.pid = map(int, self.process.stdout.readline().split())
        self.token = token

    def _release(self):
        self.process.stdin.close()
        self.process.wait()

    def cancel(self):
        self.process.send_signal(signal.SIGTERM)

    def standing(self):
        with suppress(OSError):
            status = dict(line.split(":", 1) for line in Path(f"/proc/{self.pid}/status").read_text().splitlines())
            # SIGKILL wakes a stopped process. It shows as running until it has exited, but runs none of its code.
            is_killed = int(status["ShdPnd"], 16) >> (signal.SIGKILL - 1) & 1 or not int(status["Threads"])
            state = "X" if is_killed else status["State"].split()[0]
            return {"T": Standing.JEOPARDY, "Z": Standing.LOST, "X": Standing.LOST}.get(state, Standing.SAFE)
        return Standing.LOST

    def close(self):
        if self.process:
            with self.process:
                end_session(self.process)


WAYS = (Recipe, ReadLock, Election, RecipeFromHosts, Asyncio, AsyncioReadLock, Twisted, PlainHttp, LockCommand)
