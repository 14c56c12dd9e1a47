"""Creates a znode together with its missing ancestors."""

from __future__ import annotations

from kazoo.exceptions import NodeExistsError

from znoded.cli.subtree.parent_acl import caller_of, inherited_acl, surroundings
from znoded.cli.subtree.tree_reader import LiveTree, Znode
from znoded.cli.subtree.writer import Writer
from znoded.cli.subtree.writes import Action, Plan, Write
from znoded.common.acl_rule import Use


def create_path(tree: LiveTree, full_path: str, value: bytes | None = b"", use: Use = Use.VALUE) -> bool:
    """Create a znode and its missing ancestors, with the ACL above them. Return whether the znode is new.

    `full_path` includes the chroot. Raises Refusal if no ACL is right for them.
    """
    missing, above = surroundings(tree, full_path)
    if not missing:
        return False
    acl = inherited_acl(missing[0], above, caller_of(tree), use=use)
    with tree.without_chroot() as whole:
        znodes = (Znode(path, None, value if path == full_path else b"", acl) for path in missing)
        writer = Writer(whole, Plan(tuple(Write(Action.CREATE, znode, (NodeExistsError,)) for znode in znodes)))
        writer.run("creating")
    return full_path in writer.changed
