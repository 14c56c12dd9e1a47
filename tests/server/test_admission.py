"""The limits at accept."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

from znoded.config import Limits
from znoded.server.admission import Admission, Occupancy


def connection(host: str = "192.0.2.1", accepted_ms: int = 0) -> Any:
    """Stands for a ClientConnection: it only has to be distinct."""

    class Connection(SimpleNamespace):
        __hash__ = object.__hash__
        __eq__ = object.__eq__

    return cast(Any, Connection(host=host, accepted_ms=accepted_ms, is_own=False, has_ended=False))


def test_an_address_has_its_own_limit() -> None:
    admission = Admission(Limits(connections_per_address=2))
    assert [admission.enter(connection()) for _ in range(2)] == [None, None]
    assert "limits.connections_per_address" in str(admission.enter(connection()))
    assert admission.enter(connection("192.0.2.2")) is None


def test_a_place_is_free_again_when_its_connection_closes() -> None:
    admission = Admission(Limits(connections_per_address=1))
    first, refused = connection(), connection()
    assert admission.enter(first) is None
    assert admission.enter(refused) is not None
    admission.leave(refused)
    assert admission.enter(connection()) is not None
    admission.leave(first)
    assert admission.enter(connection()) is None


def test_all_connections_together_have_a_limit() -> None:
    admission = Admission(Limits(connections=1, connections_per_address=0))
    assert admission.enter(connection("192.0.2.1")) is None
    assert "limits.connections)" in str(admission.enter(connection("192.0.2.2")))
    assert len(admission) == len(list(admission)) == 1


def test_zero_means_no_limit() -> None:
    admission = Admission(Limits(connections=0, connections_per_address=0))
    assert all(admission.enter(connection()) is None for _ in range(100))


def test_who_never_asks_for_a_session_overstays() -> None:
    admission = Admission(Limits(handshake_timeout_ms=10_000))
    silent, spoke, late = connection(accepted_ms=0), connection(accepted_ms=0), connection(accepted_ms=5_000)
    for each in (silent, spoke, late):
        admission.enter(each)
    admission.stop_handshake_timeout(spoke)
    assert admission.overstayed(9_999) == []
    assert admission.overstayed(10_000) == [silent]


def test_open_files_may_allow_fewer_connections_than_the_limit() -> None:
    for limit in (0, 5):
        admission = Admission(Limits(connections=limit, connections_per_address=0))
        admission.cap(2)
        assert [admission.enter(connection()) is None for _ in range(3)] == [True, True, False]
    admission = Admission(Limits(connections=1, connections_per_address=0))
    admission.cap(2)
    assert [admission.enter(connection()) is None for _ in range(2)] == [True, False]


def test_the_cells_of_a_proxy_share_both_limits_and_a_close_frees_one_place() -> None:
    occupancy = Occupancy(4)
    one, other = (Admission(Limits(connections_per_address=3), occupancy) for _ in range(2))
    for each in (first := connection("a")), connection("a"), connection("a"):
        one.enter(each)
    one.leave(first)
    one.leave(first)
    assert [other.enter(connection(host)) is None for host in "aabbc"] == [True, False, True, False, False]
    assert (other.rejected_by, other.rejected) == ({"connections_per_address": 1, "connections": 2}, 3)


def test_the_servers_own_connection_takes_no_place_and_frees_none() -> None:
    admission, client, own = Admission(Limits(connections=1)), connection(), connection()
    own.is_own = True
    assert [admission.enter(client), admission.enter(own)] == [None, None]
    assert admission.overstayed(10**9) == [client]
    admission.leave(own)
    assert (list(admission), admission.free_slots) == ([client], 0)


def test_an_address_at_its_own_limit_displaces_nobody() -> None:
    admission = Admission(Limits(connections=2, connections_per_address=1))
    idle, busy, greedy, new = map(connection, "abbc")
    assert [admission.enter(each, lambda: idle) is None for each in (idle, busy, greedy)] == [True, True, False]
    assert list(admission) == [idle, busy]
    assert admission.enter(new, lambda: idle) is None
    assert (list(admission), admission.free_slots) == ([busy, new], 0)


def test_a_closing_connection_gets_a_new_deadline_and_delays_no_other() -> None:
    admission = Admission(Limits(handshake_timeout_ms=1000))
    closing, silent, gone = (connection(accepted_ms=ms) for ms in (100, 200, 300))
    for each in closing, silent, gone:
        admission.enter(each)
    admission.leave(gone)
    for each in closing, gone:
        admission.linger(each, 700)
    assert [admission.overstayed(ms) for ms in (1699, 1700)] == [[silent], [silent, closing]]


def test_any_login_of_an_open_connection_can_be_withdrawn() -> None:
    admission = Admission(Limits())
    stays, ended, gone, refused = (connection() for _ in range(4))
    for each in stays, ended, gone:
        admission.enter(each)
    for each in stays, ended, gone, refused:
        for login in "ann", "bob", "cat":
            admission.track_login(each, login, lambda login=login: login != "bob")
    ended.has_ended = True
    admission.leave(gone)
    assert admission.revoked_logins() == [(stays, "bob")]
