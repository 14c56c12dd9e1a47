"""What ZooKeeper is sent for each command of the cluster, and what is refused before it gets there."""

from __future__ import annotations

from tests.jute.factory import i4, i8, string
from tests.server.harness import OPEN_ACL
from znoded.jute.errors import ErrorCode
from znoded.jute.multi_header import MULTI_END
from znoded.jute.ops import Op
from znoded.migrate.live.requests import Abilities, to_request
from znoded.tree.commands import ATTACH, Command
from znoded.tree.migration.commands import TxnRequest

CURRENT, OF_3_4 = Abilities(500), Abilities(500, has_extended_types=False)
MAX_TTL_MS = (1 << 40) - 1


def create(flags, ttl_ms=None, path=b"/a", acl=OPEN_ACL):
    return string(path) + string(b"data") + acl + i4(flags) + (b"" if ttl_ms is None else i8(ttl_ms))


def multi(*operations):
    return b"".join(i4(op) + b"\0" + i4(-1) + record for op, record in operations) + MULTI_END


def with_acl(acl):
    return [
        (Op.CREATE, create(0, acl=acl)),
        (Op.CREATE_TTL, create(5, 9, acl=acl)),
        (Op.SET_ACL, string(b"/a") + acl + i4(7)),
    ]


def second_entry(scheme, name):
    return i4(3) + OPEN_ACL[4:] + i4(31) + string(scheme) + string(name) + OPEN_ACL[4:]


CHECK = Op.CHECK, string(b"/") + i4(-1)
EXTENDED = [
    (Op.CREATE, create(4)),
    (Op.CREATE_CONTAINER, create(0)),
    (Op.CREATE_TTL, create(5, 1)),
    (Op.CREATE_TTL, create(6, MAX_TTL_MS)),
]
PLAIN = [
    *((Op.CREATE, create(flags)) for flags in range(4)),
    (Op.DELETE, string(b"/a") + i4(7)),
    (Op.SET_DATA, string(b"/a") + string(bytes(477)) + i4(7)),
    (Op.CREATE_SESSION, i4(9_000)),
    (Op.CLOSE_SESSION, b""),
]


def placeholder(op, error=0, detail=b""):
    return Op.MULTI, multi(CHECK), TxnRequest(op, error, True, detail)


def test_a_valid_write_is_passed_on_without_trailing_bytes():
    for op, record in [*PLAIN, *EXTENDED, *with_acl(second_entry(b"auth", None))]:
        assert to_request(op, record + b"!", CURRENT) == (op, record, TxnRequest(op))
    for op, record in PLAIN:
        assert to_request(op, record, OF_3_4) == (op, record, TxnRequest(op))


def test_create2_becomes_create_and_still_gets_its_stat():
    assert to_request(Op.CREATE2, create(1), CURRENT) == (Op.CREATE, create(1), TxnRequest(Op.CREATE2))
    given, sent = (multi(CHECK, (Op.CREATE, create(2)), (op, create(1))) for op in (Op.CREATE2, Op.CREATE))
    assert to_request(Op.MULTI, given, CURRENT) == (Op.MULTI, sent, TxnRequest(Op.MULTI, detail=b"\0\0\1"))


def test_an_invalid_write_is_refused_alone_and_in_a_multi():
    invalid = {
        ErrorCode.BAD_ARGUMENTS: [
            *((Op.CREATE, create(flags)) for flags in (-1, 5)),
            *((Op.CREATE_TTL, create(*each)) for each in [(4, 9), (7, 9), (5, 0), (6, MAX_TTL_MS + 1)]),
            (Op.SET_DATA, string(b"/a") + string(bytes(479)) + i4(7)),
            (Op.SET_DATA, i4(-1) + string(b"") + i4(7)),
            (Op.SET_ACL, i4(-1) + OPEN_ACL + i4(7)),
        ],
        ErrorCode.MARSHALLING_ERROR: [
            (Op.CREATE, create(0, path=None)),
            (Op.CREATE2, create(0, path=None)),
            (Op.CREATE_CONTAINER, create(4, path=None)),
            (Op.CREATE_TTL, create(5, 9, path=None)),
            (Op.DELETE, i4(-1) + i4(7)),
            (Op.CHECK, i4(-1) + i4(7)),
            *with_acl(second_entry(b"ip", None)),
        ],
        ErrorCode.INVALID_ACL: [*with_acl(i4(0)), *with_acl(i4(-1)), *with_acl(second_entry(None, b"x"))],
        ErrorCode.UNIMPLEMENTED: EXTENDED,
    }
    for error, operations in invalid.items():
        abilities = OF_3_4 if operations is EXTENDED else CURRENT
        for op, record in operations:
            if op != Op.CHECK:
                assert to_request(op, record, abilities) == placeholder(op, error), record
            if op != Op.SET_ACL and record not in (create(-1), create(5)):  # a multi with these is malformed
                assert to_request(Op.MULTI, multi(CHECK, (op, record)), abilities) == placeholder(Op.MULTI, error)
                assert to_request(Op.MULTI, multi((op, record), CHECK), abilities) == placeholder(Op.MULTI, error)


def test_what_the_cluster_answers_itself_only_takes_a_place_in_the_order():
    for op, record in [
        (Op.SYNC, string(b"/a")),
        (Op.SYNC, i4(-1)),
        (Op.MULTI, MULTI_END),
        (ATTACH, i4(9_000)),
        (Command.BARRIER, b""),
        (Command.CUTOVER, b"\1"),
    ]:
        assert to_request(op, record, CURRENT) == placeholder(op, detail=record)
    for op, error in [
        (Command.DECIDED_RECONFIG, -103),
        (Op.RECONFIG, ErrorCode.RECONFIG_DISABLED),
        (Op.CHECK, ErrorCode.UNIMPLEMENTED),
    ]:
        assert to_request(op, i4(-103), CURRENT) == placeholder(op, error)
