"""Events are left out of a replay only when the client's pings prove that it received them."""

import pytest

from tests.jute.factory import i4, i8, request, string, strings
from tests.server.harness import ServerHarness, create, exists, ping, set_data
from znoded.common.feature_level import Level
from znoded.jute.ops import Op
from znoded.net.reactor.interface import wall_ms


class Scene:
    watched = b"/"

    def __init__(self, events=1, **keys):
        self.server = ServerHarness(**keys)
        self.now_ms = self.server.member.state.monotonic_ms()
        self.server.member.state.monotonic_ms = lambda: self.now_ms
        self.listener, self.writer = self.server.client(timeout_ms=9000), self.server.client(40_000)
        self.listener.send(request(1, Op.ADD_WATCH, string(self.watched), i4(1)))
        self.seen_zxid = self.server.member.state.zxid
        self.write(*(b"/%d" % number for number in range(events)))

    def write(self, *paths):
        self.writer.send(*(create(1, path) for path in paths))
        self.server.replica.commit()

    def pings(self, count, interval_ms=2000):
        for _ in range(count):
            self.now_ms += interval_ms
            self.listener.send(ping())
        self.server.clock.advance(0.11)
        if self.server.replica.collected:
            self.server.replica.commit()

    def replayed(self):
        old = self.listener
        old.drop()
        again = self.listener = self.server.connect()
        again.resume(old.session_id, old.password)
        again.established()
        again.send(request(2, Op.SET_WATCHES2, i8(self.seen_zxid), *[strings()] * 4, strings(self.watched)))
        return len(again.replies()) - 1


def test_only_what_came_after_the_receipt_is_replayed():
    scene = Scene(events=5)
    scene.pings(5)
    scene.write(b"/later")
    assert scene.replayed() == 1


@pytest.mark.parametrize(
    ("count", "interval_ms"), [(4, 2000), (3, 60_000), (50, 1)], ids=["until its read timeout", "delayed", "in a burst"]
)
def test_pings_of_a_client_that_may_have_read_nothing_prove_nothing(count, interval_ms):
    scene = Scene()
    scene.pings(count, interval_ms)
    assert scene.replayed() == 1


def test_a_backlog_takes_longer():
    scene = Scene(events=900)
    scene.pings(6)
    assert not scene.server.member.tree.receipts
    scene.pings(5)
    assert scene.replayed() == 0


def test_events_that_the_socket_has_not_taken_are_replayed():
    scene = Scene()
    scene.listener.transport.block()
    scene.pings(10)
    assert scene.replayed() == 1


def test_no_receipt_goes_to_the_log_below_feature_level_2():
    scene = Scene()
    scene.server.member.tree.level = Level.BASE
    scene.pings(10)
    assert scene.replayed() == 1


def test_an_idle_listener_causes_no_writes():
    scene = Scene()
    scene.pings(5)
    zxid = scene.server.member.state.zxid
    scene.pings(50)
    assert scene.server.member.state.zxid == zxid


class QuietScene(Scene):
    """The listener watches /quiet, and has received all its events. Others write to /busy."""

    watched = b"/quiet"

    def __init__(self, monkeypatch, keys=None):
        super().__init__(events=0, **keys or {"history.retention_ms": 1000})
        wall_offset_ms = wall_ms() - self.now_ms
        monkeypatch.setattr("time.time_ns", lambda: (wall_offset_ms + self.now_ms) * 1_000_000)
        monkeypatch.setattr("time.time", lambda: (wall_offset_ms + self.now_ms) / 1000)
        self.write(b"/busy", b"/quiet")
        self.pings(5)

    def run(self, steps, value=b""):
        """Each step takes 200 ms, and has a write if there is a value. The listener does not ping."""
        for _ in range(steps):
            self.writer.send(set_data(1, b"/busy", value) if value else ping())
            self.now_ms += 200
            self.server.clock.advance(0.2)
            if self.server.replica.collected:
                self.server.replica.commit()


@pytest.mark.parametrize("keys", [{"history.retention_ms": 1000}, {"history.bytes": 1 << 20}], ids=str)
def test_a_quiet_listener_catches_up_from_the_history_that_has_dropped_its_last_event(monkeypatch, keys):
    scene = QuietScene(monkeypatch, keys)
    last_event_zxid = scene.server.member.state.zxid
    scene.listener.send(*[exists(1, b"/quiet")] * 3000)  # as a cache that loads
    scene.run(20, bytes(100_000))
    assert scene.server.member.tree.history.oldest > last_event_zxid
    scene.write(b"/quiet/a")
    assert scene.replayed() == 1  # events derived from the state would name the parent too


def test_a_member_renews_receipts_in_time_for_the_shorter_history_of_a_proxy(monkeypatch):
    scene = QuietScene(monkeypatch, {"history.retention_ms": "7d"})
    tree = scene.server.member.tree
    for _ in range(2):
        scene.run(1, b"x")
        changed_zxid = tree.history.log.last_revision
        for _ in range(150):  # ten minutes
            scene.writer.send(ping())
            scene.pings(1, 4000)
        assert tree.receipts[scene.listener.session_id] >= changed_zxid


@pytest.mark.parametrize(("missed", "pings"), [([], 0), ([b"/quiet/a"], 1)])
def test_after_a_reconnect_renewals_wait_for_all_watches_and_replayed_events(monkeypatch, missed, pings):
    scene = QuietScene(monkeypatch)
    tree = scene.server.member.tree
    zxid = tree.zxid
    scene.write(b"/busy/a", *missed)
    assert scene.replayed() == len(missed)
    scene.pings(pings)
    scene.run(5, b"x")
    assert tree.receipts[scene.listener.session_id] <= zxid
    scene.pings(6)
    scene.run(5, b"x")
    assert tree.receipts[scene.listener.session_id] >= tree.history.oldest > zxid


def test_renewals_end_with_the_last_change(monkeypatch):
    scene = QuietScene(monkeypatch)
    scene.run(1, b"x")
    scene.run(2)
    zxid = scene.server.member.state.zxid
    scene.run(20)
    assert scene.server.member.state.zxid == zxid


@pytest.mark.parametrize("case", ["no ping", "one ping", "blocked", "closing", "crst"])
def test_no_renewal_passes_an_event_that_may_not_have_arrived(monkeypatch, case):
    scene = QuietScene(monkeypatch)
    connection, zxid = scene.listener.connection, scene.server.member.state.zxid
    paths = [b"/quiet/%d" % number for number in range(connection.stats.packets_sent)]
    if case == "blocked":
        scene.listener.transport.block()
    elif case == "closing":
        connection.finish()
    elif case == "crst":
        connection.stats.reset()
    scene.write(*paths)
    scene.pings(case in ("one ping", "blocked"))
    scene.run(5, b"x")
    assert scene.server.member.tree.receipts[connection.session_id] <= zxid
