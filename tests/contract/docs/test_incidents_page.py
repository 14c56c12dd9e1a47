"""The story of docs/operate/incidents.md, on three members."""

import os
import re
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from kazoo.security import OPEN_ACL_UNSAFE, make_acl, make_digest_acl

from tests.cli.running import Znoded, connected
from tests.contract.docs.shell_blocks import ShellBlocks, profile_of
from tests.support.cluster_processes import CellProcesses
from tests.support.waiting import wait_until

pytestmark = pytest.mark.tier("servers")


FACTS = ["session", "ended", "cause", "logins", "address", "server", "timeout", "held"]
GROUPS, ORDERS = 100, 99
OWNER = make_digest_acl("cleanup", "secret", all=True)
ACLS = [OPEN_ACL_UNSAFE, [OWNER], [OWNER, make_acl("world", "anyone", read=True)]]


def in_transactions(client, groups, add):
    for group in groups:
        transaction = client.transaction()
        for each in group:
            add(transaction, each)
        assert not any(isinstance(result, Exception) for result in transaction.commit())


@contextmanager
def flooding(client, path):
    is_over = threading.Event()

    def flood():
        while not is_over.is_set():
            for request in [client.set_async(path, b"running") for _ in range(20)]:
                request.get(60)

    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(flood)
        try:
            yield
        finally:
            is_over.set()
        done.result()


def test_a_flood_and_a_mass_deletion_are_traced_and_undone_through_a_failover(tmp_path):
    groups = [
        [f"/app/orders/{group}", *(f"/app/orders/{group}/order-{number}" for number in range(ORDERS))]
        for group in range(GROUPS)
    ]
    with CellProcesses(tmp_path, lambda _number: "") as cell:
        ours, theirs = cell[0], cell[1]
        page, znoded = ShellBlocks("operate/incidents.md"), Znoded(cell.addresses, ours.admin_port)
        profile, operator = profile_of(ours, cell.addresses), ("--data-dir", ours.data_dir)

        with connected(theirs.address) as worker:
            worker.add_auth("digest", "worker:secret")
            worker.Lock("/app/lock", "worker-1").acquire()
            holder = f"{worker.client_id[0]:#x}"
        (row,) = (line.split("\t") for line in page.run("znoded locks", {}, profile).splitlines())
        assert (row[2:6], row[-1]) == (
            ["worker-1", "digest:worker", "127.0.0.1", holder],
            "session: closed by its client",
        )
        story = page.run("znoded sessions", {"0x2a2c1d3b51f0000": holder}, profile)
        assert [line.split()[0] for line in story.splitlines()] == FACTS
        assert story.endswith(f"held        /app/lock, with token {row[1]}\n")

        with connected(theirs.address) as job:
            job.add_auth("digest", "cleanup:secret")
            job.create("/app/status", makepath=True)
            job.create("/app/orders", b"all orders")
            in_transactions(job, groups, lambda to, path: to.create(path, path.encode(), ACLS[len(path) % 3]))
            before = znoded.json("dump", "/app/orders", "--at", "now", *operator)
            assert len(before["znodes"]) == 10_001
            assert page.run("znoded du", {}, profile).startswith("10001\t")
            with flooding(job, "/app/status"):
                in_transactions(job, map(reversed, groups), lambda to, path: to.delete(path))
                job.delete("/app/orders")
                top = page.run("znoded top", {}, profile)
            session = f"{job.client_id[0]:#x}"
        assert re.search(r"^path\t.*", top, re.M)[0].endswith("\t/app/status")
        assert f"\t{session}\tdigest:cleanup\t127.0.0.1:" in re.search(r"^client\t.*", top, re.M)[0]

        line = page.run("znoded history", {}, profile)
        pattern = r"\d+\t\S+\tdeleted\t/app/orders\t-\t10001 znodes, all there at revision (\d+)\t(.*)\n"
        revision, author = re.fullmatch(pattern, line).groups()
        assert author == f"digest:cleanup 127.0.0.1 {session}"

        if cell.leader() is ours:
            znoded.ok("transfer-leader", *operator)
        leader = cell.leader()
        with connected(ours.address) as watcher:
            watcher.exists("/app/orders", lambda _event: os.kill(leader.pid, signal.SIGKILL))
            reverted = page.run("znoded revert", {"--to 123": f"--to {revision} --yes"}, profile)
        assert f"/app/orders is back at revision {revision}" in reverted
        wait_until(lambda: znoded("status").out.startswith("degraded"))
        assert znoded.json("dump", "/app/orders", "--at", "now", *operator) == before
        assert not page.not_run
