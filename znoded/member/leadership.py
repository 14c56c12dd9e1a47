"""The commands that a member makes as the leader, and its reaction to a new leader."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Sequence

from znoded.feature_level import Level
from znoded.member.membership import roster_command
from znoded.net.reactor.interface import wall_ms
from znoded.server.state import ServerState, tree_options
from znoded.tree.commands import SESSION_SLICE, TIME_BYTES, with_time
from znoded.tree.migration.begin import is_unborn
from znoded.tree.migration.commands import begin
from znoded.tree.migration.state import Phase
from znoded.tree.proposals import new_term
from znoded.zab_raft.replica.replica import Replica

SECRET_BYTES = 32


class Leadership:
    """A `LeaderListener`."""

    #: A command begins with its time.
    stamp_bytes = TIME_BYTES

    def __init__(
        self,
        state: ServerState,
        replica: Replica,
        on_lead: Callable[[], None],
        on_new_leader: Callable[[int], None],
        on_reached: Callable[[], None],
    ) -> None:
        """`on_lead()`: this member begins to lead. `on_new_leader(now_ms)`: the cluster has elected one.

        `on_reached()` follows that, and each reconnect to the leader.
        """
        self._state = state
        self._tree = state.tree
        self._replica = replica
        self._on_lead = on_lead
        self._on_new_leader = on_new_leader
        self._on_reached = on_reached

    def lead(self, term: int) -> list[bytes]:
        self._on_lead()
        self._state.sessions.grant_all(self._state.monotonic_ms())
        birth = []
        if self._state.config.migrate is not None and is_unborn(self._tree):  # so it is never writable by itself first
            self._replica.require_level(Level.ONE_ENGINE)
            birth.append(begin(wall_ms(), Phase.FOLLOWING, term))
        if self._replica.standalone:
            return [*birth, self.new_term()]  # and /zookeeper/config stays empty
        return [*birth, self.new_term(), roster_command(self._tree, wall_ms())]

    def new_term(self) -> bytes:
        secret, options = secrets.token_bytes(SECRET_BYTES), tree_options(self._state.config)
        return new_term(wall_ms(), self._replica.term, secret, options, self._replica.required_level)

    def leader_changed(self, leader: int, term: int) -> None:
        if self._replica.has_leader and not self._replica.standalone:  # the leader's number may be 0
            self._on_new_leader(self._state.monotonic_ms())
            self._on_reached()

    def leader_reached(self) -> None:
        self._on_reached()

    def stamped(self, commands: Sequence[bytes]) -> Sequence[bytes]:
        """Not below level 2, where a member recognises its own commands only if they are unchanged."""
        return with_time(commands, wall_ms()) if self._replica.required_level >= Level.ONE_ENGINE else commands

    def count_clients(self, commands: list[bytes]) -> int:
        """A client is a session."""
        return len({command[SESSION_SLICE] for command in commands})
