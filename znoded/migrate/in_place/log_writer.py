"""A program that appends its standard input to a rotating file: the log of a member that has no supervisor.

It runs as the user of `znoded migrate run`, because the member's user cannot write to that directory. It imports
nothing from znoded, and exits at the end of its input.
"""

import os
import signal
import sys
from contextlib import suppress

#: At this size FILE becomes FILE.1, and the earlier FILE.1 is deleted.
ROTATE_BYTES = 10_000_000
CHUNK_BYTES = 1 << 16


def main(path: str) -> None:
    """Append standard input to the file at `path`. Drop output if the disk is full, so that the member never blocks."""
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # if all processes get SIGTERM, stay for the member's last lines
    folder, name = os.path.split(path)
    os.chdir(folder)  # an undo renames the folder
    while chunk := os.read(sys.stdin.fileno(), CHUNK_BYTES):
        with suppress(OSError):
            if os.path.getsize(name) >= ROTATE_BYTES:
                os.replace(name, f"{name}.1")
        flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW
        with suppress(OSError), open(os.open(name, flags, 0o600), "ab") as log:
            log.write(chunk)


if __name__ == "__main__":
    main(sys.argv[1])
