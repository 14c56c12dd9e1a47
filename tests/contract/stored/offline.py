"""Reads a stopped data directory with today's code, in the JSON form in which the fixtures record it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

from tests.contract.stored.servers import text_of
from tests.support.codec import Stat, stat_of
from znoded.member.offline_tree import OfflineTree
from znoded.tree.acl import OPEN_ACL
from znoded.tree.history.authors import decode_author
from znoded.tree.history.block import ChangeKind
from znoded.tree.history.history import Change
from znoded.tree.history.segment import LOOSE_TABLES
from znoded.tree.tree import Tree
from znoded.zab_raft.replica.startup.from_seed import StoredState
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.recovery import read_log

STAT_BYTES = 68
NULL = b"\xff" * 4
#: The HTTP API's names. Its watches leave out a change of the ACL.
EVENTS = {ChangeKind.CREATED: "created", ChangeKind.DATA_CHANGED: "changed", ChangeKind.DELETED: "deleted"}


class Stored(NamedTuple):
    """`content` has the keys of a fixture's report. `tail` counts the log's entries behind the checkpoint."""

    content: dict
    tail: int


def read(path: Path, revisions: list[str]) -> Stored:
    """The content of a directory, with the tree at past `revisions`. Unlike a server, this lets no history expire."""
    with (
        closing(DataDirectory.existing(str(path))) as directory,
        closing(Checkpoint(directory.state_path, loose_tables=LOOSE_TABLES)) as store,
    ):
        machine = OfflineTree()
        tree = machine.tree = Tree(machine.tree.options, read_stored=store.get)
        state = StoredState(store, read_log(directory, store), machine)
        content = {
            "znodes": {path.decode(): _znode(tree, path) for path in tree.nodes},
            "lifetimes": {path.decode(): lifetime for path, lifetime in tree.kinds.items()},
            "session_ids": sorted(tree.sessions),
            "sessions": [[each.id, each.password.hex(), each.timeout_ms] for each in tree.sessions.values()],
            "events": [_event(change) for change in _changes(tree) if change.kind in EVENTS],
            "past": {revision: list(_past(tree, int(revision))) for revision in revisions},
            "authors": dict(_authors(tree)),
        }
        return Stored(content, state.last_index - store.index if store.index else 0)


def _parts(node: bytes) -> tuple[bytes, Stat]:
    return node[len(NULL) : -STAT_BYTES], stat_of(node[-STAT_BYTES:])


def _znode(tree: Tree, path: bytes) -> dict:
    node = tree.nodes[path]
    data, stat = _parts(node)
    acl = [[perms, scheme.decode(), name.decode()] for perms, scheme, name in tree.acls.get(path, OPEN_ACL)]
    return {"value": text_of(None if node.startswith(NULL) else data), "stat": list(stat), "acl": acl}


def _changes(tree: Tree) -> Iterator[Change]:
    after = tree.history.oldest
    while changes := tree.history.changes(after, tree.zxid, 100):
        yield from changes
        after = changes[-1].revision


def _event(change: Change) -> dict:
    data, stat = _parts(change.current or change.previous)
    return {
        "revision": change.revision,
        "event": EVENTS[change.kind],
        "key": change.path.decode(),
        "value": text_of(data if change.current else None),
        "version": stat.version,
        "create_revision": stat.czxid,
        "time_ms": change.time_ms,
    }


def _past(tree: Tree, revision: int) -> Iterator[dict]:
    after = b""
    while after is not None:
        page = tree.history.range_slice(b"/", revision, after, 100, {})
        after = page.resume_after
        for each in page.nodes:
            data, stat = _parts(each.node)
            yield {
                "key": each.path.decode(),
                "value": text_of(data),
                "version": stat.version,
                "create_revision": stat.czxid,
                "mod_revision": stat.mzxid,
                "create_time_ms": stat.ctime,
                "mod_time_ms": stat.mtime,
                "session": hex(stat.owner) if stat.owner else None,
            }


def _authors(tree: Tree) -> Iterator[tuple[str, dict]]:
    for block in tree.history.log.blocks_after(tree.history.oldest):
        for index, revision in enumerate(block.revisions):
            if author := decode_author(block.author(index)):
                session = hex(author.session_id) if author.session_id else None
                fields = {"session": session, "logins": author.logins, "address": author.address}
                if author.ending:
                    fields["reason"] = author.ending.reason.name.lower()
                yield str(revision), {"cause": author.cause.name.lower(), **fields}
