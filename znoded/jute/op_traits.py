"""The traits of each op, in one table. Other modules derive their sets of ops from it at import."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Flag, auto

from znoded.jute.ops import Op


class Trait(Flag):
    """What a server has to know of an op, apart from how to execute it."""

    #: Its command in the log is made of what the client sent.
    WRITE = auto()
    #: It changes the state by a command that the leader makes.
    DECIDED = auto()
    #: It creates a znode.
    CREATE = auto()
    #: Its record starts with a path, and it counts for that path's tenant.
    TENANT_PATH = auto()
    #: Its record is a list of other ops.
    MULTI = auto()
    #: In a cluster it waits until it is known that nothing newer was committed elsewhere.
    GATED = auto()
    #: A read whose record is a path and a watch flag.
    PATH_READ = auto()
    #: A read whose answer may be large, with the path in front.
    LARGE = auto()
    #: It may take long, so it waits until its session's writes are answered: what queues behind a write is answered in
    #: one go with it. An auth must not change who asked for what is queued.
    WAITS_ALONE = auto()
    #: Clients do not report its errors to the application.
    ERRORS_IGNORED = auto()
    #: It is served before a required login.
    LOGIN = auto()


_NONE = Trait(0)
_WRITE = Trait.WRITE | Trait.TENANT_PATH
_READ = Trait.GATED | Trait.TENANT_PATH
_SET_WATCHES = Trait.WAITS_ALONE | Trait.ERRORS_IGNORED

#: For each op, the name that `cons` gives it (empty for none), and its traits.
OPS: Mapping[Op, tuple[str, Trait]] = {
    Op.CLOSE_SESSION: ("CLOS", _NONE),
    Op.CREATE_SESSION: ("SESS", _NONE),
    Op.ERROR: ("", _NONE),
    Op.NOTIFICATION: ("", _NONE),
    Op.CREATE: ("CREA", _WRITE | Trait.CREATE),
    Op.DELETE: ("DELE", _WRITE),
    Op.EXISTS: ("EXIS", _READ | Trait.PATH_READ),
    Op.GET_DATA: ("GETD", _READ | Trait.PATH_READ | Trait.LARGE),
    Op.SET_DATA: ("SETD", _WRITE),
    Op.GET_ACL: ("GETA", _READ | Trait.LARGE),
    Op.SET_ACL: ("SETA", _WRITE),
    Op.GET_CHILDREN: ("GETC", _READ | Trait.PATH_READ | Trait.LARGE),
    Op.SYNC: ("SYNC", Trait.GATED),
    Op.PING: ("PING", _NONE),
    Op.GET_CHILDREN2: ("GETC", _READ | Trait.PATH_READ | Trait.LARGE),
    Op.CHECK: ("", _NONE),
    Op.MULTI: ("MULT", Trait.WRITE | Trait.MULTI),
    Op.CREATE2: ("CREA", _WRITE | Trait.CREATE),
    Op.RECONFIG: ("RECO", Trait.DECIDED),
    Op.CHECK_WATCHES: ("CHKW", _NONE),
    Op.REMOVE_WATCHES: ("REMW", _NONE),
    Op.CREATE_CONTAINER: ("CREA", _WRITE | Trait.CREATE),
    Op.DELETE_CONTAINER: ("", _NONE),
    Op.CREATE_TTL: ("CREA", _WRITE | Trait.CREATE),
    Op.MULTI_READ: ("MLTR", Trait.GATED | Trait.MULTI | Trait.WAITS_ALONE),
    Op.AUTH: ("", Trait.LOGIN | Trait.WAITS_ALONE | Trait.ERRORS_IGNORED),
    Op.SET_WATCHES: ("SETW", _SET_WATCHES),
    Op.SASL: ("", Trait.LOGIN | Trait.WAITS_ALONE),
    Op.GET_EPHEMERALS: ("GETE", Trait.GATED | Trait.LARGE),
    Op.GET_ALL_CHILDREN_NUMBER: ("GETACN", _READ | Trait.WAITS_ALONE),
    Op.SET_WATCHES2: ("STW2", _SET_WATCHES),
    Op.ADD_WATCH: ("ADDW", Trait.TENANT_PATH),
    Op.WHO_AM_I: ("HOMI", Trait.WAITS_ALONE),
}


def ops_with(traits: Trait) -> frozenset[int]:
    """The ops that have any of these traits, as plain ints: a set finds those faster than members of an enum."""
    return frozenset(int(op) for op, (_, own) in OPS.items() if own & traits)
