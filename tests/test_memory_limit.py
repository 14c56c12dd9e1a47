"""Real members, of which one has little memory."""

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import QuotaExceededError

from tests.cell_processes import CellProcesses
from tests.cli.running import Znoded
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

FAST = "[cell]\nheartbeat_ms = 50\nelection_ms = 500\n"
SMALL = '[limits]\nmemory_bytes = "32MiB"\n'
ROOM_BYTES = 2 << 20
VALUE = bytes(800_000)


def limit_at(client):
    figures = dict(line.split("\t") for line in client.command(b"mntr").splitlines() if "\t" in line)
    return int(figures.get("zk_tree_memory_limit_bytes", 0))


def test_the_smallest_voter_limits_all_while_it_is_down_and_until_it_has_more(tmp_path):
    with CellProcesses(tmp_path, lambda number: FAST + SMALL * (number == 3)) as cell:
        client = KazooClient(cell[0].address)
        client.start()
        wait_until(lambda: limit_at(client) == ROOM_BYTES)
        client.create("/a", VALUE)
        client.create("/b", VALUE)
        assert b"memory 1.6 MB of 2.1 MB (76%)" in Znoded(cell[0].address)("status").raw
        cell[2].kill()
        for member in cell[0], cell[1]:
            member.kill()
            member.launch()
        client.stop()
        client.start(60)
        with pytest.raises(QuotaExceededError):
            client.retry(client.create, "/c", VALUE)
        client.set("/a", VALUE)
        client.delete("/b")
        client.create("/c", VALUE)
        [config] = cell[2].data_dir.parent.glob("*.toml")
        config.write_text(config.read_text().replace("32MiB", "1GiB"))
        cell[2].launch()
        wait_until(lambda: limit_at(client) > ROOM_BYTES)
        client.create("/d", VALUE)
        client.stop()
        client.close()
