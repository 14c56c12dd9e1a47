"""The examples of docs/develop/shards.md, and the service of docs/develop/whole-service.md."""

import os
import re
import signal
import sqlite3
import subprocess
import sys
from contextlib import closing

import psutil
import pytest

from tests.cli.running import connected
from tests.support.server_process import ROOT, free_port
from tests.support.waiting import WAIT_TIMEOUT_S, wait_until
from znoded.recipes import Discovery, FencedElection, FencedLock

SERVICE = ROOT / "examples/service"
SERVICE_PAGE = (ROOT / "docs/develop/whole-service.md").read_text()


def python_blocks(page):
    return re.findall(r"^```python\n(.*?)^```$", page, re.M | re.S)


@pytest.mark.tier("test", page="develop/shards.md")
def test_the_leader_and_the_worker_run(znoded_server, capsys):
    """Each example ends after a second. Here it ends once its tasks have printed."""
    page, printed = (ROOT / "docs/develop/shards.md").read_text(), []

    def has_printed(count):
        printed.append(capsys.readouterr().out)
        return "".join(printed).count("\n") == count

    for shown, used in {
        "127.0.0.1:2181": znoded_server.hosts,
        "127.0.0.1:2380": znoded_server.api_hosts,
        "leader.wait(1)": "wait_for_lines(1)",
        "asyncio.sleep(1)": "asyncio.to_thread(wait_for_lines, 3)",
    }.items():
        page = page.replace(shown, used)
    for block in python_blocks(page):
        exec(block, {"wait_for_lines": lambda count: wait_until(lambda: has_printed(count))})
    leading, *sending = "".join(printed).splitlines()
    assert re.fullmatch(r"scheduling in epoch \d+", leading)
    assert sorted(sending) == ["sending eu", "sending us"]


def test_the_page_of_the_service_is_short_and_shows_its_files():
    files = [(SERVICE / name).read_text().split('"""\n\n', 1)[1] for name in ("app.py", "test_app.py")]
    assert python_blocks(SERVICE_PAGE) == files
    assert len(SERVICE_PAGE.split()) <= 600


@pytest.mark.tier("test", page="develop/whole-service.md")
def test_the_test_of_the_service_passes(tmp_path):
    (tmp_path / "pytest.ini").touch()
    command = [sys.executable, "-m", "pytest", "-c", "pytest.ini", "--rootdir=.", "-p", "no:cacheprovider", SERVICE]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "1 passed" in done.stdout, done.stdout + done.stderr


@pytest.mark.tier("servers")
def test_three_processes_of_uvicorn_share_the_work(znoded_server, tmp_path):
    port, log = free_port(), tmp_path / "log"
    environment = {**os.environ, "CLUSTER": znoded_server.api_hosts, "UVICORN_PORT": str(port)}
    command = [sys.executable, "-m", *re.search(r"CLUSTER=\S+ (uvicorn .*)", SERVICE_PAGE)[1].split()]
    with connected(znoded_server.hosts) as client, log.open("w") as output:
        client.create("/mail/config/interval_s", b"0.1", makepath=True)
        election = FencedElection(client, "/mail/scheduler")

        def queues():
            return [FencedLock(client, f"/mail/senders/shards/{shard}").contenders() for shard in range(8)]

        def is_balanced(without=None):
            holders = [each[0] for each in queues() if len(each) == 1]
            return without not in holders and sorted(map(holders.count, set(holders))) == [2, 3, 3]

        def count_sent():
            with closing(sqlite3.connect(tmp_path / "mail.sqlite3")) as database:
                return database.execute("SELECT count(*) FROM mail WHERE is_sent").fetchone()[0]

        server = subprocess.Popen([*command, "--app-dir", SERVICE], cwd=tmp_path, env=environment, stderr=output)
        try:
            wait_until(is_balanced, log.read_text)
            first = election.leader()
            (leading,) = (each for each in psutil.Process(server.pid).children() if first[0].endswith(f":{each.pid}"))
            leading.kill()
            wait_until(lambda: is_balanced(first.identifier) and election.leader() not in (first, None), log.read_text)
            sent = count_sent()
            wait_until(lambda: count_sent() > sent + 8)
            with Discovery(client, "/services/mail") as mail:
                wait_until(lambda: [each.port for each in mail.instances] == [port])
        finally:
            server.send_signal(signal.SIGTERM)
            server.wait(WAIT_TIMEOUT_S)
        assert (queues(), election.leader()) == ([[]] * 8, None)
    assert not re.search("Traceback|registration|cannot take part", log.read_text()), log.read_text()


EXITING_WORKER = """
import asyncio, signal, sys
from znoded.client.asyncio_io import asyncio_client

async def work(*arguments):
    print("working", flush=True)
    try:
        await asyncio.Event().wait()
    finally:
        await asyncio.sleep(0.2)
        print("held" if await client.get(arguments[-1].key) else "released early")

async def main():
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, sys.exit)  # between two steps of the tasks
    options = {"session_timeout_ms": 600_000}
    async with client.lead("/leader", work, **options), client.shards("/jobs", 2, work, **options) as worker:
        await worker.wait()

client = asyncio_client(sys.argv[1])
asyncio.run(main())
"""


@pytest.mark.tier("ci")
def test_an_exit_that_cancels_all_of_asyncios_tasks_hands_over_after_they_have_ended(znoded_server):
    command = [sys.executable, "-c", EXITING_WORKER, znoded_server.api_hosts]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        assert [process.stdout.readline() for _ in range(3)] == ["working\n"] * 3
        process.terminate()
        assert (process.stdout.read(), process.wait()) == ("held\n" * 3, 0)
    with connected(znoded_server.hosts) as client:
        for path in "/leader", "/jobs/shards/0", "/jobs/shards/1", "/jobs/workers":
            assert not (stat := client.exists(path)) or not stat.numChildren
