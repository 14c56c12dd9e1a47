"""Every option of every call beside an ACL and a tenant's role, allowed and refused. Whole responses are compared."""

from __future__ import annotations

import json
import re
from functools import partial
from itertools import combinations, product
from typing import NamedTuple

import pytest

from tests.api.calls import SUPER, delete, outcome, put, start, target, write
from tests.api.harness import b64
from tests.api.model import Model, is_within, shown
from znoded.api.schema import DOCUMENT, resolved
from znoded.jute.records import Acl
from znoded.tree.acl import digest_id
from znoded.tree.znode import data_of, owner_of

pytestmark = pytest.mark.tier("ci")


PERMS = ("read", "write", "create", "delete", "admin")


def digest(user):
    return digest_id(f"{user}:test".encode()).decode()


def acl(**perms):
    return [{"scheme": "digest", "id": digest(user), "perms": list(each)} for user, each in perms.items()]


def roles(**users):
    return {"roles": {role: [f"digest:{digest(user)}" for user in each] for role, each in users.items()}}


def set_policy(api, policy):
    write(api, put("/zookeeper/tenants/t", json.dumps(policy), parents=True))


@pytest.fixture(params=[False, True], ids=["acl", "acl-and-role"])
def has_roles(request):
    return request.param


# ---- reads and watches

#: Stand for a revision and for tokens of the scene.
PAST, HOLDER, WAITER = "PAST", "HOLDER", "WAITER"
#: Stands for the opposite of the default, which differs between GET and POST.
OTHER = "OTHER"
READ = {"consistency": "serializable", "with_text": OTHER}
PAGE = {**READ, "revision": PAST, "after": "/t/a/1-0000000001", "limit": 2, "keys_only": True}
KEYS = ("/t/a", "/t/private", "/t/absent")
#: For each call, its required fields, and a value for each option. Options are tried alone, in pairs and all together.
READS = {
    "get": ([{"key": key} for key in (*KEYS, "/t/a/closed")], {**READ, "revision": PAST}),
    "list": ([{"key": key} for key in KEYS[:2]], PAGE),
    "range": ([{"prefix": "/t"}], PAGE),
    "lock/info": ([{"lock": key} for key in (*KEYS, "/t/b")], READ),
    "fence/check": ([{"lock": key, "token": token} for key in KEYS for token in (HOLDER, WAITER)], {}),
}
STREAMS = {
    "watch": (
        [{field: key} for field in ("key", "prefix") for key in KEYS[:2]],
        {"after": PAST, "with_text": True},
    ),
    "election/observe": ([{"election": key} for key in (*KEYS, "/t/b")], {"with_text": True}),
}


def variants(required, options):
    sizes = sorted({0, 1, 2, len(options)})
    return [
        each | dict(chosen) for each in required for size in sizes for chosen in combinations(options.items(), size)
    ]


class Scene(Model):
    """A key whose name has `private` has an ACL. Only the superuser has a role at /t/a/closed."""

    def __init__(self, api, wall, has_roles):
        session = api.owner
        super().__init__(api, wall)
        self.has_roles = has_roles
        self.users = ["reader", "unlisted", *["stranger", "super"] * has_roles]
        if has_roles:
            prefixes = {"/t/a/closed": roles(reader=[])}
            set_policy(api, {**roles(reader=["reader"], writer=["unlisted"]), "prefixes": prefixes})
        private = {"acl": acl(reader=["read"], stranger=PERMS, unlisted=PERMS[1:])}
        below_a = ("1-0000000001", "2-private-0000000002", "3-0000000003", "closed", "gone", "private", "private/x")
        others = ("/t/b", "/t/b/private-0000000001", "/t/private", "/t/private/1-0000000001")
        for key in ("/t", "/t/a", *(f"/t/a/{name}" for name in below_a), *others):
            options = private if "private" in key.rpartition("/")[2] else {}
            self.write(put(key, f"old {key}", ephemeral=key[-1].isdigit(), **options), session=session)
        holder, waiter, _ = self.contenders("/t/a", "super", False)
        self.values = {PAST: self.revision, HOLDER: holder["token"], WAITER: waiter["token"]}
        self.write(delete("/t/a/gone"), put("/t/a/new"), put("/t/a/newer"))
        self.change_all("né")

    def change_all(self, text):
        self.write(*(put(key, f"{text} {key}") for key in self.present))

    def filled(self, fields, other=None):
        values = {**self.values, OTHER: other}
        return {name: values.get(value, value) for name, value in fields.items()}

    def has_role(self, user, key):
        return not self.has_roles or user == "super" or (user != "stranger" and key != "/t/a/closed")

    def may_read(self, user, key):
        return self.has_role(user, key) and not (user == "unlisted" and "private" in key.rpartition("/")[2])

    def may_find_and_read(self, user, key, top):
        return self.may_read(user, key) and (key == top or self.may_find_and_read(user, key.rpartition("/")[0], top))

    def contenders(self, lock, user, with_text):
        return [
            shown({name: item[name] for name in ("key", "text", "session")}, with_text, self.may_read(user, key))
            | {"token": item["create_revision"], "since_ms": item["create_time_ms"]}
            for key, item in self.present.items()
            if re.fullmatch(rf"{lock}/.*\d{{10}}", key)
        ]

    def expected(self, call, fields, user):
        key = fields.get("key") or fields.get("prefix") or fields["lock"]
        if not (self.has_role if call == "range" else self.may_read)(user, key):
            return {"code": "no_auth", "key": key}
        consistency = "past" if "revision" in fields else fields.get("consistency", "linearizable")
        moment = {"revision": fields.get("revision", self.revision), "consistency": consistency}
        if "lock" in fields:
            return moment | self.lock(fields, user)
        items = self.items[moment["revision"]]
        if key not in items:
            return moment | {"code": "no_such_key", "key": key}
        return moment | self.keys(call, key, fields, user, items)

    def lock(self, fields, user):
        holder, *waiters = self.contenders(fields["lock"], user, fields["with_text"]) or [None]
        if "token" in fields:
            token = holder and holder["token"]
            return {"valid": token == fields["token"], "holder": token, "shared": False}
        held = {"holder": holder, "held_since_ms": holder and holder["since_ms"], "holding": int(bool(holder))}
        return held | {"readers": [], "waiters": waiters, "waiting": len(waiters)}

    def keys(self, call, key, fields, user, items):
        def item(key):
            return shown(items[key], fields["with_text"], not fields.get("keys_only"))

        def children(parent):
            return [each for each in items if each.rpartition("/")[0] == parent]

        def child(key):
            rest = {"item": item(key), "child_count": len(children(key))}
            return {"name": key.split("/")[-1], "key": key} | (
                rest if self.may_read(user, key) else dict.fromkeys(rest)
            )

        if call == "get":
            return {"item": item(key)}
        readable = [each for each in items if is_within(each, key) and self.may_find_and_read(user, each, key)]
        rest = sorted(
            each for each in (readable if call == "range" else children(key)) if each > fields.get("after", "")
        )
        page = rest[: fields.get("limit")]
        if call == "range":
            return {"items": list(map(item, page)), "more": page != rest}
        return {"children": list(map(child, page)), "child_count": len(children(key)), "more": page != rest}


@pytest.fixture
def scene(api, wall, has_roles):
    return Scene(api, wall, has_roles)


@pytest.mark.parametrize("call", READS)
def test_a_read_returns_exactly_what_its_caller_may_read(scene, call):
    client = scene.api.dial()
    for variant, user, is_get in product(variants(*READS[call]), scene.users, (False, True)):
        fields = scene.filled(variant, other=not is_get)
        client.send(*([target(call, fields)] if is_get else [call, fields]), user=f"{user}:test")
        scene.api.settle()
        answer = client.answer()
        assert outcome(answer) == scene.expected(call, {"with_text": is_get} | fields, user), (fields, user, is_get)


def streams(scene, call):
    for fields, user in product(map(scene.filled, variants(*STREAMS[call])), scene.users):
        yield fields, user, start(scene.api, target(call, fields), user=f"{user}:test")


def test_a_watch_gets_exactly_the_events_that_its_caller_may_read(scene):
    opened, began = list(streams(scene, "watch")), scene.revision
    scene.change_all("live")
    scene.write(*map(delete, reversed(scene.present)))
    for fields, user, client in opened:
        if not scene.has_role(user, key := fields.get("key") or fields["prefix"]):
            assert outcome(client.answer()) == {"code": "no_auth", "key": key}
            continue
        lines = scene.lines(fields, fields.get("after", began), partial(scene.may_find_and_read, user, top=key))
        lines.append({"type": "progress", "revision": began})
        assert client.lines() == sorted(lines, key=lambda line: line["revision"]), (fields, user)


def test_an_observer_gets_only_the_values_that_it_may_read(scene):
    allowed = []
    for fields, user, client in streams(scene, "election/observe"):
        if scene.may_read(user, fields["election"]):
            allowed.append((fields, user, client))
        else:
            assert outcome(client.answer()) == {"code": "no_auth", "key": fields["election"]}
    first, second, third = (each["key"] for each in scene.contenders("/t/a", "super", False))
    known = {}
    for op in (put(first, "x"), delete(first), put(second, "y"), put(third), delete(second), delete(third), put("/t")):
        for fields, user, client in allowed:
            leader = next(iter(scene.contenders(fields["election"], user, "with_text" in fields)), None)
            line = {"type": "leader", "revision": scene.revision, "leader": leader}
            assert client.lines() == [line] * (known.get(client, "nothing") != leader), (fields, user)
            known[client] = leader
        scene.write(op)


# ---- writes and locks

SESSION, TOKEN = {"session": "SESSION"}, "TOKEN"
OLD, NEW, FULL, HELD = "/t/old", "/t/new", "/t/full", "/t/held"
GIVEN = [{"scheme": "auth", "id": "", "perms": ["create", "admin", "create"]}, *acl(other=["read", "write", "delete"])]
STORED = (Acl(4 + 16, b"digest", digest("allowed").encode()), Acl(1 + 2 + 8, b"digest", digest("other").encode()))
VALUES = ({"text": "né"}, {"value": b64("né".encode())})


class Znode(NamedTuple):
    """`has_given_acl`: its ACL is the one of the request."""

    text: str = "né"
    is_ephemeral: bool = False
    has_given_acl: bool = False


class Write(NamedTuple):
    """A call, the permissions that it needs, the keys that it changes, and a part of its response or error."""

    call: str
    fields: dict
    needs: str
    changes: dict
    answer: dict


def txn(op, needs, changes, code=None):
    """Yield the op in each branch. The other branch must not run."""
    false = [{"target": "version", "key": "/", "is": "<", "number": 0}]
    error = code and {"code": code, "key": op["key"], "op": 0}
    fields = {"then": [op], "else": [put("/wrong")], **(SESSION if "ephemeral" in op else {})}
    yield Write("txn", fields, needs, changes, error or {"succeeded": True})
    fields = {"compare": false, "then": [put("/wrong")], "else": [op], "with_text": True, **SESSION}
    yield Write("txn", fields, needs, changes, error or {"succeeded": False})


def creates(kind, **more):
    options = {"parents": True, "ephemeral": True, "acl": GIVEN, **more}
    for op in (VALUES[1], *(VALUES[0] | {name: value} for name, value in options.items()), VALUES[1] | options):
        key, made = (f"{NEW}/x", {NEW: Znode("", False, "acl" in op)}) if "parents" in op else (NEW, {})
        made[key + "#" * ("sequential" in op)] = Znode("né", "ephemeral" in op, "acl" in op)
        yield from txn({"op": kind, "key": key, **op}, "create", made)


def updates():
    yield from txn({"op": "get", "key": OLD}, "read", {})
    yield from txn(put(OLD, "né", acl=GIVEN, parents=True), "write", {OLD: Znode()})
    yield from txn(put(OLD, ephemeral=True), "write", {}, "key_exists")
    yield from txn(put(OLD, op="create"), "create", {}, "key_exists")
    for value, version in zip(VALUES, ({}, {"version": 2}), strict=True):
        yield from txn({"op": "set", "key": OLD, **value, **version}, "write", {OLD: Znode()})
        yield from txn(delete(OLD, **version), "delete", {OLD: None})
    yield from txn(put(OLD, op="set", version=0), "write", {}, "bad_version")
    yield from txn(delete(OLD, version=0), "delete", {}, "bad_version")


def compares():
    numbers = [{"target": name, "number": 1} for name in ("version", "create_revision", "mod_revision")]
    for compare in (*numbers, *({"target": "value", **value} for value in VALUES)):
        fields = {"compare": [{"key": "/", "is": "<", **numbers[0]}, {"key": OLD, "is": ">", **compare}]}
        yield Write("txn", fields, "read", {}, {"succeeded": True})
    yield Write("txn", fields | {"then": [put(OLD, "né")]}, "read write", {OLD: Znode()}, {"succeeded": True})


def deletes():
    for options in variants([{}], {"recursive": True, "timeout_ms": 0}):
        yield Write("delete", {"key": OLD, **options}, "delete", {OLD: None}, {"deleted": 1, "more": False})
        if "recursive" in options:
            gone = dict.fromkeys([FULL, f"{FULL}/x", f"{FULL}/y"])
            yield Write("delete", {"key": FULL, **options}, "read delete", gone, {"deleted": 3, "more": False})
        else:
            yield Write("delete", {"key": FULL, **options}, "delete", {}, {"code": "not_empty", "key": FULL})


def acquires(call, field, **more):
    options = {"contender": "c" * 32, "acl": GIVEN, "timeout_ms": 0, **more}
    for each in (*VALUES, *({name: value} for name, value in options.items()), VALUES[0] | options):
        text = "né" * ("text" in each or "value" in each)
        name = "#-*__READ__#__rlock__#" if "shared" in each else "#-*__WRIT__#__lock__#"
        made = {NEW: Znode("", False, "acl" in each), f"{NEW}/{name}": Znode(text, True, "acl" in each)}
        yield Write(call, {field: NEW, **SESSION, **each}, "create", made, {})
    retry = {field: HELD, **SESSION, "contender": "a" * 32, "text": "né"}
    yield Write(call, retry, "read write", {f"{HELD}/#-*__WRIT__#__lock__#": Znode("né", True)}, {})


def releases():
    for which in ({"token": TOKEN}, {"contender": "a" * 32}):
        gone = {f"{HELD}/#-*__WRIT__#__lock__#": None}
        yield Write("lock/release", {"lock": HELD, **SESSION, **which}, "delete", gone, {"released": True})


WRITES = {
    "put": list(creates("put")),
    "create": list(creates("create", sequential=True, parent_container=True)),
    "update": list(updates()),
    "compare": list(compares()),
    "delete": list(deletes()),
    "acquire": list(acquires("lock/acquire", "lock", shared=True)),
    "campaign": list(acquires("election/campaign", "election")),
    "release": list(releases()),
}


def prepare(api, row, session):
    """Make the keys anew. The user `allowed` gets only what the row needs. Returns the fields of its request."""
    needs = row.needs.split()
    lacking = {f"no_{perm}": [each for each in PERMS if each != perm] for perm in needs}
    guard = acl(allowed=needs, reader=PERMS, stranger=PERMS, **lacking)
    gone = [delete(key.decode()) for key in sorted(api.member.tree.nodes, reverse=True) if key.startswith(b"/t")]
    full = put(f"{FULL}/x", acl=guard, parents=True), put(f"{FULL}/y")
    write(api, *gone, *full, put(OLD, acl=guard), put(OLD), put(OLD, "old"))
    values = {"session": session}
    if HELD in row.fields.values():
        held = {"lock": HELD, "session": session, "contender": "a" * 32, "acl": guard}
        values["token"] = api.done("lock/acquire", held, user=SUPER)["token"]
    return {name: values.get(name, value) for name, value in row.fields.items()}


def znodes(api, session_id):
    """Return the tree, with * and # for the parts of names that the server chooses."""
    tree = api.member.tree
    return {
        re.sub(r"\d{10}", "#", re.sub("[0-9a-f]{32}-[0-9a-f]{8}", "*", key.decode())): Znode(
            data_of(node).decode(), {0: False, session_id: True}[owner_of(node)], tree.acls.get(key) == STORED
        )
        for key, node in tree.nodes.items()
    }


def rest_of_response(api, row, answer):
    """Return what a response must have beyond its row. The superuser reads the keys that it names."""
    rest = {"revision": api.member.tree.zxid, "consistency": "linearizable"}

    def item(key):
        return api.ask("get", {"key": key, "with_text": "with_text" in row.fields}, user=SUPER)[1].get("item")

    if row.call == "txn":
        ops = row.fields.get("then" if answer["succeeded"] else "else", [])
        keys = [op["key"] + answer["results"][0]["key"][-10:] * ("sequential" in op) for op in ops]
        rest["results"] = [{"key": key, "item": item(key)} for key in keys]
    if token := {"lock/acquire": "token", "election/campaign": "epoch"}.get(row.call):
        contender = row.fields.get("contender", answer["contender"])
        (key,) = (key.decode() for key in api.member.tree.nodes if f"-{contender}-".encode() in key)
        rest |= {"key": key, "contender": contender, token: item(key)["create_revision"]}
    return rest


@pytest.mark.parametrize("group", WRITES)
def test_a_write_needs_its_role_and_each_of_its_permissions_and_no_more(api, has_roles, group):
    session = api.done("session/create", {})
    if has_roles:
        set_policy(api, roles(reader=["reader"], writer=["allowed", *(f"no_{perm}" for perm in PERMS)]))
    for row in WRITES[group]:
        fields, refused = prepare(api, row, session["session"]), [f"no_{perm}" for perm in row.needs.split()]
        before, only_reads = dict(api.member.tree.nodes), row.needs == "read"
        if has_roles:
            refused += ["stranger"] if only_reads else ["stranger", "reader"]
        for user in refused:
            status, content = api.ask(row.call, fields, user=f"{user}:test")
            assert (status, api.member.tree.nodes) == (403, before), (row, user)
            error = content["error"]
            assert (error["code"], error["key"][:3]) == ("no_auth", "/t/"), (row, user)
            assert ("ACL" in error["message"]) == user.startswith("no_"), (row, user)
        expected = znodes(api, int(session["id"], 16)) | row.changes
        answer = outcome(api.ask(row.call, fields, user="reader:test" if only_reads and has_roles else "allowed:test"))
        assert answer.items() >= row.answer.items(), row
        assert znodes(api, int(session["id"], 16)) == {key: each for key, each in expected.items() if each}, row
        if "code" not in row.answer:
            assert answer == row.answer | rest_of_response(api, row, answer), row


# ---- the tables are complete


def options_in(schema, at):
    for name, each in schema["properties"].items():
        yield (*at, name)
        for alternative in resolved(resolved(each).get("items", {})).get("oneOf", ()):
            (kind,) = next(iter(alternative["properties"].values()))["enum"]
            yield from options_in(alternative, (*at, name, kind))


def test_the_tables_have_every_option_of_the_document():
    documented, tried = set(), set()
    for path, methods in DOCUMENT["paths"].items():
        call = path.removeprefix("/v1/")
        for described in () if call.startswith("session/") else methods.values():  # no ACL or role applies to those
            documented |= {(call, each["name"]) for each in described.get("parameters", ())}
            if body := described.get("requestBody"):
                documented |= set(options_in(body["content"]["application/json"]["schema"], (call,)))
    reads = [(call, fields) for call, row in (READS | STREAMS).items() for fields in variants(*row)]
    for call, fields in reads + [row[:2] for rows in WRITES.values() for row in rows]:
        tried |= {(call, name) for name in fields}
        for name, kind in (("compare", "target"), ("then", "op"), ("else", "op")):
            tried |= {(call, name, each[kind], option) for each in fields.get(name, ()) for option in each}
    assert tried == documented
