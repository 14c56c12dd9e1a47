"""A copy of a tree that another thread may read while the reactor goes on."""

from __future__ import annotations

from copy import copy

from znoded.tree.tree import Tree


def copy_of(tree: Tree) -> Tree:
    """Each table is copied in one call of C code. The sets of children and the sessions' fields are not copied."""
    copied = copy(tree)
    copied.nodes, copied.acls, copied.kinds = dict(tree.nodes), dict(tree.acls), dict(tree.kinds)
    copied.created, copied.children_bytes = dict(tree.created), dict(tree.children_bytes)
    copied.sessions, copied.kept, copied.quotas = dict(tree.sessions), dict(tree.kept), dict(tree.quotas)
    return copied
