"""The table `[auth.kerberos]`, and ZooKeeper's rules that turn a principal into the name of a `sasl` identity."""

from __future__ import annotations

import importlib.util
import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache
from typing import NamedTuple

from znoded.common.input_files import read_head
from znoded.config import values
from znoded.config.fields import key
from znoded.config.values import Problem, shown

NEEDS_EXTRA = "Kerberos needs the gssapi library: pip install 'znoded[kerberos]'"
KEYTAB_VERSIONS = (b"\x05\x01", b"\x05\x02")

_PRINCIPAL = re.compile(r"([^/@\\]+)(?:/([^/@\\]+))?@([^/@\\]+)")
_RULE = re.compile(
    r"\s*(?:DEFAULT|RULE:\[(?P<count>[0-9]{1,3}):(?P<format>[^\]]*)\](?:\((?P<filter>[^)]*)\))?"
    r"(?:s/(?P<old>[^/]*)/(?P<new>[^/]*)/(?P<all>g)?)?)"
)
_PARAMETER = re.compile(r"\$([0-9]*)")
#: Matches an escaped character or a group reference in a Java regex replacement string.
_REFERENCE = re.compile(r"\\(.)|\$([0-9]?)")


class Rule(NamedTuple):
    """An `auth_to_local` rule, which shortens principals that have `components` components (None for DEFAULT)."""

    components: int | None
    format: str = ""
    filter: re.Pattern[str] | None = None
    old: re.Pattern[str] | None = None
    new: str = ""
    replaces_all: bool = False

    def apply(self, parts: list[str], default_realm: str) -> str | None:
        """Return the short name of a principal given as [realm, *components], or None if the rule does not match."""
        if self.components is None:
            return parts[1] if parts[0] == default_realm else None
        if self.components != len(parts) - 1:
            return None
        name = _PARAMETER.sub(lambda number: parts[int(number[1])], self.format)
        if self.filter and not self.filter.fullmatch(name):
            return None
        return self.old.sub(self._replacement, name, count=0 if self.replaces_all else 1) if self.old else name

    def _replacement(self, found: re.Match[str]) -> str:
        return _REFERENCE.sub(lambda each: each[1] or found[int(each[2])] or "", self.new)


@lru_cache(maxsize=8)
def parse_rules(text: str) -> tuple[Rule, ...]:
    """Parse an `auth_to_local` string into its rules. Raises ValueError with the reason if it is invalid."""
    rules, rest = [], text.strip()
    while rest:
        found = _RULE.match(rest)
        if found is None:
            raise ValueError(f"{shown(rest.strip())} is neither DEFAULT nor RULE:[N:FORMAT](FILTER)s/OLD/NEW/")
        rules.append(Rule(None) if found["count"] is None else _rule(found))
        rest = rest[found.end() :]
    return tuple(rules)


def _rule(found: re.Match[str]) -> Rule:
    text, count, new = shown(found[0].strip()), int(found["count"]), found["new"] or ""
    try:
        only, old = (None if found[name] is None else re.compile(found[name], re.ASCII) for name in ("filter", "old"))
    except (re.error, OverflowError) as error:
        raise ValueError(f"{text} has a regular expression that cannot be used: {error}") from error
    if any(not number or int(number) > count for number in _PARAMETER.findall(found["format"])):
        raise ValueError(f"the format of {text} may use $0 to ${count}")
    groups = [each[2] for each in _REFERENCE.finditer(new) if each[1] is None]
    if old and any(not group or int(group) > old.groups for group in groups):
        raise ValueError(f"the replacement of {text} refers to a group that does not exist")
    return Rule(count, found["format"], only, old, new, bool(found["all"]))


@dataclass(frozen=True, slots=True)
class KerberosConfig:
    """Settings for Kerberos logins: SASL GSSAPI on the client ports, and HTTP Negotiate on the admin listener."""

    keytab: str = key(values.readable_file)
    #: The service principal that ZooKeeper clients' tickets must name. None accepts any principal in the keytab.
    principal: str | None = key(values.text, None)
    #: None selects the system's krb5.conf, or the file in KRB5_CONFIG.
    krb5_conf: str | None = key(values.readable_file, None)
    #: The realm that the DEFAULT rule matches. None selects `default_realm` from krb5.conf.
    default_realm: str | None = key(values.text, None)
    auth_to_local: str = key(values.text, "DEFAULT")
    remove_host: bool = key(values.boolean, False)
    remove_realm: bool = key(values.boolean, False)
    #: How long a login may block the server. The default is just less than the silence after which a client with the
    #: shortest default session timeout leaves, so a slow login costs other clients no connection.
    timeout_ms: int = key(values.integer(100, 3_600_000, "ms"), 2_500)

    def name_of(self, principal: str, default_realm: str) -> str:
        """Map a client's principal to its identity name. Raises ValueError if ZooKeeper could not parse it either.

        As in ZooKeeper, a principal that no rule shortens keeps its host and realm, so it cannot pose as a local user.
        """
        parsed = _PRINCIPAL.fullmatch(principal)
        if parsed is None:
            raise ValueError(f"the principal {shown(principal)} is not NAME@REALM or NAME/HOST@REALM")
        name, host, realm = parsed.groups()
        parts = [realm, name, host] if host else [realm, name]
        results = (rule.apply(parts, default_realm) for rule in parse_rules(self.auth_to_local))
        short = next((result for result in results if result is not None), "")
        if not short or "/" in short or "@" in short:
            return principal
        return (
            short + (f"/{host}" if host and not self.remove_host else "") + ("" if self.remove_realm else f"@{realm}")
        )

    def problems(self, at: str) -> Iterator[Problem]:
        """Yield a problem for a missing gssapi library, a bad keytab or invalid rules. `at` is this table's name."""
        if not has_library():
            yield Problem(f"{at}.keytab", NEEDS_EXTRA)
        if read_head(self.keytab, 2) not in KEYTAB_VERSIONS:
            yield Problem(f"{at}.keytab", f"{self.keytab} is not a keytab")
        try:
            parse_rules(self.auth_to_local)
        except ValueError as error:
            yield Problem(f"{at}.auth_to_local", str(error))


def has_library() -> bool:
    """Return whether the gssapi library (the `kerberos` extra) is installed."""
    return importlib.util.find_spec("gssapi") is not None
