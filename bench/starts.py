"""What a start costs as the tree grows: the time until a server serves, and its peak memory.

    python -m bench.starts

The server is killed as soon as it has all znodes, so its first start replays a log. The second follows an orderly stop.
Peak memory is resident memory, with the mapped pages of the checkpoint. The figures for one znode leave out what a
start with a single znode costs.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from bench.driver import CACHE, DriverError, load
from bench.memory import MEGABYTE, VALUE_BYTES, restart_s
from bench.run import say
from bench.server import ServerError, cpu_seconds
from bench.table import table
from bench.znoded import Znoded

AFTER = ("kill -9", "stop")


class Start(NamedTuple):
    seconds: float
    cpu_s: float
    peak_bytes: int
    anonymous_bytes: int


def measure(znodes: int, options: argparse.Namespace) -> Iterator[Start]:
    """One for each of `AFTER`."""
    say(f"{znodes} znodes of {options.size} bytes")
    with tempfile.TemporaryDirectory(dir=options.directory, prefix="run-") as scratch:
        server = Znoded(Path(scratch), options.port, options.port + 1)
        try:
            server.start()
            load(server.port, "fill", keys=znodes, connections=8, depth=64, size=options.size)
            for end in server.kill, server.stop:
                seconds = restart_s(server, end)
                yield Start(seconds, cpu_seconds(server.pid), server.memory_bytes("VmHWM"), server.anonymous_bytes())
        finally:
            server.kill()


def rows(options: argparse.Namespace) -> Iterator[list[str]]:
    yield ["after", "znodes", "s", "CPU s", "peak MB", "RssAnon MB", "us a znode", "CPU us a znode", "peak B a znode"]
    bases = list(measure(1, options))
    for znodes in options.znodes:
        for after, base, start in zip(AFTER, bases, measure(znodes, options), strict=True):
            seconds, cpu_s, peak_bytes, _ = ((own - other) / znodes for own, other in zip(start, base, strict=True))
            yield [
                after, f"{znodes:,}", f"{start.seconds:.2f}", f"{start.cpu_s:.2f}",
                f"{start.peak_bytes / MEGABYTE:,.0f}", f"{start.anonymous_bytes / MEGABYTE:,.0f}",
                f"{seconds * 1e6:.1f}", f"{cpu_s * 1e6:.1f}", f"{peak_bytes:,.0f}",
            ]  # fmt: skip


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.starts", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--znodes", type=int, nargs="+", default=[100_000, 1_000_000], help="sizes of trees (default 100000 1000000)")
    add("--size", type=int, default=VALUE_BYTES, help=f"bytes of a value (default {VALUE_BYTES})")
    add("--port", type=int, default=21890, help="first of two ports to use (default 21890)")
    add("--directory", type=Path, default=CACHE, help="where the server keeps its data meanwhile")
    options = parser.parse_args(arguments)
    options.directory.mkdir(parents=True, exist_ok=True)
    try:
        print(table(list(rows(options))))
    except (DriverError, ServerError) as error:
        say(str(error))
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
