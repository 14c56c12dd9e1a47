"""Apply as a whole: total, deterministic, and with every member the same."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.jute.factory import i4, i8, string, vector
from tests.tree.tables import state, use_everything
from tests.tree.world import Client, TreeHarness, only
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.records import CreateRequest
from znoded.tree import commands
from znoded.tree.commands import HEAD, Command, encode_command
from znoded.tree.tree import CLIENT_OPS, INTERNAL_OPS, Tree

MARSHALLING = ErrorCode.MARSHALLING_ERROR


def test_the_answer_names_session_attach_and_sequence(tree: TreeHarness, client: Client) -> None:
    record = CreateRequest(b"/a", b"", only(b"ip", b"127.0.0.1"), 0).encode()
    command = encode_command(5, client.id, client.attach, 1, Op.CREATE, b"", record)
    assert tree.raw.apply(77, command) == (client.id, client.attach, 1, 0, string(b"/a"))
    assert tree.raw.apply(78, command) == (client.id, client.attach, 1, ErrorCode.SESSION_MOVED, b"")
    assert tree.raw.zxid == 78


def test_a_command_that_is_too_short_is_a_marshalling_error(tree: TreeHarness) -> None:
    for size_bytes in range(HEAD.size):
        assert tree.raw.apply(9, bytes(size_bytes)) == (0, 0, 0, MARSHALLING, b"")


def test_identities_longer_than_the_command_are_a_marshalling_error(tree: TreeHarness, client: Client) -> None:
    for length in (1, -1, 1 << 30):
        command = HEAD.pack(5, client.id, client.attach, 1, Op.DELETE, length)
        assert tree.raw.apply(9, command) == (client.id, client.attach, 1, MARSHALLING, b"")


def test_undecodable_identities_are_a_marshalling_error_where_they_are_needed(
    tree: TreeHarness, client: Client
) -> None:
    client.create(b"/closed", acl=only(b"digest", b"u:h"))
    for identities in (i4(5), vector(string(b"ip")), b"x"):
        record = CreateRequest(b"/closed/a", b"", only(b"ip", b"127.0.0.1"), 0).encode()
        client.sequence += 1
        command = encode_command(5, client.id, client.attach, client.sequence, Op.CREATE, identities, record)
        assert tree.raw.apply(9, command)[3] == MARSHALLING


def test_a_null_identity_is_an_empty_one(tree: TreeHarness) -> None:
    assert commands.cached_identities(vector(string(None) + string(None))) == ((b"", b""),)
    assert commands.cached_identities(i4(-1)) == commands.cached_identities(b"") == ()


def test_identities_are_decoded_once_while_they_are_remembered(monkeypatch: object) -> None:
    one = vector(string(b"ip") + string(b"1.2.3.4"))
    assert commands.cached_identities(one) is commands.cached_identities(one)
    for number in range(5000):
        commands.cached_identities(vector(string(b"ip") + string(b"%d" % number)))
    assert commands.cached_identities(one) == ((b"ip", b"1.2.3.4"),)


def test_unknown_operations_and_internal_ones_out_of_place_are_unimplemented(tree: TreeHarness, client: Client) -> None:
    for op in (0, -1, 13, 999, Op.GET_DATA):
        command = encode_command(5, client.id, client.attach, 1, op, b"", b"")
        assert tree.raw.apply(9, command)[3] == ErrorCode.UNIMPLEMENTED
    assert tree.command(Op.SET_DATA, b"", client.id, client.attach, -1) == ErrorCode.UNIMPLEMENTED


def test_an_undecodable_term_is_a_marshalling_error(tree: TreeHarness) -> None:
    assert tree.command(Command.NEW_TERM, i8(5)) == MARSHALLING
    assert tree.raw.term == 1


def test_every_member_reaches_the_same_state(tree: TreeHarness) -> None:
    use_everything(tree)
    other = Tree()
    for zxid, command in enumerate(tree.log, 1):
        other.apply(zxid, command)
    assert state(other) == state(tree.raw)
    assert other.events == tree.raw.events


any_record = st.binary(max_size=60)
likely_record = st.tuples(
    st.sampled_from([b"/", b"/a", b"/a/b", b"/zookeeper/quota/a/zookeeper_stats", b"/\xff", b""]),
    st.binary(max_size=6),
    st.binary(max_size=30),
).map(lambda parts: string(parts[0]) + string(parts[1]) + parts[2])


@given(
    st.lists(
        st.tuples(
            st.sampled_from([*CLIENT_OPS, *INTERNAL_OPS, 0, 13, 99]),
            st.sampled_from([-1, 0, 1, 2, 3]),
            st.sampled_from([0, 0x100]),
            st.sampled_from([b"", i4(0), vector(string(b"super") + string(b"")), b"\x7f"]),
            st.one_of(any_record, likely_record),
        ),
        max_size=8,
    ),
    st.binary(max_size=50),
)
def test_no_bytes_make_apply_raise(steps: list[tuple[int, int, int, bytes, bytes]], raw: bytes) -> None:
    tree = TreeHarness()
    client = tree.session()
    for op, sequence, session_id, identities, record in steps:
        tree.raw.apply(9, encode_command(1, session_id, client.attach, sequence, op, identities, record))
    tree.raw.apply(10, raw)
    assert tree.raw.undo is None
    tree.raw.take_changes()


def test_a_batch_goes_on_behind_a_command_without_a_head(tree: TreeHarness) -> None:
    applied = tree.raw.apply_batch(9, [b"short", encode_command(5, 7, 0, 1, Op.DELETE, b"", b"")])
    assert [(error, tree.raw.zxid) for *_, error, _ in applied] == [(MARSHALLING, 9), (ErrorCode.SESSION_EXPIRED, 10)]


@pytest.mark.parametrize("is_expired", [False, True])
def test_a_session_that_ended_within_the_batch_writes_no_more(
    tree: TreeHarness, client: Client, is_expired: bool
) -> None:
    def command(sequence, op, record):
        return encode_command(5, client.id, client.attach, sequence, op, b"", record)

    write = string(b"/") + string(b"x") + i4(-1)
    end = command(-1 if is_expired else 2, Op.CLOSE_SESSION, i8(tree.raw.term))
    applied = tree.raw.apply_batch(
        9, [command(1, Op.SET_DATA, write), end, command(3 - is_expired, Op.SET_DATA, write)]
    )
    assert [error for *_, error, _ in applied] == [ErrorCode.OK, ErrorCode.OK, ErrorCode.SESSION_EXPIRED]
