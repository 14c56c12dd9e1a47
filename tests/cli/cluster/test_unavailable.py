"""`status` at a member that knows no others, and when it may say "no quorum"."""

import pytest

from znoded.cli.cluster.cluster_view import ClusterView, MemberView
from znoded.cli.cluster.status import why_unavailable
from znoded.zab_raft.causes import HANDSHAKE_FAILS

ROW = {"name": "member 3", "member": 3, "error": None, "client_addresses": [], "secure_client_addresses": []}
LEADERLESS = {"mode": "follower", "problem": "not serving: no leader", "not_serving": "no leader"}
DOWN = {"problem": "not connected"}
REFUSING = {"problem": f"not connected: {HANDSHAKE_FAILS}: different secrets"}
SILENT = {"problem": "client port: no answer", "is_unreachable": True}
EXPIRED = {"problem": "client port: your client certificate has expired", "is_unreachable": True}
CUT_OFF = {"problem": "client port: it is not serving: no quorum"}


@pytest.mark.parametrize("listed", [{}, {"member": 3, "term": 2, "members": []}], ids=["not joined", "no snapshot"])
def test_a_member_without_a_membership_gives_its_own_reason(scripted, listed):
    own = ROW | {"metrics": {}, "state": "answered", "not_serving": "why"}
    scripted.routes["/cluster"] = listed | {"servers": [own]}
    done = scripted.znoded("status")
    assert (done.status, done.out.splitlines()[0]) == (1, "unavailable: member 3 is not serving: why")


@pytest.mark.parametrize(
    ("others", "is_lost"), [((DOWN, DOWN), True), ((DOWN, LEADERLESS), False), ((REFUSING, REFUSING), False)]
)
def test_voters_that_answer_a_member_are_not_lost(others, is_lost):
    members = [MemberView(number, None, **each) for number, each in enumerate((LEADERLESS, *others))]
    assert why_unavailable(ClusterView(members, term=2, queried=0)).startswith("no quorum") == is_lost


@pytest.mark.parametrize(
    ("hosts", "is_lost"),
    [
        ((SILENT, SILENT), False),
        ((SILENT, EXPIRED), False),
        ((CUT_OFF, EXPIRED), False),
        ((CUT_OFF, {"mode": "follower"}), False),
        ((SILENT, CUT_OFF), True),
    ],
)
def test_hosts_that_could_not_be_asked_prove_nothing(hosts, is_lost):
    view = ClusterView([MemberView(None, ("host", 2181), **each) for each in hosts])
    assert ("no quorum" in why_unavailable(view)) == is_lost
