"""The editor's newline in text and in binary data, and JSON that an edit breaks."""

import os
import subprocess
import sys
import tempfile

import pytest

from tests.cli.running import MAIN, Znoded
from tests.cli.znodes.user_programs import kept
from znoded.cli.znodes.edited_value import broken_json, without_added_newline
from znoded.testing import Server

TEXTS = [
    *[(each, "名字=old\r\n表") for each in ("utf-8", "utf-8-sig", "gbk", "shift-jis", "big5", "iso-2022-jp")],
    *[(each, "straße=old") for each in ("latin-1", "cp437")],
]


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize(("encoding", "text"), TEXTS)
def test_text_ends_with_a_newline_only_if_it_did(encoding, text, newline):
    for edited in (text, text.replace("old", "newer")):
        old, bare, ended = (each.encode(encoding) for each in (text, edited, edited + newline))
        for saved in (bare, ended, bare + b"\n"):
            assert without_added_newline(old, saved) == bare
        assert without_added_newline((text + newline).encode(encoding), ended) == ended


@pytest.mark.parametrize(
    ("old", "saved"),
    [
        (b"\xff\0", b"\xfe\0\n"),
        (b"\0\0\0A", b"\0\0\0\n"),
        (b"\0A\0B", b"\0A\0\n"),
        (b"\x08\x96\x01", b"\x08\x97\n"),
        (b"\xff\x01", b"\xff\n"),
        (b"\xff\xfe\0\x01", b"\xff\xfe\0\x02\n"),
        ("old".encode("utf-16-be"), "new\n".encode("utf-16-be")),
        (b"text", b"\x89\x01\n"),
    ],
)
def test_binary_data_loses_a_newline_only_if_nothing_else_changed(old, saved):
    assert without_added_newline(old, saved) == saved
    assert without_added_newline(old, old + b"\n") == old


@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        (b"{}", b'{\n"a" 1}', "line 2, column 5"),
        (b"[]", b'["NaN", NaN]', "column 9"),
        (b"[]", b"[-Infinity]", "column 2"),
        (b'"a"', b'"a', "column 1"),
        (b"[]", b"", "column 1"),
        (b"[]", b"\xef\xbb\xbf[]", "byte order mark"),
        (b"\xef\xbb\xbf[]", b"\xef\xbb\xbf[", "column 2"),
        (b"[]", b'["\xff"]', "byte 3 is not UTF-8"),
        pytest.param(b"[]", b"[" * 500_000, "too deeply", id="deep"),
        pytest.param(b"[%s]" % (b"9" * 9000), b"[", "column 2", id="huge"),
    ],
)
def test_broken_json_is_located(old, new, error):
    assert error in broken_json(old, new)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (b"1.2", b"1.2.1"),
        (b"true", b"auto"),
        (b"", b"{"),
        (b"[section]", b"[other]"),
        (b"[NaN]", b"[NaN, 1]"),
        (b"{}", b"null"),
        (b"\xef\xbb\xbf[]", b"\xef\xbb\xbf[1]"),
        (b"\xef\xbb\xbf[]", b"[1]"),
        pytest.param(b"[]", b'["Infinity", 1e999, %s]' % (b"9" * 9000), id="huge"),
        pytest.param(b"[" * 200_000 + b"]" * 200_000, b"[" * 200_001 + b"]" * 200_001, id="deep"),
    ],
)
def test_other_edits_are_not_refused(old, new):
    assert broken_json(old, new) is None


@pytest.mark.parametrize("options", [[], ["--ask"], ["--json"]])
def test_broken_json_is_kept_in_a_file_unless_it_is_allowed(scene, tmp_path, monkeypatch, options):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    scene.put({"/a": "[1]"})
    scene.znoded.environment["VISUAL"] = "printf [2 >"
    assert (kept(scene.znoded.fails("edit", "/a", *options)), scene.state()) == (b"[2", {"/a": "[1]"})
    scene.znoded.ok("edit", "/a", "--allow-invalid-json", *options)
    assert scene.state() == {"/a": "[2"}


@pytest.fixture(scope="module")
def znoded():
    with Server() as server:
        znoded = Znoded(server.hosts)
        znoded.ok("create", "/a")
        znoded.environment["VISUAL"] = """sh -c 'if grep -q ] $0; then echo [2 > $0; else echo "[3]" > $0; fi'"""
        yield znoded


@pytest.mark.tier("servers")
@pytest.mark.parametrize(
    ("keys", "status", "stored"),
    [(b"", 1, "[1]"), (b"y\n", 0, "[2"), (b"\n", 0, "[3]"), (b"n\n", 1, "[1]"), (b"\x04", 130, "[1]")],
)
def test_a_person_is_asked(znoded, tmp_path, keys, status, stored):
    znoded.ok("set", "/a", "[1]")
    env = os.environ | znoded.environment | {"TMPDIR": str(tmp_path)}
    ours, theirs = os.openpty()
    with open(ours) as screen, open(theirs) as terminal:
        os.write(ours, keys or b"y\n")  # without --ask, nobody reads the answer
        command = [sys.executable, "-c", MAIN, "edit", "/a", *(["--ask"] if keys else [])]
        assert subprocess.call(command, env=env, stdin=terminal, stdout=terminal, stderr=terminal) == status
        if status:
            assert kept(next(line for line in screen if "is kept" in line)) == b"[2\n"
    assert znoded.ok("get", "/a") == stored
