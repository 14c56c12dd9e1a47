"""The data of the web page: who may see what, and that wide znodes are read in slices."""

import base64
import json
from dataclasses import replace
from types import SimpleNamespace
from urllib.parse import urlencode

import pytest

from tests.admin.harness import Admin, response
from tests.api.harness import ApiHouse, b64
from znoded.access.auth import AuthFailed
from znoded.access.operator import OperatorAccess
from znoded.access.viewer import Viewers
from znoded.admin.ui.tree import WINDOW
from znoded.api.lock_kinds import recipe_of, states_of
from znoded.config import parse
from znoded.http.reads import SLICE
from znoded.tree.acl import SUPER, digest_id

ANN = "ann:pw"
ONLY_ANN = [{"scheme": "digest", "id": digest_id(b"ann:pw").decode(), "perms": ["read"]}]


@pytest.fixture
def member():
    house = ApiHouse()
    house.admin = Admin.of(house)
    return house


def start(member, view, **query):
    return member.admin.send(f"/ui/api/{view}?{urlencode(query)}")


def look(member, view, user="", **query):
    return member.admin.json(f"/ui/api/{view}?{urlencode(query)}", user=user)[1]


def test_credentials_become_identities(tmp_path):
    config = replace(parse({}).auth, sasl_users={"ann": "pw"})

    def identities(header, config=config):
        request = SimpleNamespace(
            getHeader={b"authorization": header}.get, transport=None, peer=("", 0), getHost=object
        )
        viewers = Viewers(lambda: replace(parse({}), auth=config), OperatorAccess(str(tmp_path), config))
        return viewers.of(request).identities

    assert identities(None) == ()
    assert identities(None, replace(config, skip_acl=True)) == (SUPER,)
    assert identities(b"Basic " + base64.b64encode(b"ann:pw")) == ((b"digest", digest_id(b"ann:pw")), (b"sasl", b"ann"))
    assert (b"sasl", b"ann") not in identities(b"Basic " + base64.b64encode(b"ann:wrong"))
    for header in b"Basic !", b"Bearer ", b"Bearer wrong", b"Negotiate x", b"":
        with pytest.raises(AuthFailed):
            identities(header)


def test_an_unreadable_child_has_only_its_name_and_digests_need_admin(member):
    member.put("/a")
    member.put("/a/secret", b"x", acl=ONLY_ANN)
    assert look(member, "children", path="/a")["children"] == [{"name": "secret"}]
    for view in "children", "znode":
        assert look(member, view, path="/a/secret")["error"]["code"] == "no_auth"
    znode = look(member, "znode", ANN, path="/a/secret")
    assert (znode["value"], znode["acl"][0]["id"]) == (b64(b"x"), "ann:x")
    assert look(member, "znode", ANN, path="/a/secret", have=znode["mzxid"])["value"] is None


@pytest.mark.parametrize("query", [{}, {"path": "a"}, {"path": "/", "offset": -1}, {"path": "/", "offset": "9" * 5000}])
def test_a_bad_parameter_is_named(member, query):
    answer = look(member, "children", **query)
    assert (answer["code"], answer["error"]["field"]) == ("bad_request", "offset" if "offset" in query else "path")


def test_a_missing_znode_has_one_code_on_every_route(member):
    answer = look(member, "znode", path="/missing")
    assert (answer["code"], answer["error"]["code"], answer["error"]["key"]) == ("no_node", "no_such_key", "/missing")
    assert member.admin.json("/znode?path=/missing")[1]["code"] == "no_node"


def test_many_children_are_sorted_in_slices_and_again_only_after_a_change(member):
    member.put("/wide")
    ops = [{"op": "create", "key": f"/wide/{number:05}", "value": ""} for number in reversed(range(5 * SLICE))]
    for first in range(0, len(ops), 100):
        member.done("txn", {"then": ops[first : first + 100]})
    client = start(member, "children", path="/wide", offset=7, locate="00042")
    for _ in range(5):
        member.turn()
    assert not client.is_answered
    member.settle()
    answer = json.load(response(client))
    assert [child["name"] for child in answer["children"]] == [f"{number:05}" for number in range(7, 7 + WINDOW)]
    assert answer["place"] == 42
    member.put("/elsewhere")
    assert json.load(response(start(member, "children", path="/wide")))["total"] == 5 * SLICE
    member.put("/wide/0")
    assert look(member, "children", path="/wide")["children"][0]["name"] == "0"


def test_an_unreadable_holder_has_no_value_token_or_session(member):
    session = member.session()
    member.done("lock/acquire", {"session": session, "lock": "/job", "value": b64(b"me")})
    op = {"op": "create", "key": "/job/x__lock__", "value": "", "ephemeral": True, "sequential": True, "acl": ONLY_ANN}
    member.done("txn", {"session": session, "then": [op]})
    holder, waiter = look(member, "lock", path="/job")["queue"]
    assert (holder["state"], holder["value"]) == ("holds", b64(b"me"))
    assert waiter.keys() == {"name", "state"}
    assert "token" in look(member, "lock", ANN, path="/job")["queue"][1]
    assert [(each["path"], each["waiting"]) for each in look(member, "locks")["locks"]] == [("/job", 1)]


@pytest.mark.parametrize(
    ("names", "states"),
    [
        ("a__lock__ b__rlock__", "holds waits"),
        ("a__rlock__ b__READ__ c__WRIT__ d__READ__", "holds holds waits waits"),
        ("kept-a__lock__ b__lock__", "delayed waits"),
        ("kept-a__rlock__ b__rlock__", "delayed holds"),
    ],
)
def test_readers_hold_together_and_a_lock_delay_holds_nothing(names, states):
    paths = [f"/l/{name}{number:010}".encode() for number, name in enumerate(names.split())]
    assert all(map(recipe_of, paths))
    assert states_of(paths) == states.split()
