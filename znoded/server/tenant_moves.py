"""What a tenant's move means for the clients of one front end, and the way of a move's commands through the log.

Where the tenant leaves, the sessions that watch it or have ephemerals in it end. Where it arrives, those that waited
for its znodes are told that they were created.
"""

from __future__ import annotations

import secrets
from collections.abc import Collection, Iterator

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from znoded.jute.ops import EventType
from znoded.net.rate_limited_log import printable
from znoded.net.wall_clock import wall_ms
from znoded.server.connection import ClientConnection
from znoded.server.member_state import MemberState
from znoded.server.replies import notification_frame
from znoded.tree.acl import Identities
from znoded.tree.commands import HEAD, HEAD_BYTES
from znoded.tree.moves import commands
from znoded.tree.moves.commands import Step, end_sessions, step_command
from znoded.tree.moves.state import Phase, decode_sessions, is_above_tenants, roots_of, tenant_of
from znoded.tree.proposals import expire_session
from znoded.tree.pulse import paced
from znoded.tree.tree import Tree
from znoded.watches.catch_up import NO_ZXID, Missed

log = Logger()

_CREATED = int(EventType.NODE_CREATED)


class TenantMoves:
    """`applied` has to be called right after each command of a move."""

    def __init__(self, member: MemberState) -> None:
        self._member = member
        self._waiting: dict[int, Deferred[int]] = {}

    def submit(self, op: int, step: Step) -> Deferred[int] | None:
        """Propose a step; None if the log takes nothing. Fires with its error, or never, so give it a timeout."""
        token = secrets.randbits(62) + 1
        applied: Deferred[int] = Deferred(lambda _cancelled: self._forget(token))
        self._waiting[token] = applied
        if self._member.propose(step_command(wall_ms(), token, op, step)):
            return applied
        self._forget(token)
        return None

    def _forget(self, token: int) -> None:
        del self._waiting[token]

    def applied(self, command: bytes, error: int) -> None:
        """Act on a command, and answer whoever submitted it here."""
        _, _, token, _, op, identities_bytes = HEAD.unpack_from(command)
        if not error and op != commands.LOAD and self._member.serving:  # not while the log is replayed
            record = command[HEAD_BYTES + identities_bytes :]
            if op == commands.END_SESSIONS:
                self._disconnect(decode_sessions(record))
            else:
                self._phase_changed(op, Step.decode(record).name)
        if waiting := self._waiting.pop(token, None):
            waiting.callback(error)

    def _phase_changed(self, op: int, name: bytes) -> None:
        tree = self._member.tree
        placement = tree.moves.of(name)
        if placement.zxid != tree.zxid:
            return  # one more batch of a purge
        log.info(
            "tenant {name}: move {move:016x}{aborted}, phase {phase}, other cluster {peer}",
            name=printable(name.decode()),
            move=placement.move_id,
            aborted=" (aborted)" if placement.is_aborted else "",
            phase=placement.phase.value,
            peer=printable(placement.peer_url),
        )
        if op == commands.RELEASE:
            self._end_watchers(name)
            # At a proxy with several cells. Clients retry after a lost connection, and give up after NoAuth.
            self._member.abort_clients(lambda connection: connection.tenant == name)
        elif op == commands.ACTIVATE:
            self._tell_arrival(name)

    def _watches_of(self, name: bytes) -> list[tuple[ClientConnection, bytes, bool]]:
        """The watches in a tenant and the recursive ones above it, and whether each is persistent."""
        return [
            (watcher, path, is_persistent)
            for watcher, path, is_persistent, is_recursive in self._member.watches.all()
            if (name in path and tenant_of(path) == name) or (is_recursive and is_above_tenants(path))
        ]

    def _end_watchers(self, name: bytes) -> None:
        """No event would be true. A watcher from above is only disconnected: its session is not the tenant's."""
        watches = self._watches_of(name)
        end_clients(self._member, {watcher for watcher, path, _ in watches if not is_above_tenants(path)})
        for watcher, _, _ in watches:
            if not watcher.has_ended:
                watcher.abort()

    def _tell_arrival(self, name: bytes) -> None:
        """Persistent watches can miss very many events, so they get them with `missed_arrivals`, in their turn."""
        member, tree = self._member, self._member.tree
        watches = self._watches_of(name)
        for watcher, _, is_persistent in watches:
            if is_persistent and not watcher.has_ended:
                watcher.abort()
        for path in dict.fromkeys(path for _, path, is_persistent in watches if not is_persistent):
            if path not in tree.nodes:
                continue
            frame = notification_frame(tree.zxid, _CREATED, path)
            for watcher in member.watches.fire(_CREATED, path):
                if tree.may_read(path, tree.acls.get(path), watcher.identities):
                    watcher.notify(frame)
                    member.flusher.flush_later(watcher)

    def _disconnect(self, session_ids: tuple[int, ...]) -> None:
        """A session without ephemerals holds no lock, so it need not wait for its timeout."""
        member, tree = self._member, self._member.tree
        expiries = []
        for session in filter(None, map(tree.sessions.get, session_ids)):
            live = member.sessions.get(session.id)
            for connection in (live.connection, live.former) if live else ():
                if connection is not None and not connection.has_ended:
                    connection.abort()
            if not session.ephemerals:
                expiries.append(expire_session(wall_ms(), session.id, session.attach, tree.term))
        if expiries and member.ends_sessions:
            member.propose_ends(expiries)


def end_clients(member: MemberState, connections: Collection[ClientConnection]) -> None:
    """Close these connections and end their sessions."""
    for connection in connections:
        if not connection.has_ended:
            connection.abort()
    if connections:
        member.backend.propose(end_sessions(wall_ms(), sorted(connection.session_id for connection in connections)))


def has_left(tree: Tree, path: bytes, seen_zxid: int) -> bool:
    """Whether a watch that is restored after a reconnect is in a tenant that left after its client saw this zxid."""
    placement = tree.moves.at(path)
    return placement.has_left or 0 < seen_zxid < placement.left_zxid


def missed_arrivals(
    tree: Tree, seen_zxid: int, persistent: Collection[bytes], recursive: Collection[bytes], identities: Identities
) -> list[Missed]:
    """The creations, for persistent watches, of the tenants that arrived after this zxid. The history lacks them."""
    arrived = {
        name
        for name, placement in tree.moves.by_name.items()
        if placement.phase in (Phase.SETTLED, Phase.FROZEN) and seen_zxid < placement.history_zxid
    }
    if not arrived:
        return []
    tops = {path for path in recursive if tenant_of(path) in arrived}
    for above in filter(is_above_tenants, recursive):
        tops.update(root for name in arrived for root in roots_of(name) if root.startswith(above))
    paths = dict.fromkeys(_subtrees(tree, tops))
    paths |= dict.fromkeys(path for path in persistent if tenant_of(path) in arrived and path in tree.nodes)
    readable = (path for path in paced(paths, tree.pulse) if tree.may_read(path, tree.acls.get(path), identities))
    return [Missed(NO_ZXID, _CREATED, path) for path in readable]


def _subtrees(tree: Tree, tops: set[bytes]) -> Iterator[bytes]:
    """Each znode once, parents first."""
    for top in sorted(filter(tree.nodes.__contains__, tops)):
        waiting = [top]
        while waiting:
            tree.pulse()
            path = waiting.pop()
            yield path
            waiting += (child for child in tree.children.get(path, ()) if child not in tops)
