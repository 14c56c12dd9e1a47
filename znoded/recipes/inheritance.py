"""Applies `common/acl_rule.py` to the znodes that a recipe creates, unless the client has a `default_acl`."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from kazoo.exceptions import InvalidACLError, NoAuthError, NoNodeError
from kazoo.protocol.serialization import GetACL
from kazoo.security import make_digest_acl_credential

from znoded.common.acl_rule import INHERIT, Caller, NoAcl, ParentHidden, choose_acl, unmasked
from znoded.common.acls import ANYONE, CREATE, Acl, Entry, Id, granted
from znoded.common.kazoo_types import AsyncResult, KazooLike
from znoded.recipes.connection import send_request
from znoded.recipes.errors import AclRefused, PathUnavailable

#: Calls a function that sends a request, and returns that request's result.
Request = Callable[[Callable[[], AsyncResult[Any]]], Any]


class Inheritance:
    """Chooses the ACLs of a client's new znodes. Paths are relative to its chroot."""

    def __init__(self, client: KazooLike, request: Request) -> None:
        self._client = client
        self._request = request
        #: Why the client has left an ACL to the server.
        self._doubt: NoAcl | None = None

    def below(self, parent: str, use: int) -> Acl:
        """Return the ACL for a child of `parent`. Raises NoNodeError if that is missing."""
        return self._client.default_acl or self.below_acl(self.read(self._client.chroot + parent), use)

    def for_missing(self, path: str, use: int) -> Acl:
        """Return the ACL for the missing znode `path` and its missing parents, which may include the chroot.

        Raises PathUnavailable if it finds that the chroot's parent is missing too, since Kazoo cannot create that.
        """
        above = self._client.chroot + path
        while not self._client.default_acl:
            above = above.rpartition("/")[0]
            try:
                return self.below_acl(self.read(above), use)
            except NoNodeError:
                if len(above) < len(self._client.chroot):
                    raise PathUnavailable(self._client.chroot) from None
        return self._client.default_acl

    def below_acl(self, parent: Acl, use: int) -> Acl:
        """Return the ACL for a child of a znode with this ACL, or one that asks the server, which knows more."""
        caller = Caller(self._perms, self._logins)
        try:
            if parent and parent[0].id == INHERIT:
                return [Entry(use, INHERIT)]
            if parent and not any(entry.perms & CREATE for entry in parent):
                # The create succeeds only if this ACL is outdated by then, and a lock would keep it for good.
                raise NoAcl("the ACL above it lets nobody create children")
            return choose_acl(unmasked(parent, caller), caller, use)
        except NoAcl as error:
            self._doubt = error
        return [Entry(use, INHERIT)]

    def passes_on(self, parent: Acl, use: int) -> bool:
        """Return whether a new child of a znode with this ACL is known to get the same ACL."""
        caller = Caller(self._perms, self._logins)
        parent = unmasked(parent, caller) or parent
        try:
            acl = self._client.default_acl or choose_acl(parent, caller, use)
        except NoAcl:
            return False
        entries = {(perms, each) for perms, to in acl for each in (self._logins() if to.scheme == "auth" else [to])}
        return bool(parent) and entries == set(parent)

    @contextmanager
    def explaining(self, path: str) -> Iterator[None]:
        """Raise AclRefused if a create at `path` has asked the server for an ACL, and has got none."""
        try:
            yield
        except InvalidACLError:
            if self._doubt is None:
                raise
            raise AclRefused(path, f"{self._doubt}, and the server cannot pass it on") from None
        except NoAuthError as error:
            if self._doubt is None or isinstance(self._doubt, ParentHidden) or error.args:
                raise
            raise AclRefused(path, str(self._doubt)) from None

    def read(self, full_path: str) -> Acl:
        """Return the ACL at a path that includes the chroot; empty if it is denied. Raises NoNodeError."""
        request = GetACL(full_path.rstrip("/") or "/")
        try:
            acl: Acl = self._request(
                lambda: send_request(self._client, request.type, request.serialize(), request.deserialize)
            )[0]
        except NoAuthError:
            return ()
        return acl

    def _logins(self) -> list[Id]:
        secrets = (secret.partition(":") for scheme, secret in sorted(self._client.auth_data) if scheme == "digest")
        return [Id("digest", make_digest_acl_credential(user, password)) for user, _, password in secrets]

    def _perms(self, acl: Acl) -> int:
        perms = 0
        for identity in (ANYONE, *self._logins()):
            perms |= granted(acl, identity)
        if not perms & CREATE:  # it may have that by an identity which only the server knows, such as its address
            raise ParentHidden
        return perms
