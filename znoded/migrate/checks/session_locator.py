"""Finds the sessions whose clients may still be connected to a ZooKeeper server.

A session without a connection at a member may be at a proxy, abandoned, or back at a ZooKeeper server. Only the last
case keeps the cluster from taking over, and only ZooKeeper knows which server owns a session. So the Raft leader asks
ZooKeeper's leader. Members exchange the request and the response as JSON messages in the Raft log.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from heapq import nsmallest
from typing import Any

from twisted.internet.defer import Deferred

from znoded.access.viewer import Viewer
from znoded.config.old_ensemble import OldServer
from znoded.migrate.live.follower import Follower
from znoded.migrate.live.link import Link
from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.server.state import ServerState
from znoded.tree.migration.commands import note
from znoded.tree.migration.state import ELSEWHERE
from znoded.tree.sessions import AT_A_PROXY, attach_member, split_id
from znoded.tree.tree import Tree
from znoded.tree.visibility import Visibility
from znoded.zab_raft.replica.replica import Replica

#: The most sessions to query at a time, because each query costs ZooKeeper a txn.
MAX_QUERIES = 1_000
#: How long the Raft leader waits for ZooKeeper, and how long the requesting member waits for the Raft leader.
ZOOKEEPER_S, LEADER_S = 3.0, 6.0
MAX_ADDRESSES = 1_000


@dataclass(slots=True)
class Strays:
    """The sessions whose clients may be at a ZooKeeper server instead of at znoded, with their last known addresses."""

    sessions: list[int] = field(default_factory=list)
    addresses: dict[int, str] = field(default_factory=dict)


class SessionLocator:
    """Finds the sessions whose clients may still use a ZooKeeper server. Any member can ask, via the Raft leader."""

    def __init__(
        self,
        state: ServerState,
        replica: Replica,
        notes: list[Callable[[bytes], None]],
        reactor: Reactor,
        follower: Follower | None,
    ) -> None:
        self._state, self._replica, self._reactor, self._follower = state, replica, reactor, follower
        self._waiting: dict[str, Deferred[Any]] = {}
        notes.append(self._on_note)

    async def strays(self, unconnected: Collection[int]) -> Strays:
        """Return the sessions whose clients may still be connected to ZooKeeper.

        These are the sessions that the tree records as ZooKeeper's, plus those in `unconnected` (no member has their
        connection). The Raft leader asks ZooKeeper about the latter, and those that it rules out are dropped.
        """
        tree, suspects = self._state.tree, set(unconnected)
        message: dict[str, Any] = {"cleared": [], "addresses": []}
        if suspects and tree.migration is not None and tree.migration.is_up:
            token = secrets.token_hex(8)
            response = self._waiting[token] = Deferred()
            self._broadcast({"locate": sorted(suspects), "token": token})
            message = await response.addTimeout(LEADER_S, self._reactor).addErrback(lambda _timeout: message)
            self._waiting.pop(token, None)
        suspects.difference_update(message["cleared"])
        sessions = self._state.tree.sessions.values()
        return Strays(
            [each.id for each in sessions if each.sequence == ELSEWHERE or each.id in suspects],
            dict(message["addresses"]),
        )

    def _broadcast(self, message: dict[str, Any]) -> None:
        self._replica.propose([note(wall_ms(), json.dumps(message).encode())])

    def _on_note(self, payload: bytes) -> None:
        """Apply a message from the Raft log: start a requested session lookup at the leader, or deliver its result.

        This runs while the log is applied, so it must not raise, even on a newer format.
        """
        with suppress(ValueError, TypeError, KeyError, AttributeError):
            message = json.loads(payload)
            if "locate" in message and self._replica.leads:
                ids, token = [int(each) for each in message["locate"]], message["token"]
                self._reactor.callLater(0, lambda: Deferred.fromCoroutine(self._locate(ids, token)))
            elif (response := self._waiting.pop(message.get("located"), None)) is not None:
                self._fire_soon(response, message)

    def _fire_soon(self, waiting: Deferred[Any], result: object) -> None:
        self._reactor.callLater(0, lambda: None if waiting.called else waiting.callback(result))

    async def _locate(self, ids: list[int], token: str) -> None:
        """At the Raft leader, ask ZooKeeper which sessions in `ids` still belong to znoded, and tell all members.

        `token` identifies the request. If there are too many to query, those recently active at a proxy are trusted.
        """
        state, link = self._state, self._follower.link if self._follower else None
        now_ms, sessions = state.monotonic_ms(), state.tree.sessions
        tracked = [live for each in ids if (live := state.sessions.get(each)) and each in sessions]
        here = [live for live in tracked if sessions[live.session_id].sequence != ELSEWHERE]
        cleared = {
            live.session_id
            for live in here
            if attach_member(live.attach) == AT_A_PROXY and now_ms - live.contact_ms < live.timeout_ms // 2
        }
        here.sort(key=lambda live: (live.session_id in cleared, not sessions[live.session_id].ephemerals))
        queried = [live.session_id for live in here[:MAX_QUERIES]]
        cleared.difference_update(queried)
        if link is not None and queried:
            cleared.update(await self._not_moved(link, queried))
        addresses = [(live.session_id, live.address) for live in tracked if live.session_id not in cleared]
        known = [each for each in addresses if each[1]][:MAX_ADDRESSES]
        self._broadcast({"located": token, "cleared": sorted(cleared), "addresses": known})

    async def _not_moved(self, link: Link, ids: list[int]) -> list[int]:
        answers: dict[int, bool] = {}
        complete: Deferred[None] = Deferred()

        def answered(session_id: int, has_moved: bool) -> None:
            answers[session_id] = has_moved
            if len(answers) == len(ids):
                self._fire_soon(complete, None)

        for each in ids:
            link.check_moved(each, partial(answered, each))
        await complete.addTimeout(ZOOKEEPER_S, self._reactor).addErrback(lambda _timeout: None)
        return [each for each, has_moved in answers.items() if not has_moved]


# ---- session details for the operator

STRAGGLERS_SHOWN, EPHEMERALS_SHOWN = 100, 5


@dataclass(frozen=True, slots=True)
class Straggler:
    """A session that blocks the cutover, with details that help to find its client. Unknown strings are empty."""

    session: str
    #: The client's address as an old server reports it, or else as the cluster last saw it.
    address: str
    #: The address of the old server to which the client is connected.
    connected_at: str
    #: The `server.N` that opened the session.
    opened_at: str
    timeout_ms: int
    ephemerals_count: int
    ephemerals: list[str]


def stragglers_of(
    tree: Tree, strays: Strays, clients: Mapping[int, tuple[str, str]], servers: Iterable[OldServer], viewer: Viewer
) -> list[Straggler]:
    """Describe, for the operator, the sessions that may still be at ZooKeeper. Owners of ephemerals come first."""
    openers = {each.number % 256: f"server.{each.number} ({each.peer.rpartition(':')[0]})" for each in servers}
    sessions = [tree.sessions[each] for each in strays.sessions if each in tree.sessions]
    found, visibility = [], Visibility(tree, viewer.identities)
    for session in nsmallest(STRAGGLERS_SHOWN, sessions, key=lambda each: (not each.ephemerals, each.id)):
        address, server = clients.get(session.id, (strays.addresses.get(session.id, ""), ""))
        owned = session.ephemerals or ()
        visible = filter(visibility.may_find, nsmallest(EPHEMERALS_SHOWN, owned))
        found.append(
            Straggler(
                f"{session.id % (1 << 64):#x}",
                address,
                server,
                openers.get(split_id(session.id)[0], ""),
                session.timeout_ms,
                len(owned),
                [path.decode(errors="replace") for path in visible],
            )
        )
    return found
