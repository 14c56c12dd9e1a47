"""Sessions, and the order of their commands."""

from __future__ import annotations

import hmac

import pytest

from tests.jute.factory import i4, i8, string
from tests.tree.tables import Checkpoint
from tests.tree.world import CHILDREN, DELETED, EPHEMERAL, SECRET, Client, TreeHarness
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.tree.proposals import attach_session, close_unconnected, commit_probe, new_session
from znoded.tree.sessions import (
    as_long,
    attach_mark,
    attach_member,
    internal_attach,
    is_internal,
    next_attach,
    password_unless_ended,
    session_password,
)

MOVED = ErrorCode.SESSION_MOVED


def test_a_new_session_has_its_timeout_and_the_cells_password(tree: TreeHarness) -> None:
    client = tree.session(0x77, timeout_ms=4000)
    session = tree.raw.sessions[0x77]
    assert (session.id, session.timeout_ms, session.attach, session.sequence) == (0x77, 4000, client.attach, 0)
    assert session.password == hmac.digest(SECRET, i8(0x77), "sha256")[:16] == session_password(SECRET, 0x77)


def test_an_imported_session_keeps_its_password(tree: TreeHarness) -> None:
    assert tree.command(Op.CREATE_SESSION, i4(4000) + string(b"p" * 16), 5, 9) == 0
    assert tree.raw.sessions[5].password == b"p" * 16


def test_a_session_id_is_new_and_not_zero(tree: TreeHarness, client: Client) -> None:
    record = i4(4000) + string(None)
    for session_id in (0, client.id):
        assert tree.command(Op.CREATE_SESSION, record, session_id, 9) == ErrorCode.BAD_ARGUMENTS


@pytest.mark.parametrize("record", [b"", i4(4000), i4(4000) + i4(-2)])
def test_an_undecodable_new_session_is_a_marshalling_error(tree: TreeHarness, record: bytes) -> None:
    assert tree.command(Op.CREATE_SESSION, record, 5, 9) == ErrorCode.MARSHALLING_ERROR


def test_closing_takes_the_ephemerals_along_under_one_zxid(tree: TreeHarness, client: Client) -> None:
    client.create(b"/p")
    client.create(b"/p/b", flags=EPHEMERAL)
    client.create(b"/p/a", flags=EPHEMERAL)
    client.create(b"/p/stays")
    tree.events()
    assert client.close() == 0
    assert tree.events() == [(DELETED, b"/p/a"), (CHILDREN, b"/p"), (DELETED, b"/p/b"), (CHILDREN, b"/p")]
    assert tree.children(b"/p") == [b"/p/stays"]
    assert (tree.stat(b"/p").cversion, tree.stat(b"/p").pzxid) == (5, tree.raw.zxid)
    assert tree.raw.sessions == {}


def test_closing_leaves_what_others_made_in_the_place_of_an_ephemeral(tree: TreeHarness, client: Client) -> None:
    client.create(b"/e", flags=EPHEMERAL)
    other = tree.session(2)
    other.delete(b"/e")
    other.create(b"/e")
    client.close()
    assert b"/e" in tree.raw.nodes


def test_after_its_end_a_session_writes_nothing(tree: TreeHarness, client: Client) -> None:
    client.close()
    assert client.create(b"/a") == ErrorCode.SESSION_EXPIRED
    assert client.close() == ErrorCode.SESSION_EXPIRED
    assert tree.expire(client) == ErrorCode.SESSION_EXPIRED


def test_an_expired_session_ends_like_a_closed_one(tree: TreeHarness, client: Client) -> None:
    client.create(b"/e", flags=EPHEMERAL)
    assert tree.expire(client) == 0
    assert b"/e" not in tree.raw.nodes
    assert tree.raw.sessions == {}


def test_a_commit_probe_ends_no_session(tree: TreeHarness, client: Client) -> None:
    client.create(b"/e", flags=EPHEMERAL)
    tree.events()
    tree.apply(commit_probe(tree.now_ms))
    assert client.id in tree.raw.sessions
    assert b"/e" in tree.raw.nodes
    assert not tree.events()


def test_an_expiry_is_refused_when_the_term_has_moved(tree: TreeHarness, client: Client) -> None:
    tree.begin_term(2)
    assert tree.expire(client, term=1) == MOVED
    assert tree.expire(client, term=2) == 0


def test_an_expiry_is_refused_when_a_connection_took_the_session_over(tree: TreeHarness, client: Client) -> None:
    decided_under = client.attach
    again = Client(tree, client.id)
    client.attach = decided_under
    assert tree.expire(client) == MOVED
    assert tree.expire(again) == 0


def test_a_session_that_was_silent_since_it_was_taken_over_expires(tree: TreeHarness, client: Client) -> None:
    client.reconnect()
    assert tree.expire(client) == 0


def test_an_undecodable_expiry_is_a_marshalling_error(tree: TreeHarness, client: Client) -> None:
    assert tree.command(Op.CLOSE_SESSION, b"short", client.id, client.attach, -1) == ErrorCode.MARSHALLING_ERROR


def test_commands_out_of_their_sequence_are_refused(tree: TreeHarness, client: Client) -> None:
    client.create(b"/a")
    client.sequence += 1
    assert client.create(b"/b") == MOVED, "a gap"
    client.sequence = 0
    assert client.create(b"/b") == MOVED, "a repetition"
    assert client.create(b"/b") == b"/b"
    assert tree.children(b"/") == [b"/a", b"/b", b"/zookeeper"]


def test_a_refused_operation_counts_in_the_sequence(client: Client) -> None:
    assert client.delete(b"/absent") == ErrorCode.NO_NODE
    assert client.create(b"/a") == b"/a"


def test_the_old_connection_is_refused_once_the_new_one_is_there(tree: TreeHarness, client: Client) -> None:
    assert client.create(b"/before") == b"/before"
    again = Client(tree, client.id)
    assert client.create(b"/after") == MOVED
    assert again.create(b"/a") == b"/a"


def test_a_session_that_is_gone_is_not_taken_over(tree: TreeHarness, client: Client) -> None:
    client.send(Op.CLOSE_SESSION, b"")
    attach = next_attach(client.attach, 1, 0)
    assert tree.apply(attach_session(tree.now_ms, client.id, attach, 4000))[0] == ErrorCode.SESSION_EXPIRED


def test_of_two_connections_the_later_attach_has_the_session(tree: TreeHarness, client: Client) -> None:
    """Whatever order the log has them in; and the same one again changes nothing."""
    first, second = next_attach(client.attach, 1, 0), next_attach(client.attach, 2, 0)
    assert tree.apply(attach_session(tree.now_ms, client.id, second, 6000))[0] == 0
    for refused in (first, second):
        assert tree.apply(attach_session(tree.now_ms, client.id, refused, 4000))[0] == MOVED
    assert (tree.raw.sessions[client.id].attach, tree.raw.sessions[client.id].timeout_ms) == (second, 6000)


def test_an_attach_tells_the_member_that_made_it() -> None:
    assert attach_member(next_attach(next_attach(0, 3, 9), 5, 1)) == 5


def test_a_session_without_a_connection_is_closed_unless_it_wrote_since(tree: TreeHarness, client: Client) -> None:
    overtaken = close_unconnected(tree.now_ms, client.id, client.attach, client.sequence + 1)
    client.create(b"/a")
    assert tree.apply(overtaken)[0] == MOVED
    assert tree.apply(close_unconnected(tree.now_ms, client.id, client.attach, client.sequence + 1))[0] == 0
    assert not tree.raw.sessions


def test_a_session_has_a_password_before_it_begins_and_none_after_its_end(tree: TreeHarness) -> None:
    expected = session_password(SECRET, 0x77)
    assert password_unless_ended(tree.raw, 0x77) == expected
    client = tree.session(0x77)
    assert password_unless_ended(tree.raw, 0x77) == expected
    client.close()
    assert password_unless_ended(tree.raw, 0x77) is None


def test_a_new_connection_begins_at_one(tree: TreeHarness, client: Client) -> None:
    client.create(b"/a")
    client.reconnect()
    client.sequence = 1
    assert client.create(b"/b") == MOVED
    client.sequence = 0
    assert client.create(b"/b") == b"/b"


def test_the_first_secret_of_a_cell_stays(tree: TreeHarness) -> None:
    tree.begin_term(2, secret=b"another")
    assert (tree.raw.term, tree.raw.cell_secret) == (2, SECRET)


def test_idle_sessions_hold_no_set_of_ephemerals(tree: TreeHarness, client: Client) -> None:
    assert tree.raw.sessions[client.id].ephemerals is None


@pytest.mark.parametrize("expire", [False, True])
def test_a_late_copy_of_its_beginning_does_not_bring_a_session_back(
    tree: TreeHarness, client: Client, expire: bool
) -> None:
    begin = tree.log[-1]
    assert (tree.expire(client) if expire else client.close()) == 0
    assert tree.apply(begin)[0] == ErrorCode.BAD_ARGUMENTS
    assert not tree.raw.sessions


def test_the_numbers_of_each_member_grow(tree: TreeHarness) -> None:
    first, second = (member << 56 | 5 for member in (1, 2))
    for session_id in (first, second):
        tree.session(session_id)
    for refused in (first, second, first - 1, 0):
        assert tree.apply(new_session(tree.now_ms, refused, 1, 4000, None))[0] == ErrorCode.BAD_ARGUMENTS
    checkpoint = Checkpoint()
    checkpoint.write(tree.raw.take_changes())
    tree.raw = checkpoint.load()
    assert tree.raw.session_numbers == {1: 5, 2: 5}
    tree.session(first + 1)
    tree.session(as_long(0xFF << 56 | 1))
    assert tree.raw.session_numbers == {1: 6, 2: 5, 0xFF: 1}


def test_an_internal_session_is_known_by_its_attach():
    own, first = internal_attach(255, 0xFFFFFF), next_attach(0, 255, 0xFFFFFF)
    assert [is_internal(each) for each in (own, first, next_attach(first, 1, 2), 0)] == [True, False, False, False]
    assert (attach_member(own), attach_mark(own), own < 2**63) == (255, 0xFFFFFF, True)
