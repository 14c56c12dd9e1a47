"""Surveys over the links between a server and its proxies."""

from twisted.internet.defer import Deferred

from znoded.server.shedding import SHED
from znoded.status.cluster_survey import NOT_CONNECTED


def chain(net):
    server = net.server("server:2889")
    near = net.proxy("server:2889", at="near:2889", **{"proxy.name": "near"})
    far = net.proxy("near:2889", **{"proxy.name": "far"})
    net.wait(1.5)
    for each in server, near, far:
        each.parts.survey.on("clients", lambda _question, site=each: len(site.member.admission))
    return server, near, far


def ask(site, topic="clients", question=None, wait_s=0.2):
    replies = []
    Deferred.fromCoroutine(site.parts.survey.ask(topic, question)).addCallback(replies.extend)
    site.net.wait(wait_s)
    return {each.name: each.error or each.answer for each in replies}


def test_a_server_and_proxies_at_any_depth_ask_each_other(net):
    server, near, far = chain(net)
    far.client()
    for each in server, near, far:
        assert ask(each) == {"member 1": 0, "proxy near": 0, "proxy far": 1}


def test_a_proxy_without_an_upstream_says_so(net):
    _, near, far = chain(net)
    del net.listening["server:2889"]
    net.pipe_of(near).lose()
    assert ask(far) == {"the upstream": NOT_CONNECTED, "proxy near": 0, "proxy far": 0}


def test_only_a_member_can_make_a_member_close_connections(net):
    server, near, _ = chain(net)
    client, server.member.backend.reaches_leader = server.client(), True
    question = {"sessions": [client.session_id], "api": {}, "within_ms": 1}
    assert ask(near, SHED, question)["member 1"] == "takes this question only from a member"
    assert not client.is_closed
    assert ask(server, SHED, question) == {"member 1": {"sessions": [client.session_id], "api_connections": 0}}
    assert client.is_closed
