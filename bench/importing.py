"""Time and memory of `znoded import` for many znodes of 100 bytes: python -m bench.importing [COUNT...]"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator

from znoded.jute.primitives import encode_buffer
from znoded.migrate.files.exporter import write_export
from znoded.migrate.files.snapshot import write_snapshot
from znoded.migrate.files.state import STORED_STAT

CHILDREN = 1000
COMMAND = "import sys; from znoded.command import main; sys.exit(main())"


def nodes(count: int) -> Iterator[tuple[bytes, bytes]]:
    yield b"/", encode_buffer(b"") + bytes(STORED_STAT.size)
    for number in range(count):
        parent, child = divmod(number, CHILDREN)
        path = b"/parent-%06d" % parent + (b"/node-%04d" % child if child else b"")
        stat = STORED_STAT.pack(number + 1, number + 1, 1, 1, 0, 0 if child else CHILDREN - 1, 0, 0, number + 1)
        yield path, encode_buffer(os.urandom(100)) + stat


def measure(count: int) -> str:
    with tempfile.TemporaryDirectory() as directory:
        write_export(f"{directory}/old", count, write_snapshot(count, {}, {}, nodes(count)))
        arguments = ["import", f"{directory}/old", "--data-dir", f"{directory}/new"]
        began_s = time.monotonic()
        process = subprocess.Popen([sys.executable, "-c", COMMAND, *arguments], stdout=subprocess.DEVNULL)
        _, status, usage = os.wait4(process.pid, 0)
        if status:
            sys.exit("the import failed")
        return f"{count:>10,} znodes: {time.monotonic() - began_s:6.1f} s, {usage.ru_maxrss / 1024:6.0f} MB at most"


if __name__ == "__main__":
    for each in sys.argv[1:] or ("100000", "1000000"):
        print(measure(int(each)), flush=True)
