"""Generates small trees with ACLs and tenants, each with a caller and the paths that a call works on."""

import json
from dataclasses import dataclass, field
from random import Random
from typing import NamedTuple

from tests.admin.harness import SUPER
from tests.cli.scene import entries

POLICIES = "/zookeeper/tenants"


class Identity(NamedTuple):
    login: str
    host: str


ANONYMOUS = "anonymous"
#: Those whose access is compared. The ACL entry `here` admits 127.0.0.1, from where every call is made.
USERS = {
    ANONYMOUS: Identity("", "192.0.2.7"),
    "local": Identity("", "127.0.0.1"),
    "ann": Identity("ann:pw", "127.0.0.1"),
    "bob": Identity("bob:pw", "127.0.0.1"),
    "eve": Identity("eve:pw", "192.0.2.8"),
}
SUPERUSER = Identity(SUPER, "127.0.0.1")
#: In a command, the operator gives `--data-dir` instead of a login.
IDENTITIES = USERS | {"super": SUPERUSER, "operator": SUPERUSER}
CALLERS = {"ann": 9, "bob": 3, "local": 4, "super": 2, "operator": 2}

OPEN = "all"
#: Protected ACLs with which ann may do everything, in the short form of `tests.cli.scene.entries`.
OWNED = ("ann", "ann all:r", "ann bob:cdrw eve:r", "ann bob:r", "ann here:r")
#: The ACLs of a generated tree, with their weights. Whoever lacks `a` sees no password hash.
ACLS = {
    OPEN: 10,
    **dict.fromkeys(OWNED, 2),
    "all:r": 1,
    "all:cr": 2,
    "all:cdrw": 1,
    "bob ann:cdrw": 2,
    "bob ann:cr eve:rw": 1,
    "bob all:cr": 1,
    "bob ann:c": 1,
    "bob": 1,
    "here": 1,
}
ROOT_ACLS = {OPEN: 7, "all:r": 1, "all:cr": 1, "ann all:r": 1}
OWNED_ROLES = (
    {"admin": "ann"},
    {"admin": "ann", "writer": "bob", "reader": "eve"},
    {"admin": "ann", "reader": "all"},
)
ROLES = (
    *OWNED_ROLES,
    {"admin": "bob", "writer": "ann"},
    {"writer": "ann bob"},
    {"writer": "here", "reader": "eve"},
    {"writer": "all"},
)


def parent_of(path):
    return path.rpartition("/")[0] or "/"


def child_of(path, name):
    return f"{path.rstrip('/')}/{name}"


def is_within(path, root):
    return f"{path}/".startswith(child_of(root, ""))


@dataclass(frozen=True)
class AclWorld:
    """A tree, a caller and the arguments of a call. Each znode's value names its path."""

    #: The short ACL of each znode, parents first. `/` is open unless it is listed.
    znodes: dict[str, str]
    caller: str
    #: The subtree that a call copies, moves, deletes or restores.
    source: str
    #: The znode below which a call creates. It is outside `source`.
    parent: str
    #: The subtree that a call overwrites. It does not overlap `source`.
    other: str
    #: The tenants' top znodes and prefixes, each with the holders of its roles. None is a tenant without roles.
    roles: dict[str, dict[str, str] | None] = field(default_factory=dict)

    @property
    def new(self):
        """A missing path whose parent exists."""
        return child_of(self.parent, "new")

    @property
    def deep(self):
        """A path whose parent is missing too."""
        return f"{self.new}/inner"

    @property
    def tenant(self):
        """The name of a tenant: that of the top znode of `source`, if it is one."""
        tops = [path.split("/")[1] for path in self.roles]
        return top if (top := self.source.split("/")[1]) in tops or not tops else tops[0]

    def policies(self):
        """Return the JSON of each tenant's policy, by the path of its znode."""
        policies = {}
        for path, holders in self.roles.items():
            policy = policies.setdefault(f"{POLICIES}/{path.split('/')[1]}", {})
            if holders is not None:
                part = policy if parent_of(path) == "/" else policy.setdefault("prefixes", {}).setdefault(path, {})
                part["roles"] = {
                    role: [each.rpartition(":")[0] for each in entries(names)] for role, names in holders.items()
                }
        return {path: json.dumps(policy) for path, policy in policies.items()}


def _weighted(random, weights):
    return random.choices(list(weights), list(weights.values()))[0]


def _subtree(random, top):
    """Return the paths of a subtree, parents first. All subtrees use the same names, so that copies collide."""
    paths = [top, f"{top}/x"]
    return paths + [path for path in (f"{top}/x/x", f"{top}/y") if random.random() < 0.5]


def _with_arguments(random, znodes, caller, roles):
    paths = [path for path in znodes if path != "/"]
    source = random.choice([path for path in paths if path.count("/") < 3])
    outside = [path for path in paths if not is_within(path, source)]
    near = [parent_of(source), "/"]
    other = random.choice([path for path in outside if not is_within(source, path)])
    return AclWorld(znodes, caller, source, random.choice(near if random.random() < 0.3 else outside), other, roles)


def generated(seed):
    """Return any world. Most znodes are like their parents and admit ann, the usual caller, so most calls succeed."""
    random = Random(seed)
    znodes, roles = {"/": _weighted(random, ROOT_ACLS)}, {}
    for top in ("/a", "/b"):
        if random.random() < 0.4:
            roles[top] = random.choice([*ROLES, None])
        for path in _subtree(random, top):
            usual = znodes[parent_of(path)] if path != top else OPEN if top in roles else ""
            znodes[path] = usual if usual and random.random() < 0.65 else _weighted(random, ACLS)
            if top in roles and path != top and random.random() < 0.2:
                roles[path] = random.choice(ROLES)
    return _with_arguments(random, znodes, _weighted(random, CALLERS), roles)


def _uniform(random, text, caller):
    znodes = dict.fromkeys(["/", *_subtree(random, "/a"), *_subtree(random, "/b")], text)
    return _with_arguments(random, znodes, caller, {"/b": None})


def all_open(seed):
    """Return a world that nothing protects. Its tenant has no roles."""
    random = Random(seed)
    return _uniform(random, OPEN, _weighted(random, CALLERS))


def all_owned(seed):
    """Return a world whose znodes all have one protected ACL, with which the caller may do everything."""
    random = Random(seed)
    return _uniform(random, random.choice(OWNED), "ann")


def owned(seed):
    """Return a world whose `source` is a whole protected subtree of the caller. A part of it may be open."""
    random = Random(seed)
    is_tenant = random.random() < 0.4
    znodes = {"/a": OPEN if is_tenant else random.choice([OPEN, *OWNED]), "/b": OPEN}
    for path in _subtree(random, "/a/own"):
        may_be_open = is_tenant or path != "/a/own"
        znodes[path] = OPEN if may_be_open and random.random() < 0.4 else random.choice(OWNED)
    return AclWorld(znodes, "ann", "/a/own", "/", "/b", {"/a": random.choice(OWNED_ROLES)} if is_tenant else {})
