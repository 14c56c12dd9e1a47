"""The HTTP API client: sends requests to one member, and fails over to the next."""

from __future__ import annotations

import json
import logging
import math
import os
import random
from collections import Counter
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping
from contextlib import aclosing, closing
from functools import partial
from types import EllipsisType
from typing import Any, Self, TypeVar
from urllib.parse import urlencode
from weakref import WeakSet

import msgspec

from znoded.client.cached_config import CachedConfig
from znoded.client.calls import MAX_ATTEMPTS_KEPT, Call
from znoded.client.connections import KEEP_ALIVE, PLAIN_WAITS, RELEASE, REQUEST, TRY, WAIT, Connections
from znoded.client.discovery import Discovery
from znoded.client.errors import TRY_ELSEWHERE, ApiError, Unavailable
from znoded.client.http import Lines, ProtocolError
from znoded.client.io import Io, Signal
from znoded.client.keep_alives import KeepAlives
from znoded.client.leading import FencedLeader
from znoded.client.locks import FOREVER_S, Held, OnStanding, acquire
from znoded.client.members import Member, Members, access_of
from znoded.client.pool import PlainCall
from znoded.client.registration import Registration
from znoded.client.retries import MAX_PAUSE_S, Retrier, cause_of
from znoded.client.runner import Options, Runner
from znoded.client.sessions import KEEP_ALIVES, Session
from znoded.client.shards import Shards
from znoded.client.sockets import drop_inherited
from znoded.client.txn import Acl, Txn
from znoded.client.values import (
    Child,
    Children,
    Event,
    Events,
    Fields,
    Item,
    Leader,
    Page,
    Progress,
    decoded,
    encoded,
    items_of,
)
from znoded.library_core.config_cache import ConfigOptions, Znodes
from znoded.library_core.forks import Origin
from znoded.library_core.instances import Entry, Instance, InstanceParser, Metadata
from znoded.library_core.shard_set import S, ShardSet

#: The timeout of one attempt. A working member responds sooner, if only with an error.
RESPONSE_TIMEOUT_S = 15.0
#: The time limit for one request of a recursive delete, well below RESPONSE_TIMEOUT_S.
DELETE_STEP_MS = 2000
#: A connection that is not multiplexed has no heartbeats, so a lock wait on it is sent again after this time.
MAX_PLAIN_WAIT_S = 600.0
#: For a call with `within_s`: the fraction of each member's time that is reserved for backoff.
PAUSE_SHARE = 0.2
#: A stream that is silent for this long is broken, since the server sends a progress line every ten seconds.
STREAM_TIMEOUT_S = 25.0
#: The requests that have their own concurrency limits, so that they never queue behind ordinary requests.
URGENT = {
    "session/keepalive": KEEP_ALIVE,
    "session/keepalives": KEEP_ALIVE,
    "session/close": RELEASE,
    "lock/release": RELEASE,
}
FORK_REMEDY = "call the client again in this process"

T = TypeVar("T")
Owned = Session | Registration | CachedConfig[Any] | Runner

log = logging.getLogger("znoded.client")


class Client:
    """A client for one cluster's HTTP API, with automatic failover between members.

    `members` is a profile, or the API addresses: "HOST:PORT,...", or a list of such strings or of (host, port).
    `patience_s` is how long a request is retried. That time starts at the first failure, so a request that fails after
    a long wait for a lock is still retried.

    Any number of tasks may share the client: their calls use up to three connections to a member. If a member does not
    multiplex, each lock wait and stream needs its own connection, and at most `max_plain_waits` lock waits get one.

    As an async context manager, it closes its connections and all that it has returned on exit. In a forked
    child it opens new connections; the parent's sessions count as lost there, and calls that the parent began raise
    ForkError.

    Every method that sends a request, here or on a returned object, raises ApiError if the request is rejected, and
    Unavailable if no member responds within `patience_s`.
    """

    def __init__(
        self,
        io: Io,
        members: Members,
        *,
        user: tuple[str, str] | None = None,
        tls: Any = None,
        patience_s: float = 30.0,
        max_plain_waits: int = PLAIN_WAITS,
    ) -> None:
        """Create a client. `user` is (name, password) for digest authentication; `tls` is passed to `io.connect`.

        Raises ValueError for no member, a malformed address or profile, or if `max_plain_waits` is below 1.
        """
        if max_plain_waits < 1:
            raise ValueError(f"max_plain_waits is {max_plain_waits}; it must be at least 1")
        self.io = io
        self.patience_s = patience_s
        access = access_of(members, user, tls)
        self._members = access.members
        random.shuffle(self._members)
        self._new_connections = partial(Connections, io, access, max_plain_waits)
        self._own_connections = self._new_connections()
        self._keep_alives = KeepAlives(self)
        #: How many tasks wait for each lock.
        self._waiters: Counter[str] = Counter()
        #: What the end of an `async with` block closes.
        self._owned: WeakSet[Owned] = WeakSet()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        async def close(owned: Owned, closed: Signal) -> None:
            try:
                await owned.close()
            finally:
                closed.set()

        try:
            signals = {owned: self.io.signal() for owned in self._owned}
            for owned, closed in signals.items():
                self.io.spawn(close(owned, closed))
            for closed in signals.values():
                await closed.wait()
        finally:
            self.close()

    def close(self) -> None:
        """Close the idle connections. Calls in flight continue."""
        self._connections.close()

    @property
    def _connections(self) -> Connections:
        if self._own_connections.origin.is_inherited:
            drop_inherited()
            self._own_connections = self._new_connections()
            self._keep_alives = KeepAlives(self)
            self._waiters = Counter()
        return self._own_connections

    # ---- keys

    async def get(self, key: str, *, revision: int | None = None, serializable: bool = False) -> Item | None:
        """Read a key, now or at a past `revision`. Returns None if the key does not exist."""
        try:
            response = await self.call("get", {"key": key, **_read_options(revision, serializable)})
        except ApiError as error:
            if error.code == "no_such_key":
                return None
            raise
        return Item.of(response["item"])

    async def range(
        self,
        prefix: str,
        *,
        after: str = "",
        limit: int = 100,
        keys_only: bool = False,
        revision: int | None = None,
        serializable: bool = False,
    ) -> Page:
        """Read one page of the subtree at `prefix`, starting after the key `after`."""
        fields = {"prefix": prefix, "limit": limit, "keys_only": keys_only, **_read_options(revision, serializable)}
        response = await self.call("range", {**fields, **({"after": after} if after else {})})
        return Page(items_of(response["items"]), response["more"], response["revision"])

    async def all(self, prefix: str, *, revision: int | None = None) -> Page:
        """Read the whole subtree at `prefix`, fetching all pages at the same revision."""
        page = await self.range(prefix, limit=1000, revision=revision)
        items = list(page.items)
        while page.more:
            page = await self.range(prefix, limit=1000, after=items[-1].key, revision=page.revision)
            items += page.items
        return Page(tuple(items), False, page.revision)

    async def children(
        self,
        key: str,
        *,
        after: str = "",
        limit: int = 100,
        keys_only: bool = False,
        revision: int | None = None,
        serializable: bool = False,
    ) -> Children:
        """Read one page of a key's direct children, starting after the child whose key is `after`."""
        fields = {"key": key, "limit": limit, "keys_only": keys_only, **_read_options(revision, serializable)}
        response = await self.call("list", {**fields, **({"after": after} if after else {})})
        children = tuple(map(Child.of, response["children"]))
        return Children(children, response["child_count"], response["more"], response["revision"])

    def txn(self, session: Session | None = None) -> Txn:
        """Return an empty transaction to build and commit."""
        return Txn(self, session)

    async def put(self, key: str, value: bytes, *, parents: bool = False, acl: Acl | None = None) -> int:
        """Set or create a key, and return the revision of the write."""
        return (await self.txn().put(key, value, parents=parents, acl=acl).commit()).revision

    async def delete(self, key: str, version: int = -1) -> int:
        """Delete a key, and return the revision of the write."""
        return (await self.txn().delete(key, version).commit()).revision

    async def delete_recursive(self, key: str) -> int:
        """Delete a key and all below it, children first and not atomically. Returns the number of deleted keys."""
        fields = {"key": key, "recursive": True, "timeout_ms": DELETE_STEP_MS}
        retrier = Retrier(self.io, name=f"the deletion of {key}")
        response = await self.call("delete", fields, is_repeatable=False)
        deleted: int = response["deleted"]
        while response["more"]:
            if response["deleted"]:
                retrier.reset()
            else:
                await retrier.pause("other clients keep changing the subtree")
            response = await self.call("delete", fields, is_repeatable=False)
            deleted += response["deleted"]
        return deleted

    # ---- sessions, locks, elections

    async def session(
        self,
        timeout_ms: int = 10_000,
        *,
        tenant: str | None = None,
        survive_outage: bool = False,
        grace_s: float | None = None,
    ) -> Session:
        """Open a session, and keep it alive in the background until it is closed or lost.

        The session is in jeopardy while the client has no contact with the cluster. It is lost after `grace_s` in
        jeopardy, or `timeout_ms` after its last confirmed keep-alive. With `survive_outage`, only `grace_s` applies
        (default 45 s), and lock holders must pause their work during jeopardy.
        `tenant` tells a proxy for several clusters which cluster to use. Raises ValueError if `grace_s` is negative.
        """
        _check_grace(grace_s)
        sent_s = self.io.now_s()
        response = await self.call(
            "session/create", {"timeout_ms": timeout_ms, **({"tenant": tenant} if tenant else {})}
        )
        if self.io.now_s() - sent_s > response["timeout_ms"] / 1000 / KEEP_ALIVES:
            # The create was slow and may have been retried, so the session's age is unknown. Refresh it.
            sent_s = self.io.now_s()
            await self.call("session/keepalive", {"session": response["session"]})
        session = Session(
            self,
            response["session"],
            response["id"],
            response["timeout_ms"],
            sent_s,
            self._keep_alives,
            tenant,
            survive_outage=survive_outage,
            grace_s=grace_s,
        )
        self._owned.add(session)
        return session

    async def lock(
        self,
        session: Session,
        lock: str,
        *,
        timeout_s: float | None = 30.0,
        value: bytes = b"",
        acl: Acl | None = None,
        shared: bool = False,
        on_standing: OnStanding | None = None,
    ) -> Held:
        """Acquire a lock, waiting up to `timeout_s`, also in an outage. If cancelled, stop queueing for the lock.

        With `timeout_s=None` it waits as long as the session lives. A waiter whose key is deleted queues again.
        `shared` takes a read lock. `on_standing(held, standing)` is called when the lock becomes JEOPARDY (contact with
        the cluster is lost), SAFE again, or LOST. Raises ApiError with lock_timeout if it did not get the lock in time,
        or with session_expired if the session may have expired. Also raises ValueError and ForkError.
        """
        wait_s = min(_seconds(timeout_s), FOREVER_S)
        session.require_own()
        fields: dict[str, Any] = {"session": session.secret, "lock": lock, "value": encoded(value)}
        if acl is not None:
            fields["acl"] = acl
        if shared:
            fields["shared"] = True
        # A free lock must not wait for a connection behind the waiters for other locks.
        tries_first = self._connections.is_saturated and lock not in self._waiters
        waiters = self._waiters
        waiters[lock] += 1
        try:
            return await acquire(self, session, fields, wait_s, tries_first, on_standing)
        finally:
            waiters[lock] -= 1
            if not waiters[lock]:
                del waiters[lock]

    #: An election is a lock whose holder is the leader. The token is the epoch, and observers see the value.
    campaign = lock

    async def check_fence(self, lock: str, token: int) -> bool:
        """Return whether the lock is currently held with this fencing token."""
        return bool((await self.call("fence/check", {"lock": lock, "token": token}))["valid"])

    def lead(
        self,
        path: str,
        task: Callable[[Held], Awaitable[object]],
        *,
        identifier: str = "",
        on_standing: OnStanding | None = None,
        timeout_s: float = 10.0,
        session_timeout_ms: int = 10_000,
        tenant: str | None = None,
        survive_outage: bool = False,
        grace_s: float | None = None,
        acl: Acl | None = None,
    ) -> FencedLeader:
        """Return a candidate for `async with`, which runs `task(held)` whenever it leads the election at `path`.

        The task is cancelled at a loss and at the close. The candidate opens its own sessions, with these options.
        """
        sessions = self._task_sessions(session_timeout_ms, tenant, survive_outage, grace_s)
        leader = FencedLeader(self, path, task, Options(identifier, on_standing, timeout_s, sessions, acl))
        self._owned.add(leader)
        return leader

    def shards(
        self,
        path: str,
        shards: int | Iterable[S],
        task: Callable[[S, Held], Awaitable[object]],
        *,
        identifier: str = "",
        on_standing: OnStanding | None = None,
        timeout_s: float = 10.0,
        session_timeout_ms: int = 10_000,
        tenant: str | None = None,
        survive_outage: bool = False,
        grace_s: float | None = None,
        acl: Acl | None = None,
    ) -> Shards[S]:
        """Return a worker for `async with`, which runs `task(shard, held)` for its part of the `shards` at `path`.

        `shards` is a count or names. A task is also cancelled when its shard moves. The options are those of `lead`.
        """
        sessions = self._task_sessions(session_timeout_ms, tenant, survive_outage, grace_s)
        options = Options(identifier, on_standing, timeout_s, sessions, acl)
        register = partial(self.register, session_timeout_ms=session_timeout_ms, tenant=tenant, acl=acl)
        worker = Shards(self, ShardSet(path, shards), task, options, register)
        self._owned.add(worker)
        return worker

    def _task_sessions(
        self, timeout_ms: int, tenant: str | None, survive_outage: bool, grace_s: float | None
    ) -> Callable[[], Awaitable[Session]]:
        """Return a function that opens a session which outlasts this client's block if a task under it still runs."""
        _check_grace(grace_s)

        async def open_session() -> Session:
            session = await self.session(timeout_ms, tenant=tenant, survive_outage=survive_outage, grace_s=grace_s)
            self._owned.discard(session)
            return session

        return open_session

    # ---- configuration and service discovery

    def cached_config(
        self,
        path: str,
        *,
        validate: Callable[[Znodes], T] | None = None,
        cache_file: str | os.PathLike[str] | None = None,
        on_change: Callable[[T], object] | None = None,
        jitter_s: float = 1.0,
        timeout_s: float = 10.0,
    ) -> CachedConfig[T]:
        """Return a cache of the subtree at `path`, for `async with`. The arguments are those of the recipe."""
        config = CachedConfig(self, ConfigOptions(path, validate, cache_file, on_change, jitter_s, timeout_s))
        self._owned.add(config)
        return config

    def discover(
        self,
        path: str,
        *,
        cache_file: str | os.PathLike[str] | None = None,
        on_change: Callable[[tuple[Instance, ...]], object] | None = None,
        timeout_s: float = 10.0,
    ) -> Discovery:
        """Return the list of the instances of the service at `path`, for `async with`. It is cached as a config is."""
        discovery = Discovery(self, ConfigOptions(path, InstanceParser(path, log), cache_file, on_change, 0, timeout_s))
        self._owned.add(discovery)
        return discovery

    def register(
        self,
        path: str,
        address: str,
        port: int | None = None,
        *,
        id: str | None = None,
        ssl_port: int | None = None,
        payload: object = None,
        metadata: Metadata = None,
        timeout_s: float = 10.0,
        session_timeout_ms: int = 10_000,
        tenant: str | None = None,
        acl: Acl | None = None,
    ) -> Registration:
        """Return the registration of an instance of the service at `path`, for `async with`.

        The instance is registered again after a lost session or a deletion. It replaces an earlier one with the same
        `id`, which is "ADDRESS:PORT" by default. Registrations with equal arguments are one instance. `payload` is
        stored as JSON, and `metadata` is for Spring Cloud Zookeeper. Raises ValueError for a bad argument.
        """
        entry = Entry(path, address, port, id=id, ssl_port=ssl_port, payload=payload, metadata=metadata, log=log)
        # Only the cluster ends this session: giving it up in an outage would delist a running instance.
        open_session = partial(self.session, session_timeout_ms, tenant=tenant, survive_outage=True, grace_s=math.inf)
        registration = Registration(self, entry, open_session, acl, timeout_s)
        self._owned.add(registration)
        return registration

    # ---- streams

    async def watch(
        self,
        *,
        key: str | None = None,
        prefix: str | None = None,
        after: int | None = None,
        timeout_s: float | EllipsisType | None = ...,
    ) -> AsyncGenerator[Events | Progress, None]:
        """Yield the changes to `key`, or to the subtree at `prefix`, after the revision `after` (None: from now on).

        The watch resumes after a failover, and yields each change once, in order. Raises Unavailable, or the ApiError
        `compacted` if missed changes are no longer stored. Give exactly one of `key` and `prefix`, or get ValueError.
        `timeout_s` is the longest outage that it waits out: by default `patience_s`, and with None any.
        """
        if (key is None) == (prefix is None):
            raise ValueError("give either key or prefix")
        query: dict[str, object] = {"key": key} if key is not None else {"prefix": prefix}
        async with aclosing(self._resuming_stream("watch", query, after, timeout_s)) as lines:
            async for line in lines:
                if line["type"] == "events":
                    yield Events(line["revision"], tuple(map(Event.of, line["events"])))
                else:
                    yield Progress(line["revision"])

    async def observe(
        self, election: str, *, timeout_s: float | EllipsisType | None = ...
    ) -> AsyncGenerator[Leader, None]:
        """Yield an election's current leader, and then each change. A reconnect may repeat the same leader.

        `timeout_s` is as for `watch`.
        """
        query = {"election": election}
        async with aclosing(self._resuming_stream("election/observe", query, None, timeout_s)) as lines:
            async for line in lines:
                if line["type"] != "leader":
                    continue
                leader = line["leader"] or {"token": None, "value": None, "key": None, "session": None}
                fields = leader["token"], decoded(leader["value"]), leader["key"], leader["session"]
                yield Leader(line["revision"], *fields)

    async def _resuming_stream(
        self, path: str, query: Mapping[str, object], after: int | None, timeout_s: float | EllipsisType | None
    ) -> AsyncGenerator[Fields, None]:
        """Yield the JSON lines of a streaming endpoint, reconnecting and resuming after failures.

        Each stream begins with a line, so a line alone is no progress: that takes a change, or a stream that lasts.
        """
        patience_s = self.patience_s if timeout_s is ... else _seconds(timeout_s)
        retrier, origin = Retrier(self.io, patience_s, name=f"the stream {path}"), Origin()
        if timeout_s is not ...:
            retrier.begin()
        while True:
            origin.check("this stream", FORK_REMEDY)
            member, began_s = self._members[0], self.io.now_s()
            failure: Exception
            parameters = {**query, **({} if after is None else {"after": after})}
            try:
                async with aclosing(self._stream(path, parameters, retrier.limit_s(STREAM_TIMEOUT_S))) as lines:
                    async for line in lines:
                        if line["type"] == "error":
                            raise ApiError(0, line["error"])
                        if path == "watch":
                            after = line["revision"]
                        retrier.extend()
                        if line["type"] == "events":
                            retrier.reset()
                        yield line
                        origin.check("this stream", FORK_REMEDY)
            except (OSError, ProtocolError, TimeoutError) as error:
                failure = error
            except ApiError as error:
                if error.code not in TRY_ELSEWHERE | {"slow_reader"}:
                    raise
                failure = error
            if self.io.now_s() > began_s + MAX_PAUSE_S:
                retrier.reset()
            await self._fail_over(member, failure, retrier)

    async def _stream(self, path: str, query: Mapping[str, object], start_s: float) -> AsyncGenerator[Fields, None]:
        """Yield the JSON lines of one streaming request, whose response must begin within `start_s`.

        It always ends in ApiError, OSError or ProtocolError.
        """
        ends_s = self.io.now_s() + start_s
        with closing(await self._connections.open_stream(min(start_s, RESPONSE_TIMEOUT_S))) as call:
            read_s = max(ends_s - self.io.now_s(), 0)
            call.send("GET", f"/v1/{path}?{urlencode(query)}", b"")
            lines, error_body = Lines(), b""
            while not call.is_done:
                content, read_s = await self.io.within(read_s, call.read()), STREAM_TIMEOUT_S
                if call.status == 200:
                    for line in lines.feed(content):
                        yield line
                else:
                    error_body += content
            if call.status != 200:
                raise _parse_error(call.status, error_body)
            raise ConnectionError("the stream ended")

    # ---- requests

    async def call(
        self,
        path: str,
        fields: Fields,
        *,
        is_repeatable: bool = True,
        wait_until_s: float | None = None,
        within_s: float | None = None,
        sent: list[Call] | None = None,
    ) -> Fields:
        """POST `fields` to `/v1/{path}` and return the response, retrying on other members after a failure.

        Unless `is_repeatable`, a request that may have taken effect is not resent. `wait_until_s` is for a request that
        waits, as for a lock: the member is told to wait until then. `within_s` limits the time for all attempts, and is
        split evenly among the members. Each attempt is appended to `sent`. Raises ApiError, Unavailable.
        """
        timeout_s, retrier = RESPONSE_TIMEOUT_S, Retrier(self.io, self.patience_s)
        if within_s is not None:
            share_s = within_s / len(self._members)
            timeout_s = (1 - PAUSE_SHARE) * share_s
            retrier = Retrier(self.io, within_s, PAUSE_SHARE * share_s)
        origin, failures = Origin(), Counter[Member]()
        while True:
            origin.check("this request", FORK_REMEDY)
            # With little time, take the member that has failed this request least often. The current one tends to be
            # a hung one: other requests move the client past members that fail fast, but stay on one that hangs.
            member = min(self._members, key=failures.__getitem__) if within_s is not None else self._members[0]
            failure: Exception
            began_s = self.io.now_s()
            attempt_s = retrier.limit_s(timeout_s)
            lane, queue_s = URGENT.get(path, REQUEST), None
            if wait_until_s is not None:
                lane, queue_s = (WAIT, wait_until_s - began_s) if began_s < wait_until_s else (TRY, None)
            try:
                opened = await self._connections.open(member, lane, attempt_s, queue_s)
            except (OSError, ProtocolError, TimeoutError) as error:
                failures[member] += 1
                await self._fail_over(member, error, retrier)
                continue
            if opened is None:
                continue
            call, queued_s = opened
            sent_s = self.io.now_s()
            left_s = max(began_s + queued_s + attempt_s - sent_s, 0)
            if wait_until_s is not None:
                wait_s = min(max(wait_until_s - sent_s, 0), FOREVER_S)
                fields = {**fields, "timeout_ms": int(wait_s * 1000)}
                left_s += min(wait_s, MAX_PLAIN_WAIT_S) if isinstance(call, PlainCall) else wait_s
            try:
                with closing(call):
                    call.send("POST", f"/v1/{path}", json.dumps(fields).encode())
                    if sent is not None:
                        sent.append(call)
                        del sent[:-MAX_ATTEMPTS_KEPT]
                    response = await self.io.within(left_s, _read_response(call))
            except (OSError, ProtocolError, TimeoutError) as error:
                if not is_repeatable:
                    self.next_member(member)
                    raise Unavailable("the connection broke before the response arrived") from error
                failure = error
            else:
                if not isinstance(response, ApiError):
                    return response
                if response.code not in TRY_ELSEWHERE and not (is_repeatable and response.code == "outcome_unknown"):
                    if lane is RELEASE and response.code == "disk_full":  # the retry may find space elsewhere
                        self.next_member(member)
                    raise response
                failure = response
            if wait_until_s is not None and sent_s + MAX_PAUSE_S < self.io.now_s() < wait_until_s:
                retrier = Retrier(self.io, self.patience_s)  # the member was healthy during the wait
            failures[member] += 1
            await self._fail_over(member, failure, retrier)

    def next_member(self, failed: Member) -> None:
        """Switch to the next member, unless another task has already switched away from `failed`."""
        if self._members[0] == failed:
            self._members.append(self._members.pop(0))
            self.close()

    async def _fail_over(self, failed: Member, failure: Exception, retrier: Retrier) -> None:
        """Switch to the next member and back off. Raises Unavailable if the time for retries is over."""
        self.next_member(failed)
        if not isinstance(failure, ApiError):
            self._connections.check_handshakes()
        if not await retrier.pause(failure):
            raise Unavailable(f"no member answered within {retrier.timeout_s:g} s: {cause_of(failure)}") from failure


async def _read_response(call: Call) -> Fields | ApiError:
    body = b""
    while not call.is_done:
        body += await call.read()
    if call.status != 200:
        return _parse_error(call.status, body)
    try:
        content: dict[str, Any] = msgspec.json.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ProtocolError("the response is not JSON") from error
    return content


def _parse_error(status: int, body: bytes) -> ApiError:
    """Parse an error response. Raises ProtocolError if the body is not an API error, as from an HTTP proxy."""
    try:
        return ApiError(status, json.loads(body)["error"])
    except (ValueError, LookupError, TypeError) as error:
        raise ProtocolError(f"HTTP status {status} without an API error (possibly from a proxy)") from error


def _seconds(timeout_s: float | None) -> float:
    """Return a timeout as a number, which is infinite for None. Raises ValueError if it is negative."""
    if timeout_s is not None and not timeout_s >= 0:
        raise ValueError(f"timeout_s is {timeout_s:g}; it must be 0 or more, or None for no timeout")
    return math.inf if timeout_s is None else timeout_s


def _check_grace(grace_s: float | None) -> None:
    if grace_s is not None and not grace_s >= 0:
        raise ValueError(f"grace_s is {grace_s:g}; it must be 0 or more")


def _read_options(revision: int | None, serializable: bool) -> dict[str, object]:
    if revision is not None:
        return {"revision": revision}
    return {"consistency": "serializable"} if serializable else {}
