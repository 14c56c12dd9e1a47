"""Any directory of a member may be the root of a volume, which is never quite empty."""

from __future__ import annotations

import os
from collections.abc import Iterable

#: What a file system, a file server or Windows puts there. So do names that begin with a dot, such as `.snapshot`.
_OF_THE_VOLUME = frozenset(
    {"lost+found", "#recycle", "#snapshot", "@eaDir", "~snapshot", "$RECYCLE.BIN", "System Volume Information"}
)

#: In a data directory: see `member/monitors.py`. It is no data, and so hidden like the volume's own files.
CATCHING_UP_FILE = ".catching-up"
#: In a data directory: the log goes there too. `log.dir` would not outlive the container, and is only imported from.
KEEP_LOG_FILE = ".keep-log-here"


def contents_of(path: str) -> set[str]:
    """The names in a directory, without those that belong to its volume. Raises OSError."""
    return {name for name in os.listdir(path) if not name.startswith(".")} - _OF_THE_VOLUME


def paths_in(path: str, folders: Iterable[str]) -> list[str]:
    """The contents of those of the folders that exist, as paths from `path`. Raises OSError."""
    present = [folder for folder in folders if os.path.isdir(os.path.join(path, folder))]
    return [os.path.join(each, name) for each in present for name in sorted(contents_of(os.path.join(path, each)))]
