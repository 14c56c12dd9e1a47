"""`/readyz?revision=`: when a member that does not serve lets a rolling update go on."""

import pytest
from twisted.internet.defer import succeed
from twisted.internet.task import Clock

from tests.admin.harness import Admin
from znoded.member.health import OUTAGE_S, RolloutReadiness, blocks_repair
from znoded.net.http.remote_readiness import REVISION_HEADER, Readiness, State

NEW, OLD = Readiness(State.NOT_READY, "new"), Readiness(State.NOT_READY, "old")
DOWN, SERVES, SILENT = Readiness(State.DOWN), Readiness(State.READY), Readiness(State.UNKNOWN)


@pytest.mark.parametrize(
    ("number", "answers", "passes"),
    [
        (3, (DOWN, DOWN, NEW), True),
        (3, (OLD, NEW, NEW), True),
        (2, (DOWN, NEW, NEW), True),
        (3, (NEW, NEW, NEW), False),
        (1, (NEW, DOWN, DOWN), False),
        (3, (DOWN, SERVES, NEW), False),
        (3, (DOWN, Readiness(State.NOT_READY), NEW), False),
        (3, (DOWN, SILENT, NEW), False),
        (3, (DOWN, DOWN, DOWN), False),
    ],
)
def test_only_a_proven_outage_with_a_member_left_to_replace_counts(number, answers, passes):
    assert blocks_repair(number, "new", dict(enumerate(answers, 1))) == passes


class Member:
    def __init__(self):
        self.clock, self.has_leader, self.missing, self.first = Clock(), False, "no leader", DOWN
        readiness = RolloutReadiness(
            2,
            lambda: succeed(self.missing),
            lambda: self.has_leader,
            lambda *_: succeed({1: self.first, 2: NEW}),
            self.clock,
        )
        self.site = Admin(readiness)

    def probe(self, after_s=OUTAGE_S):
        self.clock.advance(after_s)
        return self.site.ask("/readyz?revision=new").status


def test_an_outage_has_to_last_and_a_plain_probe_never_passes():
    member = Member()
    assert [member.probe(), member.probe(1), member.probe()] == [503, 503, 200]
    plain = member.site.ask("/readyz")
    assert (plain.status, plain.getheader(REVISION_HEADER)) == (503, "new")
    member.first = SERVES
    assert member.probe() == 503


def test_a_member_that_had_a_leader_is_no_exception():
    member = Member()
    member.has_leader, member.missing = True, ""
    assert member.probe() == 200
    member.has_leader, member.missing = False, "no leader"
    assert [member.probe(), member.probe()] == [503, 503]
    assert member.site.ask("/readyz").getheader(REVISION_HEADER) is None


def test_a_revision_is_a_short_word():
    assert Member().site.ask("/readyz?revision=a%0D%0Ab").status == 400
