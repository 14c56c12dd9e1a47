"""A set of paths that finds the ancestors of a path in time linear in its length.

Looking up each ancestor in a dict would copy and hash it, which is quadratic. This is a radix tree of path components:
it has at most two nodes for each path, however deep that is.
"""

from __future__ import annotations

from collections.abc import Iterable


class _Node:
    """A radix tree node. `label` is the edge from its parent: one or more path components, each ending in a slash."""

    __slots__ = ("children", "label", "path")

    def __init__(self, label: bytes, path: bytes | None = None, children: dict[bytes, _Node] | None = None) -> None:
        self.label = label
        #: The path stored here, or None if the node is only a branch point.
        self.path = path
        #: The child nodes, by the first component of their labels.
        self.children = children


class PathIndex:
    """A set of paths with fast lookup of a path's ancestors. Paths without a leading slash are ignored."""

    def __init__(self, paths: Iterable[bytes] = ()) -> None:
        self._root = _Node(b"/")
        for path in paths:
            self.add(path)

    def at_or_above(self, path: bytes) -> list[bytes]:
        """Return the paths in the set that equal the absolute `path` or are its ancestors, from the root down."""
        node, key, offset = self._root, path + b"/", 1
        found = [] if node.path is None else [node.path]
        while node.children:  # `_descend` inlined without its list, since this may run for every write
            child = node.children.get(key[offset : key.find(b"/", offset)])
            if child is None or not key.startswith(child.label, offset):
                break
            node = child
            offset += len(child.label)
            if child.path is not None:
                found.append(child.path)
        return found

    def add(self, path: bytes) -> None:
        if not path.startswith(b"/"):
            return
        nodes, rest = self._descend(path)
        node = nodes[-1]
        if not rest:
            node.path = path
            return
        children = node.children = node.children or {}
        other = children.get(_first_component(rest))
        if other is None:
            children[_first_component(rest)] = _Node(rest, path)
            return
        shared = 0
        while (end := rest.find(b"/", shared) + 1) and other.label.startswith(rest[shared:end], shared):
            shared = end
        other.label = other.label[shared:]
        children[_first_component(rest)] = _Node(rest[:shared], None, {_first_component(other.label): other})
        self.add(path)

    def discard(self, path: bytes) -> None:
        nodes, _ = self._descend(path)
        node = nodes.pop()
        if node.path != path:
            return
        node.path = None
        if nodes and not node.children:
            parent = nodes.pop()
            assert parent.children is not None
            del parent.children[_first_component(node.label)]
            node = parent
        if nodes and node.path is None and node.children and len(node.children) == 1:
            _, child = node.children.popitem()
            node.label, node.path, node.children = node.label + child.label, child.path, child.children

    def _descend(self, path: bytes) -> tuple[list[_Node], bytes]:
        """Walk from the root towards `path`. Return the nodes visited and the unmatched rest of the path."""
        nodes, key, offset = [self._root], path if path == b"/" else path + b"/", 1
        while children := nodes[-1].children:
            child = children.get(key[offset : key.find(b"/", offset)])
            if child is None or not key.startswith(child.label, offset):
                break
            nodes.append(child)
            offset += len(child.label)
        return nodes, key[offset:]


def _first_component(label: bytes) -> bytes:
    return label[: label.index(b"/")]
