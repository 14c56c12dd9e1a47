"""The wire layouts of TXN, the etcd-style transaction behind HTTP API writes. ZooKeeper clients cannot send it.

request   long owner, vector<compare>, vector<op> then, vector<op> otherwise
compare   ustring path, int target, int relation, buffer value, long number
op        int kind, ustring path, buffer data, vector<ACL> or null (inherited), int flags, int version,
          ustring infix or null, byte parents
reply     boolean holds, int failed op or -1, int its error, vector<{ustring path, buffer znode}>
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, TypeAlias

from znoded.jute.fields import Boolean, Buffer, Byte, Codec, Int, Long, Record, UString, record, vector_of
from znoded.jute.records import Acls

#: The version and revision of a missing znode in a compare. Real versions skip -1 (`znode.next_version`).
NO_VERSION = -1
NO_REVISION = 0
NONE_FAILED = -1


class Target(IntEnum):
    """The field of a znode that a compare tests."""

    VALUE = 0
    VERSION = 1
    CREATE_REVISION = 2
    MOD_REVISION = 3


class Relation(IntEnum):
    """The operator of a compare, with the znode's field on the left."""

    EQUAL = 0
    NOT_EQUAL = 1
    LESS = 2
    GREATER = 3


class Kind(IntEnum):
    """The type of a transaction op. PUT creates or sets a znode; an ephemeral PUT fails on another owner's znode."""

    GET = 0
    CREATE = 1
    PUT = 2
    SET = 3
    DELETE = 4


class Parents(IntEnum):
    """Whether an op creates the missing parents of its znode. Release 0.10 reads this as a boolean."""

    NONE = 0
    PERSISTENT = 1
    #: From level 8, the znode's own parent is a container, unless it gets another ACL than the znode above it.
    CONTAINER = 2


@record
class Compare(Record):
    """A transaction's condition on one znode. The operand is `value` for Target.VALUE, and otherwise `number`."""

    path: UString
    target: Int
    relation: Int
    value: Buffer
    number: Long


@record
class TxnOp(Record):
    """One operation of a transaction. `kind` determines which fields are used (see `tree.txn`)."""

    kind: Int
    path: UString
    data: Buffer
    acl: Acls
    flags: Int
    version: Int
    infix: UString
    parents: Byte


@record
class OpResult(Record):
    """The result of one operation: the path and the stored znode, which is null if it is missing or was deleted."""

    path: UString
    node: Buffer


Compares: TypeAlias = Annotated[tuple[Compare, ...] | None, vector_of(Codec(Compare.decode, Compare.encode, 24))]
TxnOps: TypeAlias = Annotated[tuple[TxnOp, ...] | None, vector_of(Codec(TxnOp.decode, TxnOp.encode, 29))]
OpResults: TypeAlias = Annotated[tuple[OpResult, ...] | None, vector_of(Codec(OpResult.decode, OpResult.encode, 8))]


@record
class TxnRequest(Record):
    """A transaction: run `then` if all `compares` hold, else `otherwise`. `owner` is 0, or new ephemerals' session."""

    owner: Long
    compares: Compares
    then: TxnOps
    otherwise: TxnOps


@record
class TxnReply(Record):
    """The result of a transaction. `holds` is true if all compares passed, so that the `then` branch ran.

    `failed` is -1, or the index of the op that was refused with `err`; all ops were then rolled back.
    """

    holds: Boolean
    failed: Int
    err: Int
    results: OpResults
