"""A process' part in a rebalance, and the routes around it, with a log that commits by hand."""

import json
from types import SimpleNamespace

import pytest
from twisted.internet.defer import Deferred

from tests.server.harness import ServerHarness, create
from znoded.admin.routes.sessions import session_text
from znoded.daemon.server import reads_of
from znoded.member.routes import Rebalance
from znoded.net.http.errors import RouteError
from znoded.server.availability import DRAINING

EPHEMERAL, EPHEMERAL_SEQUENTIAL = 1, 3
QUERY = {"within_ms": 1000, "min_timeout_ms": 4000}


@pytest.fixture
def server():
    server = ServerHarness(**{"limits.session_timeout_min_ms": 1000})
    server.replica.reaches_leader = True
    return server


def post(server, handler, body=None):
    """A list that gets the answer, or the error."""
    call = SimpleNamespace(body=json.dumps(body).encode(), number=lambda name, *_: QUERY[name])
    results = []
    routes = Rebalance(reads_of(server.member), server.parts.survey)
    Deferred.fromCoroutine(handler(routes, call)).addErrback(lambda failure: failure.value).addCallback(results.append)
    return results


def move(server, *clients):
    return post(server, Rebalance.move, {"sessions": [session_text(each.session_id) for each in clients]})


def wait(server, seconds):
    server.clock.pump([0.02] * round(seconds / 0.02))


def test_the_count_says_what_each_session_holds_and_spares_short_timeouts(server):
    plain, registered, holder, _short = server.client(), server.client(), server.client(4000), server.client(3999)
    server.connect()
    registered.send(create(1, b"/host", flags=EPHEMERAL))
    holder.send(create(1, b"/lock-", flags=EPHEMERAL_SEQUENTIAL))
    server.replica.commit()
    ((member,),) = (each["members"] for each in post(server, Rebalance.count))
    ids = [session_text(each.session_id) for each in (plain, registered, holder)]
    assert member["movable"] == dict(zip(ids, ["nothing", "ephemerals", "locks"], strict=True))
    assert (member["connections"], member["api_connections"], member["problem"]) == (4, None, None)


def test_connections_are_closed_one_by_one_and_only_when_answered(server):
    writer, idle, bystander = server.client(), server.client(), server.client()
    writer.send(create(1, b"/a"))
    results = move(server, writer, idle)
    wait(server, 0.3)
    assert not writer.is_closed
    assert not idle.is_closed
    server.replica.commit()
    wait(server, 0.1)
    assert (writer.replies(), writer.is_closed, idle.is_closed) == ([(1, 0)], True, False)
    wait(server, 0.3)
    assert (idle.is_closed, bystander.is_closed, results) == (True, False, [])
    for each in writer, idle:
        each.drop()
        server.connect().resume(each.session_id, each.password)
    wait(server, 0.1)
    back = {session_text(each.session_id): 1 for each in (writer, idle)}
    assert results == [{"back": back, "missing": [], "api_connections": 0}]


def test_a_connection_that_gets_no_answer_is_not_left_unread(server):
    writer = server.client()
    writer.send(create(1, b"/a"))
    move(server, writer)
    wait(server, 2.1)
    assert writer.transport.aborted


def test_a_session_that_does_not_come_back_is_named(server):
    client = server.client(30_000)
    results = move(server, client)
    wait(server, 16.2)
    assert results == [{"back": {}, "missing": [session_text(client.session_id)], "api_connections": 0}]


def test_a_member_that_is_not_well_closes_nothing(server):
    client = server.client()
    server.replica.writable = False
    assert post(server, Rebalance.count) == [{"members": [{"member": 1, "problem": "member 1: it takes no writes"}]}]
    move(server, client)
    wait(server, 2.1)
    assert not client.is_closed


def test_nothing_is_closed_without_a_leader(server):
    client = server.client()
    server.member.availability.is_cut_off = True
    (error,) = move(server, client)
    wait(server, 2.1)
    assert (error.code, client.is_closed) == ("unavailable", False)


@pytest.mark.parametrize(
    "body",
    [
        None,
        [],
        {"other": 1},
        {"sessions": "12"},
        {"sessions": [1]},
        {"sessions": ["-1"]},
        {"sessions": ["1"] * 501},
        {"api_connections": {"1": True}},
        {"api_connections": {"1": 501}},
        {"api_connections": {"256": 1}},
    ],
    ids=range(10),
)
def test_a_bad_request_is_refused(server, body):
    (error,) = post(server, Rebalance.move, body)
    assert isinstance(error, RouteError)
    assert error.code == "bad_request"


def test_a_member_that_drains_reports_that_as_its_problem(server):
    server.member.availability.is_draining = True
    ((member,),) = (each["members"] for each in post(server, Rebalance.count))
    assert DRAINING in member["problem"]
