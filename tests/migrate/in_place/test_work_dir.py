"""The files that `znoded migrate run` writes: who may read them, that they are durable, and what an undo leaves."""

from __future__ import annotations

import json
import os
from dataclasses import replace
from pathlib import Path

import pytest

from tests.migrate.in_place.host import LINES, ZXID
from znoded.config.zookeeper_data import FENCE
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place.work_dir import Mark


def mode_of(path):
    return path.stat().st_mode & 0o777


@pytest.fixture
def owner_of(monkeypatch):
    """Act as root. Returns a function that tells to whom a path was given."""
    given = {}

    def chown(file, user, group, follow_symlinks=True):
        assert isinstance(file, int) or not follow_symlinks
        given[os.stat(file).st_ino] = user, group

    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(os, "chown", chown)
    monkeypatch.setattr(os, "fchown", chown)
    return lambda path: given.get(os.stat(path).st_ino)


@pytest.mark.parametrize(("caller", "owner"), [(0, (71, 72)), (1000, None)])
def test_the_members_files_are_private_and_root_gives_them_to_its_user(host, owner_of, monkeypatch, caller, owner):
    plan = host.plan = replace(host.new_plan(log_dir=f"{host.home}/disk"), owner=(71, 72))
    monkeypatch.setattr(os, "geteuid", lambda: caller)
    host.home.chmod(0o711)
    work_dir = host.agreed().work_dir.path
    paths = [
        *map(Path, (plan.config_path, plan.data_dir, plan.log_dir)),
        plan.ensemble_dir,
        *plan.ensemble_dir.iterdir(),
    ]
    assert [(owner_of(each), mode_of(each) & 0o027) for each in paths] == [(owner, 0)] * 6
    assert [mode_of(work_dir / name) for name in ("..", "saved", "plan.json", "znoded.toml")] == [
        0o711,
        0o700,
        0o600,
        0o600,
    ]
    assert (work_dir / "saved/zoo.cfg").read_bytes() == host.zoo_cfg.read_bytes()


def test_the_work_directory_is_passable_under_any_umask_and_is_not_used_by_another_user(host, monkeypatch):
    host.others, before = {}, os.umask(0o077)
    try:
        host.interrupted(0)
    finally:
        os.umask(before)
    assert mode_of(host.work_dir.path) == 0o755
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    assert (f"{host.work_dir.path} " in host.fails(is_undo=True), host.work_dir.has(Mark.UNDO)) == (True, False)
    with pytest.raises(MigrationError, match=r"plan\.json"):
        host.work_dir.read_plan()


def test_a_plan_that_another_run_has_stored_meanwhile_stays(host):
    stored = host.migrated().plan
    host.plan = replace(stored, ports=stored.ports._replace(admin=9))
    assert (host.run(), host.work_dir.read_plan()) == (["start"], stored)


def test_a_damaged_or_foreign_file_is_not_taken_for_a_missing_one(host):
    work_dir = host.agreed().work_dir
    fields = json.loads((work_dir.path / "plan.json").read_text())
    for text in ("", "7", "[7]", '{"format": 1}', json.dumps(fields | {"format": 2}), json.dumps(fields | {"new": 1})):
        for name, read in [("plan.json", work_dir.read_plan), ("offers.json", work_dir.read_offers)]:
            (work_dir.path / name).write_text(text)
            with pytest.raises(MigrationError, match=name):
                read()


def test_an_undo_leaves_the_members_files_in_the_renamed_work_directory(host):
    target = host.agreed().work_dir.archive(host.plan)
    assert ((target / "znoded.toml").is_file(), (target / "data").is_dir()) == (True, True)


@pytest.mark.parametrize("has_met", [True, False])
def test_an_undo_puts_away_the_members_files_outside_the_work_directory(host, has_met):
    plan = host.plan = host.new_plan(config=f"{host.home}/etc/m.toml", log_dir=f"{host.home}/disk")
    host.agreed() if has_met else host.work_dir.path.mkdir()
    host.synced.clear()
    target = host.work_dir.archive(plan)
    assert (list(host.home.glob("etc/*")), len(list(target.glob("saved/m.toml*")))) == ([], 2 * has_met)
    assert [each.name for each in host.home.glob("disk/*")] == [f"znoded-log{target.suffix}"] * has_met
    assert host.has_synced(host.home)


def test_each_change_of_zookeepers_files_is_durable_and_leaves_them_to_its_user(host, owner_of):
    home, logs, fence = host.home, host.home / "logs/version-2", host.folder / FENCE
    logs.parent.mkdir()
    host.configure(f"clientPort=2181\ndataLogDir={logs.parent}\n{LINES}")
    files, owner = host.files, (home.stat().st_uid, home.stat().st_gid)
    host.work_dir.path.mkdir()
    logs.parent.rmdir()
    assert (files.first_zxid, files.last_zxid) == (0x500000002, 0x500000002)
    files.fence()
    assert host.has_synced(fence, host.folder, home, logs.parent, logs)
    assert (mode_of(fence), owner_of(fence), owner_of(logs), owner_of(logs.parent)) == (0o644, owner, owner, owner)
    assert fence.read_bytes().startswith(b"ZKSN\0\0\0\2" + b"\xff" * 8 + bytes(8) + b"\xff" * 4)
    files.disable()
    assert host.has_synced(home)
    (logs / "log.500000001").touch()
    (logs / "lost+found").mkdir()
    (host.folder / "snapshot.500000007").touch()
    (host.folder / "currentEpoch").touch()
    assert (files.first_zxid, files.last_zxid, len(files.data_files)) == (0x500000002, 0x500000007, 4)
    files.set_data_aside()
    assert host.has_synced(home, host.folder, logs, logs.parent, *home.rglob("version-2.*"))
    assert (files.first_zxid, files.last_zxid, len(list(home.glob("logs/version-2.*/*")))) == (None, 0, 1)
    fence.unlink()
    assert (files.is_fenced, files.is_disabled) == (False, False)
    (host.work_dir.path / "export/version-2").mkdir(parents=True)
    (host.work_dir.path / "export/version-2/snapshot.7").write_text("of a run that was killed")
    files.import_export(ZXID, [b"tree"])
    [export] = files.data_files
    assert (export.parent, owner_of(export), files.is_disabled) == (host.folder, owner, True)
    assert host.synced[-2:] == [export.stat().st_ino, host.folder.stat().st_ino]
    host.synced.clear()
    myid = (home / "myid.before-znoded").stat().st_ino
    files.enable()
    assert (host.has_synced(home, host.folder, logs), (home / "myid").stat().st_ino) == (True, myid)
    (home / "myid").unlink()
    assert not files.is_enabled
    files.enable()
    assert ((home / "myid").read_text(), mode_of(home / "myid"), owner_of(home / "myid")) == ("3\n", 0o644, owner)


def test_a_file_that_was_replaced_or_deleted_gets_its_owner_and_mode_back(host, owner_of, monkeypatch):
    (dynamic := host.home / "dynamic").write_text(LINES.replace("\n", ";2181\n", 1))
    dynamic.chmod(0o664)
    host.configure(f"dynamicConfigFile={dynamic}\n")
    host.plan.edits[1] = edit = replace(host.plan.edits[1], owner=(71, 72))
    host.work_dir.path.mkdir()
    host.files.edit()
    assert (owner_of(host.zoo_cfg), owner_of(dynamic), host.has_synced(host.zoo_cfg, dynamic)) == (None, (71, 72), True)
    dynamic.unlink()
    host.work_dir.erase(Mark.EDITING)
    assert (host.files.is_edited, host.files.is_original, host.has_synced(host.work_dir.path)) == (False, False, True)
    host.files.restore()
    assert (dynamic.read_text(), mode_of(dynamic), list(host.work_dir.path.iterdir())) == (edit.before, 0o664, [])
    dynamic.chmod(0o666)
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)  # who may write it, and no more
    monkeypatch.delattr(os, "fchown")
    host.files.restore()
    assert mode_of(dynamic) == 0o666


def test_each_directory_needs_its_fence_and_a_broken_download_moves_no_data(host):
    def chunks():
        yield b"half"
        raise ConnectionResetError

    (logs := host.home / "logs/version-2").mkdir(parents=True)
    host.configure(f"clientPort=2181\ndataLogDir={logs.parent}\n{LINES}")
    for folder in (host.folder, logs):
        host.files.fence()
        (folder / FENCE).unlink()
        assert (host.files.is_fenced, host.files.is_enabled) == (False, False)
    with pytest.raises(ConnectionResetError):
        host.files.import_export(ZXID, chunks())
    assert [each.read_text() for each in host.files.data_files] == ["old tree"]


def test_a_changed_dynamic_file_is_not_edited_and_a_torn_write_is_not_taken_for_the_original(host, monkeypatch):
    (dynamic := host.home / "dynamic").write_text(text := LINES.replace("\n", ";2181\n", 1))
    host.configure(f"dynamicConfigFile={dynamic}\n")
    files, real_open = host.agreed().files, os.open
    dynamic.write_text(f"{text}server.9=127.0.0.9:1:2\n")
    with pytest.raises(MigrationError, match=str(dynamic)):
        files.edit()
    assert files.is_original
    dynamic.write_text(text)

    def open_file(path, flags, *rest, **options):
        if path == str(dynamic) and flags & os.O_WRONLY:
            for each in (host.zoo_cfg, dynamic):
                each.write_text("torn")
            raise InterruptedError
        return real_open(path, flags, *rest, **options)

    monkeypatch.setattr(os, "open", open_file)
    for change in (files.edit, files.restore):
        with pytest.raises(InterruptedError):
            change()
        assert (files.is_original, files.is_edited) == (False, False)
