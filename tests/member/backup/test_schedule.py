"""Scheduled backups to a directory, with real servers: retention, failures, encryption, and reading them back."""

import re
import signal
import sys
import time
from urllib.request import urlopen

import pyrage
import pytest

from tests.member.backup.metrics import failures
from tests.migrate.files.clients import connected
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until
from znoded.command import main
from znoded.member.backup.store import Stored, backups_among


def new_key(path):
    identity = pyrage.x25519.Identity.generate()
    path.write_text(f"\ufeff# public key: {identity.to_public()}\r\n{identity}\r\n")
    return str(identity.to_public())


def stored(directory):
    return backups_among(path.name for path in directory.glob("*"))


@pytest.mark.tier("test", page="operate/scheduled-backups.md")
def test_encrypted_backups_are_rotated_verified_and_restored(tmp_path, start_server, capsys):
    folder, key = tmp_path / "backups", tmp_path / "key"
    folder.mkdir()
    others = [folder / "notes.txt", folder / Stored("0" * 8, 5, 1, False).name]
    for other in others:
        other.write_text("not this cluster's")
    server = start_server(
        f'[backup]\ndestination = "{folder}"\ninterval_ms = 1000\nkeep = 1\nage_recipients = ["{new_key(key)}"]\n'
    )
    wait_until(lambda: len(stored(folder)) > 1)
    with connected(server.address) as client:
        zxid = client.create("/kept", b"plain-text" * 20_000, include_data=True)[1].czxid
    wait_until(lambda: all(each.zxid >= zxid for each in stored(folder)[1:]))
    server.stop()
    assert all(other.exists() for other in others)
    backup = folder / stored(folder)[-1].name
    assert b"plain-text" not in backup.read_bytes()

    assert main(["backup", "--verify", str(folder), "-i", str(key)]) == 1
    assert "backups of 2 clusters" in capsys.readouterr().err
    others[1].unlink()
    assert main(["backup", "--verify", str(folder), "-i", str(key)]) == 0
    assert f"{backup} can be restored: 5 znodes" in capsys.readouterr().out

    new_key(tmp_path / "other-key")
    (tmp_path / "cut").write_bytes(backup.read_bytes()[:-1])
    restored = ServerProcess(tmp_path)
    for source, options, message in [
        (backup, [], "--identity"),
        (backup, ["-i", str(tmp_path / "other-key")], "cannot decrypt"),
        (backup, ["-i", str(others[0])], "is not a key file"),
        (tmp_path / "cut", ["-i", str(key)], "cannot decrypt"),
    ]:
        assert main(["restore", str(source), "--data-dir", str(restored.data_dir), *options]) == 1
        assert message in capsys.readouterr().err
        assert not restored.data_dir.exists()
    assert main(["restore", str(folder), "--data-dir", str(restored.data_dir), "-i", str(key)]) == 0
    with restored, connected(restored.address) as client:
        assert client.exists("/kept").czxid == zxid


def test_check_config_refuses_what_would_stop_the_member(tmp_path, capsys, monkeypatch):
    path, key = tmp_path / "member.toml", new_key(tmp_path / "key")

    def check(table):
        path.write_text(f'data_dir = "{tmp_path}/data"\n[backup]\n{table}')
        return main(["check-config", str(path)])

    assert check(f'destination = "/backups"\nage_recipients = ["{key}"]') == 0
    assert "Backups to /backups, encrypted" in capsys.readouterr().out
    mistyped = key[:-1] + ("q" if key[-1] != "q" else "p")
    assert check(f'destination = "/backups"\nage_recipients = ["{mistyped}"]') == 1
    assert "invalid age public key" in capsys.readouterr().err
    monkeypatch.setitem(sys.modules, "boto3", None)
    monkeypatch.delitem(sys.modules, "znoded.member.backup.s3", raising=False)
    assert check('destination = "s3://backups"\ns3_endpoint = "http://127.0.0.1:1"') == 1
    assert "znoded[backup]" in capsys.readouterr().err


@pytest.mark.tier("ci")
def test_a_failed_backup_is_counted_and_retried(tmp_path, start_server):
    (tmp_path / "volume").write_text("not mounted yet")
    server = start_server(f'[backup]\ndestination = "{tmp_path}/volume/backups"\n')
    wait_until(lambda: failures(server))
    assert "a backup failed" in server.log_path.read_text()
    (tmp_path / "volume").unlink()
    wait_until(lambda: stored(tmp_path / "volume" / "backups"))
    assert main(["backup", "--verify", str(tmp_path / "volume" / "backups")]) == 0


@pytest.mark.tier("ci")
def test_one_member_takes_each_backup_and_a_failover_does_not_repeat_it(tmp_path):
    with CellProcesses(tmp_path, lambda _number: f'[backup]\ndestination = "{tmp_path}/backups"\n') as cell:
        wait_until(lambda: stored(tmp_path / "backups"))
        time.sleep(1)  # the next one would have another name
        cell.leader().kill()
        url = f"http://127.0.0.1:{cell.leader().admin_port}/metrics"
        wait_until(lambda: b"\nznoded_last_backup_timestamp_seconds " in urlopen(url).read())
        assert len(stored(tmp_path / "backups")) == 1
        assert sum(member.log_path.read_text().count("a backup was written") for member in cell) == 1


@pytest.mark.tier("servers")
@pytest.mark.parametrize("is_encrypted", [False, True])
def test_a_stop_does_not_wait_for_a_store_that_hangs(tmp_path, start_server, bucket, is_encrypted):
    bucket.answers_uploads.clear()
    recipients = f'age_recipients = ["{new_key(tmp_path / "key")}"]' if is_encrypted else ""
    server = start_server(f'[backup]\ndestination = "s3://backups"\ns3_endpoint = "{bucket.url}"\n{recipients}')
    wait_until(lambda: bucket.part_sizes)
    assert server.stop() in (0, -signal.SIGTERM)
    assert not re.search("Traceback|did not finish|a backup", server.log_path.read_text())
