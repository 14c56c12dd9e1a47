"""What a request to the admin listener may see of the tree. All its access checks are here.

The client's address gives no identity, so `ip:` ACL entries never apply. The listener is usually reached through a
tunnel or a reverse proxy, and every viewer would get the rights of the address that it connects from.
"""

from __future__ import annotations

import base64
from dataclasses import dataclass
from typing import Any

from znoded.access import auth, logins
from znoded.access.kerberos import KerberosFailure
from znoded.access.operator import OperatorAccess
from znoded.config import AuthConfig
from znoded.jute.records import AuthRequest
from znoded.tree.acl import SUPER, Acls, Identities
from znoded.tree.paths import parent_of
from znoded.tree.tree import Tree


@dataclass(frozen=True, slots=True)
class Viewer:
    """Whoever sent a request, with the identities that its Authorization header and its certificate prove."""

    identities: Identities

    @classmethod
    def of(cls, request: Any, config: AuthConfig, operators: OperatorAccess) -> Viewer:
        """No header is anonymous, an operator is the superuser, and Basic is a digest or SASL user.

        Raises AuthFailed.
        """
        authorization = request.getHeader(b"authorization")
        try:
            return cls._of(request, authorization, config, operators)
        except auth.AuthFailed as failed:
            if authorization is not None:
                operators.log_refusal(request, str(failed))
            raise

    @classmethod
    def _of(cls, request: Any, authorization: bytes | None, config: AuthConfig, operators: OperatorAccess) -> Viewer:
        if authorization is not None and operators.allows(authorization):
            return cls((SUPER,))
        try:
            identities = operators.ticket_identities(request)
        except KerberosFailure as failure:
            raise auth.AuthFailed(str(failure)) from None
        if authorization is not None and not identities:
            identities = cls._proven(authorization, config, operators.has_token)
        identities += operators.certificate_identities(request)
        if not logins.has_required(identities, config):
            raise auth.AuthFailed(logins.what_is_required(config))
        return cls((SUPER,) if config.skip_acl else identities)

    @staticmethod
    def _proven(authorization: bytes, config: AuthConfig, has_token: bool) -> Identities:
        scheme, _, value = authorization.strip().partition(b" ")
        if scheme.lower() == b"bearer":
            no_token = "a proxy has no operator token; sign in as the superuser"
            raise auth.AuthFailed("this is not the operator token of this member" if has_token else no_token)
        if scheme.lower() == b"basic":
            try:
                value = base64.b64decode(value.strip(), validate=True)
            except ValueError:
                raise auth.AuthFailed("the Basic credentials are not base64") from None
        elif scheme.lower() != b"digest":
            raise auth.AuthFailed("the Authorization scheme must be Basic or Bearer")
        identities = auth.authenticate(AuthRequest(0, b"digest", value), "", config)
        return (*identities, *logins.sasl_identities(value, config))

    def may_read(self, tree: Tree, path: bytes) -> bool:
        """Whether the value, the Stat and the children's names of a znode may be shown."""
        return self.may_read_version(tree, path, tree.acls.get(path))

    def may_read_version(self, tree: Tree, path: bytes, acl: Acls | None) -> bool:
        """The same for a version of the znode that had this ACL. Every check of reading ends here."""
        return tree.may_read(path, acl, self.identities)

    def may_find(self, tree: Tree, path: bytes) -> bool:
        """Whether a path that was not asked for may be named: only if listing from the root would reach it."""
        while path != b"/":
            path = parent_of(path)
            if not self.may_read(tree, path):
                return False
        return True
