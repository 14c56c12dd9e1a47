"""A tenant's policy: the JSON object in /zookeeper/tenants/NAME.

Every member must accept the same policies, so a new key needs a new feature level.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from typing import Any

from znoded.common.feature_level import CURRENT
from znoded.common.login_schemes import SCHEMES, forms_of, scheme_of
from znoded.jute.records import Acl
from znoded.tree.acl import ADMIN, CREATE, DELETE, READ, WRITE, Acls, Identities, allowed, indexed
from znoded.tree.paths import check_name, check_path

POLICY_BYTES = 64 * 1024
#: Limited because each request costs one lookup per distinct prefix length.
MAX_PREFIXES = 100
MAX_IDENTITIES = 1000

_WRITER = READ | WRITE | CREATE | DELETE
ROLES = {"reader": READ, "writer": _WRITER, "admin": _WRITER | ADMIN}
#: An extension of whoAmI, whose request has no body in ZooKeeper. With `ROLES_REQUEST` and a number of tenants to skip,
#: it returns roles and their paths. A final `MORE_ROLES` entry has the number to skip for the next page.
ROLES_REQUEST, MORE_ROLES = b"roles", b"more"
SIZES = ("max_znodes", "max_bytes", "max_value_bytes", "max_watches")
RATES = ("reads_per_second", "writes_per_second")
SECRETS = ("off", "warn", "refuse")

_MAX_NUMBER = 1 << 53


class InvalidPolicy(Exception):
    """A tenant's policy is invalid. The message names the bad key and its allowed values."""


@dataclass(frozen=True, slots=True, eq=False)
class Roles:
    """The readers, writers and admins of a tenant's subtree at `path`, as an ACL. Compared and hashed by `id()`."""

    path: bytes
    acl: Acls


@dataclass(frozen=True, slots=True)
class Policy:
    """A tenant's parsed policy. A limit of None is unlimited, and `roles` None means no tenant-wide role checks.

    `prefixes` holds the roles for subtrees within the tenant, longest path first.
    """

    max_znodes: int | None = None
    max_bytes: int | None = None
    max_value_bytes: int | None = None
    max_watches: int | None = None
    reads_per_second: float | None = None
    writes_per_second: float | None = None
    secrets: str = "off"
    roles: Roles | None = None
    prefixes: tuple[Roles, ...] = ()
    _prefixes_by_length: dict[int, dict[bytes, Roles]] = field(default_factory=dict, init=False, compare=False)

    def __post_init__(self) -> None:
        for roles in self.prefixes:
            self._prefixes_by_length.setdefault(len(roles.path), {})[roles.path] = roles

    @property
    def limits(self) -> dict[str, Any]:
        """All settings except the roles, by key. Only the superuser may change them."""
        return {key: getattr(self, key) for key in (*SIZES, *RATES, "secrets")}

    def roles_of(self, identities: Identities) -> Iterator[tuple[str, bytes]]:
        """Yield (role, path) wherever `identities` have a role. Only the best is given: admin, writer or reader."""
        for roles in filter(None, (self.roles, *reversed(self.prefixes))):
            for role, right in ("admin", ADMIN), ("writer", WRITE), ("reader", READ):
                if allowed(roles.acl, right, identities):
                    yield role, roles.path
                    break

    def roles_at(self, path: bytes) -> Roles | None:
        """Return the roles that govern `path`: those of the longest matching prefix, or else the tenant's."""
        for length, by_path in self._prefixes_by_length.items():
            if path[length : length + 1] in (b"", b"/") and (roles := by_path.get(path[:length])):
                return roles
        return self.roles


def parse_policy(name: bytes, text: bytes, level: int = CURRENT) -> Policy:
    """Parse and validate the policy of tenant `name`. Empty text means no limits. Raises InvalidPolicy."""
    if name == b"zookeeper" or not check_name(name):
        raise InvalidPolicy("a tenant's name is that of a top-level znode other than zookeeper, without a slash")
    if len(text) > POLICY_BYTES:
        raise InvalidPolicy(f"the policy has {len(text)} bytes; at most {POLICY_BYTES} are allowed")
    fields = _object(decode(text), "the policy", (*SIZES, *RATES, "secrets", "roles", "prefixes"))
    secrets = fields.get("secrets", "off")
    if secrets not in SECRETS:
        raise InvalidPolicy(f"secrets must be one of {', '.join(SECRETS)}")
    numbers: dict[str, Any] = {key: _size(key, fields[key]) for key in SIZES if key in fields}
    numbers |= {key: _rate(key, fields[key]) for key in RATES if key in fields}
    top = b"/" + name
    roles = _roles(top, fields.get("roles", {}), "roles")
    prefixes = _prefixes(top, fields.get("prefixes", {}))
    for scheme in (scheme_of(entry.scheme) for each in (roles, *prefixes) if each for entry in each.acl):
        if scheme.level > level:
            raise InvalidPolicy(f"the scheme {scheme.text} needs feature level {scheme.level:d}: upgrade every member")
    return Policy(secrets=secrets, roles=roles, prefixes=prefixes, **numbers)


def decode(text: bytes) -> Any:
    """Parse a policy's JSON without validating its fields. Raises InvalidPolicy."""
    try:
        return json.loads(text, object_pairs_hook=_without_duplicates) if text.strip() else {}
    except (ValueError, RecursionError) as error:
        raise InvalidPolicy(f"the policy is not valid JSON: {error}") from None


def _without_duplicates(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    for key, value in pairs:
        if key in fields:
            raise InvalidPolicy(f"the key {key[:80]!r} is given twice")
        fields[key] = value
    return fields


def _object(value: Any, where: str, keys: Collection[str] | None = None) -> dict[str, Any]:
    """Return a JSON object's non-null fields. Raises InvalidPolicy for a non-object or a key not in `keys`."""
    if not isinstance(value, dict):
        raise InvalidPolicy(f"{where} must be a JSON object")
    for key in value:
        if keys is not None and key not in keys:
            raise InvalidPolicy(f"{where} has the unknown key {key[:80]!r}; the keys are {', '.join(keys)}")
    return {key: each for key, each in value.items() if each is not None}


def _size(key: str, value: Any) -> int:
    if type(value) not in (int, float) or not 0 <= value <= _MAX_NUMBER or value != int(value):
        raise InvalidPolicy(f"{key} must be a whole number from 0 to 2^53, without quotes; leave it out for no limit")
    return int(value)


def _rate(key: str, value: Any) -> float:
    if type(value) not in (int, float) or not 0 < value <= _MAX_NUMBER:
        raise InvalidPolicy(f"{key} must be a number above 0 and up to 2^53, without quotes; leave it out for no limit")
    return float(value)


def _prefixes(top: bytes, value: Any) -> tuple[Roles, ...]:
    by_prefix = _object(value, "prefixes")
    if len(by_prefix) > MAX_PREFIXES:
        raise InvalidPolicy(f"prefixes has {len(by_prefix)} entries; at most {MAX_PREFIXES} are allowed")
    found = []
    for prefix, fields in by_prefix.items():
        where, path = f"the prefix {prefix[:200]!r}", _encoded(prefix)
        if not check_path(path) or not _is_within(path, top):
            raise InvalidPolicy(f"{where} must be a full path in {top.decode()}, without a slash at its end")
        found.append(_roles(path, _object(fields, where, ("roles",)).get("roles", {}), f"roles of {where}"))
    return tuple(sorted(filter(None, found), key=lambda roles: -len(roles.path)))


def _roles(path: bytes, value: Any, where: str) -> Roles | None:
    by_role = _object(value, where, ROLES)
    acl: list[Acl] = []
    for role, identities in by_role.items():
        if not isinstance(identities, list) or len(identities) > MAX_IDENTITIES:
            raise InvalidPolicy(f'{where}: {role} must be a list like ["sasl:alice"], of at most {MAX_IDENTITIES}')
        acl += (_entry(role, identity, f"{where}: {role} {n}") for n, identity in enumerate(identities, 1))
    return Roles(path, indexed(tuple(acl))) if by_role else None


def _entry(role: str, identity: Any, where: str) -> Acl:
    """Return the ACL entry that grants `role` to `identity`. Errors omit the identity: it may hold a password."""
    scheme, _, name = _encoded(identity).partition(b":") if isinstance(identity, str) else (b"", b"", b"")
    is_valid = scheme_of(scheme).is_valid  # ignore `TreeOptions`: a policy outlives a member's configuration
    if not (name and is_valid and is_valid(name)):
        raise InvalidPolicy(f"{where} must be {forms_of(each for each in SCHEMES.values() if each.is_valid)}")
    return Acl(ROLES[role], scheme, name)


def _encoded(text: str) -> bytes:
    return text.encode(errors="surrogatepass")


def _is_within(path: bytes, top: bytes) -> bool:
    return path.startswith(top) and path[len(top) : len(top) + 1] in (b"", b"/")
