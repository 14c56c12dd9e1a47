"""`znoded sessions` and `expire-session`."""

from kazoo.security import make_digest_acl

from tests.cli.running import Znoded, connected
from tests.cli.scripted import marks, numbers, rows

SESSION = {"id": "0xa", "member": 2, "address": "h:9", "timeout_ms": 4000, "ephemeral_count": 0, "ephemerals": []}
SESSION |= {"at_proxy": False}


def page(*sessions, more=False, **unanswered):
    return {"sessions": [SESSION | each for each in sessions], "more": more, "unanswered": unanswered}


def test_all_pages_are_listed(scripted):
    owner = {"id": "0xb", "ephemeral_count": 9, "ephemerals": ["/a", "/b", "/c", "/d"]}
    scripted.routes["/sessions"] = [page({}, owner, more=True), page({"id": "0xc", "at_proxy": True}), page(owner)]
    assert rows(scripted.znoded.ok("sessions")) == [
        ["0xa", "2", "h:9", "4000", "0", "-"],
        ["0xb", "2", "h:9", "4000", "9", "/a /b /c (+6)"],
        ["0xc", "proxy", "h:9", "4000", "0", "-"],
    ]
    assert scripted.znoded.ok("sessions", "0xb").splitlines()[1:] == owner["ephemerals"]
    assert [query for _, _, query, _ in scripted.requests] == [{}, {"after": "0xb"}, {"id": "0xb", "identities": "1"}]


def test_a_missing_address_gets_a_warning(scripted):
    scripted.routes["/sessions"] = page({}, {"id": "0xb", "address": None}, other="<silent>")
    assert [each["address"] for each in scripted.znoded.json("sessions")] == ["h:9", None]
    assert marks(scripted.znoded("sessions").err) == ["silent"]


def test_the_named_session_is_expired(scripted):
    answer = scripted.routes["/sessions/expire"] = {"expired": "0xb", "ephemeral_count": 4}
    assert numbers(scripted.znoded.ok("expire-session", "0xb")) == [0xB, 4]
    assert scripted.znoded.json("expire-session", "0xb") == answer
    assert scripted.requests == [("POST", "/sessions/expire", {"id": "0xb"}, None)] * 2


def test_a_live_session_shows_its_logins_and_an_internal_one_is_labelled(scripted):
    rows_of = [{"identities": "digest:ann"}, {"identities": ""}, {"identities": None}, {"internal": True}]
    scripted.routes["/sessions"] = [page(each) for each in rows_of]
    shown = [rows(scripted.znoded.ok("sessions", "0xa"))[0] for _ in rows_of]
    assert [(row[2], row[-1]) for row in shown] == [
        ("h:9", "digest:ann"),
        ("h:9", "anonymous"),
        ("h:9", "-"),
        ("internal", "-"),
    ]


def test_a_story_that_acls_leave_incomplete_fails(memory_server):
    znoded = Znoded(memory_server.address, memory_server.admin_port)
    with connected(memory_server.address) as client:
        session = hex(client.client_id[0])
        client.create("/told", ephemeral=True)
        client.create("/untold", ephemeral=True, acl=[make_digest_acl("ann", "pw", all=True)])
    for options in (), ("--json",):
        shown = znoded("sessions", session, *options)
        assert (shown.status, "/told" in shown.out, "/untold" in shown.out) == (1, True, False)
    assert "/untold" in znoded.ok("sessions", session, "--auth", "digest:ann:pw")


def test_the_story_of_an_ended_session(memory_server):
    znoded, operator = Znoded(memory_server.address, memory_server.admin_port), ("--data-dir", memory_server.data_dir)
    with connected(memory_server.address) as client:
        client.add_auth("digest", "\x1b[2Jeve:pw")
        session, lock = hex(client.client_id[0]), client.Lock("/story/lock")
        lock.acquire()
        token = client.exists(f"/story/lock/{lock.node}").czxid
        client.create("/story/member", ephemeral=True)
    facts = dict(line.split(None, 1) for line in znoded.ok("sessions", session, *operator).splitlines())
    assert (facts.pop("address").startswith("127.0.0.1:"), "at revision" in facts.pop("ended")) == (True, True)
    assert facts.pop("timeout").endswith("000 ms")
    public = {"session": session, "cause": "closed by its client", "server": "member 1"}
    public |= {"held": f"/story/lock, with token {token}", "ephemeral": "/story/member"}
    assert facts == public | {"logins": "digest:\\x1b[2Jeve"}
    shown = znoded("sessions", session, terminal=True)
    assert ("eve" in shown.out, "127.0.0.1" in shown.out, "only operators" in shown.err) == (False, False, True)
    assert znoded.json("sessions", session)[0]["author"]["reason"] == "closed"
    assert "no record of its end. The history reaches back to " in znoded.fails("sessions", "0x7")
