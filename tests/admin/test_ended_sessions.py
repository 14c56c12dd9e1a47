"""GET /sessions/ended, on a member in memory."""

import pytest
from twisted.logger import capturedLogs, formatEvent

from tests.admin.harness import SUPER, Admin
from tests.api.harness import ApiHarness
from tests.jute.factory import acl, i4, request, string, vector
from tests.server.harness import auth, close, create, ping, set_data
from znoded.admin.routes import ended_sessions
from znoded.common.feature_level import Level
from znoded.common.lock_queue import name_prefixes
from znoded.jute.ops import Op
from znoded.tree.acl import digest_id
from znoded.tree.history.log import HistoryLog
from znoded.tree.sessions import is_internal

EPHEMERAL, SEQUENTIAL = 1, 3
ANN = vector(acl(31, b"digest", digest_id(b"ann:pw")))


@pytest.fixture
def server(monkeypatch):
    server = ApiHarness()
    monkeypatch.setattr("time.time", lambda: 1_800_000_000 + server.clock.seconds())
    server.share_clock(monkeypatch)
    server.admin = Admin.of(server)
    server.put("/lock")
    return server


def owner(server, *requests):
    client = server.client(4_000)
    client.send(auth(b"digest", b"ann:pw"), *(requests or [create(1, b"/e", flags=EPHEMERAL)]))
    server.settle()
    return client


def contender(name):
    return [create(1, f"/lock/{each}".encode(), flags=SEQUENTIAL) for each in name_prefixes(name, False)]


def story(server, session_id, user=SUPER):
    status, answer = server.admin.json(f"/sessions/ended?id={session_id}", user=user)
    return answer if status == 200 else answer["code"]


def expire(server, client):
    server.admin.send(f"/sessions/expire?id={client.session_id}", method="POST", user=SUPER)
    server.pass_time(1)


ENDS = {
    "closed": lambda server, client: client.send(close(2)),
    "operator": expire,
    "connection_closed": lambda server, client: client.drop(),
    "silent": lambda server, client: None,
    "disconnected": lambda server, client: (client.connection.abort(), client.drop()),
    "moved": lambda server, client: server.member.tree.moves.ending.add(client.session_id),
}


@pytest.mark.parametrize("reason", ENDS)
def test_the_story_the_history_and_the_log_have_the_same_cause(server, reason):
    client = owner(server)
    assert story(server, client.session_id) == "conflict"
    with capturedLogs() as events:
        ENDS[reason](server, client)
        server.pass_time(6)
    told = story(server, client.session_id)
    author = told["author"]
    assert (author["reason"], author["logins"], told["address"]) == (reason, ["digest:ann"], "127.0.0.1:50000")
    assert (told["server"], told["timeout_ms"], told["ephemerals"]) == ("member 1", 4_000, ["/e"])
    assert author.get("ended_by") == ("'digest:super' at 127.0.0.1" if reason == "operator" else None)
    assert server.admin.json("/znode/history?path=/e", user=SUPER)[1]["changes"][0]["author"] == author
    lines = [formatEvent(event) for event in events if event.get("event") == "session_expired"]
    assert [author["reason_text"] in line for line in lines] == [True] * (reason != "closed")


@pytest.mark.parametrize(
    ("headers", "drops", "reason"),
    [({}, False, "silent"), ({}, True, "connection_closed"), ({"Connection": "close"}, True, "connection_closed")],
)
def test_a_client_of_the_http_api_is_the_one_that_called_last(server, headers, drops, reason):
    created = server.done("session/create", {"timeout_ms": 4_000})
    client = server.dial("192.0.2.9")
    client.send("lock/acquire", {"session": created["session"], "lock": "/lock"}, user="bob:pw", headers=headers)
    server.settle()
    token = client.answer()[1]["token"]
    (live,) = server.admin.json(f"/sessions?id={created['id']}&identities=1", user=SUPER)[1]["sessions"]
    assert (live["address"], live["identities"]) == ("192.0.2.9", "digest:bob")
    if drops:
        client.drop()
    server.pass_time(6)
    told = story(server, created["id"])
    assert (told["author"]["reason"], told["author"]["logins"], told["address"]) == (
        reason,
        ["digest:bob"],
        "192.0.2.9",
    )
    assert [(each["lock"], each["state"], each["token"]) for each in told["locks"]] == [("/lock", "holds", token)]


def test_a_contender_is_one_znode_that_held_the_lock_or_waited(server):
    holder, waiter = owner(server, *contender("a")), owner(server, *contender("b"), create(1, b"/e", flags=EPHEMERAL))
    rows = server.admin.json("/sessions")[1]["sessions"]
    assert [(each["ephemeral_count"], len(each["ephemerals"])) for each in rows[-2:]] == [(1, 1), (2, 2)]
    for client, state, others in (waiter, "waits", ["/e"]), (holder, "holds", []):
        client.send(close(2))
        server.settle()
        told = story(server, client.session_id)
        ((lock,), paths) = told["locks"], told["ephemerals"]
        assert (lock["lock"], lock["state"], paths) == ("/lock", state, [*others, lock["path"]])


@pytest.mark.parametrize("dies_first", [True, False])
def test_a_waiter_that_was_dead_at_its_turn_is_marked(server, dies_first):
    holder, waiter = owner(server, *contender("a")), owner(server, *contender("b"))
    server.pass_time(1)
    if dies_first:
        waiter.drop()
    server.pass_time(1)
    holder.send(close(2))
    server.settle()
    if not dies_first:
        waiter.send(ping())
    server.pass_time(6)
    rows = server.admin.json("/locks/history?path=/lock", user=SUPER)[1]["holders"]
    assert [row["was_silent"] for row in rows] == [dies_first, False]
    assert [(each["state"], each["was_silent"]) for each in story(server, waiter.session_id)["locks"]] == [
        ("holds", dies_first)
    ]


def test_an_id_may_have_any_form_that_a_log_or_a_client_shows(server):
    client = owner(server, create(1, b"/e", flags=EPHEMERAL), close(2))
    number = client.session_id
    for text in f"{number}", f"+{number:#X}%0A", f"{number:#x},":
        assert story(server, text)["id"] == hex(number)
    for text, name in ("-2", "0xfffffffffffffffe"), ("1a2f", "0x1a2f"):
        assert f"there is no session {name}" in server.admin.text(f"/sessions?id={text}")[1]
    assert {story(server, text) for text in ("", "0x", "secret", "9" * 20, "f" * 17, "1+2")} == {"bad_request"}


def test_what_is_left_of_a_contender_is_still_shown(server):
    owner(server, *contender("a")[1:])
    assert server.admin.json("/sessions")[1]["sessions"][-1]["ephemeral_count"] == 1


def test_others_learn_only_the_cause_and_the_znodes_that_they_may_read(server):
    def secret(path, flags=EPHEMERAL):
        return request(1, Op.CREATE, string(path), string(b""), ANN, i4(flags))

    mixed = owner(server, secret(b"/secret"), create(1, b"/open", flags=EPHEMERAL))
    hidden = owner(server, secret(b"/closed", 0), create(1, b"/closed/e", flags=EPHEMERAL))
    for client in mixed, hidden:
        expire(server, client)
    for user, paths in ("bob:pw", ["/open"]), ("ann:pw", ["/open", "/secret"]):
        told = story(server, mixed.session_id, user)
        assert told["author"] == {"cause": "expiry", "reason": "operator", "reason_text": "ended by an operator"}
        assert (told["address"], told["ephemerals"], told["has_hidden"]) == (None, paths, user == "bob:pw")
    assert story(server, hidden.session_id, "bob:pw") == "no_session"
    assert story(server, hidden.session_id, "ann:pw")["ephemerals"] == ["/closed/e"]


def test_a_story_lasts_as_long_as_the_history_and_is_searched_for_once(server, monkeypatch):
    log, searches, search = server.member.tree.history.log, [], HistoryLog.blocks_with
    monkeypatch.setattr(log, "blocks_with", lambda *arguments: searches.append(arguments[1]) or search(log, *arguments))
    log.block_changes = 2
    client, plain = owner(server), owner(server, set_data(1, b"/lock"))
    for each in client, plain:
        each.send(close(2))
    for _ in range(9):
        server.put("/later", client.session_id.to_bytes(8))
    assert [story(server, client.session_id)["ephemerals"] for _ in range(2)] == [["/e"]] * 2
    assert [story(server, plain.session_id) for _ in range(2)] == ["no_session"] * 2
    assert searches == [0, 0, server.member.tree.zxid]
    log.drop_all(server.member.tree.zxid)
    assert story(server, client.session_id) == "no_session"
    assert server.admin.json("/sessions/ended")[0] == 400


def test_a_long_list_of_ephemerals_is_cut(server, monkeypatch):
    monkeypatch.setattr(ended_sessions, "SINGLE_PATHS", 3)
    client = owner(server, *[create(1, b"/e", flags=SEQUENTIAL)] * 4, close(2))
    told = story(server, client.session_id)
    assert (len(told["ephemerals"]), told["has_more"]) == (3, True)


def test_without_a_record_the_client_is_the_creator_of_the_ephemerals_and_the_cause_is_not_guessed(server):
    client = owner(server)
    server.member.tree.level = Level.SESSION_ENDINGS - 1
    server.pass_time(6)
    told = story(server, client.session_id)
    assert (told["author"]["reason"], told["author"]["logins"], told["address"]) == (
        "unknown",
        ["digest:ann"],
        "127.0.0.1",
    )
    assert (told["server"], told["timeout_ms"]) == (None, None)


def test_a_servers_own_session_is_labelled_and_its_end_is_no_expiry(server):
    sessions, client = server.member.tree.sessions, owner(server)
    (own,) = [each.id for each in sessions.values() if is_internal(each.attach)]
    server.site.backend.stop()
    rows = server.admin.json("/sessions")[1]["sessions"]
    assert {int(each["id"], 16): each["internal"] for each in rows} == {own: True, client.session_id: False}
    with capturedLogs() as events:
        server.pass_time(45)
    assert [each["session"] for each in events if each.get("event") == "session_expired"] == [hex(client.session_id)]
    assert (sessions, server.member.sessions.expired_count) == ({}, 1)
