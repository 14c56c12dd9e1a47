"""`znoded locks --history`. tests/admin/test_lock_history.py checks the rows against a model."""

import asyncio
import threading
import time
from functools import partial
from itertools import pairwise

import pytest

from tests.admin.harness import SUPER
from tests.cli.running import Znoded, connected
from tests.cli.scene import ANN, acl
from tests.support.server_process import ServerProcess, free_port
from znoded.client.asyncio_io import asyncio_client
from znoded.recipes import FencedLock, FencedReadLock

OPERATOR = "--auth", f"digest:{SUPER}"


def contend(client, name, lock="/l", **options):
    return client.create(f"{lock}/x__lock__", name.encode(), ephemeral=True, sequence=True, makepath=True, **options)


def rows(scene, *arguments):
    return [line.split("\t") for line in scene.znoded.ok("locks", "--history", *arguments).splitlines()]


def owners(scene, *arguments):
    return [row[2] for row in rows(scene, *arguments)]


def test_each_holder_has_a_row_that_says_how_it_ended(scene):
    with connected(scene.hosts, auth_data=[("digest", "ann:pw")]) as ann:
        session = f"{ann.client_id[0]:#x}"
        paths = [contend(ann, name) for name in ("released", "gave up", "deleted", "closed", "never")]
        token = ann.exists(paths[0]).czxid
        contend(scene.client, "present\x1b")
        for client, path in (ann, paths[1]), (ann, paths[0]), (scene.client, paths[2]):
            scene.clock.sleep(60)
            client.delete(path)
        scene.clock.sleep(60)
    at, present, *past = "2026-03-01T13:0{}:00Z".format, *rows(scene, "/l", *OPERATOR)
    assert (present[2], *present[6:]) == ("present\\x1b", at(4), "-", "still holds")
    assert [row[:6] for row in past] == [
        ["/l", str(token + offset), name, "digest:ann", "127.0.0.1", session]
        for offset, name in ((3, "closed"), (2, "deleted"), (0, "released"))
    ]
    assert [row[6:8] for row in past] == [[at(3), at(4)], [at(2), at(3)], [at(0), at(2)]]
    assert (past[0][8], past[2][8]) == ("session: closed by its client", "released")
    assert past[1][8].startswith("deleted by ")
    assert past[1][8].endswith(f"127.0.0.1 {scene.client.client_id[0]:#x}")
    public = rows(scene, "/l")[2]
    assert (public[3:5], public[8]) == (["-", "-"], "deleted by another client")
    fields = scene.znoded.json("locks", "--history", "/l", *OPERATOR)[1]
    assert (fields["path"], fields["value"], fields["end"]["reason"]) == ("/l", "closed", "closed")


def test_count_and_since_choose_the_latest_rows_of_a_lock_that_is_gone(scene, monkeypatch):
    monkeypatch.setattr("znoded.cli.lock.past_holders.PAGE_CHANGES", 7)
    for number in range(45):
        scene.client.delete(contend(scene.client, str(number), f"/jobs/{number % 2}"))
        scene.clock.sleep(60)
    scene.delete("/jobs")
    assert owners(scene, "/jobs") == [str(number) for number in reversed(range(45))]
    assert owners(scene, "/jobs/1", "-n", 2) == ["43", "41"]
    assert owners(scene, "--since", "150s") == ["44", "43"]
    done = scene.znoded("locks", "--history", terminal=True)
    assert (done.out.count("\n"), "earlier holders" in done.err, "only operators" in done.err) == (41, True, True)


def test_a_grant_before_the_history_is_not_guessed(scene):
    contend(scene.client, "old")
    scene.clock.sleep(60)
    scene.server.tree.history.log.drop_all(scene.revision)
    scene.put({"/other": ""})
    assert rows(scene, "/l")[0][6] == "before 2026-03-01T13:01:01Z"
    status, [fields], _ = scene.run("locks", "--history", "/l", "--since", "1h")
    assert (status, fields["from_ms"], fields["from_before_ms"]) == (1, None, scene.clock.now_ms - 1)


def test_hidden_holders_and_missing_locks_are_reported(scene):
    scene.client.delete(contend(scene.client, "secret", "/lock", acl=acl("ann")))
    assert "hidden by ACLs" in scene.znoded.fails("locks", "--history", "/lock")
    assert owners(scene, "/lock", *ANN) == ["secret"]
    done = scene.znoded("locks", "--history", "/none")
    assert (done.status, done.out, "no holder" in done.err, "no such znode" in done.err) == (0, "", True, True)


@pytest.mark.parametrize("line", ["--history --waiters", "--history --at 1", "-n 1", "--since 1h"])
def test_options_that_do_not_go_together_are_refused(scene, line):
    assert scene.znoded("locks", *line.split()).status == 2


@pytest.mark.tier("ci")
def test_the_rows_are_what_real_holders_saw(tmp_path):
    """Kazoo, the recipes and the HTTP client share one lock, and two clients of Kazoo a semaphore."""
    seen, port = [], free_port()

    def note(name, token=None):
        began_ms = time.time() * 1000
        time.sleep(0.01)
        seen.append((name, token, began_ms, time.time() * 1000))

    def hold(name, make):
        with connected(server.address) as client:
            for number in range(5):
                with make(client, f"{name}-{number}") as lease:
                    note(f"{name}-{number}", getattr(lease, "token", None))

    async def hold_over_http():
        client = asyncio_client([("127.0.0.1", port)])
        try:
            session = await client.session()
            for number in range(5):
                async with await client.lock(session, "/app/l", value=f"http-{number}".encode()) as held:
                    note(f"http-{number}", held.token)
        finally:
            client.close()

    makers = {
        "kazoo": lambda client, name: client.WriteLock("/app/l", name),
        "writer": lambda client, name: FencedLock(client, "/app/l", name),
        "reader": lambda client, name: FencedReadLock(client, "/app/l", name),
        **dict.fromkeys(("pool-a", "pool-b"), lambda client, name: client.Semaphore("/app/pool", name)),
    }
    with ServerProcess(tmp_path, f'[api]\nlisten = "tcp:{port}:interface=127.0.0.1"\n') as server:
        with connected(server.address) as client:
            client.create("/app/pool", b"1", makepath=True)
        works = [*(partial(hold, *each) for each in makers.items()), lambda: asyncio.run(hold_over_http())]
        threads = [threading.Thread(target=work) for work in works]
        for action in threading.Thread.start, threading.Thread.join:
            for thread in threads:
                action(thread)
        found = Znoded(server.address, server.admin_port).json("locks", "--history", "--data-dir", server.data_dir)
    by_name = {row["value"]: row for row in found}
    assert (len(found), len(seen)) == (30, 30)
    for name, token, began_ms, ended_ms in seen:
        row = by_name[name]
        assert (row["outcome"], row["address"], row["token"]) == ("released", "127.0.0.1", token or row["token"])
        assert row["from_ms"] - 1 <= began_ms <= ended_ms <= row["to_ms"] + 1, row
    for lock in "/app/l", "/app/pool":
        holds = [row for row in found if row["path"] == lock]
        assert all(later["from_revision"] >= earlier["to_revision"] for later, earlier in pairwise(holds))
