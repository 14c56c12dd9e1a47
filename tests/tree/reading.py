"""The read ops of a tree, each returning its error code and its response body."""

from __future__ import annotations

from functools import partial

from znoded.jute.ops import Op
from znoded.tree import reads


def joined(op, tree, path, identities):
    err, body, stat = reads.read(tree, op, path, identities)
    return err, body + stat


get_data, exists = partial(joined, Op.GET_DATA), partial(joined, Op.EXISTS)
get_children, get_children2 = partial(joined, Op.GET_CHILDREN), partial(joined, Op.GET_CHILDREN2)
