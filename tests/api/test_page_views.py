"""The data of the web page: who may see what, and that wide znodes are read in slices."""

import base64
import json
from dataclasses import replace
from types import SimpleNamespace
from urllib.parse import urlencode

import pytest

from tests.admin.harness import Admin, response
from tests.api.harness import ApiHarness, b64
from znoded.access.auth import AuthFailed
from znoded.access.operator import OperatorAccess
from znoded.access.viewer import Viewers
from znoded.admin.ui.tree import WINDOW
from znoded.api.reads import SLICE
from znoded.cli.lock.found_locks import LockFinder
from znoded.cli.subtree.tree_reader import Znode
from znoded.config import parse
from znoded.recipes.names import Queue
from znoded.tree.acl import SUPER, digest_id
from znoded.tree.znode import parsed_stat

ANN = "ann:pw"
ONLY_ANN = [{"scheme": "digest", "id": digest_id(b"ann:pw").decode(), "perms": ["read"]}]


@pytest.fixture
def member():
    api = ApiHarness()
    api.admin = Admin.of(api)
    return api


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


@pytest.mark.tier("units")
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
    assert waiter.keys() == {"path", "state"}
    assert "token" in look(member, "lock", ANN, path="/job")["queue"][1]
    assert [(each["path"], each["waiting"]) for each in look(member, "locks")["locks"]] == [("/job", 1)]


def test_a_semaphore_is_shown_only_to_those_who_may_list_its_waiters(member):
    lease = {"op": "create", "key": f"/pool/{'a' * 32}", "value": "", "ephemeral": True}
    member.put("/pool")
    member.done("txn", {"session": member.session(), "then": [lease]})
    assert look(member, "locks")["locks"] == []
    member.done("txn", {"then": [{"op": "create", "key": "/pool-__lock__", "value": "", "acl": ONLY_ANN}]})
    assert [(each["path"], each["holders"]) for each in look(member, "locks", ANN)["locks"]] == [("/pool", 1)]
    assert look(member, "locks")["locks"] == []
    assert look(member, "lock", path="/pool")["code"] == "no_auth"


@pytest.mark.tier("units")
@pytest.mark.parametrize(
    ("names", "states"),
    [
        ("a__lock__ b__rlock__", "holds waits"),
        ("a__rlock__ b__READ__ c__WRIT__ d__READ__", "holds holds waits waits"),
        ("kept-a__lock__ b__lock__", "delayed waits"),
        ("kept-a__rlock__ b__rlock__", "delayed holds"),
        ("kept-a__lock__ kept-a__lock__lock- b__lock__ b__lock__lock-", "delayed - waits -"),
        ("kept-a__lock__lock- b__lock__", "delayed waits"),
        ("a__lock__lock- a__lock__lock-__WRIT__ b__rlock__", "delayed - waits"),
        ("a__lock__lock-__WRIT__", "delayed"),
        ("a__rlock__lock- b__rlock__ b__rlock__lock- c__rlock__ d-lock-", "delayed holds - holds waits"),
        ("a__rlock__ b__lock__lock- c__rlock__", "holds delayed waits"),
        ("a__rlock__ kept-b__rlock__ c__lock__", "holds delayed waits"),
        ("persistent- a__lock__", "- holds"),
        ("z-latch- a-latch-", "holds waits"),
    ],
)
@pytest.mark.parametrize("first", [0, 2**31 - 1, -1])
def test_every_view_of_a_queue_agrees(member, names, states, first):
    """A dash stands for a znode that is not shown. They are created backwards: only the numbers count."""
    names = [f"{name}{(number + 2**31) % 2**32 - 2**31:010}" for number, name in enumerate(names.split(), first)]
    expected = [each for each in zip(names, states.split(), strict=True) if each[1] != "-"]
    holding, waiting = ([f"/l/{name}" for name, state in expected if state == each] for each in ("holds", "waits"))
    leader, session, tokens = next(iter(holding), None), member.session(), {}
    member.put("/l/no-number")
    for name in reversed(names):
        op = {"op": "create", "key": f"/l/{name}", "value": "", "ephemeral": "persistent" not in name}
        tokens[op["key"]] = member.done("txn", {"session": session, "then": [op]})["revision"]

    page, [overview] = look(member, "lock", path="/l"), look(member, "locks")["locks"]
    assert [(each["path"].removeprefix("/l/"), each["state"]) for each in page["queue"]] == expected
    assert (page["length"], page["holders"], page["waiting"]) == (len(expected), len(holding), len(waiting))
    assert overview["queue"][0]["state"] == ("holds" if holding else "delayed")

    def read(paths, full):
        return [Znode(path, parsed_stat(member.member.tree.nodes[path.encode()])) for path in paths]

    [found] = LockFinder(SimpleNamespace(read=read, listings=list)).find({"/l": sorted(names)})
    assert [(each.name, state) for each, state in found.queue] == expected

    info = member.done("lock/info", {"lock": "/l"})
    assert [each["key"] for each in info["readers"] or filter(None, [info["holder"]])] == holding
    assert [each["key"] for each in info["waiters"]] == waiting
    assert (info["holding"], info["waiting"]) == (len(holding), len(waiting))
    for key, token in tokens.items():
        checked = member.done("fence/check", {"lock": "/l", "token": token})
        assert (checked["valid"], checked["holder"]) == (key in holding, tokens.get(leader))
        assert checked["shared"] == bool(info["readers"])
    observer = member.dial()
    observer.send("election/observe?election=/l")
    member.settle()
    assert [line["leader"] and line["leader"]["key"] for line in observer.lines()] == [leader]

    queue = Queue(name for name in names if "persistent" not in name)
    assert [f"/l/{each.name}" for each in queue if each.can_hold and not queue.predecessor(each)] == holding
    assert next((f"/l/{each.name}" for each in queue.holders()), None) == leader
