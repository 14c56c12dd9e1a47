"""`znoded tenant move` between real servers, with Kazoo, and the commands of docs/operate/moving-tenants.md."""

from __future__ import annotations

import threading

import pytest
from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import NoAuthError, NotReadOnlyCallError
from kazoo.security import make_digest_acl

from tests.cli.running import Znoded, connected
from tests.contract.docs.shell_blocks import ShellBlocks
from tests.contract.upgrade.workload import dump
from tests.support.cluster_processes import CellProcesses
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until
from tests.tenants.moves.cells import Crash, Report, Until
from tests.tenants.moves.processes import AUTH, TOML, sides, url
from znoded.cli.connection.options import connection_of
from znoded.cli.tenants.move import AdminCluster
from znoded.cli.tenants.mover import Mover

pytestmark = pytest.mark.tier("servers")


LOGIN = [("digest", "super:pw")]


def interrupt(source: ServerProcess, target: ServerProcess, before: str) -> None:
    cells = (
        Until(AdminCluster(connection_of({"admin_urls": url(each), "auth": AUTH}), 60), before)
        for each in (source, target)
    )
    with pytest.raises(Crash):
        Mover("billing", *cells, Report(), lambda: 1 << 40).run()


@pytest.fixture
def servers(tmp_path):
    for name in "ab":
        (tmp_path / name).mkdir()
    with ServerProcess(tmp_path / "a", TOML) as source, ServerProcess(tmp_path / "b", TOML) as target:
        Znoded(source.address).ok("tenant", "set", "billing", "--max-value-bytes", "none", "--auth", AUTH)
        yield source, target


def test_the_commands_of_the_page(servers, tmp_path):
    source, target = servers
    page, at_source, at_target = (
        ShellBlocks("operate/moving-tenants.md"),
        Znoded(source.address),
        Znoded(target.address),
    )
    here = {"east/admin.toml": tmp_path / "east.toml", "west/admin.toml": tmp_path / "west.toml"}
    for profile, server in zip(here.values(), servers, strict=True):
        profile.write_text(f'hosts = "{server.address}"\nauth = "{AUTH}"')
    at_source.ok("create", "/billing/config", "retries=3")
    interrupt(source, target, "release")
    assert "frozen for a move" in at_source.fails("set", "/billing/config", "x")
    assert f"frozen for a move to {url(target)}" in page.run("tenant list", here)
    assert "frozen for a move" in at_source("tenant", "show", "billing").err
    assert at_target.json("tenant", "list")["billing"]["move"]["phase"] == "incoming"
    assert "being copied from" in at_target.fails("tenant", "set", "billing", "--auth", AUTH)
    assert "retries=3" in at_source.ok("dump", "/billing")
    assert "/billing" in at_target("dump", "/", "--auth", AUTH).err

    at_source.ok("backup", tmp_path / "backup", "--admin", url(source), "--auth", AUTH)
    (tmp_path / "restored").mkdir()
    restored = ServerProcess(tmp_path / "restored", TOML)
    at_source.ok("restore", tmp_path / "backup", "--data-dir", restored.data_dir)
    assert "is unfinished" in at_source.fails("export", tmp_path / "out", "--data-dir", restored.data_dir)
    assert "is unfinished" in at_source.fails(
        "export", tmp_path / "out", "--live", *("--admin", url(source)), "--auth", AUTH
    )
    with restored:
        assert "may have gone on" in at_source.fails(
            "tenant", "move", "billing", "--from", url(restored), "--abort", "--auth", AUTH
        )

    assert page.run("--abort", here) == "aborted the move of billing\n"
    assert page.run("tenant move", here).startswith("moved billing from")
    assert at_source.json(*sides(source, target))["result"] == "moved"
    assert at_target.ok("get", "/billing/config").strip() == "retries=3"
    assert f"moved to {url(target)}" in at_source.fails("tenant", "show", "billing")
    assert "is finished" in at_source.fails(*sides(source, target), "--abort")
    assert "free again" in page.run("tenant forget", here)
    at_source.ok("create", "/billing")
    assert not page.not_run


def test_mistakes_get_a_message(servers):
    source, target = servers
    znoded, addresses = Znoded(source.address), sides(source, target)[:-2]
    assert "--from-auth" in znoded.fails(*addresses)
    assert "--to-data-dir" in znoded.fails(*addresses, "--from-data-dir", source.data_dir, "--to-auth", "digest:a:b")
    assert "same cluster" in znoded.fails(*sides(source, source))
    assert "has not moved away" in znoded.fails("tenant", "forget", "billing", "--admin", url(source), "--auth", AUTH)
    assert znoded.json(*sides(source, target), "--abort") == {"tenant": "billing", "result": "no_move", "move": None}
    assert [znoded(*arguments).status for arguments in (addresses[:3], addresses[:5], (*addresses, "--force"))] == [
        2
    ] * 3

    interrupt(source, target, "release")
    target.kill()
    done = znoded(*sides(source, target), "--timeout", "0.1")
    assert (done.status, "--to names" in done.err, "resume it" in done.err) == (1, True, True)
    done = znoded(*sides(source, target), "--timeout", "0.1", "--abort")
    assert (done.status, done.out, "repeat the abort" in done.err) == (1, "aborted the move of billing\n", True)
    znoded.ok("set", "/billing", "writable")


def fill(client: KazooClient) -> None:
    client.create("/billing/private", b"mine", [make_digest_acl("ann", "secret", all=True)])
    client.create("/billing/large", bytes(1_000_000))
    client.create("/billing/queue")
    for _ in range(5):
        transaction = client.transaction()
        for _ in range(500):
            transaction.create("/billing/queue/item-", b"x" * 200, sequence=True)
        transaction.commit()


def test_a_move_from_a_cluster_with_a_proxy_outlasts_kills_and_comes_back(tmp_path):
    (tmp_path / "target").mkdir()
    with (
        CellProcesses(tmp_path, lambda number: TOML) as cell,
        ServerProcess(tmp_path / "target", TOML) as target,
        ProxyProcess(tmp_path / "proxy", cell.peer_addresses) as proxy,
        connected(cell.addresses, auth_data=LOGIN) as bystander,
        connected(proxy.address) as watcher,
    ):
        znoded = Znoded(cell.addresses)
        wait_until(lambda: znoded("tenant", "set", "billing", "--max-value-bytes", "none", "--auth", AUTH).status == 0)
        fill(bystander)
        bystander.create("/bystander", ephemeral=True)
        before = dump(bystander, "/billing/private") | {"queue": bystander.get("/billing/queue")}
        holder = KazooClient(cell.addresses, timeout=10, connection_retry={"max_tries": -1, "max_delay": 0.2})
        holder.start(60)
        lock = holder.Lock("/billing/lock")
        assert lock.acquire()
        token = holder.exists(f"/billing/lock/{lock.node}").czxid
        holder_lost, watcher_lost, events = threading.Event(), threading.Event(), []
        for client, lost in (holder, holder_lost), (watcher, watcher_lost):
            client.add_listener(lambda state, lost=lost: lost.set() if state == KazooState.LOST else None)
        watcher.get("/billing/large", watch=events.append)

        leader = cell.leader()
        survivor = next(member for member in cell if member is not leader)
        interrupt(leader, target, "release")
        with pytest.raises(NotReadOnlyCallError):
            watcher.set("/billing", b"")
        leader.kill()
        target.kill()
        target.start()
        with znoded.process(*sides(survivor, target)) as first, znoded.process(*sides(survivor, target)) as second:
            results = [(*process.communicate(timeout=120), process.returncode) for process in (first, second)]
        assert [status for _, _, status in results] == [0, 0], results

        assert holder_lost.wait(60)
        assert watcher_lost.wait(60)
        assert {event.type for event in events} == {"NONE"}
        holder.stop()
        holder.close()
        with pytest.raises(NoAuthError):
            bystander.retry(bystander.get, "/billing/large")
        assert bystander.exists("/bystander")
        with connected(target.address, auth_data=LOGIN) as client:
            assert dump(client, "/billing/private") | {"queue": client.get("/billing/queue")} == before
            assert len(client.get("/billing/large")[0]) == 1_000_000
            lock = client.Lock("/billing/lock")
            assert lock.acquire(timeout=60)
            token, earlier = client.exists(f"/billing/lock/{lock.node}").czxid, token
            assert token > earlier
            for _ in range(5):
                [result.get(60) for result in [client.set_async("/billing", b"at the target") for _ in range(100)]]
            last_zxid = client.exists("/billing").mzxid

        znoded.ok(*sides(target, survivor))
        leader.start()
        for address in leader.address, proxy.address:
            with connected(address) as client:
                assert client.get("/billing")[0] == b"at the target"
                assert client.create("/billing/after-", sequence=True, include_data=True)[1].czxid > last_zxid
        for server in *cell, target, proxy:
            assert "Traceback" not in server.log_path.read_text()
            assert "diverged" not in server.log_path.read_text()
