"""Members tell each other which proxies follow them."""

from __future__ import annotations

import pytest

from znoded.proxy.feed.cluster_proxies import REPORT_BYTES_LIMIT, ClusterProxies
from znoded.proxy.feed.wire import ProxyStatus

EDGE = ProxyStatus("édge", "host:2181", "0.3.0", 7, 2, "")


class Pair:
    """Member 1, whose proxies are `own`, reports to member 2."""

    def __init__(self, tick_ms: int = 500) -> None:
        self.own, self.sent, self.now_ms, self.is_linked, self._tick_ms = [], [], 0, True, tick_ms
        self.sender = ClusterProxies(lambda: self.own, self._send, tick_ms)
        self.receiver = ClusterProxies(list, pytest.fail, tick_ms)

    def _send(self, report: bytes) -> None:
        self.sent.append(report)
        if self.is_linked:
            self.receiver.reported(1, report, self.now_ms)

    def tick(self, count: int) -> list[ProxyStatus]:
        for _ in range(count):
            self.now_ms += self._tick_ms
            self.receiver.tick(self.now_ms)
            self.sender.tick(self.now_ms)
        return self.receiver.elsewhere({1}).get(1, [])


def test_a_member_reports_once_a_second_and_only_while_it_has_proxies() -> None:
    pair = Pair()
    assert (pair.tick(4), pair.sent) == ([], [])
    pair.own = [EDGE]
    assert (pair.tick(4), len(pair.sent)) == ([EDGE], 2)
    pair.own = []
    assert (pair.tick(2), pair.tick(20), len(pair.sent)) == ([], [], 3)


@pytest.mark.parametrize(("tick_ms", "ticks_kept"), [(500, 8), (15_000, 4)])
def test_a_list_outlasts_a_few_lost_reports(tick_ms: int, ticks_kept: int) -> None:
    pair = Pair(tick_ms)
    pair.own = [EDGE]
    pair.tick(1)
    pair.is_linked = False
    assert (pair.tick(ticks_kept), pair.tick(2)) == ([EDGE], [])


def test_the_proxies_of_a_disconnected_member_are_left_out_at_once() -> None:
    pair = Pair()
    pair.own = [EDGE]
    assert (pair.tick(1), pair.receiver.elsewhere({3})) == ([EDGE], {})


def test_a_report_has_a_limit() -> None:
    pair = Pair()
    pair.own = [EDGE] * 20_000
    assert len(pair.tick(1)) > 1_000
    assert len(pair.sent[0]) <= REPORT_BYTES_LIMIT


@pytest.mark.parametrize("report", [b"", b"\xff", b"{}", b"[[1]]", b"[" * 100_000], ids=range(5))
def test_a_malformed_report_is_ignored(report: bytes) -> None:
    pair = Pair()
    pair.receiver.reported(1, report, 0)
    assert pair.tick(1) == []
