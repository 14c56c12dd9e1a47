"""Sessions in the replicated state: creation, reconnection, close and expiry. The server detects the timeouts."""

from __future__ import annotations

import hmac
from collections.abc import Set
from functools import lru_cache
from typing import TYPE_CHECKING

from znoded.common.feature_level import Level
from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.primitives import LONG, Reader
from znoded.tree import lock_delay
from znoded.tree.commands import HEAD_BYTES
from znoded.tree.delete import remove_node
from znoded.tree.history.authors import Cause, encode_author, ending_author, with_cause
from znoded.tree.history.endings import Reason, ending_in

if TYPE_CHECKING:
    from znoded.tree.tree import Tree


_SECRET = 0xB3415C00
#: The parameters of the linear congruential generator in Java's `Random`.
_MULTIPLIER, _INCREMENT, _MASK = 0x5DEECE66D, 11, (1 << 48) - 1
_WORDS = 4


def zookeeper_password(session_id: int) -> bytes:
    """Return the 16-byte password that ZooKeeper uses for a session. It depends only on the id, so it is no secret."""
    state = (session_id ^ _SECRET ^ _MULTIPLIER) & _MASK
    password = b""
    for _ in range(_WORDS):
        state = (state * _MULTIPLIER + _INCREMENT) & _MASK
        password += (state >> 16).to_bytes(4, "little")
    return password


PASSWORD_BYTES = 16
#: An attach (see `Session`) holds, from the low bits up: the member number, its process' random mark, and a counter.
MEMBER_BITS = 8
MARK_BITS = 24
#: The width of the counter in a session id. The byte above the counter is the member's number.
SESSION_NUMBER_BITS = 56
#: The member number in the attach of a connection to a proxy. No member has this number.
AT_A_PROXY = 255
#: The counter in the attach of a session that a server opens for itself. A client's counter begins at 1.
_INTERNAL_COUNTER = 1 << 30


@lru_cache(maxsize=256)
def intern_int(number: int) -> int:
    """Intern an int that many sessions share. This saves memory, as every member and proxy holds every session."""
    return number


class Session:
    """The replicated state of a client session. `timeout_ms` is the last negotiated timeout; `password` has 16 bytes.

    `attach` identifies the connection that owns the session, and grows with each reconnect. `sequence` is the number
    of that connection's last applied command. Together they reject stale and duplicate commands.
    """

    __slots__ = ("attach", "ephemeral_bytes", "ephemerals", "id", "password", "sequence", "timeout_ms")

    def __init__(self, id: int, timeout_ms: int, password: bytes, attach: int, sequence: int = 0) -> None:
        self.id = id
        self.timeout_ms = intern_int(timeout_ms)
        self.password = password
        self.attach = intern_int(attach)
        self.sequence = sequence
        #: The paths of its ephemerals; None until it has had one, to keep idle sessions small.
        self.ephemerals: set[bytes] | None = None
        #: The total length of those paths.
        self.ephemeral_bytes = 0

    def add_ephemeral(self, path: bytes) -> None:
        if self.ephemerals is None:
            self.ephemerals = set()
        self.ephemerals.add(path)
        self.ephemeral_bytes += len(path)

    def remove_ephemeral(self, path: bytes) -> None:
        assert self.ephemerals is not None, "what it disowns, it owned"
        self.ephemerals.discard(path)
        self.ephemeral_bytes -= len(path)


def as_long(number: int) -> int:
    """Reinterpret an unsigned 64-bit number as a signed long."""
    return number - (1 << 64) if number >> 63 else number


def split_id(session_id: int) -> tuple[int, int]:
    """Split a session id into the number of the member that issued it and that member's increasing counter."""
    return (session_id >> SESSION_NUMBER_BITS) & 0xFF, session_id & (1 << SESSION_NUMBER_BITS) - 1


def next_attach(attach: int, member: int, mark: int) -> int:
    """Return the id for a session's new connection to `member`. It is higher than `attach`, the last known such id.

    If two connections race for a session, the higher id ends up owning it. The id contains `member`, so it is unique
    across members. It also contains `mark`, a random number chosen at process start, so that a command proposed before
    a restart is not mistaken for one of this process.
    """
    return ((attach >> MARK_BITS + MEMBER_BITS) + 1) << MARK_BITS + MEMBER_BITS | mark << MEMBER_BITS | member


def internal_attach(member: int, mark: int) -> int:
    """Return the attach of a server's internal sessions, by which every process knows them, even after a restart."""
    return _INTERNAL_COUNTER << MARK_BITS + MEMBER_BITS | mark << MEMBER_BITS | member


def is_internal(attach: int) -> bool:
    """Return whether `attach` is that of a session which a server has opened for itself. It is never resumed."""
    return attach >> MARK_BITS + MEMBER_BITS == _INTERNAL_COUNTER


def attach_member(attach: int) -> int:
    """Return the number of the member that accepted the client connection with id `attach`."""
    return attach & (1 << MEMBER_BITS) - 1


def attach_mark(attach: int) -> int:
    """Return the random id of the server process that accepted the client connection with id `attach`."""
    return attach >> MEMBER_BITS & (1 << MARK_BITS) - 1


def session_password(cell_secret: bytes, session_id: int) -> bytes:
    """Derive a session's password: an HMAC of its id, keyed with the cluster's secret."""
    mac = _keyed_hmac(cell_secret).copy()
    mac.update(LONG.pack(session_id))
    return mac.digest()[:PASSWORD_BYTES]


def _new_password(tree: Tree, session_id: int) -> bytes:
    """Derive a new session's password from the cluster's secret or, during a migration, exactly as ZooKeeper does.

    That lets the session move back to ZooKeeper.
    """
    return zookeeper_password(session_id) if tree.migration else session_password(tree.cell_secret, session_id)


def password_unless_ended(tree: Tree, session_id: int) -> bytes | None:
    """Return a session's password, or None if the session has ended.

    An unknown session may just not be replicated here yet. That is assumed if its id is higher than all that the
    issuing member is known to have used, and the password is then computed from the id.
    """
    session = tree.sessions.get(session_id)
    if session is not None:
        return session.password
    member, number = split_id(session_id)
    return _new_password(tree, session_id) if number > tree.session_numbers.get(member, 0) else None


@lru_cache(maxsize=1)
def _keyed_hmac(cell_secret: bytes) -> hmac.HMAC:
    """Return a cached HMAC keyed with the secret, for callers to copy: keying one is slower than using it."""
    return hmac.new(cell_secret, digestmod="sha256")


def create_session(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    """Apply a createSession command. The session ids that a member issues must increase; others, and 0, are refused.

    A command can be logged twice, and a late duplicate must not revive a session that has ended.
    """
    reader = Reader(record)
    timeout_ms = reader.int()
    password = reader.buffer()
    member, number = split_id(session_id)
    if session_id == 0 or number <= tree.session_numbers.get(member, 0):
        raise Refused(ErrorCode.BAD_ARGUMENTS)
    if password is None:
        password = _new_password(tree, session_id)
    tree.sessions[session_id] = Session(session_id, timeout_ms, password, attach)
    tree.session_numbers[member] = number
    tree.dirty.sessions.add(session_id)


def attach_session(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    """Apply an ATTACH command, which moves a session to the new connection whose id is `attach`.

    Refused if this or a newer connection has the session, or if it must end as its tenant moves to another cluster.
    """
    timeout_ms = Reader(record).int()
    session = tree.sessions.get(session_id)
    if session is None:
        raise Refused(ErrorCode.SESSION_EXPIRED)
    if attach <= session.attach or session_id in tree.moves.ending:
        raise Refused(ErrorCode.SESSION_MOVED)
    session.attach = attach
    session.sequence = 0
    session.timeout_ms = timeout_ms
    tree.dirty.sessions.add(session_id)


def close_session(tree: Tree, session: Session, command: bytes, at: int) -> bytes:
    """Apply a client's closeSession, and return an empty reply. Unlike an expiry, it frees all locks at once."""
    if session.ephemerals and tree.level >= Level.SESSION_ENDINGS:
        ending = ending_in(command[at:])._replace(reason=Reason.CLOSED, identities=command[HEAD_BYTES:at], ended_by="")
        tree.author = ending_author(Cause.CLOSE, session.id, session.timeout_ms, ending)
    else:
        tree.author = with_cause(tree.author, Cause.CLOSE, session.id)
    end_session(tree, session)
    return b""


def expire_session(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    """Apply a session's expiry. Refused if the client has reconnected or the term has changed since it was proposed."""
    term = Reader(record).long()
    session = tree.sessions.get(session_id)
    if session is None:
        raise Refused(ErrorCode.SESSION_EXPIRED)
    if term != tree.term or attach != session.attach:
        raise Refused(ErrorCode.SESSION_MOVED)
    if session.ephemerals and tree.level >= Level.SESSION_ENDINGS:
        tree.author = ending_author(Cause.EXPIRY, session_id, session.timeout_ms, ending_in(record[LONG.size :]))
    else:
        tree.author = encode_author(Cause.EXPIRY, session_id)
    end_session(tree, session, lock_delay.to_keep(tree, session))


def end_session(tree: Tree, session: Session, kept: Set[bytes] = frozenset()) -> None:
    """Remove a session and its ephemerals. Those in `kept` are only renamed, so that their locks stay taken for now.

    Paths are handled in sorted order, because every member must fire the same events.
    """
    del tree.sessions[session.id]
    tree.receipts.pop(session.id, None)
    tree.moves.ending.discard(session.id)
    tree.dirty.sessions.add(session.id)
    paths, events = sorted(session.ephemerals or ()), tree.events
    session.ephemerals = None
    tree.large.defer()
    for path in paths:
        tree.pulse()
        if path in kept:
            lock_delay.keep(tree, path)
        else:
            remove_node(tree, path)
        # The ephemerals may be most of the tree, so each one's history and events must take less memory than it frees.
        tree.history.log.pack_if_long()
        if len(events) > 2 and events[-1] == events[-3]:
            events[-1] = events[-3]
    tree.large.commit()
