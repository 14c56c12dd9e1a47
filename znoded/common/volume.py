"""Lists a member's directories. Any of them may be a mount point, so entries such as `lost+found` are ignored."""

from __future__ import annotations

import os
from collections.abc import Iterable

#: Entries that a file system, a file server or Windows creates. Dot files, such as `.snapshot`, are ignored too.
_SYSTEM_ENTRIES = frozenset(
    {"lost+found", "#recycle", "#snapshot", "@eaDir", "~snapshot", "$RECYCLE.BIN", "System Volume Information"}
)

#: Marks the data directory of a member that is catching up (`member/monitors.py`). The dot hides it from `contents_of`.
CATCHING_UP_FILE = ".catching-up"
#: A marker file that keeps the log in the data directory, because `log.dir` would not outlive the container. `log.dir`
#: is then read only for an import.
KEEP_LOG_FILE = ".keep-log-here"


def contents_of(path: str) -> set[str]:
    """List a directory, without dot files and system entries such as `lost+found`. Raises OSError."""
    return {name for name in os.listdir(path) if not name.startswith(".")} - _SYSTEM_ENTRIES


def paths_in(path: str, folders: Iterable[str]) -> list[str]:
    """List the given subfolders of `path`, as paths relative to it. Missing folders are skipped. Raises OSError."""
    present = [folder for folder in folders if os.path.isdir(os.path.join(path, folder))]
    return [os.path.join(each, name) for each in present for name in sorted(contents_of(os.path.join(path, each)))]
