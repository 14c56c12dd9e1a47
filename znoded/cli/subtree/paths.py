"""Functions on the paths of znodes. No I/O."""

import posixpath
import sys
from collections.abc import Iterable

#: The subtree that the server owns.
SYSTEM = "/zookeeper"


def child_path(parent: str, name: str) -> str:
    return f"{parent.rstrip('/')}/{name}"


def parent_path(path: str) -> str:
    """Return the parent's path, or "" for the root."""
    return "" if path == "/" else path.rpartition("/")[0] or "/"


def is_within(path: str, top: str) -> bool:
    """Return whether `path` is `top` or a descendant of it."""
    return f"{path}/".startswith(child_path(top, ""))


def common_root(paths: Iterable[str]) -> str:
    """Return the deepest ancestor of all `paths` that can be written on a command line in this locale."""
    paths = list(paths)
    ends = min(paths, key=tree_order), max(paths, key=tree_order)
    root, encoding = posixpath.commonpath(ends), sys.getfilesystemencoding()
    while root.encode(encoding, "ignore").decode(encoding) != root:
        root = parent_path(root)
    return root


def tree_order(path: str) -> str:
    """Return a sort key that puts each subtree right after its parent."""
    return path.replace("/", "\0")


def with_ancestors(paths: Iterable[str]) -> list[str]:
    """Return the paths and all their ancestors, in depth-first order with parents first."""
    found: set[str] = set()
    for path in paths:
        while path and path not in found:
            found.add(path)
            path = parent_path(path)
    return sorted(found, key=tree_order)
