"""Raises the cluster's feature level (protocol version) once all members, including learners, are ready for it.

First the leader durably records that it refuses peers below the new level, and tells its peers to do the same (see
`peers.levels`). Only then does the command that raises the level enter the log.
"""

from __future__ import annotations

from twisted.logger import Logger

from znoded.zab_raft.core.node import Node
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.replica.loop.proposals import Proposals
from znoded.zab_raft.replica.machine import LeaderListener, StateMachine

_log = Logger()


class Upgrade:
    """At the leader, raises the cluster's feature level (protocol version) once every member allows a newer one."""

    def __init__(self, peers: Peers, machine: StateMachine, leader: LeaderListener, proposals: Proposals) -> None:
        """Set up, refusing peers too old for the loaded state. Log if upgrades are on hold. Raises OSError."""
        self._peers = peers
        self._machine = machine
        self._leader = leader
        self._proposals = proposals
        self._proposed_level = 0
        self._has_failed = False
        peers.levels.require(machine.level)  # a restored or imported state may have a higher level than its directory
        hold, level = peers.levels.hold, peers.levels.required
        if 0 < hold < level:
            _log.warn("the hold at feature level {hold} is too late: the data has level {had:d}", hold=hold, had=level)
        elif 0 < hold < peers.levels.supported:
            _log.info("the feature level is held at {hold}; remove the hold to finalize the upgrade", hold=hold)

    def before_term(self, node: Node) -> None:
        """Adopt the newest feature level (protocol version) that all members allow, and refuse peers below it.

        Call this before building a term's first command, which carries that level.
        """
        self._require_common_level(node)
        self._proposed_level = self._peers.levels.required

    def tick(self, node: Node) -> None:
        """Propose a higher feature level if all members now allow it. Called every heartbeat at the leader."""
        self._require_common_level(node)
        if self._peers.levels.required > self._proposed_level:
            self._proposed_level = self._peers.levels.required
            self._proposals.add_first([self._leader.new_term()])

    def _require_common_level(self, node: Node) -> None:
        levels = self._peers.levels
        if levels.required == levels.supported:
            return
        others = node.configuration.members - {node.id}
        level = max(self._machine.level, min([levels.allowed, *map(self._peers.allowed_level_of, others)]))
        if level <= levels.required:
            return
        try:
            levels.require(level)
        except OSError as error:
            if not self._has_failed:
                _log.error("cannot store feature level {number:d}: {error}; retrying", number=level, error=error)
            self._has_failed = True
        else:
            _log.info("all members support feature level {number:d}; older versions are refused now", number=level)
