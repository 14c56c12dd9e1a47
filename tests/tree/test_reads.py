"""The operations that only read."""

from __future__ import annotations

import random

import pytest

from tests.jute.factory import i4, multi, string, strings
from tests.jute.wire_records import GetAclReply, GetChildren2Reply, MultiReadRequest
from tests.tree.reading import exists, get_children, get_children2, get_data
from tests.tree.world import EPHEMERAL, OPEN, Client, TreeHarness, only, world
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op, Perm
from znoded.jute.primitives import JuteError, Reader
from znoded.jute.records import Acl, GetDataReply
from znoded.tree import reads
from znoded.tree.acl import SUPER

NOBODY = ((b"ip", b"127.0.0.1"),)
NO_NODE, NO_AUTH = ErrorCode.NO_NODE, ErrorCode.NO_AUTH


ALL_READS = [
    get_data,
    exists,
    get_children,
    get_children2,
    reads.get_acl,
    reads.get_all_children_number,
]


def test_get_data_answers_data_and_stat(tree: TreeHarness, client: Client) -> None:
    client.create(b"/a", b"data")
    err, body = get_data(tree.raw, b"/a", NOBODY)
    assert (err, GetDataReply.decode(Reader(body))) == (0, GetDataReply(b"data", tree.stat(b"/a")))


def test_exists_answers_the_stat(tree: TreeHarness, client: Client) -> None:
    client.create(b"/a", b"data")
    assert exists(tree.raw, b"/a", NOBODY) == (0, tree.stat(b"/a").encode())


def test_exists_alone_looks_for_a_nul(tree: TreeHarness) -> None:
    assert exists(tree.raw, b"/a\0", NOBODY) == (ErrorCode.BAD_ARGUMENTS, b"")
    assert get_data(tree.raw, b"/a\0", NOBODY) == (NO_NODE, b"")


def test_children_are_listed_by_name(tree: TreeHarness, client: Client) -> None:
    client.create(b"/a")
    client.create(b"/a/b")
    client.create(b"/a/ccc")
    assert get_children(tree.raw, b"/a", NOBODY) == (0, strings(b"b", b"ccc"))
    assert get_children(tree.raw, b"/a/b", NOBODY) == (0, strings())
    assert get_children(tree.raw, b"/", NOBODY) == (0, strings(b"zookeeper", b"a"))
    err, body = get_children2(tree.raw, b"/a", NOBODY)
    assert (err, GetChildren2Reply.decode(Reader(body))) == (0, GetChildren2Reply((b"b", b"ccc"), tree.stat(b"/a")))


@pytest.mark.parametrize("read", ALL_READS)
def test_what_is_not_there_is_not_read(tree: TreeHarness, read) -> None:
    for path in (b"/absent", b"x", b"/a/", b"//a", b"/\xff"):
        assert read(tree.raw, path, NOBODY) == (NO_NODE, b"")


@pytest.mark.parametrize("read", ALL_READS)
def test_reading_takes_the_right(tree: TreeHarness, client: Client, read) -> None:
    client.create(b"/closed", acl=world(Perm.WRITE | Perm.CREATE | Perm.DELETE))
    assert read(tree.raw, b"/closed", NOBODY) == (NO_AUTH, b"")
    assert read(tree.raw, b"/closed", (SUPER,))[0] == 0


def acl_seen(tree: TreeHarness, path: bytes, *identities: tuple[bytes, bytes]) -> tuple[Acl, ...] | None:
    err, body = reads.get_acl(tree.raw, path, identities)
    reply = GetAclReply.decode(Reader(body))
    assert (err, reply.stat) == (0, tree.stat(path))
    return reply.acl


def test_get_acl_shows_hashes_to_who_may_change_them(tree: TreeHarness, client: Client) -> None:
    acl = (*only(b"digest", b"u:hash"), *world(Perm.READ))
    client.create(b"/a", acl=acl)
    assert acl_seen(tree, b"/a") == (Acl(31, b"digest", b"u:x"), *world(Perm.READ))
    assert acl_seen(tree, b"/a", (b"digest", b"u:hash")) == acl
    assert acl_seen(tree, b"/") == OPEN


def test_get_acl_takes_read_or_admin(tree: TreeHarness, client: Client) -> None:
    for perm in Perm:
        path = b"/%d" % perm
        client.create(path, acl=world(perm))
        assert (reads.get_acl(tree.raw, path, NOBODY)[0] == 0) == (perm in Perm.READ | Perm.ADMIN)


def test_all_descendants_are_counted_and_no_neighbours(tree: TreeHarness, client: Client) -> None:
    for path in (b"/a", b"/a/1", b"/a/1/x", b"/a/2", b"/ab", b"/ab/1"):
        client.create(path)
    counts = {b"/a": 3, b"/a/1": 1, b"/a/1/x": 0, b"/ab": 1, b"/": 9, b"": 10}
    for path, count in counts.items():
        assert reads.get_all_children_number(tree.raw, path, NOBODY) == (0, i4(count))


def test_ephemerals_are_found_by_plain_prefix(tree: TreeHarness, client: Client) -> None:
    for path in (b"/a", b"/ab", b"/b"):
        client.create(path, flags=EPHEMERAL)
    tree.session(2).create(b"/other", flags=EPHEMERAL)
    assert client.ephemerals(b"/a") == [b"/a", b"/ab"]
    assert client.ephemerals(b"/zzz") == []
    assert client.ephemerals(b" /a") == []
    for everything in (None, b"", b"  ", b"/", b" /", b"\0/\n"):
        assert client.ephemerals(everything) == [b"/a", b"/ab", b"/b"]


def test_a_session_that_is_gone_has_no_ephemerals_to_list(tree: TreeHarness) -> None:
    assert reads.get_ephemerals(tree.raw, 99, None) == (ErrorCode.SESSION_EXPIRED, b"")


def test_multi_read_answers_each_read(tree: TreeHarness, client: Client) -> None:
    client.create(b"/a", b"data")
    client.create(b"/a/b")
    record = multi(
        (Op.GET_DATA, string(b"/a") + b"\1"),
        (Op.GET_DATA, string(b"/absent") + b"\0"),
        (Op.GET_CHILDREN, string(b"/a") + b"\0"),
        (Op.GET_CHILDREN, string(b"") + b"\0"),
    )
    err, body = reads.multi_read(tree.raw, record, NOBODY, limit_bytes=1 << 20)
    assert err == 0
    assert body == b"".join(
        (
            i4(4) + b"\0" + i4(0) + tree.raw.nodes[b"/a"],
            i4(-1) + b"\0" + i4(NO_NODE) + i4(NO_NODE),
            i4(8) + b"\0" + i4(0) + strings(b"b"),
            i4(8) + b"\0" + i4(0) + strings(b"zookeeper", b"a"),
            i4(-1) + b"\1" + i4(-1),
        )
    )


@pytest.mark.parametrize(
    "record", [b"", multi((Op.CREATE, b"")), multi((Op.GET_DATA, string(None) + b"\0")), multi((Op.EXISTS, b""))]
)
def test_a_multi_read_of_anything_else_is_a_marshalling_error(tree: TreeHarness, record: bytes) -> None:
    assert reads.multi_read(tree.raw, record, NOBODY, limit_bytes=1 << 20) == (ErrorCode.MARSHALLING_ERROR, b"")


def test_a_multi_read_is_parsed_as_the_codec_does_it() -> None:
    def outcome(parse, record):
        try:
            return parse(record)
        except JuteError:
            return None

    def decoded(record):
        return [(op, request.path) for op, request in MultiReadRequest.decode(Reader(record)).ops]

    chance = random.Random(0)
    whole = multi(*[(op, string(path) + b"\1") for op in (Op.GET_DATA, Op.GET_CHILDREN) for path in (b"/a", None, b"")])
    records = [whole[:size] for size in range(len(whole))] + [whole, whole + b"more"]
    for _ in range(3000):
        place = chance.randrange(len(whole))
        records.append(whole[:place] + bytes([chance.choice([0, 1, 4, 8, 14, 254, 255])]) + whole[place + 1 :])
    assert [outcome(reads.reads_in, record) for record in records] == [outcome(decoded, record) for record in records]


def test_a_multi_read_that_asks_for_too_much_is_refused(tree: TreeHarness, client: Client) -> None:
    client.create(b"/a", b"x" * 1000)
    record = multi(*[(Op.GET_DATA, string(b"/a") + b"\0")] * 3)
    assert reads.multi_read(tree.raw, record, NOBODY, limit_bytes=4000)[0] == 0
    assert reads.multi_read(tree.raw, record, NOBODY, limit_bytes=3000) == (ErrorCode.CONNECTION_LOSS, b"")


def test_who_am_i_shows_no_hash(tree: TreeHarness) -> None:
    identities = ((b"ip", b"127.0.0.1"), (b"digest", b"bob:hash"), (b"sasl", b"eve"), SUPER)
    shown = [(b"ip", b"127.0.0.1"), (b"digest", b"bob"), (b"sasl", b"eve"), (b"super", b"")]
    assert reads.who_am_i(identities) == (0, i4(4) + b"".join(string(scheme) + string(user) for scheme, user in shown))


def test_a_user_that_is_not_utf8_is_shown_readable(tree: TreeHarness) -> None:
    _, body = reads.who_am_i(((b"digest", b"\xffbob:hash"),))
    assert body == i4(1) + string(b"digest") + string("\ufffdbob".encode())
