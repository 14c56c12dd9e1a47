"""Sessions: how they begin and end in the replicated state. That one was silent too long is the server's to decide."""

from __future__ import annotations

import hmac
from collections.abc import Set
from functools import lru_cache
from typing import TYPE_CHECKING

from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.primitives import LONG, Reader
from znoded.tree import lock_delay
from znoded.tree.delete import remove_node
from znoded.tree.history.authors import Cause, encode_author, with_cause

if TYPE_CHECKING:
    from znoded.tree.tree import Tree


_SECRET = 0xB3415C00
#: Of the linear congruential generator that Java's `Random` is specified to be.
_MULTIPLIER, _INCREMENT, _MASK = 0x5DEECE66D, 11, (1 << 48) - 1
_WORDS = 4


def zookeeper_password(session_id: int) -> bytes:
    """The 16 bytes that open this session at any ZooKeeper server: no secret, as they follow from its id alone."""
    state = (session_id ^ _SECRET ^ _MULTIPLIER) & _MASK
    password = b""
    for _ in range(_WORDS):
        state = (state * _MULTIPLIER + _INCREMENT) & _MASK
        password += (state >> 16).to_bytes(4, "little")
    return password


PASSWORD_BYTES = 16
#: The low bits of an attach, which tell the member that the connection came to, and those above, which are its mark.
MEMBER_BITS = 8
MARK_BITS = 24
#: The low bits of a session id, which count; the byte above them is the member's number.
SESSION_NUMBER_BITS = 56
#: Stands for the member in the attach of a connection to a proxy. No member has this number.
AT_A_PROXY = 255


@lru_cache(maxsize=256)
def shared(number: int) -> int:
    """One object for a number that many sessions have. Every member and proxy keeps every session."""
    return number


class Session:
    """A session. `attach` grows each time a connection takes it over; `sequence` counts its commands within an attach.

    `timeout_ms` is what was granted last; `password` is the 16 bytes that open it.
    """

    __slots__ = ("attach", "ephemeral_bytes", "ephemerals", "id", "password", "sequence", "timeout_ms")

    def __init__(self, id: int, timeout_ms: int, password: bytes, attach: int, sequence: int = 0) -> None:
        self.id = id
        self.timeout_ms = shared(timeout_ms)
        self.password = password
        self.attach = shared(attach)
        self.sequence = sequence
        #: The paths of its ephemerals; None until it has had one, to keep idle sessions small.
        self.ephemerals: set[bytes] | None = None
        #: The length of those paths together.
        self.ephemeral_bytes = 0

    def own(self, path: bytes) -> None:
        """It has an ephemeral more."""
        if self.ephemerals is None:
            self.ephemerals = set()
        self.ephemerals.add(path)
        self.ephemeral_bytes += len(path)

    def disown(self, path: bytes) -> None:
        """One of its ephemerals is gone."""
        assert self.ephemerals is not None, "what it disowns, it owned"
        self.ephemerals.discard(path)
        self.ephemeral_bytes -= len(path)


def as_long(number: int) -> int:
    """The 64 bits of `number` as the wire's signed long."""
    return number - (1 << 64) if number >> 63 else number


def split_id(session_id: int) -> tuple[int, int]:
    """The number of the member that made a session's id, and the part that only grows with each one it makes."""
    return (session_id >> SESSION_NUMBER_BITS) & 0xFF, session_id & (1 << SESSION_NUMBER_BITS) - 1


def next_attach(attach: int, member: int, mark: int) -> int:
    """What a connection to `member` takes a session over with, `attach` being the greatest known there.

    No two members make the same one, and of two connections that want a session at the same time, the first or the
    greater gets it. `mark` is a random number that the member's process drew when it began: what an earlier one
    proposed may be on its way still, and must not be taken for this one's.
    """
    return ((attach >> MARK_BITS + MEMBER_BITS) + 1) << MARK_BITS + MEMBER_BITS | mark << MEMBER_BITS | member


def attach_member(attach: int) -> int:
    """The member that the connection came to."""
    return attach & (1 << MEMBER_BITS) - 1


def attach_mark(attach: int) -> int:
    """The mark of the process that the connection came to."""
    return attach >> MEMBER_BITS & (1 << MARK_BITS) - 1


def session_password(cell_secret: bytes, session_id: int) -> bytes:
    """The password of a session of this cell: an HMAC of its id under the cell's secret."""
    mac = _keyed(cell_secret).copy()
    mac.update(LONG.pack(session_id))
    return mac.digest()[:PASSWORD_BYTES]


def _new_password(tree: Tree, session_id: int) -> bytes:
    """Until a migration is finished, a session has to be able to go back to ZooKeeper."""
    return zookeeper_password(session_id) if tree.migration else session_password(tree.cell_secret, session_id)


def password_if_not_over(tree: Tree, session_id: int) -> bytes | None:
    """The password of a session that is there, or that may have begun behind this state; None if it has ended."""
    session = tree.sessions.get(session_id)
    if session is not None:
        return session.password
    member, number = split_id(session_id)
    return _new_password(tree, session_id) if number > tree.session_numbers.get(member, 0) else None


@lru_cache(maxsize=1)
def _keyed(cell_secret: bytes) -> hmac.HMAC:
    """An HMAC to be copied: to set one up takes longer than to use it."""
    return hmac.new(cell_secret, digestmod="sha256")


def create_session(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    """The internal op createSession. Refused for an id that is not the newest of its member, or 0, that of no owner.

    A command may come to the log more than once: a copy that comes when the session is over must not bring it back.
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
    """The internal op ATTACH. Refused if a connection with a later attach has the session, or this one has it.

    Also refused for a session that a tenant's move is ending.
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
    """op closeSession, asked for by the client: a clean end, after which no lock is kept."""
    tree.author = with_cause(tree.author, Cause.CLOSE, session.id)
    end_session(tree, session)
    return b""


def expire_session(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    """The internal op closeSession. Refused if a connection took the session over since, or another leader did."""
    term = Reader(record).long()
    session = tree.sessions.get(session_id)
    if session is None:
        raise Refused(ErrorCode.SESSION_EXPIRED)
    if term != tree.term or attach != session.attach:
        raise Refused(ErrorCode.SESSION_MOVED)
    tree.author = encode_author(Cause.EXPIRY, session_id)
    end_session(tree, session, lock_delay.to_keep(tree, session))


def end_session(tree: Tree, session: Session, kept: Set[bytes] = frozenset()) -> None:
    """The session goes, and its ephemerals but those kept. Sorted: every member must fire the same events."""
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
        # They may be the whole tree, so what is noted of each has to take less memory than it frees.
        tree.history.log.pack_if_long()
        if len(events) > 2 and events[-1] == events[-3]:
            events[-1] = events[-3]
    tree.large.commit()
