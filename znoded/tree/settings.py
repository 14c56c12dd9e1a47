"""Decides who may write a path's settings: its quota in /zookeeper/quota, and its lock-delay in /zookeeper/lock_delay.

A setting acts on its *subject*, the path that follows one of those roots. So from feature level 7, writing it needs
ADMIN on the subject, in addition to what the setting's own ACL and a tenant's roles require. A subject that does not
exist has the ACL of its nearest ancestor.

A path is *open* if everybody has ADMIN on it, and *protected* otherwise. The admin of a protected path rules its whole
subtree, or any writer could escape a quota with an ACL. But ADMIN on an open path gives no power over the protected
znodes below it.
"""

from __future__ import annotations

import re
from enum import StrEnum
from typing import TYPE_CHECKING

from znoded.common.feature_level import Level
from znoded.common.lock_queue import DELAY_ROOT
from znoded.jute.errors import ErrorCode, Refused
from znoded.tree import quota
from znoded.tree.acl import ADMIN, SUPER, Acls, Identities, allowed
from znoded.tree.paths import nearest, parent_of
from znoded.tree.znode import data_bytes_of

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

#: The first of the paths that are settings or tenant policies, in sorted order. Writes outside that range skip this.
FIRST_RESERVED = DELAY_ROOT
#: The number of znodes that one command may search for protected ones.
MAX_SEARCHED_ZNODES = 1000

_SYSTEM = b"/zookeeper"
_QUOTA_ZNODE = re.compile(rb"/zookeeper_(?:limits|stats)(?:/|\Z)")


class Needs(StrEnum):
    """What the sender of a refused write lacks. It is the rule's name in `Refused`."""

    #: ADMIN on the subject.
    ADMIN = "admin"
    #: ADMIN on the protected znodes below an open subject.
    ADMIN_BELOW = "admin_below"
    #: ADMIN on the subject of the quota that covers this subject.
    ADMIN_ABOVE = "admin_above"
    #: A protected subject, for a setting that is to be protected.
    PROTECTED_PATH = "protected_path"
    #: The superuser, for a quota on /zookeeper or below.
    SUPERUSER = "superuser"


def check_create(tree: Tree, path: bytes, data_bytes: int, acl: Acls | None, expires: bool) -> None:
    """Raise Refused if `path` is a setting that the sender may not create. `expires` is for ephemeral or TTL znodes."""
    if subject := _subject(tree, path):
        has_own_acl = _is_own_acl(tree, path, acl)
        if data_bytes or has_own_acl or expires or not _only_leads_down(tree, path, subject):
            _require_admin(tree, path, subject)
            if _is_quota(path):
                _require_quota_rights(tree, subject)
            if has_own_acl:
                _require_ownership(tree, subject, acl)
            elif expires:  # an ephemeral has no children, so it blocks the settings below
                _require_admin_below(tree, subject)


def check_set(tree: Tree, path: bytes) -> None:
    """Raise Refused if `path` is a setting whose value the sender may not change."""
    if subject := _subject(tree, path):
        _require_admin(tree, path, subject)
        if _is_quota(path):
            _require_quota_rights(tree, subject)


def check_set_acl(tree: Tree, path: bytes, acl: Acls | None) -> None:
    """Raise Refused if `path` is a setting, or the parent of their roots, and the sender may not give it `acl`."""
    if subject := _subject(tree, DELAY_ROOT if path == _SYSTEM else path):
        _require_admin(tree, path, subject)
        if _is_own_acl(tree, path, acl):
            _require_ownership(tree, subject, acl)


def check_delete(tree: Tree, path: bytes) -> None:
    """Raise Refused if the znode at `path` is a setting that the sender may not delete."""
    if subject := _subject(tree, path):
        has_effect = data_bytes_of(tree.nodes[path]) or _is_own_acl(tree, path, tree.acls.get(path))
        if has_effect or not _only_leads_down(tree, path, subject):
            _require_admin(tree, path, subject)


def _subject(tree: Tree, path: bytes) -> bytes | None:
    """Return the path that the setting at `path` acts on. None if it is no setting, or the write needs no check."""
    root = next((root for root in (quota.ROOT, DELAY_ROOT) if _is_within(path, root)), None)
    if root is None or tree.level < Level.SETTINGS_NEED_ADMIN or SUPER in tree.sender():
        return None
    found = _QUOTA_ZNODE.search(path) if root == quota.ROOT else None
    return path[len(root) : found.start() if found else None] or b"/"


def _is_within(path: bytes, top: bytes) -> bool:
    return path == top or path.startswith(top + b"/")


def _is_quota(path: bytes) -> bool:
    """Return whether `path` is a quota's limits or stats znode, or a descendant, which would block its deletion."""
    return path.startswith(quota.ROOT_SLASH) and _QUOTA_ZNODE.search(path) is not None


def _is_own_acl(tree: Tree, path: bytes, acl: Acls | None) -> bool:
    """Return whether `acl` at `path` could keep out somebody whom the parent's ACL admits."""
    return acl is not None and acl != tree.acls.get(parent_of(path))


def _only_leads_down(tree: Tree, path: bytes, subject: bytes) -> bool:
    """Return whether the admin of a znode below `subject` may need `path` as a parent of that znode's settings.

    Such a parent has no effect while it is empty, so anybody may create and delete it, as zkCli does for a quota.
    """
    return subject in tree.children and not _is_quota(path)


def _is_admin(tree: Tree, path: bytes, identities: Identities) -> bool:
    """Return whether the ACL and the tenant's roles grant ADMIN on `path`. Without identities: whether it is open."""
    return allowed(tree.acls.get(nearest(path, tree.nodes)), ADMIN, identities) and (
        tree.tenants is None or tree.tenants.allows(ADMIN, path, identities)
    )


def _refused(needs: Needs) -> Refused:
    return Refused(ErrorCode.NO_AUTH, needs, ADMIN)


def _require_admin(tree: Tree, path: bytes, subject: bytes) -> None:
    tree.pulse()
    if _is_within(subject, _SYSTEM) and path.startswith(quota.ROOT_SLASH):  # it could block the settings of others
        raise _refused(Needs.SUPERUSER)
    if not _is_admin(tree, subject, tree.sender()):
        raise _refused(Needs.ADMIN)


def _require_quota_rights(tree: Tree, subject: bytes) -> None:
    """Refuse a quota that would bind others' znodes, or free znodes of another's quota: only the deepest one counts."""
    above = tree.quota_paths.at_or_above(parent_of(subject))
    if above and not _is_admin(tree, above[-1], tree.sender()):
        raise _refused(Needs.ADMIN_ABOVE)
    _require_admin_below(tree, subject)


def _require_ownership(tree: Tree, subject: bytes, acl: Acls | None) -> None:
    """Refuse to protect a setting with `acl` unless the subject is the sender's, since it would keep out a later owner.

    An open subject counts as the sender's if it has protected znodes below it, and all are the sender's. The roots of
    the settings may also be protected before any other znode is.
    """
    has_protected = _require_admin_below(tree, subject)
    if not (has_protected or subject == b"/" or allowed(acl, ADMIN, ())):
        raise _refused(Needs.PROTECTED_PATH)


def _require_admin_below(tree: Tree, subject: bytes) -> bool:
    """Require ADMIN on the topmost protected znodes at or below `subject`, and return whether there are any.

    A search that is too long is refused like one that finds another's znode, so its order does not affect the result.
    """
    if not _is_admin(tree, subject, ()):
        return True
    if not _may_have_protected(tree, subject):
        return False
    searched = tree.undo.searched_znodes if tree.undo else 0
    waiting, has_protected = [subject], False
    while waiting:
        children = tree.children.get(waiting.pop(), ())
        searched += len(children)
        if searched > MAX_SEARCHED_ZNODES:
            raise _refused(Needs.ADMIN_BELOW)
        for path in children:
            tree.pulse()
            if path == _SYSTEM:
                continue
            if _is_admin(tree, path, ()):
                waiting.append(path)
            elif _is_admin(tree, path, tree.sender()):
                has_protected = True
            else:
                raise _refused(Needs.ADMIN_BELOW)
    if tree.undo:
        tree.undo.searched_znodes = searched
    return has_protected


def _may_have_protected(tree: Tree, top: bytes) -> bool:
    """Return whether an ACL or a tenant's roles could protect a znode below `top`. Takes amortized constant time."""
    tenant = tree.tenants.of(top) if tree.tenants else None
    return top == b"/" or bool(tenant and tenant.policy.prefixes) or tree.indexes.totals(top).acl_bytes > 0
