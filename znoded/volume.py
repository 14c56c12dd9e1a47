"""Any directory of a member may be the root of a volume, which is never quite empty."""

from __future__ import annotations

import os

#: What a file system, a file server or Windows puts there. So do names that begin with a dot, such as `.snapshot`.
_OF_THE_VOLUME = frozenset(
    {"lost+found", "#recycle", "#snapshot", "@eaDir", "~snapshot", "$RECYCLE.BIN", "System Volume Information"}
)

#: In a data directory: see `member/start_marker.py`. It is no data, and so hidden like the volume's own files.
CATCHING_UP_FILE = ".catching-up"


def contents_of(path: str) -> set[str]:
    """The names in a directory, without those that belong to its volume. Raises OSError."""
    return {name for name in os.listdir(path) if not name.startswith(".")} - _OF_THE_VOLUME
