"""POST /leader/transfer, with a replica whose elections the test decides."""

from types import SimpleNamespace

import pytest
from twisted.internet.task import Clock

from tests.admin.harness import SUPER, Admin
from znoded.api.reads import LEADER_TIMEOUT_S, Reads
from znoded.member.routes import Leader


class Cluster:
    """Member 2 leads the voters 1 to 4, and 5 is a learner."""

    standalone, has_leader, leader, term = False, True, 2, 7
    serving, rejects_clients, down = True, False, (4,)

    def __init__(self, query, **state):
        vars(self).update(state)
        self.clock, self.transfers = Clock(), []
        self.transfer_leadership = self.transfers.append
        admin = Admin(Leader(Reads(None, self, None, self.clock), self), clock=self.clock)
        self.client = admin.send(f"/leader/transfer?{query}", method="POST", user=SUPER)
        self.clock.advance(0)

    def members(self):
        return [
            SimpleNamespace(number=n, phase=phase, leads=n == self.leader, connected=n not in self.down)
            for n, phase in enumerate(["voter"] * 4 + ["learner"], 1)
        ]


@pytest.mark.parametrize(("query", "target", "leaders"), [("", None, [2, 0, 1]), ("to=3", 3, [2, 0, 1, 3])])
def test_the_answer_waits_for_the_wanted_leader(query, target, leaders):
    cluster = Cluster(query)
    for leader in leaders:
        assert not cluster.client.is_answered
        cluster.leader, cluster.has_leader, cluster.term = leader, bool(leader), 9
        cluster.clock.advance(0.5)
    assert cluster.client.answer() == (200, {"previous": 2, "leader": leaders[-1], "term": 9})
    assert cluster.transfers == [target]


def test_the_leader_can_be_told_to_stay():
    cluster = Cluster("to=2")
    assert (cluster.client.answer(), cluster.transfers) == ((200, {"previous": 2, "leader": 2, "term": 7}), [2])


def test_a_transfer_that_cannot_succeed_is_not_begun():
    for query, state, status in (
        *((f"to={number}", {}, 409) for number in (0, 4, 5, 255)),
        ("to=256", {}, 400),
        ("", {"down": (1, 3, 4)}, 409),
        ("", {"standalone": True}, 409),
        ("to=2", {"rejects_clients": True}, 503),
    ):
        cluster = Cluster(query, **state)
        assert (cluster.client.answer()[0], cluster.transfers) == (status, []), (query, state)


def test_a_transfer_that_times_out_has_an_unknown_outcome():
    cluster = Cluster("to=3")
    cluster.clock.advance(LEADER_TIMEOUT_S)
    assert cluster.client.answer()[1]["code"] == "outcome_unknown"
