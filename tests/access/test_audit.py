"""The audit log has a line in ZooKeeper's format for each write, however it came and whatever became of it."""

from __future__ import annotations

import getpass
import re
from pathlib import Path

import pytest

from tests.api.harness import ApiHarness
from tests.jute.factory import i4, request, string
from tests.server.harness import close, create, get_data, set_data
from znoded.access import audit
from znoded.jute.multi import MultiRequest
from znoded.jute.ops import Op
from znoded.jute.records import Acl, CreateRequest, DeleteRequest, SetAclRequest

OPEN = (Acl(31, b"world", b"anyone"),)


class Audited(ApiHarness):
    def __init__(self, path: Path) -> None:
        super().__init__(audit={"enabled": True, "file": str(path)})
        self._path = path

    def lines(self) -> list[str]:
        """Those after serverStart, without their heads."""
        self.settle()
        first, *rest = (line.split(": ", 1)[1] for line in self._path.read_text().splitlines())
        assert first == f"user={getpass.getuser()}\toperation=serverStart\tresult=success"
        return rest

    def operations(self) -> list[str]:
        return [line.partition("\toperation=")[2].replace("\t", " ") for line in self.lines()]


@pytest.fixture
def api(tmp_path: Path, prompt_audit_file: None) -> Audited:
    return Audited(tmp_path / "audit.log")


def test_each_write_of_a_client_is_logged(api: Audited) -> None:
    client = api.client()
    good = MultiRequest(((Op.CREATE, CreateRequest(b"/m", b"", OPEN, 2)), (Op.DELETE, DeleteRequest(b"/a", -1))))
    client.send(
        create(1, b"/a"),
        create(2, b"/a"),
        set_data(3, b"/a"),
        get_data(4, b"/a"),
        request(5, Op.SET_ACL, SetAclRequest(b"/a", OPEN, -1).encode()),
        request(6, Op.MULTI, good.encode()),
        request(7, Op.MULTI, good.encode()),
        request(8, Op.DELETE, b"\1"),
        create(9, b"/e", flags=1),
        close(10),
    )
    sequential = next(path for path in (api.settle() or api.member.tree.nodes) if path.startswith(b"/m"))
    assert api.operations() == [
        "create znode=/a znode_type=persistent result=success",
        "create znode=/a znode_type=persistent result=failure",
        "setData znode=/a result=success",
        "setAcl znode=/a acl=world:anyone:cdrwa result=success",
        f"create znode={sequential.decode()} znode_type=persistent_sequential result=success",
        "delete znode=/a result=success",
        "multiOperation result=failure",
        "delete result=failure",
        "create znode=/e znode_type=ephemeral result=success",
        "ephemeralZNodeDeletionOnSessionCloseOrExpire znode=/e result=success",
    ]


def test_a_misplaced_password_is_not_logged(api: Audited) -> None:
    client, acl = api.client(), (Acl(1, b"digest", b"bob:hunter2"), Acl(1, b"digest", b"hunter2"))
    client.send(request(-4, Op.AUTH, i4(0), string(b"digest"), string(b"hunter2")))
    client.send(request(1, Op.SET_ACL, SetAclRequest(b"/", acl, -1).encode()))
    (line,) = api.lines()
    assert "acl=digest:bob:x:r" in line
    assert "hunter2" not in line


def test_a_client_can_neither_forge_a_line_nor_leave_unseen(api: Audited) -> None:
    client = api.client()
    client.send(request(-4, Op.AUTH, i4(0), string(b"digest"), string(b"a\tb\nc:secret")), create(1, b"/a"))
    client.drop()
    assert api.lines() == [
        (
            f"session={client.session_id:#x}\tuser=127.0.0.1,a\\tb\\nc\tip=127.0.0.1\t"
            "operation=create\tznode=/a\tznode_type=persistent\tresult=success"
        )
    ]


@pytest.mark.parametrize("filler", [b"\1", b"\xff"])
def test_a_huge_path_or_acl_is_cut(api: Audited, filler: bytes) -> None:
    acl = (Acl(1, b"nonsense", filler * 500_000),)
    api.client().send(request(1, Op.SET_ACL, SetAclRequest(b"/" + filler * 500_000, acl, -1).encode()))
    (line,) = api.lines()
    assert len(line.encode()) < 600_000
    assert "...(500001 bytes)\tacl=nonsense:" in line
    assert line.endswith("result=failure")


@pytest.mark.parametrize("max_bytes", [audit.MAX_REQUEST_BYTES, audit.FULL_LINES_BYTES + 10_000])
def test_a_large_multi_with_a_long_login_shares_lines(api: Audited, monkeypatch, max_bytes: int) -> None:
    is_cut = max_bytes < audit.MAX_REQUEST_BYTES
    monkeypatch.setattr(audit, "MAX_REQUEST_BYTES", max_bytes)
    client, paths = api.client(), [f"/n{number}" for number in range(2_000)]
    client.send(request(-4, Op.AUTH, i4(0), string(b"digest"), string(b"u" * 4_000 + b":secret")))
    multi = MultiRequest(tuple((Op.CREATE, CreateRequest(path.encode(), b"", OPEN, 0)) for path in paths))
    client.send(request(1, Op.MULTI, multi.encode()))
    text = "\n".join(api.lines())
    logged, omitted = re.findall(r"\tznode=([^\t]*)", text), sum(map(int, re.findall(r"\tomitted=(\d+)", text)))
    assert len(text) < 600_000
    assert (logged, omitted > 0) == (paths[: len(paths) - omitted], is_cut)


def test_writes_of_the_native_api_are_logged_with_their_client(api: Audited) -> None:
    put, delete = {"op": "put", "key": "/a", "value": ""}, {"op": "delete", "key": "/a"}
    for op in put, put, delete, delete | {"version": 3}:
        api.dial("192.0.2.7").send("txn", {"then": [op]})
        api.settle()
    assert api.operations() == [
        "create znode=/a znode_type=persistent result=success",
        "setData znode=/a result=success",
        "delete znode=/a result=success",
        "delete znode=/a result=failure",
    ]
    assert all("\tip=192.0.2.7\t" in line for line in api.lines())


def test_a_write_that_the_log_has_twice_is_answered_and_logged_once(api: Audited) -> None:
    client = api.client()
    client.send(create(1, b"/a"))
    api.replica.collected *= 2
    client.send(set_data(2, b"/a"))
    assert [line.split()[0] for line in api.operations()] == ["create", "setData"]
    assert (client.replies(), client.is_closed) == ([(1, 0), (2, 0)], False)
