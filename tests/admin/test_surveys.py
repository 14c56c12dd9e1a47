"""How the admin routes put together what other processes answer."""

from types import SimpleNamespace

import pytest
from twisted.internet.defer import succeed

from tests.admin.harness import SUPER, Admin
from tests.api.harness import ApiHarness
from znoded.admin.routes import client_addresses, cluster_report, sessions
from znoded.admin.routes.cluster_report import ClusterReport
from znoded.status.cluster_survey import NOT_CONNECTED, TOO_OLD, Reply


def test_only_the_member_of_a_session_tells_its_address_and_logins(monkeypatch):
    server = ApiHarness()
    client = server.client()
    client.drop()

    def replies(own, former):
        return [Reply("member 1 worker 1", 1, own), Reply("member 2", 2, former), Reply("member 3", 3, None, TOO_OLD)]

    answers = {
        client_addresses.TOPIC: replies({"0": "new:1"}, {"0": "old:2"}),
        sessions.LOGINS_TOPIC: replies([{"identities": "ann"}], [{"identities": "bob"}]),
    }
    monkeypatch.setattr(server.parts.survey, "ask", lambda topic, _question: succeed(answers[topic]))
    admin, name = Admin.of(server), hex(client.session_id)
    row = {"id": name, "member": 1, "at_proxy": False, "timeout_ms": 10_000, "ephemeral_count": 0, "ephemerals": []}
    row["internal"] = False
    for query, logins in ("", {}), ("&identities=1", {"identities": "ann"}):
        page = admin.json(f"/sessions?id={name}{query}", user=SUPER)[1]
        assert (page["sessions"], page["unanswered"]) == ([row | logins | {"address": "new:1"}], {"member 3": TOO_OLD})


@pytest.mark.parametrize(("term", "progress"), [(7, [(91, 9, "own"), (92, 8, "seen")]), (6, [])])
def test_the_cluster_report_has_the_progress_that_the_leader_of_this_term_sees(term, progress):
    def status(number, term):
        rows = [{"raft_id": 10 + n, "match_index": 90 + n, "lag_entries": 10 - n, "blocks": "seen"} for n in (1, 2, 9)]
        answer = {"release": "1", "admin_url": f"url{number}", "metrics": {}, "not_serving": f"why{number}"}
        answer |= {"client_addresses": ["0.0.0.0:21"], "secure_client_addresses": ["tls:22"]}
        return Reply(f"member {number}", number, answer | {"membership": {"term": term, "members": rows}})

    replies = [status(1, 7), status(2, term), Reply("member 2 worker 1", 2), Reply("member 3", 3, None, NOT_CONNECTED)]
    replies += Reply("proxy a", None, None, TOO_OLD), Reply("proxy b", None, {"release": "1"})
    survey = SimpleNamespace(
        on=lambda *_: None, ask=lambda topic, _: succeed(replies * (topic == cluster_report.TOPIC))
    )
    members = [{"number": n, "raft_id": 10 + n, "peer": f"h{n}:28", "blocks": "own" * (n == 1)} for n in (1, 2, 3)]
    backend = SimpleNamespace(overview=lambda: {"cluster": {"leader": 2, "term": 7, "members": members}})
    report = Admin(ClusterReport(SimpleNamespace(backend=backend, serving=False), survey, False)).json("/cluster")[1]

    def columns(*keys):
        return [tuple(map(each.get, keys)) for each in report["members"] if keys[0] in each]

    assert [each["state"] for each in report["servers"]] == ["answered", "answered", "disconnected", "failed", "failed"]
    assert columns("match_index", "lag_entries", "blocks") == progress
    assert columns("admin_url", "not_serving", "client_addresses", "secure_client_addresses") == [
        ("url1", "why1", ["h1:21"], ["tls:22"]),
        ("url2", "why2", ["h2:21"], ["tls:22"]),
        ("", "", [], []),
    ]
