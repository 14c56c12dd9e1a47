"""Handles setWatches and setWatches2: restores a reconnected client's watches, and sends the events it missed."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from itertools import chain
from typing import TYPE_CHECKING

from znoded.jute.errors import ErrorCode
from znoded.jute.records import SetWatches2Request
from znoded.server.backend import Backend
from znoded.server.delivery.moved_watches import end_clients, has_left, missed_arrivals
from znoded.server.delivery.receipts import Listener
from znoded.server.limiter import Limiter
from znoded.server.replies import notification_frame
from znoded.server.state import ServerState
from znoded.tree.acl import Identity
from znoded.tree.moves.state import tenant_of
from znoded.tree.paths import nearest
from znoded.tree.pulse import paced
from znoded.tree.tree import Tree
from znoded.tree.znode import czxid_of, last_zxid_of, mzxid_of, pzxid_of
from znoded.watches.catch_up import Change, NodeZxids, catch_up

if TYPE_CHECKING:
    from znoded.server.connection import ClientConnection

#: A zxid before every change. With it as the last seen zxid, every watched znode counts as changed.
BEFORE_ALL_ZXID = -1


class ClientTreeView:
    """Reads the tree and its change history with one client's permissions, to find the watch events that it missed."""

    def __init__(self, tree: Tree, identities: tuple[Identity, ...]) -> None:
        self._tree = tree
        self._identities = identities

    def zxids(self, path: bytes) -> NodeZxids | None:
        """Return a znode's czxid, mzxid and pzxid; None if it is missing, or hidden by a move of its tenant."""
        self._tree.pulse()
        node = self._tree.nodes.get(path or b"/")  # ZooKeeper treats the empty path as the root
        if node is None or _is_hidden(self._tree, path):
            return None
        return NodeZxids(czxid_of(node), mzxid_of(node), pzxid_of(node))

    def changes_after(self, zxid: int, paths: Collection[bytes]) -> Iterable[Change] | None:
        """Return at least the changes after `zxid` at and below `paths`; None if they are unavailable or too many."""
        return self._tree.history.since(zxid, paths, self._identities)

    def changed_below(self, path: bytes, zxid: int) -> Iterable[bytes]:
        """Yield the descendants of `path` whose data or children changed after `zxid`, parents first."""
        nodes, children = self._tree.nodes, self._tree.children
        waiting = [path]
        while waiting:
            self._tree.pulse()
            for child in paced(children.get(waiting.pop(), ()), self._tree.pulse):
                if last_zxid_of(nodes[child]) > zxid:
                    yield child
                if child in children:
                    waiting.append(child)

    def may_read(self, path: bytes) -> bool:
        """Return whether the client may read a znode. For a deleted znode, its nearest existing ancestor decides."""
        self._tree.pulse()
        acl = self._tree.acls.get(nearest(path, self._tree.nodes))
        return self._tree.may_read(path, acl, self._identities)


def _is_hidden(tree: Tree, path: bytes) -> bool:
    return bool(tree.moves.hidden) and tenant_of(path) in tree.moves.hidden


def set_watches(
    state: ServerState, limiter: Limiter, backend: Backend, connection: ClientConnection, request: SetWatches2Request
) -> ErrorCode:
    """Restore the watches of a setWatches request, queue the missed events, and return the reply's error code."""
    requested = (request.data, request.exist, request.child, request.persistent, request.persistent_recursive)
    lists = [paths for paths in requested if paths is not None]
    if len(lists) < len(requested):
        return ErrorCode.MARSHALLING_ERROR
    tree = state.tree
    left = (has_left(tree, path, request.relative_zxid) for paths in lists for path in paced(paths, tree.pulse))
    if tree.moves.by_name and tree.migration is None and any(left):
        end_clients(backend, [connection])
        return ErrorCode.SESSION_EXPIRED
    if tree.tenants is not None:
        # Drop watches that the roles forbid, whether or not the path exists. Keep those in a tenant that is moving in.
        lists = [
            tuple(
                path
                for path in paced(paths, tree.pulse)
                if tree.roles_let_read(path, connection.identities) or _is_hidden(tree, path)
            )
            for paths in lists
        ]
    if not limiter.may_watch(connection, chain.from_iterable(lists), are_restored=True):
        # Clients ignore the error of a setWatches, and would wait for events that never come.
        limiter.cut_off(connection, "its setWatches was refused")
        return ErrorCode.QUOTA_EXCEEDED
    data, exist, child, persistent, recursive = lists
    has_seen_lost_state = tree.jumps.precedes_loss(request.relative_zxid)
    missed = catch_up(
        state.watches,
        connection,
        ClientTreeView(state.tree, connection.identities),
        BEFORE_ALL_ZXID if has_seen_lost_state else request.relative_zxid,
        data=data,
        exist=exist,
        child=child,
        persistent=persistent,
        recursive=recursive,
        received_zxid=BEFORE_ALL_ZXID
        if has_seen_lost_state
        else tree.receipts.get(connection.session_id, BEFORE_ALL_ZXID),
    )
    if persistent or recursive:
        seen_zxid = max(request.relative_zxid, tree.receipts.get(connection.session_id, BEFORE_ALL_ZXID))
        missed += missed_arrivals(tree, seen_zxid, persistent, recursive, connection.identities)
        connection.listener = connection.listener or Listener()
        connection.listener.extra_frames += len(missed)
    if missed:
        connection.was_notified = True
        # Queue the events as one piece, like a reply: the client must not count as slow before it could read them.
        connection.put(b"".join([notification_frame(*event) for event in paced(missed, tree.pulse)]))
    return ErrorCode.OK
