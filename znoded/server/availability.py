"""Whether this process may serve clients now, and which of them."""

from __future__ import annotations

from znoded.server.backend import Backend
from znoded.tree.migration.state import Phase
from znoded.tree.tree import Tree

#: The answer to a readiness probe while `is_draining`.
DRAINING = "the process is draining its connections before it stops"


class Availability:
    """A few flags, and what follows from them, from the back end and from the phase of a migration."""

    def __init__(self, tree: Tree, backend: Backend, is_to_migrate: bool = False) -> None:
        """`is_to_migrate`: this is a member with `[migrate]`."""
        self._tree = tree
        self._is_to_migrate = is_to_migrate
        self._backend = backend
        #: Between the end of the start and the beginning of the stop.
        self.serving = False
        #: The process is about to stop: it serves the connections that it has, opens no others, and is not ready.
        self.is_draining = False
        #: Many clients resume their sessions, here or elsewhere in the cluster. `Resumes` decides.
        self.has_storm = False
        #: No leader was reached for too long. `LeaderMonitor` decides.
        self.is_cut_off = False

    @property
    def ends_sessions(self) -> bool:
        """Whether it is this member that decides which sessions were silent too long, and what is swept."""
        return self._backend.leads and self._tree.orders_writes

    @property
    def follows(self) -> bool:
        """Whether ZooKeeper orders the writes, in a live migration."""
        return self._tree.migration is not None and self._tree.migration.phase is Phase.FOLLOWING

    @property
    def lacks_link(self) -> bool:
        """Whether ZooKeeper owns the sessions and cannot be told that they were heard."""
        migration = self._tree.migration
        return self.was_founded_apart if migration is None else not migration.serves_clients

    @property
    def was_founded_apart(self) -> bool:
        """Whether it is to follow ZooKeeper, but is in an empty cluster that never did, and would grant locks again."""
        tree = self._tree
        return self._is_to_migrate and tree.migration is None and not tree.base and len(tree.children[b"/"]) == 1

    @property
    def turns_clients_away(self) -> bool:
        """Whether new clients are to look for another member."""
        return not self.serving or self.is_cut_off or bool(self._backend.stall) or self.lacks_link

    @property
    def is_read_only(self) -> bool:
        """Whether only clients that asked for it are served, with what is known here, and no writes."""
        return self.serving and self.is_cut_off and not self._backend.stall and not self.lacks_link
