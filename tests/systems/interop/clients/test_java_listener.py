"""A Java client that only listens gets each event once, across a reconnect to another member."""

import contextlib
import subprocess
import threading
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from tests.cli.running import Znoded
from tests.recipes.proxy import Proxy
from tests.support.cluster_processes import CellProcesses
from tests.support.waiting import wait_until
from tests.systems.interop.java_programs import compile_java, curator_class_path
from znoded.cli.backup.restore import read_backup
from znoded.cli.backup.source import BackupSource

pytestmark = pytest.mark.tier("interop")


TIMEOUT_MS = 9000


class SwallowingProxy(Proxy):
    """While `swallows`, requests pass and all that the server sends is dropped."""

    swallows = False

    def _pass(self, source, target, is_request):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if is_request or not self.swallows:
                    target.sendall(data)
        if is_request:
            self.swallows = False
        target.close()

    def point_at(self, member):
        self._server_port = int(member.address.rpartition(":")[2])


def received_zxid(member, backup):
    """The newest receipt in the replicated state. That the zxid has grown shows none: other commands take one too."""
    backup.unlink(missing_ok=True)
    Znoded(member.address, member.admin_port).ok("backup", backup, "--data-dir", member.data_dir)
    return max(read_backup(BackupSource(str(backup), None, None), "verify").tree.receipts.values(), default=0)


def test_received_events_are_not_repeated_and_swallowed_ones_are_not_lost(parts, tmp_path):
    java = compile_java(parts, curator_class_path(parts), Path(__file__).parent / "listener", tmp_path)
    with contextlib.ExitStack() as stack:
        cell = stack.enter_context(CellProcesses(tmp_path, lambda _number: ""))
        writer = KazooClient(cell[2].address, timeout=40)
        writer.start(60)
        stack.callback(writer.close)
        stack.callback(writer.stop)
        proxy = stack.enter_context(SwallowingProxy(0))
        proxy.point_at(cell[0])
        command = [*java, "Listener", proxy.address, str(TIMEOUT_MS)]
        listener = stack.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        )
        stack.callback(listener.kill)
        lines = []
        threading.Thread(target=lambda: lines.extend(map(str.strip, listener.stdout)), daemon=True).start()
        wait_until(lambda: lines == ["watching"])

        writer.create("/received")
        written_zxid = writer.last_zxid
        wait_until(lambda: received_zxid(cell[2], tmp_path / "backup") >= written_zxid, min_pause_s=1)
        proxy.point_at(cell[1])
        proxy.swallows = True
        writer.create("/swallowed")
        wait_until(lambda: "/swallowed" in lines)
        writer.create("/last")
        wait_until(lambda: "/last" in lines)
        assert lines == ["watching", "/received", "/swallowed", "/last"]
