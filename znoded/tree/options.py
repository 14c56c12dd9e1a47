"""The replicated limits and switches: the parts of the configuration that decide what a command does.

NEW_TERM carries the leader's, so a command does the same at every member, and when the log is replayed under another
configuration. Each is one `_replicated` field of `TreeOptions`. From it follow its value in the configuration, its
stored form, and its rule in the rehearsal of a migration.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, fields, replace
from operator import attrgetter
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias

from znoded.common.feature_level import Level
from znoded.common.login_schemes import SASL, X509
from znoded.jute.primitives import Reader
from znoded.tree.paths import names_bytes, parent_of

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

#: Takes the tree, the path of a new znode and its owner or 0. Gives what a limit would count once it is created.
Usage: TypeAlias = "Callable[[Tree, bytes, int], int]"


class Option(NamedTuple):
    """How a field of `TreeOptions` is replicated. Below its `level` it is not stored, and has its default."""

    #: The attribute of `Config` that has its value.
    key: str
    level: Level
    #: For a limit on creates.
    usage: Usage | None
    #: The cause and remedy of a write that it refuses.
    refusal: str


def _replicated(
    default: int, key: str, level: Level = Level.BASE, *, usage: Usage | None = None, refusal: str = ""
) -> Any:
    return field(default=default, metadata={"option": Option(key, level, usage, refusal)})


def _children_bytes(tree: Tree, path: bytes, owner: int) -> int:
    parent = parent_of(path)
    return tree.children_bytes.get(parent, 0) + names_bytes(parent, (path,))


@dataclass(frozen=True, slots=True)
class TreeOptions:
    """The replicated fields are stored in this order, each a boolean or a long: a new one goes last."""

    ttl_nodes: bool = _replicated(True, "tree.ttl_nodes", refusal="TTL nodes are off: set tree.ttl_nodes")
    enforce_quota: bool = _replicated(True, "tree.enforce_quota")
    reconfig: bool = _replicated(False, "tree.reconfig")
    #: Whether ACLs may have these schemes.
    sasl_ids: bool = _replicated(False, SASL.enabled_by)
    x509_ids: bool = _replicated(False, X509.enabled_by)
    #: Each process' own choice: how much of the history it keeps.
    history_bytes: int = 256 * 1024 * 1024
    history_retention_ms: int = 3_600_000
    #: History that waits for a checkpoint has this much memory, and what the tree does not use of `room_bytes`.
    history_memory_bytes: int = 192 * 1024 * 1024
    room_bytes: int = 0
    #: Its own choice too: the cache of encoded child lists.
    child_lists_bytes: int = 32 * 1024 * 1024
    #: What it proposes as the leader, 0 for none and None for the default. `Tree.keyspace_limit_bytes` is in force.
    keyspace_bytes: int | None = None
    #: The names of a znode's children together.
    children_bytes: int = _replicated(
        32 * 1024 * 1024,
        "limits.children_bytes",
        usage=_children_bytes,
        refusal="the parent has too many children: raise limits.children_bytes",
    )
    acl_entries: int = _replicated(1_000, "limits.acl_entries", refusal="the ACL is too long: raise limits.acl_entries")

    def configured(self, config: object) -> TreeOptions:
        """These options, with the replicated ones from a `Config`."""
        return replace(self, **{name: attrgetter(option.key)(config) for name, option in REPLICATED.items()})

    def encode(self, level: int = Level.BASE) -> bytes:
        """The replicated options that a cluster at this feature level has."""
        names, layout = _stored_at(level)
        return layout.pack(*(getattr(self, name) for name in names))

    def decided(self, encoded: bytes, level: int = Level.BASE) -> TreeOptions:
        """These options, with the replicated ones from `encode`. Raises JuteError."""
        names, layout = _stored_at(level)
        return replace(self, **_DEFAULTS | dict(zip(names, Reader(encoded).unpack(layout), strict=True)))

    def exceeded_by_create(self, tree: Tree, path: bytes, owner: int) -> Iterator[str]:
        """The names of the limits that a new znode would exceed."""
        for name, option in REPLICATED.items():
            if option.usage is not None and option.usage(tree, path, owner) > getattr(self, name):
                yield name


REPLICATED: dict[str, Option] = {each.name: each.metadata["option"] for each in fields(TreeOptions) if each.metadata}
_DEFAULTS = {name: getattr(TreeOptions(), name) for name in REPLICATED}


def _stored_at(level: int) -> tuple[list[str], struct.Struct]:
    names = [name for name, option in REPLICATED.items() if option.level <= max(level, Level.BASE)]
    return names, struct.Struct(">" + "".join("?" if type(_DEFAULTS[name]) is bool else "q" for name in names))
