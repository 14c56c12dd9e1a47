"""A follower that the test can pause, for the tests of leases."""

from tests.member.follower import FollowerHarness
from tests.server.harness import ping
from znoded.common.session_reports import ACTIVITY, Activity

STEP_MS = 25
PONG = (-2, 0)


class Follower(FollowerHarness):
    """All of its clocks are the reactor's, plus the time for which it was paused."""

    def __init__(self, monkeypatch, **keys):
        super().__init__(**keys)
        self.paused_ms = 0
        self.member.state.monotonic_ms = lambda: self.now_ms + self.paused_ms + round(self.clock.seconds() * 1000)
        self.share_clock(monkeypatch)

    def wait(self, time_ms, *pinging):
        """These clients ping every third of their timeout."""
        for _ in range(time_ms // STEP_MS):
            self.clock.advance(STEP_MS / 1000)
            for client in pinging:
                live = client.connection.live
                if not client.is_closed and self.member.state.monotonic_ms() - live.contact_ms >= live.timeout_ms // 3:
                    client.send(ping())

    def take_reported(self):
        reports, self.replica.sent_to_leader[:] = list(self.replica.sent_to_leader), []
        return [each for report in reports if report.startswith(ACTIVITY) for each in Activity.decode(report)[0]]

    def stop_confirming(self):
        """Right after a confirmed report."""
        self.member.leases.renew()
        self.replica.confirms = None
        self.replica.read_requests.clear()

    def confirm(self):
        self.replica.confirms = True
        callbacks, self.replica.read_requests[:] = list(self.replica.read_requests), []
        for then in callbacks:
            then(True)
