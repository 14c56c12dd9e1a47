"""A flood of log lines is cut, and counted."""

from twisted.internet.task import Clock
from twisted.logger import Logger, formatEvent

from znoded.net.rate_limited_log import RateLimitedLog


def test_lines_beyond_the_limit_are_counted_at_the_end_of_the_minute():
    events, clock = [], Clock()
    log = RateLimitedLog.about(Logger(observer=events.append), clock, "things", 2)
    for number in range(5):
        log.info("thing {number}", number=number)
    clock.advance(60)
    log.warn("later")
    summary = "suppressed 3 more log lines about things in the last minute"
    assert [formatEvent(event) for event in events] == ["thing 0", "thing 1", summary, "later"]
    assert not clock.calls
