"""Finds out who may do what with each znode, by sending requests that the server checks and that change nothing."""

from functools import cached_property
from typing import NamedTuple

from tests.contract.access.worlds import SUPERUSER, USERS, child_of
from tests.jute.factory import i4, multi, request, string
from tests.server.harness import OPEN_ACL, auth
from tests.support.codec import create_body, data_of, delete_body, names_of, path_body, reply_of
from znoded.jute.ops import Op

OK, NO_NODE, NO_AUTH, BAD_VERSION, NO_CHILDREN_FOR_EPHEMERALS = 0, -101, -102, -103, -108
WRONG_VERSION = i4(1_000_000)
SESSION_TIMEOUT_MS = 40_000
STAT_BYTES = 68


def _create_and_fail(path):
    create = Op.CREATE, create_body(path.rstrip(b"/") + b"/probe", b"")
    return multi(create, (Op.CHECK, string(b"/") + WRONG_VERSION))


#: For each right: the request that tries it on a path, and the results which show that the server allowed it.
PROBES = {
    "read": (Op.GET_DATA, path_body, {OK}),
    "list": (Op.GET_CHILDREN, path_body, {OK}),
    "set": (Op.SET_DATA, lambda path: string(path) + string(b"") + WRONG_VERSION, {BAD_VERSION}),
    "create below": (Op.MULTI, _create_and_fail, {OK, NO_CHILDREN_FOR_EPHEMERALS}),
    "delete below": (Op.DELETE, lambda path: delete_body(path.rstrip(b"/") + b"/probe"), {NO_NODE}),
    "set the ACL": (Op.SET_ACL, lambda path: string(path) + OPEN_ACL + WRONG_VERSION, {BAD_VERSION}),
}


class Znode(NamedTuple):
    """What the superuser reads of a znode. `czxid` tells it from an earlier one at the same path."""

    czxid: int
    value: bytes
    acl: bytes
    versions: tuple[int, int]


class Survey(NamedTuple):
    """A tree at one moment: its znodes by path, and for each path the rights of each user."""

    znodes: dict[str, Znode]
    rights: dict[str, dict[str, frozenset[str]]]


class Connection:
    """One identity's session with an in-memory server."""

    def __init__(self, api, identity):
        self._api, self._client = api, api.connect(identity.host)
        self._client.shake(timeout_ms=SESSION_TIMEOUT_MS)
        api.settle()
        if identity.login:
            self._client.send(auth(b"digest", identity.login.encode()))
            api.settle()
        self._client.frames()

    def ask(self, requests):
        """Send each (op, body), and return the replies."""
        self._client.send(*(request(xid, op, body) for xid, (op, body) in enumerate(requests, 1)))
        self._api.settle()
        replies = [reply_of(each) for each in self._client.frames()]
        assert len(replies) == len(requests)
        return replies

    def rights(self, paths):
        """Return what this identity may do at each path."""
        tried = [(path, right) for path in paths for right in PROBES]
        replies = self.ask([(PROBES[right][0], PROBES[right][1](path.encode())) for path, right in tried])
        found = {path: set() for path in paths}
        for (path, right), reply in zip(tried, replies, strict=True):
            op, _, allowed = PROBES[right]
            is_in_body = op == Op.MULTI and reply.error == OK  # the header of a multi's first result ends with it
            result = int.from_bytes(reply.body[5:9], signed=True) if is_in_body else reply.error
            assert result in {*allowed, NO_AUTH}, (path, right, result)
            if result != NO_AUTH:
                found[path].add(right)
        return found


class Prober:
    """Surveys one in-memory server."""

    def __init__(self, api):
        self._api, self._superuser = api, Connection(api, SUPERUSER)

    @cached_property
    def _users(self):
        return {name: Connection(self._api, identity) for name, identity in USERS.items()}

    def znodes(self):
        """Return all znodes, as the superuser reads them."""
        found, level = {}, ["/"]
        while level:
            reads = (Op.GET_DATA, b"\0"), (Op.GET_ACL, b""), (Op.GET_CHILDREN, b"\0")
            replies = self._superuser.ask([(op, string(path.encode()) + rest) for path in level for op, rest in reads])
            assert not any(each.error for each in replies)
            paths, level = level, []
            for path, data, acl, children in zip(paths, replies[::3], replies[1::3], replies[2::3], strict=True):
                is_null = data.body.startswith(i4(-1))
                value, stat = data_of(i4(0) + data.body[4:] if is_null else data.body)
                found[path] = Znode(stat.czxid, value, acl.body[:-STAT_BYTES], (stat.version, stat.aversion))
                level += [child_of(path, name.decode()) for name in sorted(names_of(children.body))]
        return found

    def survey(self, earlier=None):
        """Try every right on every znode as every user. If the tree is as in the survey `earlier`, return that."""
        znodes = self.znodes()
        if earlier and earlier.znodes == znodes:
            return earlier
        by_user = {name: connection.rights(znodes) for name, connection in self._users.items()}
        return Survey(znodes, {path: {name: frozenset(by_user[name][path]) for name in USERS} for path in znodes})
