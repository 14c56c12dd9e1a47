"""Matches paths against the patterns of `apply --exclude`, which are written as in a .gitignore. No I/O."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterable

from znoded.cli.subtree.refusal import Refusal


class Exclusions:
    """The `--exclude` patterns of one `apply`, matched against znode paths below `root`."""

    def __init__(self, root: str, globs: Iterable[str], directory: str = "") -> None:
        """Compile the globs, which may begin with `root` or with the source `directory`. Raises Refusal."""
        self._matchers = {glob: _matcher(root, glob, directory) for glob in globs if glob}
        self._matched: set[str] = set()

    @property
    def unmatched(self) -> list[str]:
        """The patterns that have not matched any path yet."""
        return [glob for glob in self._matchers if glob not in self._matched]

    def covers(self, path: str) -> bool:
        """Return whether a pattern matches the path or one of its ancestors."""
        return self._match(self._matchers, path)

    def covers_children(self, path: str) -> bool:
        """Return whether every possible child of `path` is excluded, as by the pattern `locks` or `locks/*`."""
        for_any_name = (glob for glob in self._matchers if not posixpath.basename(posixpath.normpath(glob)).strip("*"))
        return self._match(for_any_name, posixpath.join(path or "/", "any")) | self.covers(path)

    def _match(self, globs: Iterable[str], path: str) -> bool:
        matching = [glob for glob in globs if self._matchers[glob](f"{path.rstrip('/')}/")]
        self._matched.update(matching)
        return bool(matching)


def _matcher(root: str, glob: str, directory: str) -> Callable[[str], bool]:
    """Return a test for absolute paths with a final slash: every znode is a directory to `pathspec`."""
    from pathspec import PathSpec  # slow to import, and needed only with --exclude

    if not set(glob.split("/")) - {"", "."}:
        raise Refusal(f"--exclude {glob} names no znode", "write * to exclude all that is below PATH")
    top = re.sub(r"[][*?\\]", r"\\\g<0>", root)
    paths = [f"{top}/{glob}" if "/" in glob.rstrip("/") or glob.startswith("/") else f"{top}/**/{glob}"]
    if glob.startswith("/"):
        paths.append(glob)
    if (file := posixpath.normpath(glob)).startswith(prefix := f"{posixpath.normpath(directory)}/"):
        paths.append(f"{top}/{file.removeprefix(prefix)}")
    try:
        return PathSpec.from_lines("gitignore", map(_as_directory, paths)).match_file
    except (ValueError, re.error) as error:
        advice = "write a range in order, as [a-z], and a literal [ or backslash with a backslash before it"
        raise Refusal(f"--exclude {glob} is not a valid pattern", advice) from error


def _as_directory(pattern: str) -> str:
    names = [name for name in pattern.split("/") if name not in ("", ".")]
    if names[-1:] == ["**"]:  # what is below a znode, without that znode
        names[-1] = "*"
    return "/".join(["", *names, "**"])
