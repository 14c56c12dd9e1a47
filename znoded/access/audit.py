"""The audit log in ZooKeeper's format: one line of tab-separated fields for each write, naming its client."""

from __future__ import annotations

import getpass
import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import datetime
from functools import cache
from itertools import starmap
from typing import Any, NamedTuple

from twisted.logger import Logger

from znoded.common.login_schemes import IP, scheme_of
from znoded.config.schema import AuditConfig
from znoded.jute.multi import MultiReply, MultiRequest
from znoded.jute.op_traits import Trait, ops_with
from znoded.jute.ops import CreateFlags, EventType, Op, Perm
from znoded.jute.primitives import JuteError, Reader
from znoded.jute.records import Acl, CreateRequest, DeleteRequest, SetAclRequest, SetDataRequest
from znoded.process.log_file import LogFile
from znoded.process.output_queue import AUDIT_LOG, OutputQueue
from znoded.tree.acl import public_id
from znoded.tree.commands import HEAD, HEAD_BYTES, TXN, Command
from znoded.tree.reconfig import CONFIG
from znoded.tree.txn_records import NONE_FAILED, Kind, TxnReply, TxnRequest

ROTATE_BYTES = 100 << 20
FILE_MODE = 0o640
#: A longer field is truncated, and its original length is appended.
MAX_FIELD_BYTES = 64 << 10
#: Limits on one request's output. Up to FULL_LINES_BYTES, each operation gets a line. Further znodes share lines up to
#: MAX_REQUEST_BYTES, which fits the paths of any multi of the default frame size. The rest is only counted.
FULL_LINES_BYTES = 512 << 10
MAX_REQUEST_BYTES = 2 << 20
#: The bytes reserved for the timestamp and log level that prefix a line.
_HEAD_BYTES = 64
EPHEMERAL_DELETION = "ephemeralZNodeDeletionOnSessionCloseOrExpire"

_CREATES = ops_with(Trait.CREATE)
_OPERATIONS: dict[int, str] = {Op.DELETE: "delete", Op.SET_DATA: "setData", Op.SET_ACL: "setAcl"}
_OPERATIONS |= dict.fromkeys(_CREATES, "create")
_RECORDS: dict[int, Any] = {Op.DELETE: DeleteRequest, Op.SET_DATA: SetDataRequest, Op.SET_ACL: SetAclRequest}
_API_OPERATIONS: dict[int, str] = {
    Kind.CREATE: "create",
    Kind.PUT: "setData",
    Kind.SET: "setData",
    Kind.DELETE: "delete",
}
_EVENT_OPERATIONS: dict[int, str] = {
    EventType.NODE_CREATED: "create",
    EventType.NODE_DELETED: "delete",
    EventType.NODE_DATA_CHANGED: "setData",
}
_ZNODE_TYPES = {flag.value: flag.name.lower() for flag in CreateFlags}
_PERMISSIONS = {Perm.CREATE: "c", Perm.DELETE: "d", Perm.READ: "r", Perm.WRITE: "w", Perm.ADMIN: "a"}
#: Characters that could end a field or a line, or control a terminal.
_UNPRINTABLE = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]")
_HASHED = re.compile(rb"[^:]*:[A-Za-z0-9+/]{27}=")
_SESSION_MASK = (1 << 64) - 1

#: The ops of the commands that are audited.
AUDITED = frozenset((*_OPERATIONS, Op.MULTI, TXN, Command.DECIDED_RECONFIG))

#: The changes that a command made, as (event type, path).
Changes = Iterable[tuple[int, bytes]]

log = Logger(namespace="audit")


class Entry(NamedTuple):
    """One audited operation, successful or failed."""

    operation: str
    succeeded: bool
    znode: bytes | None = None
    znode_type: str | None = None
    acl: bytes | None = None


class AuditLog:
    """Buffers audit lines until `flush` writes them to the audit file, or to the server's log if no file is set."""

    def __init__(self, config: AuditConfig) -> None:
        """Open the audit file, if one is configured. Raises OSError."""
        self._file = _file_queue(config.file) if config.file else None
        self._when_slow = config.when_slow
        self._lines: list[tuple[str, bool]] = []
        self._own_user = str(os.getuid())
        with suppress(KeyError, OSError):  # a container's user often has no name
            self._own_user = getpass.getuser()

    def server(self, operation: str, result: str) -> None:
        """Log a serverStart or serverStop event, and flush."""
        self._add(user=self._own_user, operation=operation, result=result)
        self.flush()

    def ephemeral_deleted(self, session_id: int, path: bytes) -> None:
        """Log that an ephemeral znode was deleted because its session ended."""
        self._add(
            session=_hex(session_id), user=self._own_user, operation=EPHEMERAL_DELETION, znode=path, result="success"
        )

    def applied(self, command: bytes, error: int, reply: bytes, changes: Changes) -> None:
        """Log an applied command and its result. The command's op must be in `AUDITED`."""
        _, session_id, _, _, op, identities_bytes = HEAD.unpack_from(command)
        record = Reader(command[HEAD_BYTES + identities_bytes :])
        if op == Command.DECIDED_RECONFIG:
            record.int(), record.buffer(), record.buffer()
            command = record.buffer() or command
        reader = Reader(command[HEAD_BYTES:])
        identities = [(reader.buffer(), reader.buffer() or b"") for _ in range(reader.int())]
        names = (b"x" if name is None else name for name in starmap(public_id, identities))
        user = b",".join(name for name in names if name.strip())
        address = next((name for scheme, name in identities if scheme == IP.name), None)
        try:
            entries = list(_entries(op, record, error, Reader(reply), changes))
        except JuteError:
            entries = [Entry(_OPERATIONS.get(op, "multiOperation"), False)]
        self._lines += _request_lines(_fields(session=_hex(session_id), user=user or None, ip=address), entries)

    def _add(self, **fields: str | bytes | None) -> None:
        self._lines.append((_fields(**fields), fields["result"] == "failure"))

    def flush(self) -> None:
        """Write the buffered lines. If their destination is slow or stalled, this may wait: see `audit.when_slow`."""
        lines, self._lines = self._lines, []
        if self._file is None:
            for number, (line, _) in enumerate(lines, 1):
                log.info("{line}", line=line, log_more_follows=number < len(lines))
        elif lines:
            self._file.put(_file_text(lines), waits=self._when_slow != "drop")
            self._file.hand_over(waits=self._when_slow == "wait")


@cache
def _file_queue(path: str) -> OutputQueue:
    """Open an audit file and return its queue, which outlives restarts within the process. Raises OSError."""

    def notice(count: int) -> str:
        return _file_text([(_fields(operation="auditLinesDropped", omitted=str(count), result="failure"), True)])

    queue = OutputQueue(AUDIT_LOG, LogFile(path, ROTATE_BYTES, FILE_MODE).write, notice)
    queue.start()
    return queue


def _file_text(lines: list[tuple[str, bool]]) -> str:
    """Give each (line, whether it reports a failure) the prefix that ZooKeeper's logback.xml defines."""
    now = datetime.now().isoformat(" ", "milliseconds").replace(".", ",")
    heads = [f"{now} {level} audit.Slf4jAuditLogger: " for level in ("INFO", "ERROR")]
    return "".join(f"{heads[has_failed]}{line}\n" for line, has_failed in lines)


def _request_lines(client: str, entries: list[Entry]) -> Iterator[tuple[str, bool]]:
    """Yield (audit line, whether it reports a failure) for the entries of one request.

    After `FULL_LINES_BYTES` of output, each line lists many paths: omitting them would let a client hide a write at the
    end of a huge multi. Only after `MAX_REQUEST_BYTES` of output is the rest replaced by a count.
    """
    size_bytes = 0
    shared: dict[tuple[str, bool], list[str]] = {}
    for number, (operation, succeeded, znode, znode_type, acl) in enumerate(entries):
        if size_bytes < FULL_LINES_BYTES:
            text = _line(client, operation, _fields(znode=znode, znode_type=znode_type, acl=acl), succeeded)
            size_bytes += _HEAD_BYTES + len(text.encode())
            yield text, not succeeded
        elif size_bytes < MAX_REQUEST_BYTES:
            shared.setdefault((operation, succeeded), []).append(text := _fields(znode=znode))
            size_bytes += 1 + len(text.encode())
        else:
            shared.setdefault(("multiOperation", succeeded), []).append(f"omitted={len(entries) - number}")
            break
    for (operation, succeeded), fields in shared.items():
        yield _line(client, operation, "\t".join(fields), succeeded), not succeeded


def _line(client: str, operation: str, details: str, succeeded: bool) -> str:
    result = "result=success" if succeeded else "result=failure"
    return "\t".join(filter(None, (client, f"operation={operation}", details, result)))


def _fields(**fields: str | bytes | None) -> str:
    return "\t".join(f"{name}={_escaped(value)}" for name, value in fields.items() if value is not None)


def _entries(op: int, record: Reader, error: int, reply: Reader, changes: Changes) -> Iterator[Entry]:
    if op == Command.DECIDED_RECONFIG:
        yield Entry("reconfig", not error, CONFIG)
    elif op == TXN:
        yield from _transaction_entries(TxnRequest.decode(record), None if error else TxnReply.decode(reply), changes)
    elif op == Op.MULTI:
        results = () if error else MultiReply.decode(reply).results
        if error or any(kind == Op.ERROR for kind, _ in results):
            yield Entry("multiOperation", False)
            return
        for (kind, request), (_, result) in zip(MultiRequest.decode(record).ops, results, strict=False):
            if kind in _OPERATIONS:
                yield _request_entry(kind, request, True, getattr(result, "path", None))
    else:
        created = reply.buffer() if op in _CREATES and not error else None
        yield _request_entry(op, _RECORDS.get(op, CreateRequest).decode(record), not error, created)


def _request_entry(op: int, request: Any, succeeded: bool, created: bytes | None) -> Entry:
    znode_type = _ZNODE_TYPES.get(request.flags) if op in _CREATES else None
    acl = b"".join(map(_acl_text, request.acl or ())) if op == Op.SET_ACL else None
    return Entry(_OPERATIONS[op], succeeded, created or request.path, znode_type, acl)


def _transaction_entries(request: TxnRequest, reply: TxnReply | None, changes: Changes) -> Iterator[Entry]:
    """Yield the audit entries of an HTTP API transaction as ZooKeeper operations, including created parents."""
    ops = (request.then if reply is None or reply.holds else request.otherwise) or ()
    if reply is None or reply.failed != NONE_FAILED:
        refused = ops if reply is None else (ops[reply.failed],)
        for op in refused:
            yield Entry(_API_OPERATIONS.get(op.kind, "multiOperation"), False, op.path)
        return
    flags = {result.path: op.flags for op, result in zip(ops, reply.results or (), strict=False) if op.kind != Kind.GET}
    for event, path in changes:
        if event in _EVENT_OPERATIONS:
            znode_type = _ZNODE_TYPES.get(flags.get(path, 0)) if event == EventType.NODE_CREATED else None
            yield Entry(_EVENT_OPERATIONS[event], True, path, znode_type)


def _acl_text(entry: Acl) -> bytes:
    letters = "".join(letter for permission, letter in _PERMISSIONS.items() if entry.perms & permission)
    acl_id = entry.id or b""
    if scheme_of(entry.scheme).has_hash and not _HASHED.fullmatch(acl_id):  # users often put a plain password here
        user, colon, _ = acl_id.partition(b":")
        acl_id = user + b":x" if colon else b"x"
    return b":".join((entry.scheme or b"", acl_id, letters.encode()))


def _hex(session_id: int) -> str:
    return f"0x{session_id & _SESSION_MASK:x}"


def _escaped(value: str | bytes) -> str:
    """Truncate a value and escape its control characters, so that a client cannot forge audit fields or lines."""
    text = value if isinstance(value, str) else value[:MAX_FIELD_BYTES].decode(errors="backslashreplace")
    if len(value) > MAX_FIELD_BYTES:
        text += f"...({len(value)} bytes)"
    return _UNPRINTABLE.sub(lambda found: found[0].encode("unicode_escape").decode(), text)
