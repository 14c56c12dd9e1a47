"""The benchmark with a sick member: what counts as a wait, as a disconnect and as a lost session."""

from __future__ import annotations

import asyncio

import pytest

from bench.driver import load
from bench.paced_client import Operation, PacedClient, p99_ms
from bench.sick_member import PREFIX, main, until_served
from tests.support.ports import free_ports
from znoded.testing.process import Process

pytestmark = pytest.mark.tier("bench-tests")


@pytest.mark.parametrize(
    ("operation", "wait_s"),
    [(Operation(1, 9), 1), (Operation(1, 12), 11), (Operation(1), 19), (Operation(15, 30), 5), (Operation(21), 1)],
)
def test_an_operation_that_was_under_way_counts_with_its_whole_wait(operation, wait_s):
    assert p99_ms([Operation(10, 11), operation], 10, 20) == wait_s * 1000


def test_a_client_resumes_its_session_and_counts_one_that_is_lost(tmp_path):
    async def run(server):
        client = PacedClient("write", [server.port])
        task = asyncio.create_task(client.run(rate=20))
        await until_served([client])
        server.disconnect_clients()
        await until_served([client])
        assert (client.disconnects, client.sessions_lost) == (1, 0)
        client._session = (client._session[0] + 1000, bytes(16))
        server.disconnect_clients()
        await until_served([client])
        assert (client.disconnects, client.sessions_lost) == (2, 1)
        task.cancel()

    with Process(tmp_path) as server:
        load(server.port, "fill", prefix=PREFIX, connections=1, keys=1)
        asyncio.run(run(server))


@pytest.mark.parametrize(("case", "least_ms"), [("delay-leader", 50), ("all-slow", 250)])
def test_the_fault_reaches_the_writes(tmp_path, capsys, case, least_ms):
    options = f"--server znoded --only {case} --seconds 1 --settle 0 --port {free_ports(21)[0]}"
    assert main([*options.split(), "--directory", str(tmp_path)]) == 0
    headings, _, row = ([cell.strip() for cell in line.split("|")] for line in capsys.readouterr().out.splitlines())
    assert float(row[headings.index("write p99 ms, sick")].replace(",", "")) >= least_ms
