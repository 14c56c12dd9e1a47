"""One client holds many locks and waits for as many. It prints a line after each stage, and waits for one."""

import logging
import os
import select
import sys

from kazoo.client import KazooClient

from tests.recipes.handlers import make_handler, until
from znoded.recipes import FencedElection, FencedLock, FencedReadLock, FencedWriteLock, Standing


def main(name, hosts, root, held, waiting, timeout_s):
    handler, held, waiting = make_handler(name), int(held), int(waiting)
    client = KazooClient(hosts, timeout=float(timeout_s), handler=handler, randomize_hosts=False)
    client.start(60)
    leases, reports, turns, never = [], {}, [], handler.event_object()

    def on_standing(lease, standing):
        reports.setdefault(lease, []).append(standing)
        if lease is leases[0]:
            never.wait()

    def hold(number):
        kind = (FencedLock, FencedReadLock, FencedWriteLock, FencedElection)[number % 4]
        recipe = kind(client, f"{root}/{number}", on_standing=on_standing)
        leases.append(recipe.campaign() if kind is FencedElection else recipe.acquire())

    def wait(number):
        """Half of them are readers of one lock, and the others wait for a lock each."""
        with FencedReadLock(client, f"{root}/0") if number % 2 else FencedLock(client, f"{root}/{number % held}"):
            turns.append(number)

    def is_safe_again():
        return all(reports.get(lease, [None])[-1] in (Standing.SAFE, Standing.LOST) for lease in leases[1:])

    def report(*words):
        print(*words, flush=True)
        until(handler, lambda: select.select([sys.stdin], [], [], 0)[0])
        return sys.stdin.readline().strip()

    for number in range(held):
        handler.spawn(hold, number)
    until(handler, lambda: len(leases) == held)
    for number in range(waiting):
        handler.spawn(wait, number)
    until(handler, lambda: client.exists(f"{root}/0").numChildren >= waiting)
    session = client.client_id
    while report(sum(lease.standing is not Standing.LOST for lease in leases), "held", len(turns), "turns"):
        until(handler, is_safe_again)
        reports.clear()
    assert client.client_id == session
    for lease in leases:
        handler.spawn(lease.release)
    until(handler, lambda: len(turns) == waiting)
    print(len(turns), "turns", flush=True)
    os._exit(0)


if __name__ == "__main__":
    logging.getLogger("kazoo").setLevel(logging.ERROR)
    main(*sys.argv[1:])
