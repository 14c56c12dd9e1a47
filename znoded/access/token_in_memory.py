"""Hands the operator token from a server that has lost its data directory to a command on the same machine.

The server keeps the token in a memory file that is named after the directory. Linux shows that file in /proc, but only
to the server's user and to root, who could also read the token's file. Nothing is written to a disk.
"""

from __future__ import annotations

import glob
import hashlib
import os
import sys
from contextlib import suppress

MAX_BYTES = 1024


def publish(data_dir: str, token: bytes) -> int | None:
    """Offer `token` for the resolved path `data_dir`, until the returned descriptor is closed. None if unsupported."""
    if sys.platform == "linux":
        with suppress(AttributeError, OSError):  # a Python built against an old glibc lacks the call
            descriptor = os.memfd_create(_name(data_dir))
            os.fchmod(descriptor, 0o600)
            os.write(descriptor, token)
            return descriptor
    return None


def find(data_dir: str) -> bytes:
    """Return the token that the running server of `data_dir` offers, or b""."""
    target = f"/memfd:{_name(os.path.realpath(data_dir))} (deleted)"
    for path in glob.iglob("/proc/[0-9]*/fd/*"):
        with suppress(OSError):
            if os.readlink(path) == target and os.path.isfile(path):
                with open(path, "rb") as file:
                    return file.read(MAX_BYTES)
    return b""


def _name(data_dir: str) -> str:
    return "znoded-operator-token-" + hashlib.sha256(os.fsencode(data_dir)).hexdigest()
