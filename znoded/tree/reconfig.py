"""Membership changes, and their publication in /zookeeper/config (protocol.md 12).

The leader works out the result of a reconfig from the state in which it will be applied, and proposes the new
membership or an error code. The tree only stores and publishes that result. In this module, `membership` is an encoded
`Membership`, and `text` is the same in ZooKeeper's `server.N` lines. The `version` line, which is the zxid of the
change, is added when it is applied.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from znoded.common.login_schemes import OPERATOR
from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.ops import EventType
from znoded.jute.primitives import JuteError, Reader, encode_buffer
from znoded.jute.records import ReconfigRequest
from znoded.tree import quota
from znoded.tree.acl import WRITE, Identity, allowed
from znoded.tree.commands import HEAD, HEAD_BYTES, Command, cached_identities
from znoded.tree.znode import data_bytes_of, with_data, with_version

if TYPE_CHECKING:
    from znoded.tree.sessions import Session
    from znoded.tree.tree import Tree

CONFIG = b"/zookeeper/config"
ANY_VERSION = -1
#: The identities under which a member changes the membership itself, even with reconfig off. No client can have them.
BY_TOKEN = (OPERATOR.name, b"token")
BY_FILES = (OPERATOR.name, b"files")
_NO_VERSION = -1  # the Stat's version stays -1: the text has its own version line
_DATA_CHANGED = int(EventType.NODE_DATA_CHANGED)


class CheckedReconfig(NamedTuple):
    """A reconfig request that meets its preconditions, and its sender's encoded identities.

    `operator` is None for a client, `BY_TOKEN` for an admin request, and `BY_FILES` for edited configuration files.
    """

    request: ReconfigRequest
    identities: bytes
    operator: Identity | None = None


def reconfig(tree: Tree, session: Session, command: bytes, at: int) -> bytes:
    """Refuse a raw reconfig in the log, as on a standalone server. In a cluster, the leader resolves it beforehand."""
    ReconfigRequest.decode(Reader(command, at))
    raise Refused(ErrorCode.UNIMPLEMENTED if tree.options.reconfig else ErrorCode.RECONFIG_DISABLED)


def decided_reconfig(tree: Tree, session: Session, command: bytes, at: int) -> bytes:
    """Apply a reconfig that the leader has resolved: return the new /zookeeper/config, or raise Refused if denied."""
    reader = Reader(command, at)
    err, membership, text = reader.int(), reader.buffer() or b"", reader.buffer() or b""
    if err:
        raise Refused(_error_code(err))
    return _publish(tree, tree.time_ms, membership, text)


def set_membership(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    """Apply SET_MEMBERSHIP: write the members of a new or manually changed cluster to /zookeeper/config."""
    reader = Reader(record)
    time_ms, membership, text = reader.long(), reader.buffer() or b"", reader.buffer() or b""
    if membership != tree.membership or not tree.config_version:
        _publish(tree, time_ms, membership, text)


def clear_membership(tree: Tree) -> None:
    """Clear the membership and /zookeeper/config on a standalone server, so that Curator does not try old members."""
    tree.membership = b""
    tree.config_version = 0
    if data_bytes_of(tree.nodes[CONFIG]):
        _set_config(tree, tree.time_ms, b"")


def check_request(tree: Tree, command: bytes, is_pending: bool) -> CheckedReconfig:
    """Decode a reconfig command and check its preconditions, in ZooKeeper's order (protocol.md 3).

    `is_pending` means that an earlier change is still in progress. Raises Refused or JuteError.
    """
    if len(command) < HEAD_BYTES:
        raise JuteError(f"a command of {len(command)} bytes")
    _, session_id, attach, sequence, _, identities_bytes = HEAD.unpack_from(command)
    record_at = HEAD_BYTES + identities_bytes
    request = ReconfigRequest.decode(Reader(command, record_at))
    identities = command[HEAD_BYTES:record_at]
    operator = next((each for each in cached_identities(identities) if each in (BY_TOKEN, BY_FILES)), None)
    if not (tree.options.reconfig and tree.orders_writes) and operator is None:
        raise Refused(ErrorCode.RECONFIG_DISABLED)
    session = tree.sessions.get(session_id)
    if session is None:
        raise Refused(ErrorCode.SESSION_EXPIRED)
    if is_pending or not _is_next(session, attach, sequence):
        raise Refused(ErrorCode.RECONFIG_IN_PROGRESS)
    if request.config_id not in (ANY_VERSION, tree.config_version):
        raise Refused(ErrorCode.BAD_VERSION)
    return CheckedReconfig(request, identities, operator)


def check_rights(tree: Tree, identities: bytes) -> None:
    """Raise Refused unless `identities` may write /zookeeper/config, a reconfig's last check. May raise JuteError."""
    if CONFIG in tree.acls and not allowed(tree.acls[CONFIG], WRITE, cached_identities(identities)):
        raise Refused(ErrorCode.NO_AUTH)


def original(command: bytes) -> bytes:
    """Return the client's own command from a reconfig that the leader has wrapped; any other command as it is."""
    if not is_decided(command):
        return command
    reader = Reader(command, HEAD_BYTES)
    reader.int()
    reader.buffer()
    reader.buffer()
    return reader.buffer() or b""


def is_decided(command: bytes) -> bool:
    """Return whether the command is a client's reconfig, wrapped by the leader with the new membership or an error."""
    return len(command) >= HEAD_BYTES and HEAD.unpack_from(command)[4] == Command.DECIDED_RECONFIG


def _is_next(session: Session, attach: int, sequence: int) -> bool:
    """Return whether a command is the next that its session expects, and not a duplicate or out of order."""
    return attach == session.attach and sequence == session.sequence + 1


def _publish(tree: Tree, time_ms: int, membership: bytes, text: bytes) -> bytes:
    """Store the membership and write it to /zookeeper/config with the current zxid as version. Return that znode."""
    tree.membership = membership
    tree.config_version = tree.zxid
    return _set_config(tree, time_ms, b"%sversion=%x" % (text, tree.zxid))


def _set_config(tree: Tree, time_ms: int, text: bytes) -> bytes:
    data = encode_buffer(text)
    before = tree.nodes[CONFIG]
    node = with_version(with_data(before, data, tree.zxid, time_ms), _NO_VERSION)
    tree.replace(CONFIG, node)
    acl = tree.acls.get(CONFIG)
    record = tree.zxid, time_ms, _DATA_CHANGED, CONFIG, before, node, acl, b"", tree.author, None
    tree.history.log.add(record, len(CONFIG) + len(before) + len(node))
    tree.events.append((_DATA_CHANGED, CONFIG, acl))
    if tree.quotas:
        quota.count(tree, CONFIG, 0, data_bytes_of(node) - data_bytes_of(before))
    return node


def _error_code(err: int) -> ErrorCode:
    try:
        return ErrorCode(err)
    except ValueError:
        raise JuteError(f"{err} is no error code") from None
