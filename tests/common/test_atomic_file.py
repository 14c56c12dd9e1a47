"""The atomic file writer: its order of system calls, and what it leaves after a failure."""

from __future__ import annotations

import errno
import fcntl
import os
import stat
from contextlib import nullcontext

import pytest

from znoded.common.atomic_file import atomic_file


@pytest.fixture
def path(tmp_path, monkeypatch):
    monkeypatch.delattr(fcntl, "F_FULLFSYNC", raising=False)
    (tmp_path / "file").write_bytes(b"old")
    return tmp_path / "file"


def test_the_content_is_synced_before_the_rename_and_the_directory_after_it(path, monkeypatch):
    synced = []

    def fsync(descriptor):
        status = os.fstat(descriptor)
        synced.append(("directory" if stat.S_ISDIR(status.st_mode) else status.st_size, path.read_bytes()))

    monkeypatch.setattr(os, "fsync", fsync)
    with atomic_file(path) as file:
        assert stat.S_IMODE(os.fstat(file.fileno()).st_mode) == 0o600
        file.write(b"newer")
    assert synced == [(len(b"newer"), b"old"), ("directory", b"newer")]
    assert list(path.parent.iterdir()) == [path]


@pytest.mark.parametrize("error", [OSError, KeyboardInterrupt])
def test_a_failure_leaves_only_the_old_file(path, error):
    with pytest.raises(error), atomic_file(path):
        raise error
    assert [each.read_bytes() for each in path.parent.iterdir()] == [b"old"]


@pytest.mark.parametrize(("number", "fails"), [(errno.EACCES, False), (errno.EINVAL, False), (errno.EIO, True)])
def test_a_directory_may_refuse_the_sync_but_not_fail_it(path, monkeypatch, number, fails):
    def fsync(descriptor):
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise OSError(number, os.strerror(number))

    monkeypatch.setattr(os, "fsync", fsync)
    with pytest.raises(OSError, match=os.strerror(number)) if fails else nullcontext(), atomic_file(path) as file:
        file.write(b"new")
    assert path.read_bytes() == b"new"


def test_a_link_at_the_temporary_name_is_not_followed(path):
    link = path.with_name("partial")
    link.symlink_to(path)
    with pytest.raises(FileExistsError), atomic_file(path.with_name("other"), temporary=str(link)):
        pass
    assert path.read_bytes() == b"old"
