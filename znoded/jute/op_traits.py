"""One table of how a server routes and schedules each ZooKeeper op. Other modules derive their sets of ops from it."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Flag, auto

from znoded.jute.ops import Op


class Trait(Flag):
    """The properties of an op that determine how a server routes and schedules it."""

    #: A write whose request goes into the log as the client sent it.
    WRITE = auto()
    #: A write whose log command is built by the leader.
    DECIDED = auto()
    #: Creates a znode.
    CREATE = auto()
    #: The record starts with a path, and the request is charged to that path's tenant.
    TENANT_PATH = auto()
    #: The record is a list of other ops.
    MULTI = auto()
    #: In a cluster, waits until the member is known to have applied all earlier commits.
    GATED = auto()
    #: A read whose record is a path and a watch flag.
    PATH_READ = auto()
    #: A read whose record starts with a path, and whose reply may be large.
    LARGE = auto()
    #: Starts only after the session's pending writes are answered. Requests queued after a write are answered in one
    #: batch with it, which a slow op would delay. Also, an auth must not change the identities of queued requests.
    WAITS_ALONE = auto()
    #: Clients do not report this op's errors to the application.
    ERRORS_IGNORED = auto()
    #: Allowed before login when a login is required.
    LOGIN = auto()


_NONE = Trait(0)
_WRITE = Trait.WRITE | Trait.TENANT_PATH
_READ = Trait.GATED | Trait.TENANT_PATH
_SET_WATCHES = Trait.WAITS_ALONE | Trait.ERRORS_IGNORED

#: Op -> (its name in the output of the four-letter word `cons`, or empty; its traits).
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
    """Return the ops that have any of these traits, as plain ints, which are faster to look up than enum members."""
    return frozenset(int(op) for op, (_, own) in OPS.items() if own & traits)
