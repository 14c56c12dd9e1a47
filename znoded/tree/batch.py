"""Commands in a row, as the log gives them, with fast paths for the most common: a setData or create that succeeds.

A fast path refuses nothing. Whatever is in doubt goes to `Tree.apply` before anything was changed, and that alone
says what a command means; `tests/tree/test_batch.py` holds the two against each other.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.primitives import INT, JuteError
from znoded.tree import quota
from znoded.tree.acl import WRITE
from znoded.tree.commands import HEAD, HEAD_BYTES
from znoded.tree.history.block import DATA_CHANGED
from znoded.tree.keyspace import fits
from znoded.tree.plain_create import plain_create
from znoded.tree.refusal import Refused
from znoded.tree.tenants.state import BEHIND_ROOT
from znoded.tree.tenants.writes import is_ordinary_set
from znoded.tree.znode import DATA_FIELDS, KEPT_WITH_DATA, STAT_BYTES, data_bytes_of

if TYPE_CHECKING:
    from znoded.tree.tree import Applied, Tree

_SET_DATA = int(Op.SET_DATA)
_CREATE, _CREATE2 = int(Op.CREATE), int(Op.CREATE2)
_UNIMPLEMENTED = int(ErrorCode.UNIMPLEMENTED)
_STAT_AT = -STAT_BYTES
#: Of a stored znode without its data.
_NODE_BYTES = INT.size + STAT_BYTES
#: Read without its sign, a negative length leads beyond the end of any command.
_LENGTH = struct.Struct(">I")


def apply_batch(tree: Tree, first_index: int, commands: Iterable[bytes]) -> Iterator[Applied]:
    """See `Tree.apply_batch`."""
    nodes, acls, sessions, quotas, events = tree.nodes, tree.acls, tree.sessions, tree.quotas, tree.events
    dirty_nodes, dirty_sessions, record = tree.dirty.nodes, tree.dirty.sessions, tree.history.add
    unpack_head, unpack_length, unpack_int = HEAD.unpack_from, _LENGTH.unpack_from, INT.unpack_from
    unpack_kept, pack_stat = KEPT_WITH_DATA.unpack_from, DATA_FIELDS.pack
    cached_session_id = None  # that of `session`: the commands of one session mostly come together
    zxid = tree.base + first_index - 1
    tenants = tree.tenants
    for command in commands:
        zxid += 1
        stat = op = None
        try:
            time_ms, session_id, attach, sequence, op, identities_bytes = unpack_head(command)
            if op == _SET_DATA and identities_bytes >= 0:
                record_at = HEAD_BYTES + identities_bytes
                path_at = record_at + 4
                data_at = path_at + unpack_length(command, record_at)[0]
                (data_bytes,) = unpack_length(command, data_at)
                version_at = data_at + 4 + data_bytes
                (wanted_version,) = unpack_int(command, version_at)
                path = command[path_at:data_at]
                if session_id != cached_session_id:
                    session = sessions[session_id]
                    cached_session_id = session_id
                    dirty_sessions.add(session_id)
                before, acl = nodes[path], acls.get(path)
                if acl is not None:
                    tree.require(WRITE, path, command[HEAD_BYTES:record_at])
                if quotas:
                    quota.check(tree, path, 0, data_bytes - data_bytes_of(before), is_final=False)
                czxid, ctime, version, middle, tail = unpack_kept(before, _STAT_AT)
                added_bytes = data_bytes + _NODE_BYTES - len(before)
                if (
                    attach == session.attach
                    and sequence == session.sequence + 1
                    and (wanted_version == -1 or wanted_version == version)
                    and version >= 0  # what follows a negative one is for `next_version` to say
                    and (path < quota.ROOT_SLASH or path >= BEHIND_ROOT)  # quotas sort before policies
                    and (added_bytes <= 0 or fits(tree, added_bytes))
                    and (
                        tenants is None
                        or is_ordinary_set(
                            tenants,
                            tree.identities(command[HEAD_BYTES:record_at]),
                            path,
                            command[data_at + 4 : version_at],
                            added_bytes,
                        )
                    )
                ):
                    stat = pack_stat(czxid, zxid, ctime, time_ms, version + 1, middle, data_bytes, tail)
        except (struct.error, OverflowError, KeyError, Refused, JuteError):
            pass  # malformed, a null field, no such session or znode, refused by ACL or quota, a version that wraps
        if stat is None:
            if (op in (_CREATE, _CREATE2)) and tenants is None and not quotas and identities_bytes >= 0:
                creator = sessions.get(session_id)
                if creator is not None and attach == creator.attach and sequence == creator.sequence + 1:
                    record_at = HEAD_BYTES + identities_bytes
                    if body := plain_create(tree, zxid, time_ms, creator, command, record_at, op == _CREATE2):
                        creator.sequence = sequence
                        dirty_sessions.add(session_id)
                        tree.dirty_bytes += len(command)
                        yield session_id, attach, sequence, 0, body
                        continue
            cached_session_id = None  # this command may end the session
            applied = tree.apply(zxid - tree.base, command)
            if applied[3] == _UNIMPLEMENTED:
                tree.require_known(command)
            yield applied
            zxid = tree.zxid  # the command may have moved it
            tenants = tree.tenants
            continue
        tree.zxid = zxid
        tree.time_ms = time_ms
        tree.dirty_bytes += len(command)
        session.sequence = sequence
        nodes[path] = dirty_nodes[path] = node = command[data_at:version_at] + stat
        record((zxid, time_ms, DATA_CHANGED, path, before, node, acl, b""))
        events.append((DATA_CHANGED, path, acl))
        if added_bytes:
            tree.keyspace_bytes += added_bytes
            if tree.indexes.credit:
                tree.indexes.changed(path, 0, added_bytes)
            if tenants is not None:
                tenants.count(path, 0, added_bytes)
        if quotas:
            quota.count(tree, path, 0, added_bytes)
        yield session_id, attach, sequence, 0, stat
