"""The commands of docs/operate/backup-and-restore.md and docs/operate/disaster-recovery.md, on real clusters."""

from __future__ import annotations

import json
import shutil
import threading
from pathlib import Path

import pytest

from tests.contract.docs.shell_blocks import ShellBlocks, profile_of
from tests.member.backup.clients import TIMEOUT_S, connected, token
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ServerProcess

pytestmark = pytest.mark.tier("servers")


TOML = '[auth]\nsuper_digest = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="\n[cluster]\nheartbeat_ms = 50\nelection_ms = 500\n'


def at(member: ServerProcess, backups: Path) -> dict[str, object]:
    return {
        "/var/lib/znoded/data": member.data_dir,
        "last.backup": backups / "last.backup",
        "127.0.0.1:8080": f"127.0.0.1:{member.admin_port}",
    }


def lose_all_disks(cell: CellProcesses) -> None:
    for member in cell:
        member.kill()
        shutil.rmtree(member.data_dir)


@pytest.mark.skipif(not shutil.which("curl"), reason="the page uses curl")
def test_backup_and_restore(tmp_path: Path) -> None:
    page, reference = ShellBlocks("operate/backup-and-restore.md"), ShellBlocks("reference/backups.md")
    with CellProcesses(tmp_path, lambda _number: TOML) as cell, connected(cell.addresses) as client:
        client.create("/kept", b"data")
        client.create("/owned", ephemeral=True)
        page.run("znoded backup", at(cell[0], tmp_path), profile_of(cell[0]))
        client.create("/later")
        (tmp_path / "super.toml").write_text(f'hosts = "{cell[1].address}"\nauth = "digest:super:test"')
        reference.run("gzip", at(cell[1], tmp_path), tmp_path / "super.toml")
        directory = json.loads(ShellBlocks("reference/without-init.md").run("POST", at(cell[2], tmp_path)))["path"]
        tokens = [token(client)]

        lose_all_disks(cell)
        reference.run("gunzip", at(cell[1], tmp_path))
        page.run("znoded restore", at(cell[2], tmp_path))
        cell.start()
        tokens.append(token(client))
        assert client.exists("/later"), "the newer backup wins"
        assert client.exists("/owned").ephemeralOwner == client.client_id[0]
        assert (cell[2].data_dir / "unused-seed-1" / "meta").exists()

        lose_all_disks(cell)
        for member in cell:
            shutil.copytree(directory, member.data_dir)
        cell.start()
        tokens.append(token(client))
        for member in cell:
            with connected(member.address) as other:
                assert other.get("/kept")[0] == b"data"
    assert tokens[0] < tokens[1] < tokens[2] < 1 << 53
    # tests/systems/ansible/check_team.py runs the two blocks of the rehearsal, which need a machine.
    assert ["spare.example" in block for block in page.not_run | reference.not_run] == [True, True]


@pytest.mark.tier("test", page="operate/disaster-recovery.md")
def test_disaster_recovery(tmp_path: Path) -> None:
    page = ShellBlocks("operate/disaster-recovery.md")
    with CellProcesses(tmp_path, lambda _number: TOML) as cell, connected(cell[2].address) as client:
        before = token(client)
        for member in cell:
            member.kill()
        assert "last entry" in page.run("znoded recover", at(cell[2], tmp_path))
        page.run("--give-up", at(cell[2], tmp_path))
        cell[2].start()
        assert token(client) > before + (1 << 40)


@pytest.mark.tier("test", page="operate/resizing.md")
def test_a_standalone_server_grows_to_three_and_loses_nothing(tmp_path: Path) -> None:
    cell = CellProcesses(tmp_path, lambda _number: TOML)
    alone = ServerProcess(tmp_path, port=cell[1].port)
    with alone, connected(alone.address) as client:
        client.create("/owned", ephemeral=True)
        before = token(client)
        alone.kill()
        alone.data_dir.rename(cell[1].data_dir)
        with cell:
            assert before < token(client) < before + 1000
            deleted = threading.Event()
            with connected(cell[0].address) as other:
                assert other.exists("/owned", lambda _event: deleted.set()).ephemeralOwner == client.client_id[0]
                assert other.get("/zookeeper/config")[0].count(b"server.") == 3
                client.stop()
                assert deleted.wait(TIMEOUT_S)
