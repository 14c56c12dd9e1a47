"""The tree's limits and switches. Those that affect the result of a command are replicated.

A new leader logs its values, so a command has the same result at every member, and when the log is replayed under
another configuration. Each such option is one `_replicated` field of `TreeOptions`. That field defines its
configuration key, its stored form, and how a migration checks ZooKeeper's writes against it.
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

#: (tree, path of a new znode, its owner or 0) -> the usage to compare with a limit, including the new znode.
Usage: TypeAlias = "Callable[[Tree, bytes, int], int]"


class Option(NamedTuple):
    """Describes a tree option that the leader replicates. It keeps its default until the cluster reaches `level`."""

    #: The attribute of `Config` that holds the option's value.
    key: str
    level: Level
    #: For a limit on creates, the function that computes the usage.
    usage: Usage | None
    #: The message, with cause and remedy, for a write that the option refuses.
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
    """The tree's settings. Checkpoints store the `_replicated` ones in order, as bool or long: add new ones last."""

    ttl_nodes: bool = _replicated(True, "tree.ttl_nodes", refusal="TTL nodes are off: set tree.ttl_nodes")
    enforce_quota: bool = _replicated(True, "tree.enforce_quota")
    reconfig: bool = _replicated(False, "tree.reconfig")
    #: Whether ACLs may have these schemes.
    sasl_ids: bool = _replicated(False, SASL.enabled_by)
    x509_ids: bool = _replicated(False, X509.enabled_by)
    #: Not replicated: how much history this process keeps.
    history_bytes: int = 256 * 1024 * 1024
    history_retention_ms: int = 7 * 24 * 3_600_000
    #: The memory for history that awaits a checkpoint. It may also use the free part of the tree's `capacity_bytes`.
    history_memory_bytes: int = 192 * 1024 * 1024
    capacity_bytes: int = 0
    #: Not replicated: the size of the cache of encoded child lists.
    child_lists_bytes: int = 32 * 1024 * 1024
    #: The limit to propose as leader: 0 for none, None for the default. `Tree.keyspace_limit_bytes` is in force.
    keyspace_bytes: int | None = None
    #: The limit on the total length of the names of one znode's children.
    children_bytes: int = _replicated(
        32 * 1024 * 1024,
        "limits.children_bytes",
        usage=_children_bytes,
        refusal="the parent has too many children: raise limits.children_bytes",
    )
    acl_entries: int = _replicated(1_000, "limits.acl_entries", refusal="the ACL is too long: raise limits.acl_entries")

    def configured(self, config: object) -> TreeOptions:
        """Return a copy in which the options that all members must share have their values from a `Config`."""
        return replace(self, **{name: attrgetter(option.key)(config) for name, option in REPLICATED.items()})

    def encode(self, level: int = Level.BASE) -> bytes:
        """Encode the replicated options that exist at this feature level."""
        names, layout = _stored_at(level)
        return layout.pack(*(getattr(self, name) for name in names))

    def with_encoded(self, encoded: bytes, level: int = Level.BASE) -> TreeOptions:
        """Return a copy with the options that all members share read from `encode(level)`. Raises JuteError."""
        names, layout = _stored_at(level)
        return replace(self, **_DEFAULTS | dict(zip(names, Reader(encoded).unpack(layout), strict=True)))

    def exceeded_by_create(self, tree: Tree, path: bytes, owner: int) -> Iterator[str]:
        """Yield the names of the limits that a new znode would exceed. `owner` is its session if ephemeral, or 0."""
        for name, option in REPLICATED.items():
            if option.usage is not None and option.usage(tree, path, owner) > getattr(self, name):
                yield name


REPLICATED: dict[str, Option] = {each.name: each.metadata["option"] for each in fields(TreeOptions) if each.metadata}
_DEFAULTS = {name: getattr(TreeOptions(), name) for name in REPLICATED}


def _stored_at(level: int) -> tuple[list[str], struct.Struct]:
    names = [name for name, option in REPLICATED.items() if option.level <= max(level, Level.BASE)]
    return names, struct.Struct(">" + "".join("?" if type(_DEFAULTS[name]) is bool else "q" for name in names))
