"""The lines that the audit log makes of each kind of command, and where it writes them."""

import getpass
import os
import re

import pytest
from twisted.logger import capturedLogs, formatEvent

from znoded.access import audit
from znoded.config.schema import AuditConfig
from znoded.jute.errors import ErrorCode
from znoded.jute.multi import MultiReply, MultiRequest
from znoded.jute.ops import EventType, Op
from znoded.jute.primitives import encode_buffer
from znoded.jute.records import Acl, CreateRequest, DeleteRequest, EmptyRecord, SetAclRequest, SetDataRequest
from znoded.tree.acl import SUPER, digest_id
from znoded.tree.commands import TXN, encode_command, encode_identities
from znoded.tree.proposals import accepted_reconfig, refused_reconfig
from znoded.tree.txn_records import NONE_FAILED, Kind, OpResult, TxnOp, TxnReply, TxnRequest

pytestmark = pytest.mark.usefixtures("prompt_audit_file")

ADDRESS = b"ip", b"192.0.2.7"
DENIED = ErrorCode.NO_AUTH
DELETE = DeleteRequest(b"/a", -1)


def command(op, record, identities=()):
    return encode_command(11, -2, 13, 14, op, encode_identities(identities), record.encode() if record else b"\1")


def lines(applied, error=0, reply=b"", changes=()):
    """With spaces for tabs, and without the session."""
    log = audit.AuditLog(AuditConfig(enabled=True))
    with capturedLogs() as events:
        log.applied(applied, error, reply, changes)
        log.flush()
        log.flush()
    assert all(each["log_namespace"] == "audit" for each in events)
    return [formatEvent(each).removeprefix("session=0xfffffffffffffffe\t").replace("\t", " ") for each in events]


def txn_op(kind, path, flags=0):
    return TxnOp(kind, path, b"", None, flags, -1, None, False)


def test_a_line_names_each_identity_without_its_secret():
    logins = (b"digest", digest_id(b"bob:pw")), SUPER, ADDRESS, (b"digest", digest_id(b"pw")), (b"sasl", b" ")
    assert lines(command(Op.DELETE, DELETE, (*logins, (b"x509", b"CN=ann")))) == [
        "user=bob,192.0.2.7,x,CN=ann ip=192.0.2.7 operation=delete znode=/a result=success"
    ]


def test_a_reconfig_is_logged_for_the_client_that_asked_for_it():
    request, start = command(Op.RECONFIG, None, [ADDRESS]), "user=192.0.2.7 ip=192.0.2.7 operation=reconfig"
    assert lines(accepted_reconfig(request, b"members", b"text")) == [f"{start} znode=/zookeeper/config result=success"]
    assert lines(refused_reconfig(request, DENIED), DENIED) == [f"{start} znode=/zookeeper/config result=failure"]


def test_each_kind_of_create_has_its_type_and_the_path_that_it_got():
    for op, flags, name in [
        (Op.CREATE, 3, "ephemeral_sequential"),
        (Op.CREATE2, 2, "persistent_sequential"),
        (Op.CREATE_CONTAINER, 4, "container"),
        (Op.CREATE_TTL, 5, "persistent_with_ttl"),
    ]:
        create = command(op, CreateRequest(b"/a", b"", (Acl(31, b"world", b"anyone"),), flags))
        assert op in audit.AUDITED
        assert lines(create, 0, encode_buffer(b"/a7")) == [
            f"operation=create znode=/a7 znode_type={name} result=success"
        ]
        assert lines(create, DENIED) == [f"operation=create znode=/a znode_type={name} result=failure"]


def test_an_acl_is_logged_with_its_permissions_and_without_passwords():
    hashed = digest_id(b"bob:pw")
    for acl, text in {
        tuple(Acl(1 << bit, b"ip", b"::1") for bit in range(5)): "".join(f"ip:::1:{each}" for each in "rwcda"),
        (Acl(3, b"digest", hashed),): f"digest:{hashed.decode()}:rw",
        (Acl(3, b"digest", hashed + b":pw"),): "digest:bob:x:rw",
        (Acl(8, b"digest", b"pw"),): "digest:x:d",
        (Acl(0, None, None),): "::",
        None: "",
    }.items():
        found = lines(command(Op.SET_ACL, SetAclRequest(b"/a", acl, -1)))
        assert found == [f"operation=setAcl znode=/a acl={text} result=success"]


def test_a_refused_or_malformed_multi_is_one_failure():
    for applied in command(Op.MULTI, MultiRequest(((Op.DELETE, DELETE),))), command(TXN, None):
        assert lines(applied, DENIED) == ["operation=multiOperation result=failure"]


def test_a_check_in_a_multi_has_no_line():
    multi = command(Op.MULTI, MultiRequest(((Op.CHECK, DELETE), (Op.DELETE, DELETE))))
    reply = MultiReply(((Op.CHECK, EmptyRecord()), (Op.DELETE, EmptyRecord())))
    assert lines(multi, 0, reply.encode()) == ["operation=delete znode=/a result=success"]


def test_a_failed_transaction_names_the_refused_operation_of_its_branch_or_all():
    kinds = {
        Kind.CREATE: "create",
        Kind.PUT: "setData",
        Kind.SET: "setData",
        Kind.DELETE: "delete",
        Kind.GET: "multiOperation",
    }
    then, otherwise = (tuple(txn_op(kind, b"/%s%d" % (name, kind)) for kind in kinds) for name in (b"t", b"o"))
    txn = command(TXN, TxnRequest(0, (), then, otherwise))
    for holds, name in (False, "o"), (True, "t"):
        expected = [f"operation={operation} znode=/{name}{kind:d} result=failure" for kind, operation in kinds.items()]
        for failed, line in enumerate(expected):
            assert lines(txn, 0, TxnReply(holds, failed, DENIED, ()).encode()) == [line]
    assert lines(txn, DENIED) == expected


def test_a_transaction_is_logged_by_what_it_changed():
    txn = command(TXN, TxnRequest(0, (), None, (txn_op(Kind.CREATE, b"/p/n", 3), txn_op(Kind.GET, b"/p/n7"))))
    reply = TxnReply(False, NONE_FAILED, 0, (OpResult(b"/p/n7", None),) * 2)
    changes = (
        (EventType.NODE_CREATED, b"/p"),
        (EventType.NODE_CHILDREN_CHANGED, b"/"),
        (EventType.NODE_CREATED, b"/p/n7"),
    )
    assert lines(txn, 0, reply.encode(), changes) == [
        "operation=create znode=/p znode_type=persistent result=success",
        "operation=create znode=/p/n7 znode_type=ephemeral_sequential result=success",
    ]
    assert lines(txn, 0, TxnReply(True, NONE_FAILED, 0, None).encode()) == []


def test_a_field_is_escaped_and_cut_after_64_kib():
    longest = "x" * 65_536
    for path, text in {
        b"\xff" + "é\r\x1b\x7f\x85\u2028\u2029".encode(): r"\xffé\r\x1b\x7f\x85\u2028\u2029",
        longest.encode(): longest,
        longest.encode() + b"y": longest + "...(65537 bytes)",
    }.items():
        found = lines(command(Op.SET_DATA, SetDataRequest(path, b"", -1)))
        assert found == [f"operation=setData znode={text} result=success"]


@pytest.mark.parametrize(("error", "level", "result"), [(0, "INFO", "success"), (DENIED, "ERROR", "failure")])
def test_a_large_request_gets_full_lines_then_shared_ones_then_a_count(tmp_path, monkeypatch, error, level, result):
    def line(operation, *fields):
        return "\t".join(["session=0xfffffffffffffffe", f"operation={operation}", *fields, f"result={result}"])

    full_bytes = 2 * (64 + len(line("delete", "znode=/0")))
    monkeypatch.setattr(audit, "FULL_LINES_BYTES", full_bytes)
    monkeypatch.setattr(audit, "MAX_REQUEST_BYTES", full_bytes + 3 * len("\tznode=/0"))
    ops = [txn_op(Kind.SET if number == 3 else Kind.DELETE, b"/%d" % number) for number in range(9)]
    changes = [(EventType.NODE_DATA_CHANGED if op.kind == Kind.SET else EventType.NODE_DELETED, op.path) for op in ops]
    log = audit.AuditLog(AuditConfig(enabled=True, file=str(tmp_path / "log")))
    log.applied(command(TXN, TxnRequest(0, (), ops, ())), error, TxnReply(True, NONE_FAILED, 0, ()).encode(), changes)
    log.flush()
    assert re.findall(f" {level} audit.Slf4jAuditLogger: (.*)", (tmp_path / "log").read_text()) == [
        line("delete", "znode=/0"),
        line("delete", "znode=/1"),
        line("delete", "znode=/2", "znode=/4"),
        line("setData", "znode=/3"),
        line("multiOperation", "omitted=4"),
    ]


@pytest.mark.parametrize("error", [KeyError, OSError])
def test_the_file_has_zookeepers_heads_and_the_id_of_a_user_without_a_name(tmp_path, monkeypatch, error):
    def no_name():
        raise error

    monkeypatch.setattr(getpass, "getuser", no_name)
    log = audit.AuditLog(AuditConfig(enabled=True, file=str(path := tmp_path / "log")))
    log.ephemeral_deleted(26, b"/e")
    log.server("serverStart", "failure")
    log.server("serverStop", "invoked")
    user, deletion = f"user={os.getuid()}", "ephemeralZNodeDeletionOnSessionCloseOrExpire"
    assert re.findall(r"(?m)^[\d-]{10} [\d:]{8},\d{3} (\w+) audit.Slf4jAuditLogger: (.*)\n", path.read_text()) == [
        ("INFO", f"session=0x1a\t{user}\toperation={deletion}\tznode=/e\tresult=success"),
        ("ERROR", f"{user}\toperation=serverStart\tresult=failure"),
        ("INFO", f"{user}\toperation=serverStop\tresult=invoked"),
    ]
    assert path.stat().st_mode & 0o737 == 0o600
