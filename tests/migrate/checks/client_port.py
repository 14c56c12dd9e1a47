"""The client port of a ZooKeeper server, in memory."""

from copy import deepcopy
from dataclasses import astuple

from tests.jute.factory import frame, i4, i8, string, strings
from tests.migrate.checks.states import SECRET_ACL
from znoded.jute.errors import ErrorCode
from znoded.jute.frames import FrameSplitter
from znoded.jute.ops import Op
from znoded.jute.primitives import Reader
from znoded.jute.records import ACL_VECTOR, ConnectRequest
from znoded.migrate.files.convert import to_tree
from znoded.tree.acl import OPEN_ACL, redacted
from znoded.tree.sessions import as_long
from znoded.tree.znode import stat_of


class OldServer:
    """The client port of a server with a copy of this state, for a client without a login."""

    def __init__(self, state, number=11, error=0, skips_acls=False, redacts=True):
        self.skips_acls, self.redacts = skips_acls, redacts
        #: The op and path of each read, and errors for some of them.
        self.requests, self.errors = [], {}
        self.state, self.number, self.error = deepcopy(state), number, error
        self.sessions, self._splitter = 0, FrameSplitter(1 << 20)

    def __call__(self, data):
        return b"".join(map(self._answer, map(Reader, self._splitter.feed(data))))

    def _answer(self, reader):
        if not self.sessions:
            version, seen_zxid, timeout_ms, session, _, is_read_only = astuple(ConnectRequest.decode(reader))
            assert (version, seen_zxid, session, is_read_only, timeout_ms >= 10_000) == (0, 0, 0, False, True)
            self.sessions, self.tree = 1, to_tree(deepcopy(self.state))
            return frame(i4(0), i4(30_000), i8(as_long(self.number << 56 | 9)), string(bytes(16)))
        xid, op = reader.int(), reader.int()
        self.sessions -= op == Op.CLOSE_SESSION
        error, body = (0, b"") if op == Op.CLOSE_SESSION else self._read(op, reader.ustring())
        no_watch = b"\0" * (op in (Op.GET_DATA, Op.EXISTS, Op.GET_CHILDREN))
        assert (xid > 0, reader.data[reader.position :]) == (True, no_watch)
        return frame(i4(xid), i8(self.state.zxid), i4(error), body)

    def _read(self, op, path):
        node, acl = self.tree.nodes.get(path), self.tree.acls.get(path, OPEN_ACL)
        self.requests.append((op, path))
        if (error := self.errors.get((op, path), self.error)) or node is None:
            return error or ErrorCode.NO_NODE, b""
        if acl == SECRET_ACL and op != Op.EXISTS and not self.skips_acls:
            return ErrorCode.NO_AUTH, b""
        names = [child.rpartition(b"/")[2] for child in self.tree.children.get(path, ())]
        return 0, {
            Op.SYNC: string(path),
            Op.GET_DATA: node,
            Op.EXISTS: stat_of(node),
            Op.GET_ACL: ACL_VECTOR.encode(redacted(acl) if self.redacts else acl) + stat_of(node),
            Op.GET_CHILDREN: strings(*names),
        }[op]
