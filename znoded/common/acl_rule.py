"""The one rule for the ACL of a znode that the commands, the libraries or the HTTP API write. No I/O.

Nothing becomes more open, and nobody is locked out. Members apply the rule for a znode without a source to the log, so
a change to that part needs a feature level.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import Enum, IntEnum, auto
from typing import NamedTuple

from znoded.common.acls import (
    ADMIN,
    ALL,
    ANYONE,
    CREATE,
    DELETE,
    OPEN,
    READ,
    WRITE,
    Acl,
    Entry,
    Id,
    granted,
    grants_more,
    has_no_other_readers,
    intersection,
    is_masked,
    is_open,
    masked,
)

#: As the id of a create's only ACL entry, it asks znoded to choose the ACL. The entry's permissions are a `Use`.
INHERIT = Id("inherit", "parent")
_READ_WRITE = READ | WRITE


class Use(IntEnum):
    """What a new znode is for. Its creator needs READ and one of these permissions."""

    VALUE = WRITE
    EPHEMERAL = WRITE | DELETE
    #: The path of a lock or a service, or a parent of it.
    PARENT_OF_EPHEMERALS = DELETE
    #: A place in a lock's queue. Its creator must be able to leave that, so the parent itself has to grant DELETE.
    CONTENDER = CREATE | DELETE


class Answer(Enum):
    """The user's choice for a copy that cannot keep both its ACL and its protection."""

    #: Write the source's ACL, whoever gains or loses by it.
    WIDEN = auto()
    #: Write an ACL by which nobody gains, whoever loses by it.
    NARROW = auto()


class Caller(NamedTuple):
    """The client that writes the znode. Both functions may ask a server, so the rule calls them only if it must."""

    #: Return the permissions that an ACL grants to this client.
    perms: Callable[[Acl], int]
    #: Return the identities with which it has logged in. Its address is none.
    logins: Callable[[], Sequence[Id]]


class Roles(NamedTuple):
    """The tenant roles that are in force at a znode, and the path for which the policy names them."""

    path: str = ""
    #: The roles as an ACL. None if the caller may not read the policy.
    acl: Acl | None = OPEN


NO_ROLES = Roles()


class Copy(NamedTuple):
    """A znode that has a source: an original, an entry of a dump, or its own past."""

    #: The ACL and the roles of the source.
    acl: Acl
    source_roles: Roles = NO_ROLES
    #: The roles at the copy, and at its parent.
    roles: Roles = NO_ROLES
    parent_roles: Roles = NO_ROLES
    #: Whether the source has the parent too, with the ACL that the copy's parent has.
    has_parent: bool = False
    #: The ACL of the znode that the copy overwrites: empty if it cannot be read, None if there is none.
    replaced: Acl | None = None
    #: Whether the ACL is part of what is restored or moved, so that keeping the `replaced` one is no answer.
    is_exact: bool = False


class NoAcl(Exception):
    """No ACL is right for the znode. The message says why."""


class ParentHidden(NoAcl):
    def __init__(self) -> None:
        super().__init__("it would get its parent's ACL, which this identity may not read whole")


class LockedOut(NoAcl):
    def __init__(self) -> None:
        super().__init__("the ACL that it would get does not let its creator use it, and the creator has no login")


class Undeletable(NoAcl):
    def __init__(self) -> None:
        super().__init__("the lock's ACL does not let this identity delete its children, so it could not release it")


class TwoAnswers(NoAcl):
    """The user has to choose an `Answer`."""


def choose_acl(
    parent: Acl, caller: Caller, use: int = Use.VALUE, copy: Copy | None = None, answer: Answer | None = None
) -> Acl:
    """Return the ACL for a znode below one that has the ACL `parent`, which is empty if unreadable. Raises NoAcl.

    A znode without a source gets its parent's ACL, and a copy its source's.
    """
    if copy is None:
        return _inherited(parent, caller, use)
    if answer is Answer.WIDEN:
        return copy.acl
    acl = copy.acl
    if copy.replaced is not None and grants_more(acl, copy.replaced):
        if has_no_other_readers(copy.replaced or OPEN, acl) and not copy.is_exact:
            acl = copy.replaced
        else:
            acl = _narrowed(acl, copy.replaced, caller, answer, "the source's ACL grants more than the znode's")
    if copy.source_roles.path != copy.roles.path:
        acl = _under_other_roles(acl, copy, caller, answer)
    if copy.replaced is None and _opens(acl, parent) and not (copy.has_parent or _has_own_roles(copy, parent)):
        _require(answer, "it would be open below a protected znode")
        inherited = _inherited(parent, caller, use)
        return inherited if is_open(acl) else intersection(acl, inherited) or _own_entries(caller, ALL)
    return acl


def unmasked(acl: Acl, caller: Caller) -> Acl:
    """Return an ACL from getACL with the caller's own password hashes put back. It is empty if it hides others."""
    if not any(is_masked(entry.id) for entry in acl):
        return acl
    own = {masked(each): each for each in caller.logins()}
    acl = [Entry(perms, own.get(each, each)) for perms, each in acl]
    return () if any(is_masked(entry.id) for entry in acl) else acl


def _inherited(parent: Acl, caller: Caller, use: int) -> Acl:
    """Return the parent's ACL, and the caller's logins if it could not use the znode without them."""
    if not parent:
        raise ParentHidden
    needed = _READ_WRITE | (use if use != Use.EPHEMERAL else 0)
    lacking = needed & ~granted(parent, ANYONE)
    if not any(entry.perms & CREATE and lacking & ~entry.perms for entry in parent):  # true of every creator
        return parent
    perms = caller.perms(parent)
    if perms & needed == needed or not perms & CREATE:  # without CREATE, the server refuses or it ignores ACLs
        return parent
    if use == Use.CONTENDER and not perms & DELETE:
        raise Undeletable
    if perms & READ and perms & use and not caller.logins():
        return parent
    has_hashes = any(masked(each) != each for each in {entry.id for entry in parent}.difference(caller.logins()))
    return [*parent, *_own_entries(caller, ALL & ~ADMIN if has_hashes else ALL)]  # ADMIN would show the hashes


def _under_other_roles(acl: Acl, copy: Copy, caller: Caller, answer: Answer | None) -> Acl:
    """Return the ACL for a copy under other roles than its source. Unknown roles may admit all, or only the caller."""
    source, target = copy.source_roles, copy.roles
    own = [Entry(ALL, each) for each in caller.logins()]
    admitted = [*(source.acl or ()), *own]
    if grants_more(acl or OPEN, admitted) and grants_more(OPEN if target.acl is None else target.acl, admitted):
        reason = f"its ACL would admit those whom the roles of {source.path} keep out"
        return _narrowed(acl, admitted, caller, answer, reason)
    admitted = [*(target.acl or ()), *own]
    users = acl, OPEN if source.acl is None else source.acl
    if copy.replaced is None and all(grants_more(each, admitted, _READ_WRITE) for each in users):
        _require(answer, f"the roles of {target.path} may keep out those who use the source")
    return acl


def _has_own_roles(copy: Copy, parent: Acl) -> bool:
    """Return whether roles begin at the copy and protect it. Unknown ones count only below an unreadable parent."""
    is_protective = not parent if copy.roles.acl is None else not _opens(copy.roles.acl, ())
    return copy.roles != copy.parent_roles and is_protective


def _opens(acl: Acl, parent: Acl) -> bool:
    """Return whether `acl` lets anybody read and write, and gives anybody more than `parent` does."""
    perms = granted(acl, ANYONE)
    return perms & _READ_WRITE == _READ_WRITE and bool(perms & ~granted(parent, ANYONE))


def _narrowed(acl: Acl, limit: Acl, caller: Caller, answer: Answer | None, reason: str) -> Acl:
    _require(answer, reason)
    return intersection(acl, limit) or _own_entries(caller, ALL)


def _own_entries(caller: Caller, perms: int) -> Acl:
    if not caller.logins():
        raise LockedOut
    return [Entry(perms, each) for each in caller.logins()]


def _require(answer: Answer | None, reason: str) -> None:
    if answer is None:
        raise TwoAnswers(reason)
