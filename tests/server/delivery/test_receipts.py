"""Events are left out of a replay only when the client's pings prove that it received them."""

import pytest

from tests.jute.factory import i4, i8, request, string, strings
from tests.server.harness import House, create, ping
from znoded.feature_level import Level
from znoded.jute.ops import Op


class Scene:
    def __init__(self, events=1):
        self.house = House()
        self.now_ms = self.house.member.state.monotonic_ms()
        self.house.member.state.monotonic_ms = lambda: self.now_ms
        self.listener, self.writer = self.house.client(timeout_ms=9000), self.house.client()
        self.listener.send(request(1, Op.ADD_WATCH, string(b"/"), i4(1)))
        self.seen_zxid = self.house.member.state.zxid
        self.write(*(b"/%d" % number for number in range(events)))

    def write(self, *paths):
        self.writer.send(*(create(1, path) for path in paths))
        self.house.replica.commit()

    def pings(self, count, interval_ms=2000):
        for _ in range(count):
            self.now_ms += interval_ms
            self.listener.send(ping())
        self.house.clock.advance(0.11)
        if self.house.replica.collected:
            self.house.replica.commit()

    def replayed(self):
        self.listener.drop()
        again = self.house.connect()
        again.resume(self.listener.session_id, self.listener.password)
        again.established()
        again.send(request(2, Op.SET_WATCHES2, i8(self.seen_zxid), *[strings()] * 4, strings(b"/")))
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
    assert not scene.house.member.tree.receipts
    scene.pings(5)
    assert scene.replayed() == 0


def test_events_that_the_socket_has_not_taken_are_replayed():
    scene = Scene()
    scene.listener.transport.block()
    scene.pings(10)
    assert scene.replayed() == 1


def test_no_receipt_goes_to_the_log_below_feature_level_2():
    scene = Scene()
    scene.house.member.tree.level = Level.BASE
    scene.pings(10)
    assert scene.replayed() == 1


def test_an_idle_listener_causes_no_writes():
    scene = Scene()
    scene.pings(5)
    zxid = scene.house.member.state.zxid
    scene.pings(50)
    assert scene.house.member.state.zxid == zxid
