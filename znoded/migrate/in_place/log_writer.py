"""A program that appends its standard input to a file of bounded size: the log of a member without a supervisor.

It runs as the user of `znoded migrate run`, since the member's may not write in that directory. It imports no part
of znoded, and ends with its input.
"""

import os
import signal
import sys
from contextlib import suppress

#: At this size FILE becomes FILE.1, and the earlier FILE.1 is deleted.
ROTATE_BYTES = 10_000_000
CHUNK_BYTES = 1 << 16


def main(path: str) -> None:
    """What a full disk does not take is lost: the member must never wait for it."""
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # where all processes get it, the member's last lines are to come
    folder, name = os.path.split(path)
    os.chdir(folder)  # an undo renames it
    while chunk := os.read(sys.stdin.fileno(), CHUNK_BYTES):
        with suppress(OSError):
            if os.path.getsize(name) >= ROTATE_BYTES:
                os.replace(name, f"{name}.1")
        flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW
        with suppress(OSError), open(os.open(name, flags, 0o600), "ab") as log:
            log.write(chunk)


if __name__ == "__main__":
    main(sys.argv[1])
