"""What the command line does with ACL texts, and with files that are huge, cut short or padded."""

import io
import os
import shutil
import struct
from itertools import chain, repeat

import pytest
from click import ClickException

from tests.cli.running import Znoded
from tests.support.server_process import ServerProcess, free_port
from znoded.cli.subtree.acl_text import entry_text, parse_arguments
from znoded.cli.subtree.dump_format import BadDump, read_dump
from znoded.migrate.errors import Corrupt
from znoded.migrate.files.snapshot import read_snapshot

DUMP = '{"format": "znoded-dump", "version": 1, "root": "/a", "znodes": [\n{"path": "/a", "value": "é"}\n]}\n'


@pytest.mark.parametrize(
    "entries",
    [
        ["sasl:broker:cdrwa", "world:anyone:r"],
        ["x509:CN=John Smith,OU=a,O=b:cdrwa", "ip:::1:r", "x509:CN=b, O=c:r"],
        ["auth::cdrwa", "digest:super:D/InIHSb7yEEbrWz8b9l71RjZJU=:r"],
    ],
)
def test_commas_separate_acl_entries_as_in_zkcli(entries):
    for arguments in entries, [",".join(entries)], [", ".join(entries) + ","]:
        assert list(map(entry_text, parse_arguments(arguments))) == entries


@pytest.mark.parametrize("first", ["sasl:a:cdrwx,", "sasl:a,", "sasl:a:r ", "sasl:a:r;", "x509:CN=a:R,", "sasl:a:r,,"])
def test_a_mistyped_list_is_not_taken_for_one_entry(first):
    with pytest.raises(ClickException, match="ACL entr"):
        parse_arguments([first + "world:anyone:r"])


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-be", "utf-32"])
def test_a_dump_as_windows_saves_it(encoding):
    (entry,) = read_dump(io.BytesIO(DUMP.replace("\n", " \r\n").encode(encoding))).entries
    assert entry.value == "é".encode()


@pytest.mark.parametrize(("content", "cause"), [(DUMP[:-4].encode(), "cut short"), (DUMP.encode("cp1252"), "UTF-8")])
def test_a_damaged_dump(content, cause):
    with pytest.raises(BadDump, match=cause):
        read_dump(io.BytesIO(content))


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        (("load", "/x"), "padded"),
        (("tenant", "set", "t", "--file"), "too large"),
        (("create", "/x", "--file"), "larger than"),
        (("ls", "--tls-ca"), "larger than"),
        (("ls", "--tls-cert"), "larger than"),
        (("ls", "--tls", "--tls-password-file"), "larger than"),
    ],
)
def test_a_huge_file_is_refused_by_name(tmp_path, arguments, cause):
    path = tmp_path / "huge"
    path.write_text(DUMP)
    os.truncate(path, 1 << 40)
    message = Znoded(f"127.0.0.1:{free_port()}").fails(*arguments, path)
    assert str(path) in message
    assert cause in message


@pytest.mark.parametrize(
    "start",
    [(), (1 << 26,), (0, 1 << 26), (0, 1, 0, 0, 1 << 26), (0, 1, 0, 0, 1, 31, 1 << 26)],
    ids=["znodes", "sessions", "acls", "entries", "scheme"],
)
def test_a_snapshot_that_goes_on_with_zeros_is_refused_at_once(start):
    head = b"ZKSN" + struct.pack(f">iq{len(start)}i", 2, 0, *start)
    with pytest.raises(Corrupt):
        read_snapshot(chain([head], repeat(bytes(4096))))


def test_a_damaged_backup_names_itself_and_the_last_good_one(tmp_path):
    (folder := tmp_path / "backups").mkdir()
    good, cut, newest = (folder / f"znoded-2026010{day}T000000Z-0123abcd-{day}.backup" for day in "123")
    with ServerProcess(tmp_path) as server:
        znoded = Znoded(admin_port=server.admin_port)
        znoded.ok("backup", good, "--data-dir", server.data_dir)
    cut.write_bytes(good.read_bytes()[:-5])
    shutil.copy(good, newest)
    os.truncate(newest, 1 << 40)
    for command in ("backup", "--verify"), ("restore", "--data-dir", tmp_path / "new"):
        for place in folder, newest:
            message = znoded.fails(*command, place)
            assert str(newest) in message
            assert f"the last good backup is {good}" in message
    good.write_bytes(b"znoded backup\nformat 1\n" + struct.pack(">i", 30 << 20))
    assert znoded.fails("backup", "--verify", good) == f"{good} is damaged: it has a frame of {30 << 20} bytes\n"
