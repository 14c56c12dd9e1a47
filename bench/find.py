"""Times `znoded find` against a plain Kazoo walk.

    python -m bench.find [--znodes 100000] [--hosts HOSTS]

It builds a tree with ten children under each parent and values of 100 bytes, on a server of its own or below a new
znode at `--hosts`. The command's time includes its start.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import time
from contextlib import ExitStack

from kazoo.client import KazooClient

from znoded.testing import Server


def build(client: KazooClient, count: int) -> str:
    """Create the tree, and return its path."""
    paths = [client.create("/bench-find-", sequence=True)]
    for number in range(count - 1):
        paths.append(f"{paths[number // 10]}/n{number % 10}")
    for start in range(1, count, 1000):
        with client.transaction() as transaction:
            for path in paths[start : start + 1000]:
                transaction.create(path, b"v" * 100)
    return paths[0]


def walk(client: KazooClient, path: str, with_values: bool) -> int:
    """Count a subtree with one request at a time. With the Stat at hand, it does not list a leaf."""
    if with_values and not client.get(path)[1].numChildren:
        return 1
    return 1 + sum(walk(client, f"{path}/{name}", with_values) for name in client.get_children(path))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--znodes", type=int, default=100_000)
    parser.add_argument("--hosts")
    options = parser.parse_args()
    with ExitStack() as stack:
        hosts = options.hosts or stack.enter_context(Server()).hosts
        client = KazooClient(hosts)
        client.start()
        stack.callback(client.stop)
        root = build(client, options.znodes)
        for test in ["--name", "*"], ["--value", "v*"]:
            start_s = time.monotonic()
            walked = walk(client, root, "--value" in test)
            walk_s = time.monotonic() - start_s
            found = subprocess.check_output([sys.executable, "-m", "znoded", "find", root, *test, "--hosts", hosts])
            find_s = time.monotonic() - start_s - walk_s
            assert walked == found.count(b"\n") == options.znodes
            print(f"{test[0]}: walk {walk_s:.1f} s, find {find_s:.1f} s, {walk_s / find_s:.1f} times as fast")


if __name__ == "__main__":
    main()
