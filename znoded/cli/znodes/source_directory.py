"""Reads a directory of files as a subtree, for `znoded apply`."""

from __future__ import annotations

import os
from pathlib import Path

from znoded.cli.subtree.dump_format import Entry
from znoded.cli.subtree.plan import Refusal
from znoded.cli.znodes.writing import VALUE_BYTES_MOST
from znoded.tree.paths import check_path

GIT = ".git"
#: Links can make a small directory stand for a huge tree.
MAX_ZNODES = 1_000_000
MAX_BYTES = 1 << 30


def read_directory(directory: str) -> dict[str, Entry | None]:
    """Return an entry for each file and None for each directory, by its path below the top. Raises Refusal."""
    top, total_bytes = Path(os.path.realpath(directory)), 0
    found: dict[str, Entry | None] = {}
    waiting: list[tuple[str, Path, tuple[Path, ...]]] = [("", top, ())]
    while waiting:
        path, file, ancestors = waiting.pop()
        shown = directory.rstrip("/") + path
        if path and not check_path(path.encode(errors="surrogatepass")):
            raise Refusal(f"{shown}: the name of a znode must be UTF-8 without control characters and emoji")
        try:
            file = Path(os.path.realpath(file, strict=True))
            if not file.is_relative_to(top) or GIT in file.relative_to(top).parts:
                raise Refusal(f"{shown} is a link out of the directory, or into {GIT}", "replace it with a copy")
            if file in ancestors:
                raise Refusal(f"{shown} is a link to a directory that contains it")
            if file.is_dir():
                found[path] = None
                waiting += [
                    (f"{path}/{each.name}", each, (*ancestors, file)) for each in file.iterdir() if each.name != GIT
                ]
            elif not file.is_file():
                raise Refusal(f"{shown} is neither a file nor a directory")
            elif file.stat().st_size > VALUE_BYTES_MOST:
                raise Refusal(f"{shown} is too large for a znode")
            else:
                found[path] = Entry(path, value := file.read_bytes())
                total_bytes += len(value)
        except OSError as error:
            raise Refusal(f"cannot read {shown}: {error.strerror}") from error
        if len(found) > MAX_ZNODES or total_bytes > MAX_BYTES:
            raise Refusal(f"{directory} has more than {MAX_ZNODES} files or {MAX_BYTES} bytes", "apply its parts")
    return found
