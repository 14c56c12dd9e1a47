"""How features take part in a front end that does not know them: `TreeObserver`, and the `Hooks` around it."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Protocol, TypeAlias

from znoded.access.rates import Bucket
from znoded.server.connection import ClientConnection, Received
from znoded.tree.migration.phases import Listener

#: What `admit` answers: the request goes on and the tree decides (falsy); it goes on and the roles allow it; it waits.
#: Only a guard in front of the throttle answers REFUSED, and it has replied to the request then.
UNCHECKED, GRANTED, HELD, REFUSED = range(4)
#: The verdict, and a lane: an op, a prefix and a bucket. For the rest of its pass over this connection's data, the
#: pipeline charges requests with that op and prefix to the bucket by itself, which is several times faster.
Verdict: TypeAlias = tuple[int, int | None, bytes, Bucket]
#: As `Throttle.admit`. The first argument is the tree's `Tenants`; a guard is called with None too.
Admit: TypeAlias = Callable[[Any, ClientConnection, int, bytes, int, int], Verdict]
UNLIMITED = Bucket(math.inf)
GRANTED_ONCE: Verdict = (GRANTED, None, b"", UNLIMITED)


class TreeObserver:
    """Follows the changes of a tree, and implements only the calls that it needs.

    The first four calls come in this order, from `Delivery.apply_batch`.
    """

    def committed(self, first_index: int, commands: list[bytes]) -> None:
        """A batch is about to be applied."""

    def internal_applied(self, op: int, command: bytes, error: int) -> None:
        """The command just applied is a server's own, and is not about a session."""

    def before_replies(self) -> None:
        """The batch is applied, and its replies are not sent yet."""

    def after_replies(self, commands: list[bytes]) -> None:
        """The batch's replies and notifications are sent."""

    def state_replaced(self) -> None:
        """The tree was loaded from a checkpoint or a snapshot."""

    def leader_reached(self) -> None:
        """There is a new leader, or a new connection to it: what it was sent lately may be lost."""

    def stopping(self) -> None:
        """The front end takes no more requests."""


class Observers:
    """The observers of a tree, in the order in which they are called.

    For each call that comes with every batch, it lists those that implement it.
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
    """A live migration, in which ZooKeeper may order the writes."""

    def confirm(self, then: Callable[[bool], None]) -> None:
        """As `Backend.confirm_reads`, for what ZooKeeper has committed."""


class Router(Protocol):
    """Chooses the cell of each connection, at a proxy with several."""

    def serve(self, received: Received) -> None:
        """Serve what the poller has read, each connection in its cell."""

    def hand_over(self, connection: ClientConnection, data: bytes) -> bool:
        """Whether another cell has taken a new connection, with its first bytes."""

    def admits(self, connection: ClientConnection) -> bool:
        """Whether its cell is still the right one. If not, it was closed."""


@dataclass(frozen=True)
class Hooks:
    """All that a front end calls of features."""

    #: A part that starts later appends itself.
    observers: Observers
    migration: Migration
    #: Sees each request first: of a tree with tenants, or of any tree if there is a `router`.
    admit: Admit
    #: Whether the tenants' quotas allow watches on these paths; the flag is set for watches that are restored.
    quota_allows: Callable[[Iterable[bytes], bool], bool]
    router: Router | None
    #: Called with each regular session report.
    tick: Callable[[], None]
