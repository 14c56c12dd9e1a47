"""GET /load on a member in memory: what counts, and who may see it."""

import json
from random import Random
from unittest.mock import Mock

import pytest

from tests.admin.harness import Admin, response
from tests.jute.factory import acl, i4, multi, request, string, vector
from tests.server.harness import OPEN_ACL, create, get_data, ping, set_data
from tests.tenants.harness import TenantHarness, identity
from znoded.admin.routes import load
from znoded.jute.ops import Op
from znoded.net.reactor.scheduler import scheduler_of
from znoded.status.cluster_survey import Reply

SUPER = "super:pw"


@pytest.fixture
def server(monkeypatch):
    """Samples are seeded, and timed by the simulated clock: a report scales down what took longer than its interval."""
    server = None
    monkeypatch.setattr("time.monotonic", lambda: server.clock.seconds() if server else 0.0)
    for module in ("server.state", "admin.routes.load_measurement"):
        monkeypatch.setattr(f"znoded.{module}.Random", lambda: Random(0))
    server = TenantHarness()
    server.write(create(1, b"/a", b"12345"), create(2, b"/b"))
    server.admin = Admin.of(server)
    return server


def begin(server, query="", user=SUPER):
    """Returns a function that ends the interval, and gives the report."""
    client = server.admin.send(f"/load?interval_ms=1000&{query}", user=user)
    server.settle()

    def end():
        server.settle()
        server.pass_time(1)
        answer = response(client)
        assert answer.status == 200
        return json.loads(answer.read())

    return end


def by_path(report, *measures):
    return {row["path"]: tuple(row[each] for each in measures or ("reads", "writes")) for row in report["paths"]}


def private(xid, path, user):
    scheme, _, name = identity(user).encode().partition(b":")
    return request(xid, Op.CREATE, string(path), string(b""), vector(acl(31, scheme, name)), i4(0))


def test_every_request_counts_once_and_a_ping_does_not(server):
    ann = server.user("ann")
    ann.send(get_data(1, b"/a"), set_data(2, b"/a", b"12345"))  # before anybody looks
    server.settle()
    end = begin(server)
    ann.send(get_data(1, b"/a"), ping(), set_data(2, b"/a", b"12345"), get_data(3, b"/a"), ping())
    ann.send(set_data(4, b"/missing"), get_data(5, b"/missing"), *(create(6, b"/b/n-", flags=2) for _ in range(3)))
    writes = (Op.SET_DATA, string(b"/b") + string(b"xy") + i4(-1)), (Op.CHECK, string(b"/a") + i4(-1))
    creates = Op.CREATE, string(b"/b/m") + string(b"") + OPEN_ACL + i4(0)
    ann.send(request(7, Op.MULTI, multi(*writes, creates)))
    ann.send(
        request(8, Op.MULTI_READ, multi((Op.GET_DATA, string(b"/b") + b"\0"), (Op.GET_CHILDREN, string(b"/b") + b"\0")))
    )
    report = end()
    assert by_path(report) == {"/a": (3, 1), "/missing": (1, 1), "/b/n-*": (0, 3), "/b": (2, 1), "/b/m": (0, 1)}
    assert by_path(report, "bytes")["/a"] == (2 * (2 + 68 + 5) + (2 + 5) + 2,)
    named = {"session": hex(ann.session_id), "login": "digest:ann", "address": "127.0.0.1:50000"}
    assert report["clients"] == [{**named, "process": report["processes"][0]["name"], **report["total"]}]
    assert identity("ann").rpartition(":")[2] not in json.dumps(report)


def test_refused_and_malformed_requests_count(server):
    ann, end = server.user("ann"), begin(server)
    ann.send(request(1, Op.MULTI, b"junk"), request(2, Op.SET_DATA, b"\xff"), get_data(3, b"no\nslash\xff"))
    server.settle()
    server.replica.writable = False
    ann.send(set_data(4, b"/a"))
    server.replica.writable = True
    report = end()
    assert by_path(report) == {"/a": (0, 1)}
    assert (report["total"]["reads"], report["total"]["writes"], ann.is_closed) == (1, 3, False)


def test_events_count_for_their_path_and_their_watcher(server):
    watchers = [server.user(None) for _ in range(3)]
    for watcher in watchers:
        watcher.send(request(1, Op.ADD_WATCH, string(b"/"), i4(1)))
    end = begin(server, "sort=events&limit=3")
    sets = [(Op.SET_DATA, string(path) + string(b"") + i4(-1)) for path in (b"/a", b"/a", b"/b")]
    server.write(set_data(1, b"/a"), request(2, Op.MULTI, multi(*sets)))
    report = end()
    assert list(by_path(report, "events").items()) == [("/a", (9,)), ("/b", (3,))]
    assert {(row["session"], row["events"]) for row in report["clients"]} == {(hex(w.session_id), 4) for w in watchers}


def test_calls_of_the_native_api_count_for_their_caller(server):
    server.dial("10.0.0.9").send("watch?key=/a")
    server.settle()
    ends = begin(server), begin(server, user="")
    server.done("get", {"key": "/a"}, user="ann:pw")
    server.done("range", {"prefix": "/b"}, user="ann:pw")
    server.done("txn", {"then": [{"op": "put", "key": "/a", "text": "abc"}]}, user="ann:pw")
    server.done("lock/acquire", {"lock": "/b/l", "session": server.session()}, user="ann:pw")
    report, anybody = (end() for end in ends)
    assert by_path(report, "reads", "writes", "events") == {"/a": (1, 1, 1), "/b": (1, 0, 0), "/b/l": (0, 1, 0)}
    clients = [(row["session"], row["login"], row["address"], row["events"]) for row in report["clients"]]
    assert clients == [(None, "digest:ann", "127.0.0.1", 0), (None, None, "10.0.0.9", 1)]
    assert [(row["login"], row["address"]) for row in anybody["clients"]] == [(None, None)]


def test_a_flood_over_many_children_is_one_row(server):
    ann, end = server.user("ann"), begin(server)
    for batch in range(30):
        ann.send(*(get_data(1, b"/a/k%d" % (batch * 1000 + number)) for number in range(1000)))
        server.settle()
    first = end()["paths"][0]
    assert (first["path"], first["reads"]) == ("/a/*", pytest.approx(30_000, rel=0.15))


def test_viewers_at_the_same_time_get_their_own_reports(server):
    ends = begin(server, "path=/a"), begin(server, "depth=1")
    server.write(set_data(1, b"/a"), create(2, b"/ab"), create(3, b"/b/c"))
    assert by_path(ends[0]()) == {"/a": (0, 1)}
    assert by_path(ends[1]()) == {"/a": (0, 1), "/ab": (0, 1), "/b": (0, 1)}


def test_many_viewers_share_one_measurement_also_if_the_first_leaves(server, monkeypatch):
    ask = Mock(wraps=server.parts.survey.ask)
    monkeypatch.setattr(server.parts.survey, "ask", ask)
    first = server.admin.send("/load?interval_ms=1000")
    ends = [begin(server, f"limit={limit}") for limit in range(1, 21)]
    first.drop()
    server.write(set_data(1, b"/a"))
    assert [by_path(end()) for end in ends] == [{"/a": (0, 1)}] * 20
    assert ask.call_count == 2


def test_the_reactor_has_a_turn_between_reports_that_take_long(server, monkeypatch):
    steps = []

    def slow(*_arguments):
        steps.append("report")
        server.clock.callLater(0, steps.append, "turn")
        return {}

    monkeypatch.setattr(load, "fold_paths", slow)
    monkeypatch.setattr(scheduler_of(server.clock), "clock", lambda: steps.count("report"))  # each takes a second
    for end in [begin(server) for _ in range(3)]:
        end()
    assert steps == ["report", "turn"] * 3


def test_others_see_only_what_they_could_find_and_read(server):
    server.write(private(1, b"/vault", "ann"), create(2, b"/vault/open"), create(3, b"/t"), create(4, b"/t/x"))
    server.policy(roles={"reader": [identity("ann")]})
    ann = server.user("ann")
    ends = [begin(server, user=user) for user in ("", "ann:pw", SUPER)]
    guesses = [begin(server, f"path={path}", "") for path in ("/vault/open", "/a/guess")]
    paths = b"/a", b"/a/guess", b"/vault", b"/vault/open", b"/vault/gone/x", b"/t/x", b"/t/gone"
    ann.send(*(get_data(1, path) for path in paths))
    anybody, own, operator = (end() for end in ends)
    assert (set(by_path(anybody)), anybody["hidden"]["reads"]) == ({"/a", "/a/*"}, 5)
    assert [(row["login"], row["reads"]) for row in anybody["clients"]] == [(None, 2)]
    assert set(by_path(own)) == {"/a", "/a/*", "/vault", "/vault/open", "/vault/*", "/t/x", "/t/*"}
    assert (own["hidden"], own["clients"][0]["login"]) == (None, None)
    assert set(by_path(operator)) == {path.decode() for path in paths}
    assert [(each["operator"], each["path_hidden"]) for each in (own, operator)] == [(False, False), (True, False)]
    for end in guesses:
        report = end()
        assert report["path_hidden"]
        assert not any((*report["total"].values(), report["paths"], report["clients"], report["processes"][0]["reads"]))


def test_no_sum_tells_the_size_of_a_hidden_znode(server):
    server.write(private(1, b"/a/key", "ann"))
    ann, ends = server.user("ann"), [begin(server, "path=/a", user) for user in ("", SUPER)]
    ann.send(set_data(1, b"/a/key", b"x" * 1000), get_data(2, b"/a"))
    anybody, operator = (end() for end in ends)
    assert anybody["hidden"] == {"reads": 0, "writes": 1, "bytes": 0, "events": 0}
    for report, size_bytes in ((anybody, 75), (operator, 75 + 1006)):
        assert [each["bytes"] for each in (report["total"], *report["processes"])] == [size_bytes] * 2


@pytest.mark.parametrize(
    ("query", "user", "logins"),
    [("", "ann:guess", [None]), ("path=/a", "", []), ("", SUPER, ["digest:ann"]), ("path=/a", SUPER, ["digest:ann"])],
)
def test_only_operators_learn_a_login_or_who_writes_a_path(server, query, user, logins):
    ann, end = server.user("ann"), begin(server, query, user)
    ann.send(set_data(1, b"/a"))
    report = end()
    assert (by_path(report), [row["login"] for row in report["clients"]]) == ({"/a": (0, 1)}, logins)


def test_processes_without_a_usable_answer_are_named(server, monkeypatch):
    good = {"seconds": 4, "clients": [[1, "::1", 5, ""]], "rows": [[0, "/a", 8, 0, 0, 0]]}
    answers = good, None, [], {**good, "rows": [[0, "/a", float("nan"), 0, 0, 0]]}, {**good, "clients": []}

    async def ask(_topic, _question):
        return [*(Reply("proxy", None, answer) for answer in answers), Reply("member 2", 2, error="is not connected")]

    monkeypatch.setattr(server.parts.survey, "ask", ask)
    report = begin(server)()
    assert [bool(each["error"]) for each in report["processes"]] == [False] + [True] * 5
    assert (by_path(report), report["clients"][0]["address"]) == ({"/a": (2, 0)}, "[::1]:5")


@pytest.mark.parametrize("query", ["sort=size", "interval_ms=31000", "limit=0", "path=a", "path=/" + "x" * 600])
def test_bad_parameters_are_named(server, query):
    status, answer = server.admin.json(f"/load?{query}")
    assert (status, query.partition("=")[0] in answer["error"]) == (400, True)


def test_only_operators_learn_from_where_the_api_is_called(server):
    ends = [begin(server, user=user) for user in ("", SUPER)]
    server.dial("192.0.2.77").send("get", {"key": "/a"})
    assert ["192.0.2.77" in str(end()) for end in ends] == [False, True]
