"""The sweep, which deletes emptied containers and expired TTL nodes (protocol.md 5.2).

It also deletes the lock znodes that were kept for a while after their session expired (see `lock_delay`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.primitives import Reader
from znoded.tree.create import CONTAINER
from znoded.tree.delete import remove_node
from znoded.tree.history.authors import Cause, encode_author
from znoded.tree.moves.state import Phase
from znoded.tree.znode import aversion_of, mtime_of, mzxid_of, pzxid_of

if TYPE_CHECKING:
    from znoded.tree.tree import Tree


def sweep_candidates(
    tree: Tree, paths: Iterable[bytes], is_older: Callable[[int, int, int], bool]
) -> list[tuple[bytes, int, int]]:
    """Return the emptied containers and expired TTL nodes among `paths`, each as (path, mzxid, pzxid).

    `is_older(mzxid, mtime, ttl_ms)` returns whether a znode's last change is older than its TTL. Clients cannot
    refresh a znode while its tenant is moving, so the end of a move counts as a change.
    """
    found: list[tuple[bytes, int, int]] = []
    for path in paths:
        if (kind := tree.kinds.get(path)) is None or path in tree.children:
            continue
        placement = tree.moves.at(path)
        if placement.phase is not Phase.SETTLED:
            continue
        node = tree.nodes[path]
        if kind == CONTAINER:
            # Its next user would create it again without an ACL that was set later, as on a service's znode.
            is_due = path in tree.created and (not aversion_of(node) or tree.has_parents_acl(path))
        else:
            is_due = is_older(max(mzxid_of(node), placement.zxid), mtime_of(node), kind)
        if is_due:
            found.append((path, mzxid_of(node), pzxid_of(node)))
    return found


def delete_container(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    """Apply a deleteContainer command, which deletes a container, a TTL node, or an expired session's lock znode.

    Refused if the znode has changed since the command was proposed.
    """
    reader = Reader(record)
    path, mzxid, pzxid = reader.ustring(), reader.long(), reader.long()
    if path is None or (path not in tree.kinds and path not in tree.kept):
        raise Refused(ErrorCode.NO_NODE)
    if path in tree.children:
        raise Refused(ErrorCode.NOT_EMPTY)
    if path not in tree.kept and tree.moves.at(path).phase is not Phase.SETTLED:
        raise Refused(ErrorCode.NOT_READ_ONLY)
    node = tree.nodes[path]
    if (mzxid_of(node), pzxid_of(node)) != (mzxid, pzxid):
        raise Refused(ErrorCode.BAD_VERSION)
    cause = Cause.LOCK_DELAY if path in tree.kept else Cause.CONTAINER if tree.kinds[path] == CONTAINER else Cause.TTL
    tree.author = encode_author(cause, 0)
    remove_node(tree, path)
