"""What a dump may hold, and the limits on what an input implies."""

import errno
import io
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.cli.scene import acl, dump, facts
from tests.cli.subtree.states import EPHEMERAL, HIDDEN, node, state
from znoded.cli.subtree import dump_format, limits
from znoded.cli.subtree.dump_format import BadDump, Dump, Entry, parse_dump, read_dump, temporary_dump, write_dump
from znoded.cli.subtree.refusal import Refusal

MAX_COUNTER = 2**31 - 1


def test_a_written_dump_is_read_back_with_parents_first():
    znodes = {"/r/a-b": node("é", "ann all:r", counter=9, children=2), "/r/a/b/c": "\0", "/r/x/e": EPHEMERAL}
    znodes |= {"/r/hidden": HIDDEN, "/r/null": node(counter=MAX_COUNTER)._replace(value=None)}
    write_dump(file := io.StringIO(), "/r", ((each, path == "/r/a-b") for path, each in state(znodes).items()))
    entries = [
        Entry("/a/b/c", b"\0"),
        Entry("/a-b", "é".encode(), acl("ann all:r"), next_sequence=9),
        Entry("/null", None, next_sequence=MAX_COUNTER),
        Entry("/x/e", is_ephemeral=True),
    ]
    assert parse_dump(file.getvalue().encode()) == Dump(entries, {"", "/a", "/a/b"}, ["/hidden"], False, "/r", None)
    assert parse_dump(dump({"/": {"value_base64": "YW\n Jj", "ephemeral": True}})).entries[0].value == b"abc"


def test_a_temporary_dump_is_partial_and_is_removed_if_the_disk_fills(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with pytest.raises(OSError, match=f"{errno.ENOSPC}.*full.*{tmp_path}"):
        temporary_dump("undo", "/r", iter(Mock(side_effect=OSError(errno.ENOSPC, "full")), None))
    assert list(tmp_path.iterdir()) == []
    assert parse_dump(Path(temporary_dump("undo", "/r", [])).read_bytes()) == Dump([], set(), [], True, "/r", None)


def test_a_bad_field_is_named_with_its_znode():
    table = {
        "value": [1, ["a"]],
        "value_base64": ["?", 5],
        "data": [""],
        "acl": [[], "world:anyone:r", ["world:anyone:r", 5], ["acl"], ["world:anyone:r", "digest:ann:x:r"]],
        "ephemeral": [1, "no"],
        "next_sequence": [-1, MAX_COUNTER + 1, True, 1.0],
    }
    for key, values in table.items():
        for value in values:
            with pytest.raises(BadDump, match=rf"^\D*3 \(/c\).*{key}"):
                parse_dump(dump({"/a": "", "/b": "", "/c": {key: value}}))


def test_a_bad_file_is_refused_with_its_cause():
    for content, named in [
        (b"", "line 1.*Expecting"),
        (b'{\n\n"a" 1}', "line 3, column 5: Expecting"),
        *((each, "cut short") for each in (b'{"a": 1 \n', b'{"abc')),
        (b"[" * 100_000, "JSON"),
        (b'{"a": 1, "a": 2}', '"a"'),
        *((each, '"format"') for each in (b"[]", dump({}, format="other"))),
        (dump({}, version=7), '"version" is 7.*1'),
        (dump({}, more=1), '"more".*root'),
        (dump({}, partial=1), '"partial"'),
        *((dump({}, root=each), '"root"') for each in (5, "a", "/a/")),
        (dump({}).replace(b"[]", b"{}"), '"znodes"'),
        *((dump({}).replace(b"[]", each), "znode 1: ") for each in (b"[5]", b"[{}]")),
        (dump({"/ab": ""}, root="/a"), "/ab.*/a$"),
        (dump({"/a/../b": ""}), '"path"'),
        (dump({"/a": "", "/b": {"path": "/a"}}), r"2 \(/a\)"),
        (dump({"/a": {"value": "", "value_base64": ""}}), '"value".*"value_base64"'),
        (dump({"/r/a": {"ephemeral": True}, "/r/a/b": ""}, root="/r"), "^/r/a/b "),
    ]:
        with pytest.raises(BadDump, match=named):
            parse_dump(content)


def test_a_wrong_file_is_refused_before_its_end(monkeypatch):
    good = b" " * 20 + dump({"/a": ""})
    monkeypatch.setattr(dump_format, "CHUNK_BYTES", 16)
    monkeypatch.setattr(dump_format, "MAX_FILE_BYTES", len(good))
    assert read_dump(io.BytesIO(good)).entries == [Entry("/a")]
    for start, named in (b"PK", "format"), (good, len(good)), *((good[:at] + bytes(8), at) for at in (32, 35)):
        with pytest.raises(BadDump, match=rf"\b{named}\b"):
            read_dump(file := io.BytesIO(start + b" " * 500))
        assert file.tell() <= len(start) + 16
    with pytest.raises(BadDump, match="memory"):
        read_dump(Mock(read=Mock(side_effect=MemoryError)))


def test_each_entry_allows_some_more_implied_parents(monkeypatch):
    monkeypatch.setattr(dump_format, "MAX_IMPLIED_PARENTS", 3)
    monkeypatch.setattr(limits, "MAX_IMPLIED_CHARACTERS", 0)
    assert len(parse_dump(dump({"/a" * 10: "", "/b" * 10: ""})).implied) == 3 + 2 * 8
    for first, second in ("/a" * 10, "/b" * 11), ("/aaaaaaaaa" * 18, "/b"):
        with pytest.raises(Refusal, match=" 19 "):
            parse_dump(dump({first: "", second: ""}))


def test_the_limits_of_a_target_and_their_numbers(monkeypatch):
    limits.require_target("/d" * 1024, 10**6)
    limits.require_length("/" * 16_000_000, 0)
    monkeypatch.setattr(limits, "MAX_IMPLIED_CHARACTERS", 9000)
    (expansion := limits.Expansion("links", 5, 3)).add("/" * 9003)
    for check, numbers in [
        (lambda: limits.require_depth("/d" * 1003), "1003 1000"),
        (lambda: limits.require_target("/" + "n" * 3000, 2), "3001 3 3000"),
        (lambda: expansion.add("/"), "5 9003"),
    ]:
        with pytest.raises(Refusal) as refusal:
            check()
        assert (facts(refusal.value)[0].endswith(f"... {numbers}"), len(str(refusal.value)) < 300) == (True, True)
