"""Encrypted streams, and the files of their keys."""

import io
import os
import random
import threading

import pyrage
import pytest

from tests.support.naming import Naming
from znoded.member.backup import age
from znoded.member.backup.store import BackupError

KEY, OTHER = (pyrage.x25519.Identity.generate() for _ in range(2))
PLAIN = random.Random(0).randbytes(age.MAX_HEADER_BYTES + 100_000)
SEALED = pyrage.encrypt(PLAIN, [KEY.to_public()])


def decrypted(read, key_file):
    with age.decrypting(read, str(key_file)) as read_plain:
        return read_plain(7), read_plain(len(PLAIN))


def breaking_off(content, error):
    file = io.BytesIO(content)

    def read(count):
        if data := file.read(count):
            return data
        raise error

    return read


def test_any_key_of_a_file_with_comments_opens_a_backup(tmp_path):
    (tmp_path / "key").write_bytes(f"# cl\xe9\n\n{OTHER}\r\n  {KEY} \n".encode("utf-8-sig"))
    assert decrypted(io.BytesIO(SEALED).read, tmp_path / "key") == (PLAIN[:7], PLAIN[7:])


def test_a_wrong_key_or_a_damaged_backup_is_refused_and_no_key_is_shown(tmp_path):
    path = tmp_path / "key"
    for key, read, named in [
        (None, io.BytesIO(SEALED).read, [path, os.strerror(2)]),
        ("# nothing", io.BytesIO(SEALED).read, [path, "age-keygen"]),
        (f"{KEY}\n{KEY.to_public()}", io.BytesIO(SEALED).read, [path, "age-keygen"]),
        (OTHER, io.BytesIO(SEALED).read, [path]),
        (KEY, io.BytesIO(SEALED[:-1]).read, [path]),
        (KEY, io.BytesIO(SEALED[:90]).read, [age.MAX_HEADER_BYTES]),
        (KEY, breaking_off(SEALED[:-9], OSError("cause")), [path, "cause"]),
        (KEY, breaking_off(SEALED[:-9], BackupError("cause")), [path, "cause"]),
    ]:
        if key:
            path.write_text(str(key))
        with pytest.raises(BackupError) as raised:
            decrypted(read, path)
        assert raised.value == Naming(*named, without=[KEY])


def test_a_failure_of_the_last_read_is_not_hidden_by_the_encryption():
    with age.encrypted(breaking_off(bytes(2000), EOFError()), [KEY.to_public()]) as content, pytest.raises(EOFError):
        content.read()


@pytest.mark.filterwarnings("error::pytest.PytestUnhandledThreadExceptionWarning")
def test_closing_a_stream_ends_its_thread_for_which_no_exit_would_wait():
    before, plain = set(threading.enumerate()), io.BytesIO(PLAIN * 2)
    with age.encrypted(plain.read, [KEY.to_public()]) as content:
        (thread,) = set(threading.enumerate()) - before
    thread.join()
    assert (thread.daemon, content.closed, bool(plain.read(1))) == (True, True, True)
