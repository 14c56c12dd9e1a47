"""`znoded backup` and `znoded restore` with a standalone server, and what they refuse."""

from __future__ import annotations

import errno
import json
import os
import shutil
import socket
import threading
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from tests.cli.running import Znoded
from tests.member.backup.clients import connected, token
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_for_text, wait_until
from tests.zab_raft.members import JournalMember
from znoded.command import main
from znoded.member.backup.routes import DOWNLOADS_LIMIT
from znoded.member.offline_tree import read_stopped
from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.storage.directory import Origin, read_meta
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.seed import new_seed

Captured = pytest.CaptureFixture[str]
LONG_PATH = "/" + "long" * 200


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    with ServerProcess(tmp_path_factory.mktemp("server")) as server:
        with connected(server.address) as client:
            client.create(LONG_PATH, b"data")
            for number in range(6):
                client.create(f"/large-{number}", os.urandom(900_000))
        yield server


@pytest.fixture(scope="module")
def archive(server: ServerProcess) -> Path:
    path = server.data_dir.with_name("archive")
    assert back_up(server, path, "--data-dir", str(server.data_dir)) == 0
    return path


def back_up(server: ServerProcess, path: Path, *options: str) -> int:
    return main(["backup", str(path), "--admin", f"127.0.0.1:{server.admin_port}", *options])


def restore(source: Path, data_dir: Path, *options: str) -> int:
    return main(["restore", str(source), "--data-dir", str(data_dir), *options])


@pytest.mark.tier("test", page="operate/backup-and-restore.md")
def test_an_archive_is_private_and_restores_the_tree(archive: Path, tmp_path: Path) -> None:
    assert archive.stat().st_mode & 0o777 == 0o600
    (tmp_path / "lost+found").mkdir()
    assert restore(archive, tmp_path, "--member", "3") == 0
    assert (tmp_path / "myid").read_text() == "3\n"
    assert {LONG_PATH.encode(), b"/large-3"} <= read_stopped(str(tmp_path)).nodes.keys()


@pytest.mark.parametrize(("options", "message"), [((), "401"), (("--auth", "digest:super:test"), "403")])
def test_only_an_operator_gets_an_archive(
    server: ServerProcess, tmp_path: Path, capsys: Captured, options: tuple[str, ...], message: str
) -> None:
    (tmp_path / "file").write_text("the last backup")
    assert back_up(server, tmp_path / "file", *options) == 1
    assert f"answers {message}" in capsys.readouterr().err
    assert [path.read_text() for path in tmp_path.iterdir()] == ["the last backup"]


def test_readers_that_stall_are_limited_and_block_nobody(server: ServerProcess, tmp_path: Path) -> None:
    secret = (server.data_dir / "operator-token").read_bytes().strip()
    with ExitStack() as readers:
        for _ in range(DOWNLOADS_LIMIT):
            reader = readers.enter_context(socket.socket())
            reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            reader.connect(("127.0.0.1", server.admin_port))
            reader.sendall(b"GET /backup HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\n\r\n" % secret)
            assert reader.recv(12) == b"HTTP/1.1 200"
        assert back_up(server, tmp_path / "file", "--data-dir", str(server.data_dir)) == 1
        with connected(server.address) as client:
            client.create("/meanwhile")
    wait_until(lambda: back_up(server, tmp_path / "file", "--data-dir", str(server.data_dir)) == 0)


def test_a_download_that_breaks_off_leaves_no_file(archive: Path, tmp_path: Path, capsys: Captured) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve_half() -> None:
            while True:
                with listener.accept()[0] as connection:
                    if b"GET /backup" in connection.recv(4096):
                        return connection.sendall(b"HTTP/1.0 200 OK\r\n\r\n" + archive.read_bytes()[:100_000])
                    connection.sendall(b"HTTP/1.0 200 OK\r\n\r\n{}")

        thread = threading.Thread(target=serve_half, daemon=True)
        thread.start()
        assert main(["backup", str(tmp_path / "file"), "--admin", f"127.0.0.1:{listener.getsockname()[1]}"]) == 1
        assert "is truncated" in capsys.readouterr().err
        thread.join()
    assert not list(tmp_path.iterdir())


@pytest.mark.tier("servers")
def test_a_cut_or_damaged_archive_is_refused_and_nothing_is_left(
    archive: Path, quick_path: Path, capsys: Captured
) -> None:
    whole = archive.read_bytes()
    places = [*range(0, 240, 7), len(whole) // 2, *range(len(whole) - 40, len(whole), 3)]
    flipped = (whole[:place] + bytes([whole[place] ^ 1]) + whole[place + 1 :] for place in places)
    for content in (whole + b"\n", *(whole[:place] for place in places), *flipped):
        (quick_path / "bad").write_bytes(content)
        assert restore(quick_path / "bad", quick_path / "new" / "data", "--member", "1") == 1
        assert "nothing was restored" in capsys.readouterr().err
        assert os.listdir(quick_path) == ["bad"]


def test_a_full_disk_leaves_nothing(
    archive: Path, tmp_path: Path, capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    def rename(_files: Files, source: str, target: str) -> None:
        if target.endswith("meta"):
            raise OSError(errno.ENOSPC, "No space left on device")
        os.rename(source, target)

    monkeypatch.setattr(Files, "rename", rename)
    assert restore(archive, tmp_path) == 1
    assert "No space left" in capsys.readouterr().err
    assert not list(tmp_path.iterdir())


def test_a_directory_in_use_is_neither_overwritten_nor_copied(
    server: ServerProcess, archive: Path, tmp_path: Path, capsys: Captured
) -> None:
    assert restore(archive, server.data_dir) == 1
    assert "is not empty" in capsys.readouterr().err
    assert restore(server.data_dir, tmp_path / "new") == 1
    assert "a member is running on it" in capsys.readouterr().err
    assert server.serves()


def test_the_damaged_file_of_a_backup_directory_is_named_not_its_copy(
    server: ServerProcess, tmp_path: Path, capsys: Captured
) -> None:
    source = shutil.move(post_backup(server), tmp_path / "backup")
    damaged = Path(source, "state", "data.mdb")
    damaged.write_bytes(bytes(damaged.stat().st_size))
    assert restore(source, tmp_path / "new") == 1
    error = capsys.readouterr().err
    assert f"{damaged} is damaged" in error
    assert str(tmp_path / "new") not in error


def test_no_member_starts_on_a_killed_restore_and_it_can_be_repeated(archive: Path, tmp_path: Path) -> None:
    with new_seed(str(tmp_path / "first"), Origin.RESTORE) as seed:
        Path(seed, "state", "data.mdb").write_text("half")
        shutil.copytree(seed, tmp_path / "killed")
    with pytest.raises(DirectoryError, match="was interrupted"):
        JournalMember(tmp_path / "killed").start()
    assert restore(archive, tmp_path / "killed") == 0
    assert b"/large-0" in read_stopped(str(tmp_path / "killed")).nodes


@pytest.mark.tier("servers")
def test_a_rehearsed_restore_on_a_new_machine_does_not_replace_the_real_data(tmp_path: Path) -> None:
    cell = CellProcesses(tmp_path, lambda _number: "", size=2)
    for name in ("real", "rehearsal"):
        (tmp_path / name).mkdir()
    real, rehearsal = ServerProcess(tmp_path / "real"), ServerProcess(tmp_path / "rehearsal")
    with real, connected(real.address) as client:
        assert restore(post_backup(real), rehearsal.data_dir) == 0
        client.create("/after-the-backup")
    with rehearsal:  # its zxids jump far above the real ones
        real.data_dir.rename(cell[0].data_dir)
    rehearsal.data_dir.rename(cell[1].data_dir)
    with ExitStack() as running:
        running.callback(cell.stop)
        for member in cell:
            member.launch()
        for member in cell:
            wait_for_text(member.log_path, "so the newest is not known")
        cell[1].stop()
        shutil.rmtree(cell[1].data_dir)
        cell.start()
        with connected(cell[1].address) as client:
            assert client.exists("/after-the-backup")


def post_backup(server: ServerProcess) -> Path:
    request = urllib.request.Request(f"http://127.0.0.1:{server.admin_port}/backup", method="POST")
    with urllib.request.urlopen(request) as answer:
        return Path(json.load(answer)["path"])


@pytest.mark.tier("servers")
def test_tokens_grow_through_every_kind_of_restore(tmp_path: Path) -> None:
    server = ServerProcess(tmp_path)
    tokens: list[int] = []

    def start_from(backup: Path, client: KazooClient, in_place: bool = False) -> None:
        tokens.extend(token(client) for _ in range(20))
        server.kill()
        shutil.rmtree(server.data_dir)
        if in_place:
            shutil.copytree(backup, server.data_dir)
        else:
            assert restore(backup, server.data_dir) == 0
        server.start()
        tokens.append(token(client))

    with server, connected(server.address) as client:
        client.create("/in-the-log")
        server.kill()
        copy = shutil.copytree(server.data_dir, tmp_path / "copy")
        server.start()
        token(client)
        old = post_backup(server)
        start_from(old, client, in_place=True)
        assert back_up(server, tmp_path / "of-restored", "--data-dir", str(server.data_dir)) == 0
        start_from(old, client)
        start_from(tmp_path / "of-restored", client)
        start_from(copy, client)
        assert client.exists("/in-the-log")
    assert tokens == sorted(set(tokens))


def test_an_unused_directory_takes_a_restore(archive: Path, tmp_path: Path) -> None:
    JournalMember(tmp_path).start().stop()
    assert restore(archive, tmp_path) == 0
    assert restore(archive, tmp_path) == 1
    assert b"/large-0" in read_stopped(str(tmp_path)).nodes


def test_a_restore_directly_below_a_data_directory_warns(archive: Path, tmp_path: Path, capsys: Captured) -> None:
    assert restore(archive, tmp_path / "first") == 0
    assert restore(archive, tmp_path / "first/data") == 0
    assert f"{tmp_path / 'first'} is a data directory" in capsys.readouterr().err
    assert restore(archive, tmp_path / "sibling") == 0
    assert "warning" not in capsys.readouterr().err
    assert restore(archive, tmp_path) == 1


def test_the_json_report_names_the_cluster_and_stays_out_of_the_archive(server: ServerProcess, tmp_path: Path) -> None:
    znoded, file = Znoded(server.address, server.admin_port), tmp_path / "file"
    saved = znoded.json("backup", file, "--data-dir", server.data_dir)
    assert (saved["cluster_id"], saved["size_bytes"]) == (read_meta(str(server.data_dir)).cell, file.stat().st_size)
    piped = znoded("backup", "-", "--json", "--data-dir", server.data_dir)
    file.write_bytes(piped.raw)
    assert znoded.json("backup", "--verify", file)["zxid"] == json.loads(piped.err)["zxid"]
