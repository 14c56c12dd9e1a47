"""Keeps one instance of a service registered. `znoded.common.instances` describes the znodes."""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import Any, Self

from kazoo.exceptions import (
    BadVersionError,
    ConnectionLoss,
    KazooException,
    NoNodeError,
    RolledBackError,
    SessionExpiredError,
)

from znoded.common.acl_rule import Use
from znoded.common.config_cache import check_seconds
from znoded.common.following import ABORT_TIMEOUT_S, is_refusal, is_transient
from znoded.common.instances import LEAVE_TIMEOUT_S, Entry
from znoded.common.kazoo_types import ZnodeStat
from znoded.recipes.connection import Connection, check_client
from znoded.recipes.follower import POLL_S, Follower, require_chroot
from znoded.recipes.inheritance import Inheritance
from znoded.recipes.retry import Retry

log = logging.getLogger("znoded.recipes")


class Registration:
    """Lists an instance of the service at `path` from `start` until `close`, which a `with` block calls.

    `client` is a KazooClient, which need not be connected yet, or "HOST:PORT,...". The instance is registered again
    after a lost session or a deletion. It replaces an earlier one with the same `id`, which is "ADDRESS:PORT" by
    default. `payload` is stored as JSON. After a fork, the registration stays with the parent.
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
        timeout_s: float = 10.0,
    ) -> None:
        check_seconds("timeout_s", timeout_s)
        self._client = check_client(client)
        self._entry = Entry(path, address, port, id=id, ssl_port=ssl_port, payload=payload, log=log)
        self.instance = self._entry.instance
        self._timeout_s = timeout_s
        self._registrar: _Registrar | None = None

    @property
    def is_registered(self) -> bool:
        """Whether the client is connected, and has last seen the instance's znode as its own."""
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

    def close(self) -> None:
        """Remove the instance, unless another has replaced it. In an outage that goes on in the background."""
        if self._registrar is not None:
            self._registrar.close(LEAVE_TIMEOUT_S)

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.close()


class _Registrar:
    """Writes a registration's znode on a background thread whenever it is missing, and deletes it at the end."""

    def __init__(self, follower: Follower, entry: Entry) -> None:
        self.follower = follower
        self._client = follower.client
        self._entry = entry
        self._inheritance = Inheritance(self._client, lambda send: follower.result(send()))
        self._refusal: Exception | None = None
        self._is_answered, self._has_left = self._client.handler.event_object(), self._client.handler.event_object()

    @property
    def is_connected(self) -> bool:
        return self._client.connected and not self.follower.is_closed

    def start(self, timeout_s: float) -> None:
        self._client.handler.spawn(self._run)
        if not self._is_answered.wait(timeout_s):
            self._entry.fail(self._entry.error or TimeoutError(f"no answer from the cluster within {timeout_s:g} s"))
        elif self._refusal:
            raise self._refusal

    def close(self, timeout_s: float) -> None:
        if not self.follower.is_closed:
            self.follower.stop()
            self._is_answered.set()
            self._has_left.wait(timeout_s if self._client.connected else 0)

    def _run(self) -> None:
        entry, follower = self._entry, self.follower
        for current in follower.rounds(entry.path.__eq__, self._note_disconnected):
            try:
                if current.is_reconnected:
                    entry.is_listed = False
                    self._client.sync_async(entry.path)
                with self._inheritance.explaining(entry.path):
                    if self._register() and self._register():
                        continue  # another client changed the new znode, so pause
            except Exception as error:
                if not is_transient(error):
                    error.args = error.args or (f"cannot create {entry.path}",)  # Kazoo's errors have no text
                    self._refuse(error)
            else:
                follower.succeeded()
                self._is_answered.set()
        self._leave()
        follower.close()
        self._has_left.set()

    def _note_disconnected(self, error: Exception) -> None:
        (self._refuse if is_refusal(error) else self._entry.fail)(error)

    def _refuse(self, error: Exception) -> None:
        self._refusal = error
        self._entry.fail(error)
        self._is_answered.set()

    def _register(self) -> bool:
        """Create or replace the znode if that is needed, and return whether it was. A replacement leaves no gap."""
        client, entry, result = self._client, self._entry, self.follower.result
        stat = result(client.exists_async(entry.path, self.follower.watch))
        if not (session := client.client_id) or self.follower.is_closed:
            raise ConnectionLoss
        if not entry.needs_write((stat.ephemeralOwner, stat.czxid) if stat else None, session[0]):
            return False
        try:
            self._write(stat)
        except NoNodeError:  # with `makepath`, Kazoo might send the create after `_leave` has looked
            acl = self._inheritance.for_missing(entry.service, Use.PARENT_OF_EPHEMERALS)
            try:
                result(client.ensure_path_async(entry.service, acl))
            except NoNodeError:
                require_chroot(client, result)
                raise
            self._write(None)
        entry.written()
        return True

    def _write(self, stat: ZnodeStat | None) -> None:
        """Create the znode, in place of the one with `stat` if given. Raises NoNodeError if the service is missing."""
        client, entry, result = self._client, self._entry, self.follower.result
        acl = self._inheritance.below(entry.service, Use.EPHEMERAL)
        if stat:
            txn = client.transaction()
            txn.delete(entry.path, stat.version)
            txn.create(entry.path, entry.data, acl, ephemeral=True)
            for outcome in result(txn.commit_async()):
                if isinstance(outcome, Exception) and not isinstance(outcome, RolledBackError):
                    raise BadVersionError if isinstance(outcome, NoNodeError) else outcome
        else:
            result(client.create_async(entry.path, entry.data, acl, ephemeral=True))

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
                log.warning("%s stays listed until its session ends: %r", path, error)
                return

    def _answer(self, request: Any) -> Any:
        """Wait for a Kazoo async result through any outage, but not through a refusal of the client."""
        while not request.ready():
            if not self._client.connected and (refusal := self.follower.connection.refusal):
                raise refusal
            request.wait(POLL_S)
        return request.get()
