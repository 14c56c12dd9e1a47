"""`znoded sessions` and `expire-session`."""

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
    assert [query for _, _, query, _ in scripted.requests] == [{}, {"after": "0xb"}, {"id": "0xb"}]


def test_a_missing_address_gets_a_warning(scripted):
    scripted.routes["/sessions"] = page({}, {"id": "0xb", "address": None}, other="<silent>")
    assert [each["address"] for each in scripted.znoded.json("sessions")] == ["h:9", None]
    assert marks(scripted.znoded("sessions").err) == ["silent"]


def test_the_named_session_is_expired(scripted):
    answer = scripted.routes["/sessions/expire"] = {"expired": "0xb", "ephemeral_count": 4}
    assert numbers(scripted.znoded.ok("expire-session", "0xb")) == [0xB, 4]
    assert scripted.znoded.json("expire-session", "0xb") == answer
    assert scripted.requests == [("POST", "/sessions/expire", {"id": "0xb"}, None)] * 2
