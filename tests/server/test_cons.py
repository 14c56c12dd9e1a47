"""The session's fields in `cons` follow its requests as those of ZooKeeper 3.9.5 do."""

import re

import pytest

from tests.jute.factory import frame, i4, i8, string
from tests.server.harness import ServerHarness, auth, create, exists, ping

FIELDS = "queued recved sent sid lop est to lcxid lzxid lresp llat minlat avglat maxlat"
READ, LOGIN = exists(7, b"/"), auth(b"digest", b"a:b")
SET_WATCHES = frame(i4(-8), i4(101), i8(0), i4(0), i4(0), i4(0))


@pytest.fixture
def server():
    return ServerHarness()


def fields(server):
    asking = server.connect()
    asking.send(b"cons")
    (line,) = (line for line in asking.transport.value().decode().splitlines() if "sid=" in line)
    found = dict(re.findall(r"(\w+)=(\w+)", line))
    assert " ".join(found) == FIELDS
    return found


@pytest.mark.parametrize("is_pipelined", [False, True])
@pytest.mark.parametrize(
    ("frames", "op", "xid"),
    [
        ([ping()], "PING", 0),
        ([READ, ping(), ping()], "PING", 7),
        ([create(8, b"/a"), ping()], "PING", 8),
        ([ping(), READ], "EXIS", 7),
        ([ping(), READ[:-1]], "PING", 0),
        ([LOGIN], "SESS", 0),
        ([READ, LOGIN], "EXIS", 7),
        ([READ, LOGIN[:4] + i4(9) + LOGIN[8:]], "EXIS", 7),
        ([READ, SET_WATCHES], "SETW", 7),
    ],
)
def test_the_last_op_and_xid(server, frames, op, xid, is_pipelined):
    client = server.client()
    for data in [b"".join(frames)] if is_pipelined else frames:
        client.send(data)
        server.replica.commit()
    found = fields(server)
    assert (found["lop"], found["lcxid"]) == (op, hex(xid))


def test_the_reply_to_a_ping_moves_the_last_zxid(server):
    client, other = server.client(), server.client()
    other.drop()
    client.send(ping())
    assert fields(server)["lzxid"] == hex(server.member.state.zxid)


def test_a_read_only_client_has_every_field(server):
    server.member.availability.is_cut_off = True
    server.connect().send(frame(i4(0), i8(0), i4(10_000), i8(0), string(bytes(16)), b"\1"))
    found = fields(server)
    assert (found["lop"], found["to"], found["lcxid"]) == ("SESS", "10000", "0x0")
