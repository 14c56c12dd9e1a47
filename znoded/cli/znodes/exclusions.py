"""Matches paths against the patterns of `--exclude`, which are a subset of those of a .gitignore. No I/O."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterable

from znoded.cli.subtree.refusal import Refusal

#: An escaped character, or a set such as [a-z] or [!0-9]. `pathspec` and git read other sets differently.
_ESCAPE_OR_SET = re.compile(r"\\[^\w/]|(?!\[:[^]]*:\])\[[!^]?+(?:(?!--|&&|~~|\|\|)[^][\\/])+\]")
#: What is refused outside of escapes and sets, and the advice. Taken literally, it would protect less than was meant.
_UNSUPPORTED = {
    r"[][]": r"write a set as [0-9], [a-zA-Z_] or [!a], and a literal bracket as \[ or \]",
    r"[{}|]|[?*+@!]\(": "give one --exclude for each alternative, or put a backslash before a literal { } | or (",
    r"\A[!^]": "there is no negation or regular expression; put a backslash before a literal ! or ^",
    r"\\": "separate names with /, and write a literal backslash twice",
    r"[^/]\*\*|\*\*[^/]": "write ** between slashes for any number of levels, and * within a name",
    r"(\A|/)\.\.(/|\Z)": "write the path below PATH, without ..",
    r"\A | \Z|[\0-\x1f\x7f]": "give one pattern for each --exclude; ? matches a literal space or control character",
}


class Exclusions:
    """The `--exclude` patterns of one `apply` or `dump`, matched against znode paths below `root`."""

    def __init__(self, root: str, globs: Iterable[str], directory: str = "") -> None:
        """Compile the globs, which may begin with `root` or with the source `directory`. Raises Refusal."""
        self._matchers = {glob: _matcher(root, glob, directory) for glob in globs}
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
        raise Refusal(f"--exclude '{glob}' names no znode", "write * to exclude all that is below PATH")
    file, prefix = posixpath.normpath(glob), f"{posixpath.normpath(directory)}/"
    in_source = file.removeprefix(prefix) if file.startswith(prefix) else ""
    if advice := _advice_if_unsupported(in_source or glob):
        raise Refusal(f"--exclude '{glob}' is not a supported pattern", advice)
    top = re.sub(r"[][*?\\]", r"\\\g<0>", root)
    paths = [f"{top}/{in_source}"] if in_source else []
    if not _advice_if_unsupported(glob):  # the name of the source may have any characters
        paths.append(f"{top}/{glob}" if "/" in glob.rstrip("/") or glob.startswith("/") else f"{top}/**/{glob}")
        paths += [glob] if glob.startswith("/") else []
    try:
        return PathSpec.from_lines("gitignore", map(_as_directory, paths)).match_file
    except re.error as error:
        raise Refusal(f"--exclude '{glob}' is not a valid pattern", "write a range in order, as [a-z]") from error


def _advice_if_unsupported(glob: str) -> str | None:
    rest = _ESCAPE_OR_SET.sub("x", glob)
    return next((advice for syntax, advice in _UNSUPPORTED.items() if re.search(syntax, rest)), None)


def _as_directory(pattern: str) -> str:
    names = [name for name in pattern.split("/") if name not in ("", ".")]
    if names[-1:] == ["**"]:  # what is below a znode, without that znode
        names[-1] = "*"
    return "/".join(["", *names, "**"])
