"""Starts both servers for each part, and prints the table."""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from bench import interfaces
from bench.etcd import EtcdMember, etcd_version
from bench.interfaces import commands, libraries, plain_http
from bench.interfaces.meter import Row, Servers
from bench.server import LOOPBACK, ServerError
from bench.table import table
from bench.znoded import Znoded
from znoded.testing.ports import free_port

PARTS: dict[str, Callable[[Servers, argparse.Namespace], Iterator[Row]]] = {
    "starts": lambda servers, options: commands.start_rows(servers, options.runs),
    "subtrees": lambda servers, options: commands.subtree_rows(servers, options.znodes),
    "http": lambda servers, options: plain_http.rows(servers, options.calls),
    "libraries": lambda servers, options: libraries.rows(servers, options.calls),
}
HEADING = "CPU time, ms", "znoded", "etcd", "ratio", "znoded's server", "etcd's server", "ratio"
#: With fewer, some rows would make no call.
MIN_CALLS = 10
PORTS = 7


@contextmanager
def running_servers(directory: Path | None, first_port: int | None) -> Iterator[Servers]:
    client, admin, api, etcd, peer, *spare = (first_port + at if first_port else free_port() for at in range(PORTS))
    with tempfile.TemporaryDirectory(dir=directory, prefix="run-") as scratch:
        znoded = Znoded(Path(scratch, "znoded"), client, admin)
        znoded.arguments = ["--api", f"{LOOPBACK}:{api}"]
        with znoded, EtcdMember(Path(scratch, "etcd"), 1, etcd, peer, [peer]) as member:
            yield Servers(znoded, api, member, (spare[0], spare[1]))


def cells(row: Row) -> list[str]:
    """Return a row's line of the table. A ratio is znoded's time by etcd's, so below 1 znoded is cheaper."""
    line = [row.name]
    for ours_s, theirs_s in (
        (row.znoded.total_s, row.etcd and row.etcd.total_s),
        (row.znoded.server_s, row.etcd and row.etcd.server_s),
    ):
        line += [
            _figure(1000 * ours_s),
            *((_figure(1000 * theirs_s), _figure(ours_s / theirs_s)) if theirs_s else ("", "")),
        ]
    return line


def _figure(number: float) -> str:
    return f"{number:,.0f}" if number >= 10 else f"{number:.1f}" if number >= 1 else f"{number:.2g}"


def main(arguments: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=interfaces.__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--znodes", type=int, default=20_000, help="size of the subtree (default 20000)")
    parser.add_argument(
        "--calls", type=int, default=1000, help="calls of a get; costlier rows make fewer (default 1000)"
    )
    parser.add_argument("--runs", type=int, default=5, help="runs of each start, for their median (default 5)")
    parser.add_argument("--only", action="append", choices=PARTS, help="measure only this part; repeatable")
    parser.add_argument("--port", type=int, help=f"first port to use, of {PORTS} in a row (default: free ones)")
    parser.add_argument("--directory", type=Path, help="where the servers keep their data meanwhile")
    options = parser.parse_args(arguments)
    if options.calls < MIN_CALLS or min(options.znodes, options.runs) < 1:
        parser.error(f"--calls must be at least {MIN_CALLS}, and --znodes and --runs at least 1")
    lines = []
    try:
        print(f"etcd {etcd_version()}\n", flush=True)
        for part in options.only or PARTS:
            with running_servers(options.directory, options.port) as servers:
                lines += map(cells, PARTS[part](servers, options))
    except ServerError as error:
        sys.exit(str(error))
    print(table([HEADING, *lines]))


if __name__ == "__main__":
    main()
