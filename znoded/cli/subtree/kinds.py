"""Refuses writes by which a znode would get another kind than its source. See `Znode.kind`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from kazoo.exceptions import UnimplementedError
from kazoo.security import OPEN_ACL_UNSAFE

from znoded.cli.connection.repeats import read_replies
from znoded.cli.subtree.paths import SYSTEM
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import LiveTree, Znode
from znoded.cli.subtree.write_requests import Encoder
from znoded.cli.subtree.writes import CREATE, Plan, Write


def kind_text(kind: int | None) -> str:
    """Describe a `Znode.kind` for a message."""
    return "a persistent znode" if kind is None else f"a znode with a TTL of {kind} ms" if kind else "a container"


def require_same_kinds(wanted: Mapping[str, int | None], existing: Mapping[str, Znode]) -> None:
    """Raise Refusal if a znode exists with another kind than the `wanted` one. `existing` must show the kinds."""
    for path, kind in wanted.items():
        if (old := existing.get(path)) and old.stat and old.kind != kind:
            reason = f"{path} is {kind_text(old.kind)}, and no write can make it {kind_text(kind)} like its source"
            raise Refusal(reason, "delete it first with `znoded rm`, or leave it out")


def require_no_ephemeral(paths: Iterable[str], existing: Mapping[str, Znode]) -> None:
    """Raise Refusal if one of `paths` exists as an ephemeral: a value written there would go with its session."""
    for path in paths:
        if (old := existing.get(path)) and old.stat and old.stat.ephemeral_owner:
            reason = f"{path} is ephemeral, and cannot be overwritten"
            raise Refusal(reason, "end the session that owns it, or leave the path out")


def require_supported_kinds(tree: LiveTree, plan: Plan) -> None:
    """Raise Refusal if the server cannot create the containers or TTL znodes of `plan`.

    It is asked by a create of /zookeeper, which exists. That is not in a multi, which ZooKeeper 3.4 could not parse.
    """
    connection = tree.connection
    created = (znode for action, znode, _, _, _ in plan.writes if action is CREATE and znode.kind is not None)
    for has_ttl, znode in {bool(each.kind): each for each in created}.items():
        if connection.is_znoded and not has_ttl:
            continue
        probe = Encoder("", ()).requests(Write(CREATE, Znode(SYSTEM, None, b"", OPEN_ACL_UNSAFE, znode.kind)), None)
        if next(read_replies(connection, tree.client, probe))[0] == UnimplementedError.code:
            needed = "ZooKeeper 3.5 with zookeeper.extendedTypesEnabled" if has_ttl else "ZooKeeper 3.5"
            key = "ttl_ms" if has_ttl else "container"
            raise Refusal(
                f"{znode.path} is {kind_text(znode.kind)}, which this server cannot create",
                f"that needs {'tree.ttl_nodes' if connection.is_znoded else needed}; "
                f'a dump without its "{key}" keys gives persistent znodes',
            )
