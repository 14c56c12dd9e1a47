"""Recursive delete: a series of small transactions, children first, with one in flight at a time.

One command for a whole subtree would block the reactor of every member while it is applied, and cause an election.
"""

from __future__ import annotations

from collections.abc import Iterator

from twisted.internet.defer import CancelledError

from znoded.api import errors
from znoded.api.backend import Backend
from znoded.api.items import text_of
from znoded.tree.acl import DELETE, READ, Identities, allowed
from znoded.tree.delete import RESERVED
from znoded.tree.paths import parent_of
from znoded.tree.tree import Tree
from znoded.tree.txn_records import NO_VERSION, Kind, TxnOp, TxnRequest

#: The limits of one transaction. Deleted values count, since the history keeps a copy of them.
BATCH_KEYS = 128
BATCH_BYTES = 1024 * 1024
#: The size of a delete op in a transaction, without its path, rounded up.
OP_BYTES = 64
#: The errors that mean that another client changed the subtree since the batch was chosen.
_RACES = ("no_such_key", "not_empty")


async def delete_subtree(backend: Backend, key: bytes, timeout_s: float, identities: Identities) -> tuple[int, bool]:
    """Delete a key and its descendants. Returns how many keys were deleted, and whether some remain after the timeout.

    Raises ApiError, whose field `deleted` counts the keys that are known to be deleted by then.
    """
    await backend.read_barrier()
    tree = backend.tree
    if key in RESERVED:
        raise errors.bad_request(f"the path {text_of(key)} is a system key and cannot be deleted", "key")
    backend.require_role(key, identities)
    if key not in tree.nodes:
        raise errors.no_such_key_at(text_of(key), backend.revision, "linearizable")
    if not allowed(tree.acls.get(parent_of(key)), DELETE, identities):
        raise errors.no_auth(text_of(key))
    deadline_s = backend.reactor.seconds() + timeout_s
    deleted = 0
    try:
        while key in tree.nodes:
            paths = _batch(tree, key, identities, min(BATCH_BYTES, backend.value_limit_bytes - OP_BYTES))
            if await _delete(backend, paths, identities):
                deleted += len(paths)
                if paths[-1] == key:
                    break  # A key of this name that exists now was created afterwards.
            if backend.reactor.seconds() >= deadline_s:
                return deleted, key in tree.nodes
            await backend.waiting.sleep(0)
    except errors.ApiError as error:
        error.body.pop("op", None)
        error.body["deleted"] = deleted
        raise
    except CancelledError:
        raise errors.outcome_unknown() from None
    return deleted, False


async def _delete(backend: Backend, paths: list[bytes], identities: Identities) -> bool:
    """Delete `paths` in one transaction. Return False, with nothing deleted, if a concurrent change interfered."""
    ops = tuple(TxnOp(Kind.DELETE, path, b"", None, 0, NO_VERSION, None, False) for path in paths)
    try:
        await backend.write(TxnRequest(0, (), ops, ()), identities)
    except errors.ApiError as error:
        if error.code not in _RACES:
            raise
        return False
    return True


def _batch(tree: Tree, key: bytes, identities: Identities, limit_bytes: int) -> list[bytes]:
    """Return the next paths of the subtree to delete, as many as fit in one transaction."""
    paths: list[bytes] = []
    size_bytes = 0
    for path in _children_first(tree, key, identities):
        size_bytes += OP_BYTES + len(path) + len(tree.nodes[path])
        if paths and (len(paths) == BATCH_KEYS or size_bytes > limit_bytes):
            break
        paths.append(path)
    return paths


def _children_first(tree: Tree, key: bytes, identities: Identities) -> Iterator[bytes]:
    """Yield the subtree's paths, children before parents. Raises no_auth for a key that the caller may not list."""
    stack: list[tuple[bytes, Iterator[bytes]]] = [(b"", iter((key,)))]
    while stack:
        path = next(stack[-1][1], None)
        if path is None:
            if parent := stack.pop()[0]:
                yield parent
        elif not tree.roles_let_read(path, identities):
            raise errors.no_auth(text_of(path))
        elif path not in tree.children:
            yield path
        elif allowed(tree.acls.get(path), READ, identities):
            stack.append((path, reversed(tree.children[path])))
        else:
            raise errors.no_auth(text_of(path))
