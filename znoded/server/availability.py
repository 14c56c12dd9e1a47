"""Tracks whether this process may serve clients now: fully, read-only or not at all."""

from __future__ import annotations

from znoded.server.backend import Backend
from znoded.tree.migration.state import Phase
from znoded.tree.tree import Tree

#: The answer to a readiness probe while `is_draining`.
DRAINING = "the process is draining its connections before it stops"


class Availability:
    """Decides whether to serve clients, given startup and shutdown, contact with a leader, and any migration."""

    def __init__(self, tree: Tree, backend: Backend, wants_migration: bool = False) -> None:
        """Start as not serving. `wants_migration` is true for a member with `[migrate]` in its configuration."""
        self._tree = tree
        self._wants_migration = wants_migration
        self._backend = backend
        #: True from the end of startup until shutdown begins.
        self.serving = False
        #: The process is about to stop: it serves its open connections, rejects new ones, and reports "not ready".
        self.is_draining = False
        #: True during a reconnect storm, when many clients resume sessions anywhere in the cluster. Set by `Resumes`.
        self.has_storm = False
        #: True if the leader has been unreachable for too long. Set by `LeaderMonitor`.
        self.is_cut_off = False

    @property
    def ends_sessions(self) -> bool:
        """Whether this member is the one that expires sessions and deletes container and TTL znodes."""
        return self._backend.leads and self._tree.orders_writes

    @property
    def follows(self) -> bool:
        """Whether the cluster follows ZooKeeper in a live migration, so that ZooKeeper orders the writes."""
        return self._tree.migration is not None and self._tree.migration.phase is Phase.FOLLOWING

    @property
    def lacks_link(self) -> bool:
        """Whether a live migration has no connection to ZooKeeper, which owns the sessions and may be expiring them."""
        migration = self._tree.migration
        return self.missed_migration if migration is None else not migration.serves_clients

    @property
    def missed_migration(self) -> bool:
        """Whether this member is configured to migrate from ZooKeeper, but is in an empty cluster that never did.

        It must not serve clients, which could then take locks that others still hold in ZooKeeper.
        """
        tree = self._tree
        return self._wants_migration and tree.migration is None and not tree.base and len(tree.children[b"/"]) == 1

    @property
    def rejects_clients(self) -> bool:
        """Whether new clients are rejected, so that they try another member."""
        return not self.serving or self.is_cut_off or bool(self._backend.stall) or self.lacks_link

    @property
    def is_read_only(self) -> bool:
        """Whether the server is in read-only mode: it has no leader, and serves local reads to clients that opt in."""
        return self.serving and self.is_cut_off and not self._backend.stall and not self.lacks_link
