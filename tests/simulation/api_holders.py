"""Clients of the native API that take one lock in turn. Each request goes to any member or proxy.

The sessions, keep-alives and locks are the product's own; only HTTP is left out. What has to hold:

- tokens grow: fencing tokens grow
- one lock holder: nobody gets the lock while the lease of another holder lasts
- full session timeout: a session whose keep-alive was answered has its whole timeout from when that was sent
"""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from tests.simulation.world import Process
from tests.zab_raft.core.history import require
from znoded.api.backend import Backend
from znoded.api.errors import ApiError
from znoded.api.items import Fields
from znoded.api.lock_operations import LockOperations
from znoded.api.locks import Locks
from znoded.api.operations import Operations
from znoded.daemon.server import api_backend
from znoded.tree.acl import SUPER

if TYPE_CHECKING:
    from tests.simulation.proxies import Server
    from tests.simulation.simulation import Simulation

#: The share of runs with such clients.
ODDS = 0.25
HOLDERS = 2
LOCK = "/api-lock"
IDENTITIES = (SUPER, (b"ip", b"127.0.0.1"))
LATENCY_S = 0.002
WAIT_MS = 500
#: A request that has no answer after this time is given up.
PATIENCE_S = 1.5

#: Called with the answer, or with the code of the error.
Then = Callable[[Fields | str], None]


class Routes:
    """The operations of one process."""

    def __init__(self, backend: Backend) -> None:
        self.backend = backend
        sessions, locks = Operations(backend), LockOperations(backend, Locks(backend))
        self.create, self.keepalive = sessions.session_create, sessions.session_keepalive
        self.acquire, self.release = partial(locks.lock_acquire, on_wait=lambda: None), locks.lock_release


class ApiHolders:
    """The holders of a run, if it has any, and the native API of each process."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self.are_wanted = random.Random(f"{simulation.seed} holders").random() < ODDS
        self.holders: list[Holder] = []
        self.last_token = 0
        self._routes: dict[Process | None, Routes] = {}

    def start(self) -> None:
        self.holders = [Holder(self._simulation, self, number) for number in range(HOLDERS * self.are_wanted)]

    def restart(self) -> None:
        """As the manual asks after a restore: a holder's lease may be one of the lost writes. Tokens still grow."""
        for holder in self.holders:
            holder.forget_session()

    def routes_of(self, server: Server) -> Routes:
        """Called by its process. The API starts with its first use, so that other runs do not pay for it."""
        if server.process not in self._routes:
            backend = api_backend(server.parts)
            backend.start()
            self._routes[server.process] = Routes(backend)
        return self._routes[server.process]


class Holder:
    """When it does not know what became of a request for the lock, it lets its session expire and opens another."""

    def __init__(self, simulation: Simulation, api: ApiHolders, number: int) -> None:
        self._simulation = simulation
        self._api = api
        self._world = simulation.world
        self._name = f"holder {number}"
        self._chance = random.Random(f"{simulation.seed} {self._name}")
        self._timeout_ms = self._chance.choice((900, 1500))
        self._secret = ""
        self._lease_ends_s = 0.0
        self._token = 0
        self._world.at(self._chance.random(), self._name, self._begin)

    @property
    def holds(self) -> bool:
        return bool(self._token) and self._world.now_s < self._lease_ends_s

    def _ask(self, route: str, asked: Fields, then: Then) -> None:
        world, simulation = self._world, self._simulation
        outcome: Deferred[Fields | str] = Deferred()
        outcome.addCallback(then).addErrback(self._failed)

        def answer(result: Fields | str) -> None:
            if not outcome.called:
                outcome.callback(result)

        def serve(server: Server) -> None:
            routes = self._api.routes_of(server)
            working = Deferred.fromCoroutine(getattr(routes, route)(asked, IDENTITIES)).addErrback(self._code_of)
            working.addCallbacks(lambda result: world.at(LATENCY_S, self._name, partial(answer, result)), self._failed)

        server = simulation.some_server(self._chance, lambda each: each.is_listening and each.has_entered)
        if server is not None and server.process is not None:
            world.at(LATENCY_S, self._name, partial(server.process.run, partial(serve, server)))
        world.at(PATIENCE_S, self._name, partial(answer, "no answer"))

    @staticmethod
    def _code_of(failure: Failure) -> str:
        failure.trap(ApiError)
        return str(failure.value.code)

    def _failed(self, failure: Failure) -> None:
        self._world.fault = self._world.fault or f"{failure.getTraceback()}{failure.getErrorMessage()}"

    def _later(self, act: Callable[[], None]) -> None:
        self._world.at(self._chance.uniform(0.02, 0.4), self._name, act)

    # ---- its session

    def forget_session(self) -> None:
        self._secret, self._token, self._lease_ends_s = "", 0, 0.0

    def _begin(self) -> None:
        self.forget_session()
        if not self._simulation.is_calm:
            self._ask("create", {"timeout_ms": self._timeout_ms}, self._created)

    def _created(self, answer: Fields | str) -> None:
        if isinstance(answer, str):
            self._later(self._begin)
            return
        self._secret = answer["session"]
        self._keep_alive(self._secret)
        self._later(self._acquire)

    def _keep_alive(self, secret: str) -> None:
        if secret == self._secret:
            self._ask("keepalive", {"session": secret}, partial(self._kept_alive, secret, self._world.now_s))
            self._world.at(self._timeout_ms / 3000, self._name, partial(self._keep_alive, secret))

    def _kept_alive(self, secret: str, sent_s: float, answer: Fields | str) -> None:
        if isinstance(answer, str):
            return
        ends_s = sent_s + self._timeout_ms / 1000
        self._simulation.sessions.leased(int(answer["id"], 16), sent_s, self._timeout_ms, answer["revision"])
        if secret == self._secret:
            self._lease_ends_s = max(self._lease_ends_s, ends_s)

    # ---- the lock

    def _acquire(self) -> None:
        if self._simulation.is_calm or not self._secret:
            self._begin()
        else:
            self._ask("acquire", {"session": self._secret, "lock": LOCK, "timeout_ms": WAIT_MS}, self._acquired)

    def _acquired(self, answer: Fields | str) -> None:
        api = self._api
        if isinstance(answer, str):
            self._later(self._acquire if answer == "lock_timeout" else self._begin)
            return
        token = answer["token"]
        if self._world.now_s < self._lease_ends_s:
            require(
                not any(each.holds for each in api.holders), "one lock holder", f"token {token} while the lock is held"
            )
            require(token > api.last_token, "tokens grow", f"token {token} after {api.last_token}")
            self._token = api.last_token = token
            self._simulation.reached["API lock held"] += 1
        # Now and then it stops without a release, and holds the lock for as long as its lease lasts.
        if self._chance.random() < 0.2:
            self._secret = ""
            self._world.at(self._timeout_ms / 1000, self._name, self._begin)
        else:
            self._later(partial(self._release, token))

    def _release(self, token: int) -> None:
        self._token = 0
        if self._secret:
            self._ask("release", {"session": self._secret, "lock": LOCK, "token": token}, self._released)
        else:
            self._begin()

    def _released(self, answer: Fields | str) -> None:
        self._later(self._begin if isinstance(answer, str) else self._acquire)
