"""The callbacks through which optional features, such as tenants and migration, take part in serving clients."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Protocol, TypeAlias

from znoded.access.rates import Bucket
from znoded.server.connection import ClientConnection, Received
from znoded.tree.migration.phases import Listener

#: The verdicts of `admit`. UNCHECKED (falsy): serve, and let the tree check roles. GRANTED: serve, the roles allow it.
#: HELD: the request waits. REFUSED: a guard in front of the throttle has already replied with an error.
UNCHECKED, GRANTED, HELD, REFUSED = range(4)
#: A verdict, plus a fast path ("lane"): an op, a path prefix and a token bucket. For the rest of this connection's
#: input, the pipeline charges matching requests to the bucket directly, which is several times faster than `admit`.
Verdict: TypeAlias = tuple[int, int | None, bytes, Bucket]
#: The signature of `Throttle.admit`. The first argument is the tree's `Tenants`; a guard may also get None.
Admit: TypeAlias = Callable[[Any, ClientConnection, int, bytes, int, int], Verdict]
UNLIMITED = Bucket(math.inf)
GRANTED_ONCE: Verdict = (GRANTED, None, b"", UNLIMITED)


class TreeObserver:
    """Base class for callbacks on changes of the tree. Subclasses override only the methods that they need.

    For a batch of commands, the order is `committed`, any `internal_applied`, `before_replies`, `after_replies`.
    """

    def committed(self, first_index: int, commands: list[bytes]) -> None:
        """Called just before a batch of committed commands is applied."""

    def internal_applied(self, op: int, command: bytes, error: int) -> None:
        """Called after a server-generated command is applied, unless it opens, resumes or closes a session."""

    def before_replies(self) -> None:
        """Called after a batch is applied, before its replies are sent."""

    def after_replies(self, commands: list[bytes]) -> None:
        """Called after a batch of `commands` is applied and its replies and watch notifications are sent."""

    def state_replaced(self) -> None:
        """Called after the tree was loaded from a checkpoint or a snapshot."""

    def leader_reached(self) -> None:
        """Called on a new leader or a new connection to the leader. Recent messages to the leader may be lost."""

    def stopping(self) -> None:
        """Called at shutdown, when the front end stops accepting requests."""


class Observers:
    """An ordered list of the `TreeObserver`s to call when the tree changes.

    The attributes `committed`, `before_replies` and `after_replies` are lists of the methods to call for that event.
    """

    def __init__(self, *observers: TreeObserver) -> None:
        self.replace(observers)

    def __iter__(self) -> Iterator[TreeObserver]:
        return iter(self._all)

    def replace(self, observers: Iterable[TreeObserver]) -> None:
        self._all = tuple(observers)
        self.committed = self._implementations(TreeObserver.committed)
        self.before_replies = self._implementations(TreeObserver.before_replies)
        self.after_replies = self._implementations(TreeObserver.after_replies)

    def append(self, observer: TreeObserver) -> None:
        self.replace([*self._all, observer])

    def remove(self, observer: TreeObserver) -> None:
        self.replace(each for each in self._all if each is not observer)

    def _implementations(self, default: Callable[..., None]) -> list[Callable[..., None]]:
        methods = (getattr(each, default.__name__) for each in self._all)
        return [method for method in methods if getattr(method, "__func__", None) is not default]


class Migration(Listener, Protocol):
    """What the code that serves clients needs from a live migration, while ZooKeeper still commits the writes."""

    def confirm(self, then: Callable[[bool], None]) -> None:
        """Call `then(True)` once all writes that ZooKeeper has committed are applied here; False on failure."""


class Router(Protocol):
    """Routes each connection to a cell, at a proxy that serves several cells (clusters)."""

    def serve(self, received: Received) -> None:
        """Serve each connection's input in `received`, using the cluster that the connection is routed to."""

    def hand_over(self, connection: ClientConnection, data: bytes) -> bool:
        """Reroute a new connection and its first bytes if it belongs to another cluster. Return True if rerouted."""

    def admits(self, connection: ClientConnection) -> bool:
        """Return whether a connection still belongs to the cluster that it was routed to, and close it if not."""


@dataclass(frozen=True)
class Hooks:
    """The callbacks through which the code that serves clients calls into tenants, migration and proxy routing."""

    #: The observers of the tree. A feature that starts later adds itself.
    observers: Observers
    migration: Migration
    #: Checks each request before it is served, if the tree has tenants or there is a `router`.
    admit: Admit
    #: Whether the tenants' quotas allow watches on these paths; the flag is set for watches that are restored.
    quota_allows: Callable[[Iterable[bytes], bool], bool]
    router: Router | None
    #: Called with each regular session report.
    tick: Callable[[], None]
