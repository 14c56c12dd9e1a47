"""The names of backups, and a directory of them."""

import io
import time
from contextlib import closing
from types import SimpleNamespace

import pytest

from znoded.member.backup.extras import open_store
from znoded.member.backup.store import Stored, backups_among

NAME = "znoded-20270115T080203Z-0123abcd-7000000000000a1f.backup"


def test_a_name_has_the_time_in_utc_in_any_time_zone(monkeypatch):
    backups = [Stored("0123abcd", 0x7000000000000A1F, 1_800_000_123, each) for each in (False, True)]
    try:
        monkeypatch.setenv("TZ", "XYZ-5")
        time.tzset()
        assert [each.name for each in backups] == [NAME, NAME + ".age"]
        assert backups_among([NAME + ".age", NAME]) == backups
    finally:
        monkeypatch.undo()
        time.tzset()


def test_a_similar_name_is_no_backup():
    changes = ("0115", "1315"), ("abcd", "abc"), ("a1f", "a1f0"), ("znoded", "old-znoded"), (".backup", ".backup.gz")
    assert [each.name for each in backups_among([*(NAME.replace(*change) for change in changes), NAME])] == [NAME]


def test_a_directory_is_made_at_the_first_write_and_is_private(quick_path):
    folder = quick_path / "new/backups"
    store = open_store(str(folder))
    assert store.names() == []
    store.put(NAME, io.BytesIO(b"content"))
    assert [each.stat().st_mode & 0o727 for each in (folder, folder / NAME)] == [0o700, 0o600]
    source, size_bytes = store.open(NAME)
    with closing(source):
        assert (source.read(99), size_bytes) == (b"content", 7)
    for _ in range(2):
        store.delete(NAME)
        assert store.names() == []


def test_a_link_to_a_missing_volume_is_not_taken_for_empty(quick_path):
    (quick_path / "link").symlink_to("unmounted")
    with pytest.raises(FileNotFoundError):
        open_store(str(quick_path / "link")).names()


def test_a_backup_has_another_name_until_it_is_whole(quick_path):
    store = open_store(str(quick_path))

    def read(_count):
        assert store.names() == [NAME + ".partial"]
        raise EOFError

    with pytest.raises(EOFError):
        store.put(NAME, SimpleNamespace(read=read))
    assert store.names() == []
