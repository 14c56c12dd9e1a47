"""`znoded top` on three members with workers and a proxy: as a report, and in a terminal."""

import fcntl
import os
import pty
import select
import signal
import struct
import subprocess
import sys
import termios
import threading
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace

import pytest

from tests.cli.running import MAIN, Znoded, connected
from tests.support.cluster_processes import CellProcesses
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ROOT
from tests.support.waiting import wait_for_value, wait_until
from tests.support.words import word
from znoded.cli.cluster.top import NO_OPERATOR, PATH_HIDDEN

pytestmark = pytest.mark.tier("servers")


ODD = "/app/[bold]a\u202e b"


@pytest.fixture(scope="module")
def tier(tmp_path_factory):
    folder = tmp_path_factory.mktemp("top")
    with ExitStack() as stack:
        cell = CellProcesses(folder, lambda _number: "")
        toml = '[client]\ndrain_ms = 0\nworkers = 1\n[proxy]\nname = "edge"\n'
        proxy = ProxyProcess(folder / "edge", cell.peer_addresses[:1], toml)
        for process in (*cell, proxy):  # all at once
            process.launch()
            stack.callback(process.kill)
        cell.wait_until_it_serves()
        proxy.wait_until(proxy.serves)
        addresses = [member.address for member in cell] + [proxy.address] * 2
        clients = [stack.enter_context(connected(each, auth_data=[("digest", "ann:pw")])) for each in addresses]
        clients[0].create(ODD, makepath=True)
        stack.enter_context(reading(clients))
        yield SimpleNamespace(cell=cell, proxy=proxy, clients=clients, znoded=Znoded("", cell[0].admin_port))


@contextmanager
def reading(clients):
    done = threading.Event()

    def read():
        while not done.wait(0.02):
            for client in clients:
                if client.connected:
                    client.get_async(ODD)

    thread = threading.Thread(target=read)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def test_a_report_has_the_clients_of_every_process(tier):
    sessions = {hex(client.client_id[0] % 2**64) for client in tier.clients}
    for znoded, login, options in (
        (Znoded("", tier.cell[1].admin_port), "digest:ann", ("--data-dir", tier.cell[1].data_dir)),
        (Znoded("", tier.proxy.admin_port), None, ()),
    ):
        report = wait_for_value(
            lambda znoded=znoded, options=options: znoded.json("top", "--interval", 0.2, *options),
            lambda found: (
                {each["session"] for each in found["clients"]} == sessions
                and [each["error"] for each in found["processes"]] == [None] * 5
            ),
        )
        assert [each["path"] for each in report["paths"]] == [ODD]
        assert {each["login"] for each in report["clients"]} == {login}


def test_a_pipe_gets_escaped_lines_with_paths_below_the_chroot(tier):
    znoded = Znoded(f"{tier.cell[0].address}/app")  # the member names its admin listener
    options = "-n", 1, "--interval", 0.2, "--data-dir", tier.cell[0].data_dir
    text = wait_for_value(lambda: znoded.ok("top", *options), lambda found: "client" in found)
    total, path, client = (line.split("\t") for line in text.splitlines())
    assert (total[0], path[0], path[-1], client[0]) == ("total", "path", "/[bold]a\u202e b", "client")


def test_it_says_what_it_hides_from_one_who_is_no_operator(tier):
    for options, is_hidden in (((), True), (("--data-dir", tier.cell[0].data_dir), False)):
        done = tier.znoded("top", "/missing", "--once", "--interval", 0.1, *options, terminal=True)
        assert (done.status, PATH_HIDDEN in done.err, NO_OPERATOR in done.err) == (0, is_hidden, is_hidden)


def test_the_reads_of_a_worker_are_in_its_parents_metrics(tier):
    tier.clients[0].create("/counted")
    for client in tier.clients[3:]:
        client.sync("/")
        client.get("/counted")
    wait_until(lambda: "zk_cnt_counted_read_per_namespace\t2\n" in word(tier.proxy.port, "mntr"))


def test_the_live_view_survives_a_resize_and_the_loss_of_members_and_restores_the_terminal(tier):
    ours, theirs = pty.openpty()
    before, seen = termios.tcgetattr(theirs), bytearray()
    environment = {**os.environ, **tier.znoded.environment, "PYTHONPATH": str(ROOT), "TERM": "xterm"}
    environment = {key: value for key, value in environment.items() if key not in ("COLUMNS", "LINES")}

    def resize(lines, columns):
        fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("4H", lines, columns, 0, 0))

    def shows(text):
        def has_come():
            while select.select([ours], [], [], 0)[0]:
                seen.extend(os.read(ours, 1 << 16))
            return text.encode() in seen

        seen.clear()
        wait_until(has_come)

    resize(5, 30)
    command = [sys.executable, "-c", MAIN, "top", "--interval", "0.2", "--data-dir", tier.cell[0].data_dir]
    with subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs, env=environment) as process:
        try:
            shows("sorted by all")
            resize(30, 200)
            shows("/app/[bold]a\\u202e b")
            os.write(ours, b"w")
            shows("sorted by writes")
            for client in tier.clients:
                client.stop()  # without a quorum it would take long
            tier.cell[2].kill()
            shows("not counted: member 3")
            tier.cell[0].kill()
            shows("out of date")
            process.send_signal(signal.SIGTERM)
            shows("\x1b[?1049l")
            assert (process.wait(60), termios.tcgetattr(theirs)) == (0, before)
        finally:
            process.kill()
            os.close(ours)
            os.close(theirs)
