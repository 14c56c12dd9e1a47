"""A tree's checkpoint tables in memory, and its replicated state in a form that can be compared."""

from __future__ import annotations

from collections.abc import Iterable

from tests.tree.world import EPHEMERAL, Client, TreeHarness, world
from znoded.jute.ops import Perm
from znoded.tree.tables import Changes
from znoded.tree.tree import Tree


class Checkpoint:
    """Tables in memory, written in increments."""

    def __init__(self) -> None:
        self.tables: dict[bytes, dict[bytes, bytes]] = {}

    def write(self, changes: Changes) -> None:
        for name, values in changes.items():
            table = self.tables.setdefault(name, {})
            for key, value in values.items():
                if value is None:
                    table.pop(key, None)
                else:
                    table[key] = value

    def read(self, table: bytes) -> Iterable[tuple[bytes, bytes]]:
        return self.tables.get(table, {}).items()

    def read_stored(self, table: bytes, key: bytes, part: slice) -> bytes | None:
        value = self.tables.get(table, {}).get(key)
        return None if value is None else value[part]

    def load(self) -> Tree:
        tree = Tree()
        tree.history.log.read_stored = self.read_stored
        tree.load(self.read)
        return tree


def state(tree: Tree, oldest: int | None = None) -> dict[str, object]:
    """Everything that is replicated, in a form that can be compared; of the history what is behind `oldest`, or all."""
    if oldest is None:
        oldest = tree.history.oldest
    return {
        "numbers": (tree.zxid, tree.term, tree.cell_secret, tree.options.encode()),
        "members": (tree.membership, tree.config_version),
        "level": (tree.level, tree.level_version),
        "keyspace": (tree.keyspace_bytes, tree.keyspace_limit_bytes, tree.keyspace_default_bytes),
        "memory": (tree.overhead_bytes, tree.voter_memory, tree.memory_limit_bytes),
        "nodes": tree.nodes,
        "children": {path: set(children) for path, children in tree.children.items()},
        "created": tree.created,
        "acls": tree.acls,
        "kinds": tree.kinds,
        "quotas": tree.quotas,
        "kept": tree.kept,
        "sessions": {
            session.id: (
                session.timeout_ms,
                session.password,
                session.attach,
                session.sequence,
                session.ephemerals or set(),
            )
            for session in tree.sessions.values()
        },  # fmt: skip
        "history": tree.history.changes(oldest, tree.zxid, 1_000_000),
        "oldest": oldest,
    }


def use_everything(tree: TreeHarness) -> Client:
    client = tree.session(-0x0500000000000042)
    client.create(b"/a", b"data", acl=world(Perm.READ | Perm.CREATE))
    client.create(b"/a/e", flags=EPHEMERAL)
    client.create_container(b"/c")
    client.create(b"/c/x")
    client.delete(b"/c/x")
    client.create_ttl(b"/t", 1000)
    for path in (b"/q", b"/zookeeper/quota/q"):
        client.create(path)
    client.create(b"/zookeeper/quota/q/zookeeper_limits", b"count=-1,bytes=-1=;countHardLimit=4")
    client.create(b"/zookeeper/quota/q/zookeeper_stats")
    client.set(b"/a", b"refused")
    tree.session(7).close()
    return client


def loaded(changes: dict[bytes, dict[bytes, bytes | None]]) -> Tree:
    tree = Tree()
    tree.load(lambda table: [(key, value) for key, value in changes.get(table, {}).items() if value is not None])
    return tree
