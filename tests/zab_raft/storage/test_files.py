"""The file operations that durability rests on."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

import pytest

from znoded.zab_raft.storage.files import Files

#: Where the kernel of these tests stops short.
SHORT_WRITE_BYTES = 5
#: Linux's number, which not every Python has.
RWF_DSYNC = 2


def test_write_goes_on_where_the_kernel_stopped_short(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def short_pwritev(descriptor: int, pieces: Sequence[bytes], offset: int) -> int:
        return os.pwrite(descriptor, b"".join(pieces)[:SHORT_WRITE_BYTES], offset)

    monkeypatch.setattr(os, "pwritev", short_pwritev)
    files = Files()
    descriptor = files.create(str(tmp_path / "file"))
    files.write(descriptor, 3, [b"abcd", b"efgh"])
    files.close(descriptor)
    assert (tmp_path / "file").read_bytes() == b"\0\0\0abcdefgh"


def test_replace_leaves_nothing_of_the_old_content(tmp_path: Path) -> None:
    path = tmp_path / "file"
    Files().replace(str(path), b"a long content")
    Files().replace(str(path), b"short")
    assert path.read_bytes() == b"short"
    assert os.listdir(tmp_path) == ["file"]


def test_allocated_space_reads_as_zeros(tmp_path: Path) -> None:
    files = Files()
    descriptor = files.create(str(tmp_path / "file"))
    files.allocate(descriptor, 10_000)
    files.close(descriptor)
    assert (tmp_path / "file").read_bytes() == bytes(10_000)


@pytest.fixture
def io_log(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, str]]:
    """The writes, syncs and renames that are asked for, each with its file's name: no reader could tell their order."""
    calls: list[tuple[str, str]] = []

    def name_of(descriptor: int) -> str:
        return Path(f"/proc/self/fd/{descriptor}").readlink().name

    def pwritev(descriptor: int, pieces: Sequence[bytes], offset: int, flags: int = 0) -> int:
        calls.append(("synced write" if flags & RWF_DSYNC else "write", name_of(descriptor)))
        return os.pwrite(descriptor, b"".join(pieces)[:SHORT_WRITE_BYTES], offset)

    monkeypatch.setattr(os, "RWF_DSYNC", RWF_DSYNC, raising=False)
    monkeypatch.setattr(os, "pwritev", pwritev)
    monkeypatch.setattr(os, "fdatasync", lambda descriptor: calls.append(("fdatasync", name_of(descriptor))))
    monkeypatch.setattr(os, "fsync", lambda descriptor: calls.append(("fsync", name_of(descriptor))))
    monkeypatch.setattr(os, "rename", lambda _source, target: calls.append(("rename", Path(target).name)))
    return calls


def test_replace_syncs_the_content_before_its_name(tmp_path: Path, io_log: list[tuple[str, str]]) -> None:
    Files().replace(str(tmp_path / "file"), b"content")
    assert io_log == [("write", "file.new"), ("fdatasync", "file.new"), ("rename", "file"), ("fsync", tmp_path.name)]


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (b"whole", [("synced write", "file")]),
        (b"cut short", [("synced write", "file"), ("write", "file"), ("fdatasync", "file")]),
    ],
)
def test_synced_write_has_all_of_it_synced(
    tmp_path: Path, io_log: list[tuple[str, str]], content: bytes, expected: list[tuple[str, str]]
) -> None:
    files = Files()
    descriptor = files.create(str(tmp_path / "file"))
    files.write_synced(descriptor, 0, [content])
    files.close(descriptor)
    assert io_log == expected
    assert (tmp_path / "file").read_bytes() == content


def test_synced_write_takes_two_calls_where_python_lacks_the_flag(
    tmp_path: Path, io_log: list[tuple[str, str]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(os, "RWF_DSYNC")
    files = Files()
    descriptor = files.create(str(tmp_path / "file"))
    files.write_synced(descriptor, 0, [b"whole"])
    files.close(descriptor)
    assert io_log == [("write", "file"), ("fdatasync", "file")]
    assert (tmp_path / "file").read_bytes() == b"whole"
