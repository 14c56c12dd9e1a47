"""Builds the states that the planners take, and shortens what they return."""

from tests.cli.scene import acl, short
from znoded.cli.subtree.access_rights import Rights
from znoded.cli.subtree.plan import with_counters
from znoded.cli.subtree.tree_reader import EMPTY_STAT, Znode
from znoded.cli.subtree.writes import Action
from znoded.tree.acl import digest_id

ADDRESS, ANNS_LOGIN = (b"ip", b"127.0.0.1"), (b"digest", digest_id(b"ann:pw"))
AS_ANN = Rights([ANNS_LOGIN, ADDRESS])
HIDDEN = Znode("", None)
CONTAINER, TTL_MS = 0, 60_000


def node(value="", entries="all", *, kind=None, counter=0, children=0, **stat):
    fields = {"czxid": 7, "ctime": 70, "cversion": 2 * max(counter, children) - children, "num_children": children}
    return Znode("", EMPTY_STAT._replace(**fields | stat), value.encode(), acl(entries), kind)


EPHEMERAL = node(ephemeral_owner=99)


def state(znodes):
    """Each path has a `node`, a value, or None if it does not exist."""
    existing = ((path, each) for path, each in znodes.items() if each is not None)
    return {path: (node(each) if isinstance(each, str) else each)._replace(path=path) for path, each in existing}


def counted(difference, highest=None, max_steps=100):
    """Return the difference with the sequence counters that are near enough."""
    return with_counters(difference, highest or {}, max_steps)[0]


def changes(difference):
    """Return the lists of paths that are not empty."""
    names = "created", "deleted", "values", "acls", "left"
    return {name: " ".join(paths) for name in names if (paths := getattr(difference, name))}


def writes(plan):
    """Return a line for each write of a plan."""
    lines = [
        {
            Action.CREATE: f"create {znode.path}={(znode.value or b'').decode()} {short(znode.acl)}",
            Action.DELETE: f"delete {znode.path}",
            Action.SET_VALUE: f"set {znode.path}={(znode.value or b'').decode()}",
            Action.SET_ACL: f"acl {znode.path} {short(znode.acl)}",
            Action.STEP: f"step {znode.path} {numbers.stop}",
        }[action]
        for action, znode, _, numbers, _ in (each for write in plan.writes for each in write.split())
    ]
    assert len(plan) == len(lines)
    return lines
