"""Builds a transaction by method chaining:

await Txn(client).when_version("/a", "=", 3).set("/a", b"x").otherwise().get("/a").commit()
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Self

from znoded.client.values import Fields, Item, encoded

if TYPE_CHECKING:
    from znoded.client.client import Client
    from znoded.client.sessions import Session

Acl = Sequence[Mapping[str, Any]]


@dataclass(frozen=True, slots=True)
class Committed:
    """A transaction's outcome: whether all comparisons held, and a (key, item or None) per operation, in order."""

    succeeded: bool
    results: tuple[tuple[str, Item | None], ...]
    revision: int


class Txn:
    """A transaction builder: comparisons, the operations to run if all hold, and those to run otherwise."""

    def __init__(self, client: Client, session: Session | None = None) -> None:
        """Create an empty transaction. A `session` owns the ephemeral keys it creates, and must be alive at commit."""
        self._session = session
        self._compares: list[dict[str, Any]] = []
        self._then: list[dict[str, Any]] = []
        self._else: list[dict[str, Any]] = []
        self._ops = self._then
        #: Sends the request. A lock that guards the transaction wraps it, to stop waiting at its loss.
        self._send: Callable[[Fields], Awaitable[Fields]] = partial(client.call, "txn", is_repeatable=False)

    def in_session(self, session: Session) -> Self:
        """Bind the transaction to `session`, so it fails if that has ended. Raises ValueError if bound to another."""
        if self._session not in (None, session):
            raise ValueError("the transaction belongs to a different session")
        self._session = session
        return self

    # ---- comparisons; `relation` is one of = != < >

    def when_value(self, key: str, relation: str, value: bytes) -> Self:
        """Add a condition that compares the key's value with `value`, bytewise. For a missing key only "!=" holds."""
        self._compares.append({"target": "value", "key": key, "is": relation, "value": encoded(value)})
        return self

    def when_version(self, key: str, relation: str, number: int) -> Self:
        """Add a condition that compares the key's version with `number`. A missing key has version -1."""
        return self._when("version", key, relation, number)

    def when_create_revision(self, key: str, relation: str, number: int) -> Self:
        """Add a condition that compares the key's creation revision with `number`. A missing key has 0."""
        return self._when("create_revision", key, relation, number)

    def when_mod_revision(self, key: str, relation: str, number: int) -> Self:
        """Add a condition that compares the key's last-modified revision with `number`. A missing key has 0."""
        return self._when("mod_revision", key, relation, number)

    def when_absent(self, key: str) -> Self:
        """Add the condition that the key does not exist."""
        return self.when_create_revision(key, "=", 0)

    def _when(self, target: str, key: str, relation: str, number: int) -> Self:
        self._compares.append({"target": target, "key": key, "is": relation, "number": number})
        return self

    # ---- ops

    def otherwise(self) -> Self:
        """Start the else branch: operations added after this run only if a comparison fails."""
        self._ops = self._else
        return self

    def get(self, key: str) -> Self:
        """Add an operation that reads a key."""
        return self._op("get", key)

    def put(
        self, key: str, value: bytes, *, ephemeral: bool = False, parents: bool = False, acl: Acl | None = None
    ) -> Self:
        """Add an operation that sets or creates a key.

        An `ephemeral` key is deleted when the session ends. Such a put fails with `key_exists` if the key exists and
        the session does not own it.
        """
        return self._op("put", key, value=encoded(value), ephemeral=ephemeral, parents=parents, acl=acl)

    def create(
        self,
        key: str,
        value: bytes = b"",
        *,
        ephemeral: bool = False,
        sequential: bool = False,
        parents: bool = False,
        parent_container: bool = False,
        acl: Acl | None = None,
    ) -> Self:
        """Add an operation that creates a key, which must not exist.

        With `parent_container`, a parent that `parents` creates for the key goes with its last child, unless it gets an
        ACL of its own. That needs feature level 8, and a server of 0.10 refuses it.
        """
        flags = {"ephemeral": ephemeral, "sequential": sequential, "parents": parents}
        return self._op(
            "create", key, value=encoded(value), **flags, parent_container=parent_container or None, acl=acl
        )

    def set(self, key: str, value: bytes, version: int = -1) -> Self:
        """Add an operation that sets an existing key. Its version must match, unless `version` is -1."""
        return self._op("set", key, value=encoded(value), version=version)

    def delete(self, key: str, version: int = -1) -> Self:
        """Add an operation that deletes an existing key. Its version must match, unless `version` is -1."""
        return self._op("delete", key, version=version)

    def _op(self, op: str, key: str, **fields: Any) -> Self:
        self._ops.append({"op": op, "key": key, **{name: value for name, value in fields.items() if value is not None}})
        return self

    async def commit(self) -> Committed:
        """Send the transaction, and return its outcome.

        Raises ApiError if an operation is rejected. After Unavailable, or ApiError with outcome_unknown, the
        transaction may have been applied.
        """
        fields: dict[str, Any] = {"compare": self._compares, "then": self._then, "else": self._else}
        if self._session is not None:
            self._session.require_own()
            fields["session"] = self._session.secret
        response = await self._send(fields)
        results = tuple((each["key"], each["item"] and Item.of(each["item"])) for each in response["results"])
        return Committed(response["succeeded"], results, response["revision"])
