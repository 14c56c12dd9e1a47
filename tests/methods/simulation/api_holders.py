"""Clients of the native API that compete for one lock. Each request goes to a random member or proxy.

The server code for sessions, keep-alives and locks is real; only HTTP is left out. The checks:

- tokens grow: a writer's fencing token is above all earlier ones, and a reader's is above those of earlier writers
- one lock holder: no client gets the lock while another holder's lease lasts, unless both are readers
- withdrawn: after a confirmed release or withdrawal, a keep-alive reports the holder's key as missing
- bound put: after a successful ephemeral put, the key belongs to the session that sent the put
- inherited ACL: from level 8, a contender's key that names no ACL has that of the lock
- full session timeout: after an answered keep-alive, the session lasts a full timeout from when that was sent
"""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from tests.methods.simulation.world import Process
from tests.zab_raft.core.history import require
from znoded.api.allowance import Allowance
from znoded.api.backend import Backend
from znoded.api.errors import ApiError
from znoded.api.items import Fields
from znoded.api.keys.operations import Operations
from znoded.api.locks.lock_operations import LockOperations
from znoded.api.locks.locks import Locks
from znoded.common.feature_level import Level
from znoded.daemon.server import api_backend
from znoded.tree.acl import SUPER, Identities

if TYPE_CHECKING:
    from tests.methods.simulation.proxies import Server
    from tests.methods.simulation.simulation import Simulation

#: The share of runs with such clients.
ODDS = 0.25
HOLDERS = 2
LOCK = "/api-lock"
IDENTITIES = (SUPER, (b"ip", b"127.0.0.1"))
#: The ACL of the lock's path. It is not the open one.
ACL = [{"scheme": "world", "id": "anyone", "perms": ["read", "write", "create", "delete"]}]
LATENCY_S = 0.002
WAIT_MS = 500
#: A request that has no answer after this time is given up.
REQUEST_TIMEOUT_S = 1.5

#: Called with the answer, or with the code of the error.
Then = Callable[[Fields | str], None]


class Channel:
    """The HTTP connection of a call. It stays open."""

    host = "127.0.0.1"

    def on_close(self, callback: object) -> None:
        pass


class Routes:
    """The native API's request handlers in one server process. The clients call them directly, without HTTP."""

    def __init__(self, backend: Backend) -> None:
        self.backend = backend
        sessions, locks = Operations(backend), LockOperations(backend, Locks(backend))
        self.create, self.keepalive = sessions.session_create, sessions.session_keepalive
        self._acquire, self.release = partial(locks.lock_acquire, waiter=None), locks.lock_release
        self.txn = partial(sessions.txn, allowance=Allowance())

    async def acquire(self, request: Fields, identities: Identities) -> Fields:
        """Acquire the lock. Only a request that may create the lock's path names an ACL."""
        tree, lock = self.backend.tree, LOCK.encode()
        inherits = lock in tree.acls and tree.level >= Level.INHERITED_ACLS
        answer = await self._acquire(request if lock in tree.nodes else request | {"acl": ACL}, identities)
        if inherits and (key := answer["key"].encode()) in tree.nodes:
            require(tree.acls.get(key) == tree.acls[lock], "inherited ACL", f"{answer['key']} has {tree.acls.get(key)}")
        return answer


class ApiHolders:
    """Owns a run's lock clients, if it has any, the highest tokens granted so far, and each process's `Routes`."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self.are_wanted = random.Random(f"{simulation.seed} holders").random() < ODDS
        self.holders: list[Holder] = []
        self.last_token = self.last_writer_token = 0
        self._routes: dict[Process | None, Routes] = {}

    def start(self) -> None:
        self.holders = [Holder(self._simulation, self, number) for number in range(HOLDERS * self.are_wanted)]

    def restart(self) -> None:
        """Drop all sessions, as the manual asks after a restore, which may have lost a lease. Tokens still grow."""
        for holder in self.holders:
            holder.forget_session()

    def routes_of(self, server: Server) -> Routes:
        """Return the server's handlers; call this in its process. The API starts lazily, to keep other runs fast."""
        if server.process not in self._routes:
            backend = api_backend(server.parts)
            backend.start()
            self._routes[server.process] = Routes(backend)
        return self._routes[server.process]


class Holder:
    """A client that repeatedly acquires the lock, shared or exclusive, puts an ephemeral key, and releases the lock.

    Sometimes it stops without a release. If the outcome of a lock request is unknown, it withdraws the request or lets
    its session expire.
    """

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
        self._session_id = self._contender = ""
        self.is_shared = False
        self._world.at(self._chance.random(), self._name, self._begin)

    @property
    def holds(self) -> bool:
        return bool(self._token) and self._world.now_s < self._lease_ends_s

    def _ask(self, route: str, request: Fields, then: Then) -> None:
        world, simulation = self._world, self._simulation
        outcome: Deferred[Fields | str] = Deferred()
        outcome.addCallback(then).addErrback(self._failed)

        def answer(result: Fields | str) -> None:
            if not outcome.called:
                outcome.callback(result)

        def serve(server: Server) -> None:
            routes = self._api.routes_of(server)
            request["arrived_at"], request["channel"] = routes.backend.revision, Channel()  # as the dispatcher does
            working = Deferred.fromCoroutine(getattr(routes, route)(request, IDENTITIES)).addErrback(self._code_of)
            working.addCallbacks(lambda result: world.at(LATENCY_S, self._name, partial(answer, result)), self._failed)

        server = simulation.some_server(self._chance, lambda each: each.is_listening and each.has_joined)
        if server is not None and server.process is not None:
            world.at(LATENCY_S, self._name, partial(server.process.run, partial(serve, server)))
        world.at(REQUEST_TIMEOUT_S, self._name, partial(answer, "no answer"))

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
        self._secret, self._session_id = answer["session"], answer["id"]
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
            self._contender, self.is_shared = self._chance.randbytes(16).hex(), self._chance.random() < 0.4
            request = {"session": self._secret, "lock": LOCK, "contender": self._contender, "shared": self.is_shared}
            self._ask("acquire", request | {"timeout_ms": WAIT_MS}, self._acquired)

    def _acquired(self, answer: Fields | str) -> None:
        api = self._api
        if isinstance(answer, str):
            give_up = self._chance.choice((self._begin, partial(self._release, {"contender": self._contender}, [])))
            self._later(self._acquire if answer == "lock_timeout" else give_up)
            return
        token = answer["token"]
        if self._world.now_s < self._lease_ends_s:
            sharing = [self.is_shared and each.is_shared for each in api.holders if each.holds]
            require(all(sharing), "one lock holder", f"token {token} while the lock is held")
            last = api.last_writer_token if self.is_shared else api.last_token
            require(token > last, "tokens grow", f"token {token} after {last}")
            self._token, api.last_token = token, max(token, api.last_token)
            if not self.is_shared:
                api.last_writer_token = token
            self._simulation.reached["API lock shared" if sharing else "API lock held"] += 1
            self._put()
        # Now and then it stops without a release, and holds the lock for as long as its lease lasts.
        if self._chance.random() < 0.2:
            self._secret = ""
            self._world.at(self._timeout_ms / 1000, self._name, self._begin)
        else:
            which = self._chance.choice(({"token": token}, {"contender": self._contender}))
            self._later(partial(self._release, which, [answer["key"]]))

    def _put(self) -> None:
        put = {"op": "put", "key": "/api-bound", "ephemeral": True}
        request = {"session": self._secret, "compare": [], "then": [put], "else": []}
        self._ask("txn", request, partial(self._was_put, self._session_id))

    def _was_put(self, session_id: str, answer: Fields | str) -> None:
        if not isinstance(answer, str):
            owner = answer["results"][0]["item"]["session"]
            require(owner == session_id, "bound put", f"the key of {session_id} belongs to {owner}")
            self._simulation.reached["API put bound"] += 1

    def _release(self, which: Fields, keys: list[str]) -> None:
        self._token = 0
        if self._secret:
            self._ask("release", {"session": self._secret, "lock": LOCK, **which}, partial(self._released, keys))
        else:
            self._begin()

    def _released(self, keys: list[str], answer: Fields | str) -> None:
        if keys and self._secret and not isinstance(answer, str):
            self._ask("keepalive", {"session": self._secret, "keys": keys}, partial(self._require_missing, keys))
        self._later(self._begin if isinstance(answer, str) else self._acquire)

    def _require_missing(self, keys: list[str], answer: Fields | str) -> None:
        if not isinstance(answer, str):
            require(answer["missing"] == keys, "withdrawn", f"{keys} is still there")
            self._simulation.reached["API key missing"] += 1
