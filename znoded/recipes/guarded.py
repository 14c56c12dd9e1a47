"""A transaction that is carried out only while a lock is held: its first operation checks the lock's znode."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import nullcontext
from typing import Any, Self

from kazoo.exceptions import BadVersionError, NoNodeError, RolledBackError
from kazoo.protocol.serialization import Create

from znoded.common.acl_rule import Use
from znoded.common.acls import Acl
from znoded.common.kazoo_types import KazooLike
from znoded.library_core.forks import Origin
from znoded.recipes.connection import per_client
from znoded.recipes.dispatcher import Dispatcher, Send
from znoded.recipes.errors import LeaseLost
from znoded.recipes.inheritance import Inheritance

#: The version of a lock's znode, whose data is never set. If another client sets it, guarded transactions fail.
HELD_VERSION = 0


def check_process(origin: Origin, node: str) -> None:
    """Raise LeaseLost if this process is a fork of the process that acquired the lock."""
    if origin.is_inherited:
        raise LeaseLost(f"{node} belongs to the process from which this one was forked: acquire the lock here")


class GuardedTransaction:
    """A Kazoo transaction that succeeds only while the lock is held. As a context manager it commits on exit."""

    def __init__(self, client: Any, node: str, token: int, call: Callable[[Send], Any] | None = None) -> None:
        """`call` sends a request and waits for its result. A lease passes one that stops waiting at its loss."""
        self._client: KazooLike = client
        self._request = call or per_client(client, Dispatcher).call
        self._origin = Origin()
        self._token = token
        self._node = node
        self._transaction = self._client.transaction()
        self._transaction.check(node, HELD_VERSION)
        #: The creates that inherit an ACL, by their index in the transaction.
        self._uses: dict[int, Use] = {}

    def create(
        self, path: str, value: bytes = b"", acl: Any = None, ephemeral: bool = False, sequence: bool = False
    ) -> None:
        """Create a znode. Without `acl` or the client's `default_acl`, it inherits its parent's ACL."""
        self._transaction.create(path, value, acl, ephemeral, sequence)
        if not (acl or self._client.default_acl):
            self._uses[len(self._transaction.operations) - 1] = Use.EPHEMERAL if ephemeral else Use.VALUE

    def delete(self, path: str, version: int = -1) -> None:
        """Delete a znode."""
        self._transaction.delete(path, version)

    def set_data(self, path: str, value: bytes, version: int = -1) -> None:
        """Set the data of a znode."""
        self._transaction.set_data(path, value, version)

    def check(self, path: str, version: int) -> None:
        """Make the transaction fail unless the znode at `path` has this version."""
        self._transaction.check(path, version)

    def commit(self) -> list[Any]:
        """Commit the operations atomically, and return their results. The lock check's result is left out.

        Raises LeaseLost if the lock is no longer held, or else Kazoo's error for the operation that failed. After a
        ConnectionLoss, the transaction may or may not have been applied. It waits for a connection, but not beyond the
        loss of the lease.
        """
        check_process(self._origin, self._node)
        inheritance = Inheritance(self._client, lambda send: self._request(lambda: [send()]))
        try:
            self._inherit_acls(inheritance)
        except NoNodeError:
            # A lost lock is reported first.
            GuardedTransaction(self._client, self._node, self._token, self._request).commit()
            raise
        results = self._request(lambda: [self._transaction.commit_async()])
        if isinstance(results[0], NoNodeError | BadVersionError):
            raise LeaseLost(f"{self._node} with token {self._token} no longer holds its lock")
        for index, result in enumerate(results):
            if isinstance(result, Exception) and not isinstance(result, RolledBackError):
                path = self._transaction.operations[index].path
                with inheritance.explaining(path) if index in self._uses else nullcontext():
                    raise result
        return list(results[1:])

    def _inherit_acls(self, inheritance: Inheritance) -> None:
        """Choose the ACL of each create that names none. Raises NoNodeError if a parent is missing."""
        operations, acls = self._transaction.operations, dict[str, Acl]()
        for index, operation in enumerate(operations):
            if use := self._uses.get(index):
                if (parent := operation.path.rpartition("/")[0]) not in acls:
                    acls[parent] = inheritance.read(parent)
                operations[index] = operation._replace(acl=inheritance.below_acl(acls[parent], use))
            if isinstance(operation, Create):
                acls[operation.path] = operations[index].acl

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failed: type[BaseException] | None, *_: object) -> None:
        if failed is None:
            self.commit()
