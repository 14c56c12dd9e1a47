"""What POST /members refuses by itself, and how it reports each outcome of its reconfig."""

from types import SimpleNamespace

import pytest
from twisted.internet.defer import fail, succeed
from twisted.internet.task import Clock

from tests.admin.harness import SUPER, Admin
from znoded.common.feature_level import CURRENT
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.records import ReconfigRequest
from znoded.member import operator_changes
from znoded.member.routes import Members
from znoded.server.sessions.local_session import NotWritten, OutcomeUnknown
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.server_lines import parse_operator_line

LINES = {n: parse_operator_line(f"server.{n}=h{n}:2888") for n in (1, 2, 3, 4)}


class Cluster:
    """Stands for the replica and for the member's own session. Of the members 1 to 3, the last is down."""

    serving = reaches_leader = True
    membership = Membership.initial(LINES[n] for n in (1, 2, 3))
    configuration, tree = SimpleNamespace(highest_id=3), SimpleNamespace(level=CURRENT, config_version=77)

    def members(self):
        return [SimpleNamespace(number=n, connected=n != 3) for n in (1, 2, 3)]

    def start(self):
        self.is_open = True

    def stop(self):
        self.is_open = False

    def write(self, record, _identities, op):
        self.sent += [record] * (op == Op.RECONFIG)
        return (
            fail(self.outcome) if isinstance(self.outcome, Exception) else succeed(SimpleNamespace(error=self.outcome))
        )

    def change(self, outcome=0, **fields):
        self.outcome, self.sent, clock = outcome, [], Clock()
        changes = operator_changes.OperatorChanges(self, self, self, None, clock)
        admin = Admin(Members(dict, changes), settle=lambda: clock.advance(0))
        return admin.json("/members", fields=fields, user=SUPER)[1]


@pytest.fixture
def cluster(monkeypatch):
    cluster = Cluster()
    monkeypatch.setattr(operator_changes, "LocalSession", lambda *_: cluster)
    return cluster


def test_a_change_is_one_reconfig_on_the_version_that_was_checked(cluster):
    assert cluster.change(add=[LINES[4].line], remove=[2], replace=[3]) == {
        "servers": [LINES[n].line for n in (1, 3, 4)]
    }
    assert cluster.sent == [ReconfigRequest(f"{LINES[3].line},{LINES[4].line}".encode(), b"2,3", None, 77).encode()]


def test_a_wrong_change_is_not_proposed(cluster):
    for fields, code in (
        ({"remove": [9]}, "bad_request"),
        ({"replace": [9]}, "bad_request"),
        ({"remove": [1, 2, 3]}, "bad_request"),
        ({"add": ["server.4=a:2888", "server.4=b:2888"]}, "bad_request"),
        ({"replace": [2]}, "conflict"),
        ({"replace": [2], "add": ["server.2=new:2888"]}, "conflict"),
    ):
        assert (cluster.change(**fields)["code"], cluster.sent) == (code, []), fields
    for cluster.serving, cluster.reaches_leader in (True, False), (False, True):
        assert (cluster.change(remove=[3])["code"], cluster.sent) == ("unavailable", [])


def test_a_failure_says_whether_the_change_may_have_been_made(cluster):
    codes = {NotWritten(): "unavailable", OutcomeUnknown(): "outcome_unknown", ErrorCode.BAD_VERSION: "conflict"}
    for outcome, code in codes.items():
        assert (cluster.change(outcome, remove=[3])["code"], cluster.is_open) == (code, False)
