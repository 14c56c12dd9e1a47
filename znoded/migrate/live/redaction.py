"""Takes the paths that a caller may not find out of a status or a verdict. No I/O.

One verification serves all its callers, and some texts come from other members or from the log. So paths are found in
the finished texts, by the quoting that `errors.shown` gives them.
"""

from __future__ import annotations

import ast
import re
from contextlib import suppress
from typing import Any

from znoded.access.viewer import Viewer
from znoded.tree.acl import SUPER
from znoded.tree.paths import parent_of
from znoded.tree.tree import Tree

HIDDEN = "<hidden path>"
#: A path is in double quotes only if it has a single one.
_SHOWN_PATH = re.compile(r"""'/(?:[^'\\]|\\.)*'?|"/[^"']*'[^"]*"?""")


def without_hidden_paths(answer: Any, tree: Tree, viewer: Viewer | None) -> Any:
    """`answer` is for JSON. `viewer` is None for a caller whom the client ports would not serve."""
    if viewer and SUPER in viewer.identities:
        return answer
    if isinstance(answer, dict):
        return {key: without_hidden_paths(value, tree, viewer) for key, value in answer.items()}
    if isinstance(answer, list | tuple):
        return [without_hidden_paths(each, tree, viewer) for each in answer]
    if isinstance(answer, str):
        return _SHOWN_PATH.sub(lambda found: found[0] if _may_find(found[0], tree, viewer) else HIDDEN, answer)
    return answer


def _may_find(quoted: str, tree: Tree, viewer: Viewer | None) -> bool:
    """Without its parent, nothing tells who could list a znode."""
    with suppress(SyntaxError, ValueError):  # the text was cut short
        path = ast.literal_eval(quoted).encode()
        return viewer is not None and parent_of(path) in tree.nodes and viewer.may_find(tree, path)
    return False
