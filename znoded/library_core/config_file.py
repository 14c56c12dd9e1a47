"""The file in which a CachedConfig keeps its last good value. It is JSON, so reading it runs no code."""

from __future__ import annotations

import base64
import hashlib
import json
import os
import sys
from collections.abc import Mapping
from pathlib import Path

from znoded.common.atomic_file import atomic_file
from znoded.common.platforms import IS_POSIX

FORMAT = 1
#: Four times the largest subtree that is cached.
MAX_FILE_BYTES = 64 << 20


class Saved(dict[str, bytes]):
    """The znodes in a file. For a service, `parent` identifies the znode above it, and so the tree that it was in."""

    parent: str | None = None


def save(file: Path, path: str, znodes: Mapping[str, bytes], parent: str | None = None) -> None:
    """Save `znodes`, the subtree at `path`, to `file`: atomically, durably and for its owner only. Raises OSError."""
    encoded = {name: base64.b64encode(data).decode() for name, data in znodes.items()}
    content = {"format": FORMAT, "path": path, "znodes": encoded, "sha256": _checksum(encoded)}
    if parent is not None:
        content["parent"] = parent
    file.parent.mkdir(0o700, parents=True, exist_ok=True)
    with atomic_file(file) as stream:
        stream.write(json.dumps(content).encode())


def load(file: Path, path: str) -> Saved:
    """Return the znodes saved in `file` for `path`. Raises OSError, or ValueError if the file fails a check."""
    with file.open("rb") as stream:
        if sys.platform != "win32" and IS_POSIX and os.fstat(stream.fileno()).st_uid not in (os.geteuid(), 0):
            raise ValueError("it belongs to another user")
        text = stream.read(MAX_FILE_BYTES)
    try:
        content = json.loads(text)
        is_valid = content["format"] == FORMAT and content["sha256"] == _checksum(content["znodes"])
        saved_path = content["path"]
    except (ValueError, LookupError, TypeError, RecursionError):
        is_valid = False
    if not is_valid:
        raise ValueError("it is corrupt, or not a file of this version of CachedConfig")
    if saved_path != path:
        raise ValueError(f"it was saved for {saved_path}")
    saved = Saved({name: base64.b64decode(data) for name, data in content["znodes"].items()})
    saved.parent = content.get("parent")
    return saved


def _checksum(encoded: Mapping[str, str]) -> str:
    return hashlib.sha256(json.dumps(encoded, sort_keys=True).encode()).hexdigest()
