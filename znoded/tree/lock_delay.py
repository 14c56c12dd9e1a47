"""Lock-delay: a lock stays taken for a while after its holder's session expires, since the holder may not know yet.

The data of /zookeeper/lock_delay/PATH configures the delay, in ms as decimal text, for the lock whose contenders are
children of /PATH. When a session expires, its ephemerals that hold such a lock are renamed with the prefix `kept-`, and
a sweep deletes them after the delay. The sequence number stays the same, so the other contenders keep waiting. The name
changes, so the old holder's guarded writes fail. Also, a Kazoo or Curator client, which finds its queue entry by name
alone, cannot mistake its old session's znode for the lock.

A kept znode is simply an ephemeral whose session is gone, so the checkpoint needs no extra state.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from znoded.common.feature_level import Level
from znoded.common.lock_queue import DELAY_ROOT as ROOT
from znoded.common.lock_queue import KEPT, distance, is_shared, kept_names, parse_delay_ms, sequence_of
from znoded.jute.ops import EventType
from znoded.tree import quota
from znoded.tree.acl import Acls
from znoded.tree.delete import remove_node
from znoded.tree.moves.state import Phase
from znoded.tree.paths import parent_of
from znoded.tree.pulse import STEPS_PER_PULSE
from znoded.tree.znode import (
    CHILD_FIELDS,
    NO_OWNER,
    STAT_BYTES,
    data_bytes_of,
    data_of,
    lead,
    mzxid_of,
    owner_of,
    pzxid_of,
    with_child_created,
    with_data,
)

if TYPE_CHECKING:
    from znoded.tree.sessions import Session
    from znoded.tree.tree import Tree

_NODE_CREATED, _CHILDREN_CHANGED = int(EventType.NODE_CREATED), int(EventType.NODE_CHILDREN_CHANGED)


def delay_ms(tree: Tree, parent: bytes) -> int:
    """Return how long the lock at `parent` stays taken after its holder's session expires; 0 if unset or invalid."""
    option = tree.nodes.get(ROOT + parent)
    return 0 if option is None else parse_delay_ms(data_of(option))


def to_keep(tree: Tree, session: Session) -> set[bytes]:
    """Return an expiring session's ephemerals that hold a lock which is configured to stay taken for a while."""
    if ROOT not in tree.nodes:
        return set()
    contenders: dict[bytes, list[bytes]] = {}
    for path in session.ephemerals or ():
        contenders.setdefault(parent_of(path), []).append(path)
    return {
        path
        for parent, paths in contenders.items()
        if delay_ms(tree, parent)
        for path in _holders(tree, parent, paths, session.id)
    }


def keep(tree: Tree, path: bytes) -> None:
    """Rename an expired session's lock znode to `kept-NAME`. It retains its sequence number, so others still wait."""
    parent = parent_of(path)
    node, acl, before = tree.nodes[path], tree.acls.get(path), tree.large.end_of(parent)
    remove_node(tree, path)
    name = path[len(parent) + 1 :]
    names = kept_names(name) if tree.level >= Level.NUMBERED_CONTENDERS else [KEPT + name]
    paths = [parent + b"/" + each for each in names]
    if any(each in tree.nodes for each in paths):
        return  # a client has taken that name, so there is no delay
    cversion, *middle, count, _ = CHILD_FIELDS.unpack(before)
    for extra, kept in enumerate(paths):
        unmoved = CHILD_FIELDS.pack(lead(cversion, extra), *middle, count + extra, tree.zxid)
        _add_placeholder(tree, kept, node, acl, unmoved)


def _add_placeholder(tree: Tree, kept: bytes, node: bytes, acl: Acls | None, unmoved: bytes) -> None:
    """Create the znode `kept`. `unmoved` is the end of the parent's Stat with this child, if it counts as no create."""
    zxid, parent = tree.zxid, parent_of(kept)
    parent_end, node = tree.large.end_of(parent), with_data(node, node[:-STAT_BYTES], zxid, tree.time_ms)
    tree.replace(kept, node)
    if tree.moves.at(kept).phase is Phase.SETTLED:
        tree.large.set_end(parent, with_child_created(parent_end, zxid))
        tree.replace_created(parent, tree.next_created(parent))
    else:  # a tenant move is copying the parent's counters, so they must not change
        tree.large.set_end(parent, unmoved)
    tree.link(kept, parent, owner_of(node))
    if acl is not None:
        tree.replace_acl(kept, acl)
    tree.history.record(_NODE_CREATED, kept, b"", node, acl, parent_end)
    tree.events.append((_NODE_CREATED, kept, acl))
    tree.events.append((_CHILDREN_CHANGED, parent, tree.acls.get(parent)))
    if tree.quotas:
        quota.count(tree, kept, 1, data_bytes_of(node))
    if tree.tenants is not None:
        tree.tenants.count(kept, 1, data_bytes_of(node))


class Delays:
    """Times how long each lock has stayed taken since its holder's session expired (the lock-delay).

    Each member counts from when it first saw the lock's znode without a session. The znode's mtime comes from an
    earlier leader's wall clock, so using it could release the lock early if clocks differ or are set forward.
    """

    def __init__(self) -> None:
        #: (path, mzxid) -> when it was first seen. The mzxid distinguishes a new znode with the same name.
        self._since_ms: dict[tuple[bytes, int], int] = {}

    def expired(self, tree: Tree, now_ms: int, limit: int) -> list[tuple[bytes, int, int]]:
        """Return up to `limit` lock znodes that have outlived their session long enough, as (path, mzxid, pzxid).

        Also starts timing the delay of each such znode that it sees for the first time. `now_ms` is monotonic time.
        """
        found: list[tuple[bytes, int, int]] = []
        before, self._since_ms = self._since_ms, {}
        delays_ms: dict[bytes, int] = {}  # by parent: a setting may be long to parse, and shared by many znodes
        for path in tree.kept:
            node, parent = tree.nodes[path], parent_of(path)
            if parent not in delays_ms:
                delays_ms[parent] = delay_ms(tree, parent)
            mzxid = mzxid_of(node)
            since_ms = self._since_ms[path, mzxid] = before.get((path, mzxid), now_ms)
            if now_ms - since_ms >= delays_ms[parent] and len(found) < limit:
                found.append((path, mzxid, pzxid_of(node)))
        return found


def _holders(tree: Tree, parent: bytes, paths: list[bytes], session_id: int) -> list[bytes]:
    """Return those of `paths` that hold the lock at `parent`: no other session has a conflicting contender ahead."""
    numbered = [(sequence, path) for path in paths if (sequence := sequence_of(path)) is not None]
    if not numbered:
        return []
    origin, _ = min(numbered)  # a deterministic start: `paths` come from a set, and sequence numbers wrap around
    queue = tree.indexes.contenders(parent)
    ignored_owners = (session_id, NO_OWNER) if tree.level >= Level.DELAY_IGNORES_PERSISTENT else (session_id,)
    #: The distance to the first contender of another session that blocks a writer (False) or a reader (True).
    first = {False: math.inf, True: math.inf}
    for shares in first:
        for count, each in enumerate(queue.around(origin, shares), 1):
            if owner_of(tree.nodes[each.path]) not in ignored_owners:
                first[shares] = distance(each.position, origin)
                break
            if not count % STEPS_PER_PULSE:
                tree.pulse()
    return [path for sequence, path in numbered if distance(sequence, origin) <= first[is_shared(path)]]
