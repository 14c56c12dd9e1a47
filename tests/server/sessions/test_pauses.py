"""A pause of a member gives sessions more time only where that member decides their expiry."""

from tests.server.harness import ping
from tests.server.sessions.follower import PONG, Follower
from znoded.server.sessions.live import SessionTracker


def test_a_silent_client_of_a_follower_is_disconnected_in_time_despite_a_pause(monkeypatch):
    server = Follower(monkeypatch)
    silent, pinging = server.client(40_000), server.client(40_000)
    server.wait(28_000, pinging)
    server.paused_ms = 5_000
    server.wait(4_000, pinging)
    assert not silent.is_closed
    server.wait(5_600, pinging)  # the test's timers do not count the pause
    assert (silent.is_closed, pinging.is_closed) == (True, False)


def test_a_pause_does_not_hide_a_long_silence_before_a_ping(monkeypatch):
    server = Follower(monkeypatch)
    client = server.client(40_000)
    server.wait(28_000)
    server.paused_ms = 5_000
    server.wait(2_500)
    server.stop_confirming()
    client.send(ping())
    assert client.replies() == []
    server.confirm()
    assert client.replies() == [PONG]


def test_a_leader_that_was_paused_gives_every_session_a_full_timeout():
    sessions = SessionTracker(1_000, 0)
    live = sessions.add(1, 1_500, 0, 0)
    sessions.restart_clock(50_000)
    assert (sessions.due(51_500, 10), live.contact_ms) == ([], 0)
    assert sessions.due(51_625, 10) == [live]
