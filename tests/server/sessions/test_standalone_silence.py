"""A standalone server, too, disconnects a silent client before its session can expire."""

from tests.server.harness import ServerHarness, ping


def test_a_silent_client_is_disconnected_and_one_that_pings_is_not(monkeypatch):
    passed_s = 0.0
    monkeypatch.setattr("time.monotonic", lambda: 1000 + passed_s)
    monkeypatch.setattr("time.monotonic_ns", lambda: round((1000 + passed_s) * 1e9))
    server = ServerHarness()
    assert server.member.backend.standalone
    silent, pinging = server.client(4_000), server.client(4_000)

    def wait(steps):
        nonlocal passed_s
        for _ in range(steps):
            passed_s += 0.05
            server.clock.advance(0.05)
            pinging.send(ping())

    wait(74)
    assert not silent.is_closed
    wait(4)
    assert (silent.is_closed, pinging.is_closed) == (True, False)
    assert silent.session_id in server.member.tree.sessions
