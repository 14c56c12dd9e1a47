"""Real members, of which one has little memory."""

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, QuotaExceededError

from tests.cli.running import Znoded
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until

pytestmark = pytest.mark.tier("servers")


FAST = "[cluster]\nheartbeat_ms = 50\nelection_ms = 500\n"
SMALL = '[limits]\nmemory_bytes = "32MiB"\n'
CAPACITY_BYTES = 2 << 20
VALUE = bytes(800_000)


class CappedServer(ServerProcess):
    def _command(self):
        return ["bash", "-c", 'ulimit -d 300000 && exec "$@"', "bash", *super()._command()]


def limit_at(client):
    figures = dict(line.split("\t") for line in client.command(b"mntr").splitlines() if "\t" in line)
    return int(figures.get("zk_tree_memory_limit_bytes", 0))


def test_the_smallest_voter_limits_all_while_it_is_down_and_until_it_has_more(tmp_path):
    with CellProcesses(tmp_path, lambda number: FAST + SMALL * (number == 3)) as cell:
        client = KazooClient(cell[0].address)
        client.start()
        wait_until(lambda: limit_at(client) == CAPACITY_BYTES)
        client.create("/a", VALUE)
        client.create("/b", VALUE)
        shown = Znoded(cell[0].address)("status").out
        assert "memory 1.6 MB of 2.1 MB (76%) at member 3" in shown
        assert "memory:" not in shown
        assert "backpressure" not in shown
        client.create("/small", bytes(200_000))
        cell[2].kill()
        for member in cell[0], cell[1]:
            member.kill()
            member.launch()
        client.stop()
        client.start(60)
        with pytest.raises(QuotaExceededError):
            client.retry(client.create, "/c", VALUE)
        assert "memory: the tree takes 86% of what member 3 has for it" in Znoded(cell[0].address)("status").out
        wait_until(lambda: f"member 3, the voter with the least memory, has {CAPACITY_BYTES} bytes" in cell[0].log())
        client.set("/a", VALUE)
        client.delete("/b")
        client.create("/c", VALUE)
        [config] = cell[2].data_dir.parent.glob("*.toml")
        config.write_text(config.read_text().replace("32MiB", "1GiB"))
        cell[2].launch()
        wait_until(lambda: limit_at(client) > CAPACITY_BYTES)
        client.create("/d", VALUE)
        client.stop()
        client.close()


def fill(client, prefix):
    """The number of znodes that were created until one was refused."""
    for count in range(400):
        try:
            client.create(f"/{prefix}{count}", VALUE)
        except QuotaExceededError:
            return count
    raise AssertionError("more was taken than the process has memory")


def test_a_full_server_is_killed_after_many_writes_and_goes_on_under_the_same_cap(tmp_path):
    with CappedServer(tmp_path) as server:
        client = KazooClient(server.address, timeout=40, connection_retry={"max_tries": -1, "max_delay": 1})
        client.start()
        client.create("/owned", ephemeral=True)
        wait_until(lambda: limit_at(client))
        count = fill(client, "old")
        for result in [client.set_async(f"/old{number}", VALUE) for number in range(count)]:
            result.get()
        server.kill()
        server.start()
        wait_until(lambda: client.exists("/owned"), ignoring=ConnectionLoss)
        assert client.get("/old0")[0] == VALUE
        assert fill(client, "new") == 0
        for number in range(5):
            client.delete(f"/old{number}")
        assert fill(client, "new") == 5
        client.stop()
        client.close()
