"""Writes ZooKeeper's transactions and logs for tests, and unpacks the directories that real servers wrote."""

import json
import struct
import tarfile
from pathlib import Path
from zlib import adler32

from znoded.jute.ops import Op
from znoded.jute.primitives import encode_buffer, encode_int
from znoded.jute.records import ACL_VECTOR
from znoded.jute.txns import TXN_HEADER
from znoded.tree.acl import OPEN_ACL

FIXTURES = Path(__file__).parent / "fixtures"
NAMES = sorted(path.name.removesuffix(".tar.gz") for path in FIXTURES.glob("*.tar.gz"))
LOG_HEADER = b"ZKLG" + struct.pack(">iq", 2, 0)


def unpack(name, into):
    """The dataDir, the dataLogDir, and what the server that wrote them had."""
    with tarfile.open(FIXTURES / f"{name}.tar.gz") as archive:
        for member in archive:
            if member.isfile():
                (into / member.name).parent.mkdir(parents=True, exist_ok=True)
                (into / member.name).write_bytes(archive.extractfile(member).read())
    truth = json.loads((into / "expected.json").read_text())
    return into / truth["dataDir"], into / truth["dataLogDir"], truth


def txn(zxid, op, record, session=1, cxid=0):
    return TXN_HEADER.pack(session, cxid, zxid, 1_000 + zxid % 1_000_000, op) + record


def create(path, data=b"", parent_cversion=-1, acl=OPEN_ACL, ephemeral=False):
    record = encode_buffer(path) + encode_buffer(data) + ACL_VECTOR.encode(acl)
    return Op.CREATE, record + bytes([ephemeral]) + encode_int(parent_cversion)


def delete(path):
    return Op.DELETE, encode_buffer(path)


def set_data(path, data, version):
    return Op.SET_DATA, encode_buffer(path) + encode_buffer(data) + encode_int(version)


def set_acl(path, acl, aversion):
    return Op.SET_ACL, encode_buffer(path) + ACL_VECTOR.encode(acl) + encode_int(aversion)


def record(payload):
    return struct.pack(">qi", adler32(payload), len(payload)) + payload + b"B"


def log(payloads):
    return LOG_HEADER + b"".join(map(record, payloads))
