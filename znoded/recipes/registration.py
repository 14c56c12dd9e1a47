"""Keeps one instance of a service registered. `znoded.library_core.instances` describes the znodes."""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from types import EllipsisType
from typing import Any, Self

from kazoo.exceptions import (
    BadArgumentsError,
    BadVersionError,
    ConnectionLoss,
    KazooException,
    NoAuthError,
    NodeExistsError,
    NoNodeError,
    RolledBackError,
    SessionExpiredError,
)
from kazoo.protocol.serialization import MultiHeader, Transaction

from znoded.common.acl_rule import Use
from znoded.common.acls import Acl
from znoded.common.kazoo_types import ZnodeStat
from znoded.library_core.config_cache import check_seconds
from znoded.library_core.following import ABORT_TIMEOUT_S, is_refusal, is_transient
from znoded.library_core.instances import LEAVE_TIMEOUT_S, Action, Entry, Found, Instance, Metadata, Write
from znoded.recipes.connection import Connection, check_client, send_request
from znoded.recipes.follower import POLL_S, Follower, require_chroot
from znoded.recipes.inheritance import Inheritance
from znoded.recipes.retry import Retry

log = logging.getLogger("znoded.recipes")

#: The flags of a create that make a container. Kazoo has no argument for them.
_CONTAINER = 4


class Registration:
    """Lists an instance of the service at `path` from `start` until `close`, which a `with` block calls.

    `client` is a KazooClient, which need not be connected yet, or "HOST:PORT,...". The instance is registered again
    after a lost session or a deletion. It replaces an earlier one with the same `id`, which is "ADDRESS:PORT" by
    default. Registrations with equal arguments are one instance. `payload` is stored as JSON, and `metadata` is for
    Spring Cloud Zookeeper. After a fork, the registration stays with the parent.
    """

    def __init__(
        self,
        client: Any,
        path: str,
        address: str,
        port: int | None = None,
        *,
        id: str | None = None,
        ssl_port: int | None = None,
        payload: object = None,
        metadata: Metadata = None,
        timeout_s: float = 10.0,
    ) -> None:
        check_seconds("timeout_s", timeout_s)
        self._client = check_client(client)
        self._entry = Entry(path, address, port, id=id, ssl_port=ssl_port, payload=payload, metadata=metadata, log=log)
        self._timeout_s = timeout_s
        self._registrar: _Registrar | None = None

    @property
    def instance(self) -> Instance:
        """The instance as `Discovery` shows it."""
        return self._entry.instance

    @property
    def is_registered(self) -> bool:
        """Whether the client is connected, has last seen the instance listed, and has not drained it."""
        return self._registrar is not None and self._registrar.is_connected and self._entry.is_listed

    @property
    def error(self) -> Exception | None:
        """The reason why the instance may not be listed, such as an outage or an ACL; else None."""
        return self._entry.error

    def start(self) -> Self:
        """Register the instance. In an outage, return after `timeout_s`, and go on trying in the background.

        Raises Kazoo's error if the server refuses the login or the znode, ConnectionError if the TLS handshake fails,
        and ValueError if a persistent znode has the name.
        """
        if self._registrar is None or self._registrar.follower.is_closed:
            self._entry = self._entry.renewed()
            self._registrar = _Registrar(Follower(Connection(self._client)), self._entry)
            try:
                self._registrar.start(self._timeout_s)
            except BaseException as error:
                self._registrar.close(LEAVE_TIMEOUT_S if isinstance(error, Exception) else ABORT_TIMEOUT_S)
                raise
        return self

    def update(self, *, payload: object = ..., metadata: Metadata | EllipsisType = ...) -> None:
        """Replace the payload or the metadata, and keep what is not given. It waits and raises as `start` does."""
        self._publish(self._entry.change(payload, metadata))

    def drain(self) -> None:
        """Make Curator, Spring and Python stop using the instance, until a `close` and a new `start`.

        An instance with metadata stays, and is marked. Any other is removed. It waits and raises as `start` does.
        """
        self._publish(self._entry.change(is_drained=True))

    def _publish(self, take_back: Callable[[], None]) -> None:
        if (registrar := self._registrar) is not None and not registrar.follower.is_closed:
            try:
                registrar.confirm(self._timeout_s)
            except Exception:
                take_back()
                registrar.follower.wake()
                raise

    def close(self) -> None:
        """Remove the instance, unless another has replaced it. In an outage that goes on in the background."""
        if self._registrar is not None:
            self._registrar.close(LEAVE_TIMEOUT_S)

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.close()


class _Registrar:
    """Writes a registration's znode on a background thread whenever that is needed, and deletes it at the end."""

    def __init__(self, follower: Follower, entry: Entry) -> None:
        self.follower = follower
        self._client = follower.client
        self._entry = entry
        self._inheritance = Inheritance(self._client, lambda send: follower.result(send()))
        #: The calls that wait for a round. The result of each is a refusal, or None.
        self._waiting: list[Any] = []
        self._has_left = self._client.handler.event_object()

    @property
    def is_connected(self) -> bool:
        return self._client.connected and not self.follower.is_closed

    def start(self, timeout_s: float) -> None:
        self._wait_for_round(partial(self._client.handler.spawn, self._run), timeout_s)

    def confirm(self, timeout_s: float) -> None:
        """Wait until the entry is written as it is now. Raises a refusal."""
        self._wait_for_round(self.follower.wake, timeout_s)

    def _wait_for_round(self, begin: Callable[[], object], timeout_s: float) -> None:
        answer: Any = self._client.handler.async_result()
        self._waiting.append(answer)
        try:
            begin()
            if not self.follower.is_closed:
                answer.wait(timeout_s)
        finally:
            self._waiting.remove(answer)
        if answer.ready():
            if refusal := answer.get():
                raise refusal
        elif not self.follower.is_closed:
            self._entry.fail(self._entry.error or TimeoutError(f"no answer from the cluster within {timeout_s:g} s"))

    def close(self, timeout_s: float) -> None:
        if not self.follower.is_closed:
            self.follower.stop()
            _answer_all(self._waiting.copy(), None)
            self._has_left.wait(timeout_s if self._client.connected else 0)

    def _run(self) -> None:
        entry, follower = self._entry, self.follower
        for current in follower.rounds(entry.path.__eq__, self._note_disconnected):
            waiting = self._waiting.copy()  # this round may miss the change of a later call
            try:
                if current.is_reconnected:
                    entry.is_listed = False
                    self._client.sync_async(entry.path)
                with self._inheritance.explaining(entry.path):
                    if self._register() and self._register():
                        continue  # another client changed the new znode, so pause
            except Exception as error:
                if not is_transient(error):
                    error.args = error.args or (f"cannot write {entry.path}",)  # Kazoo's errors have no text
                    entry.fail(error)
                    _answer_all(waiting, error)
            else:
                follower.succeeded()
                _answer_all(waiting, None)
        self._leave()
        follower.close()
        self._has_left.set()

    def _note_disconnected(self, error: Exception) -> None:
        self._entry.fail(error)
        if is_refusal(error):
            _answer_all(self._waiting.copy(), error)

    def _register(self) -> bool:
        """Write the znode if that is needed, and return whether it was."""
        client, entry, result = self._client, self._entry, self.follower.result
        stat = result(client.exists_async(entry.path, self.follower.watch))
        if not (session := client.client_id) or self.follower.is_closed:
            raise ConnectionLoss
        found = Found(stat.ephemeralOwner, stat.czxid, stat.version, self._read) if stat else None
        try:
            if write := entry.next_write(found, session[0]):
                self._write(write, stat)
                entry.written(write)
        except (NoNodeError, NodeExistsError) as error:
            if error.args:  # about the chroot
                raise
            self.follower.wake()  # a lost race, for which no event comes if it was about the service's znode
            raise BadVersionError from error
        return write is not None

    def _read(self) -> bytes:
        with suppress(NoAuthError):
            return self.follower.result(self._client.get_async(self._entry.path))[0] or b""
        return b""

    def _write(self, write: Write, stat: ZnodeStat | None) -> None:
        client, entry, result, data = self._client, self._entry, self.follower.result, write.content.data
        if stat is None:
            try:
                acl = self._inheritance.below(entry.service, Use.EPHEMERAL)
                result(client.create_async(entry.path, data, acl, ephemeral=True))
            except NoNodeError:  # with `makepath`, Kazoo might send the create after `_leave` has looked
                self._create_with_service(data)
        elif write.action is Action.SET:
            result(client.set_async(entry.path, data, stat.version))
        elif write.action is Action.DELETE:
            result(client.delete_async(entry.path, stat.version))
        else:
            txn = client.transaction()
            txn.delete(entry.path, stat.version)
            txn.create(entry.path, data, self._inheritance.below(entry.service, Use.EPHEMERAL), ephemeral=True)
            self._commit(txn.operations)

    def _create_with_service(self, data: bytes) -> None:
        """Create the service's znode and the instance's in one transaction, since an unused container never goes.

        The service is a container unless its ACL differs from its parent's, and would be lost with it.
        """
        client, entry, inheritance = self._client, self._entry, self._inheritance
        above = self._ensure_parent()
        acl = client.default_acl or inheritance.below_acl(above, Use.PARENT_OF_EPHEMERALS)
        txn = client.transaction()
        txn.create(entry.service, b"", acl)
        txn.create(entry.path, data, client.default_acl or inheritance.below_acl(acl, Use.EPHEMERAL), ephemeral=True)
        service, instance = txn.operations
        if inheritance.passes_on(above, Use.PARENT_OF_EPHEMERALS):
            with suppress(BadArgumentsError):  # ZooKeeper 3.4 has no containers
                return self._commit([service._replace(flags=_CONTAINER), instance])
        return self._commit([service, instance])

    def _ensure_parent(self) -> Acl:
        """Create the missing znodes above the service, and return the ACL of its parent.

        They are persistent, since a ServiceListing takes a new parent for a sign of an emptied server.
        """
        client, result = self._client, self.follower.result
        parent = self._entry.service.rpartition("/")[0]
        with suppress(NoNodeError):
            return self._inheritance.read(client.chroot + parent)
        acl = self._inheritance.for_missing(parent, Use.PARENT_OF_EPHEMERALS)
        try:
            result(client.ensure_path_async(parent or "/", acl))
        except NoNodeError:
            require_chroot(client, result)
            raise
        return self._inheritance.read(client.chroot + parent)

    def _commit(self, operations: list[Any]) -> None:
        """Send a transaction, and raise the error of the operation that failed."""
        request = send_request(self._client, Transaction.type, Transaction(operations).serialize(), _errors_of_multi)
        for error in self.follower.result(request):
            if not isinstance(error, RolledBackError):
                raise error

    def _leave(self) -> None:
        """Delete the znode if it is this registration's. The retries end with the session, which deletes it too."""
        client, path, retry = self._client, self._entry.path, Retry()
        while self._entry.sessions:
            try:
                with suppress(NoNodeError, SessionExpiredError):
                    client.sync_async(path)  # a create whose reply was lost may still be on its way
                    stat = self._answer(client.exists_async(path))
                    if stat and self._entry.is_own(stat.ephemeralOwner, stat.czxid):
                        self._answer(client.delete_async(path))
                return
            except ConnectionLoss:
                client.handler.sleep_func(retry.pause_s())
            except (KazooException, ConnectionError) as error:
                if not self._has_left.is_set():
                    log.warning("%s stays listed until it can be deleted, or its session ends: %r", path, error)
                if self.follower.connection.is_own or self.follower.connection.refusal:
                    return
                self._has_left.set()  # a close does not wait for an ACL to change, or for a read-only server
                client.handler.sleep_func(retry.pause_s())

    def _answer(self, request: Any) -> Any:
        """Wait for a Kazoo async result through any outage, but not through a refusal of the client."""
        while not request.ready():
            if not self._client.connected and (refusal := self.follower.connection.refusal):
                raise refusal
            request.wait(POLL_S)
        return request.get()


def _answer_all(waiting: list[Any], refusal: Exception | None) -> None:
    for answer in waiting:
        if not answer.ready():
            answer.set(refusal)


def _errors_of_multi(reply: bytes, offset: int) -> list[Exception]:
    """Decode the reply to a transaction if it failed. Kazoo cannot decode the result of creating a container."""
    has_failed = MultiHeader.deserialize(reply, offset)[0].type == -1
    return list(Transaction.deserialize(reply, offset)) if has_failed else []
