"""Compares a member's configuration with ZooKeeper's settings, so that nothing changes for clients unnoticed.

`TABLE` has a row for every key that a translated zoo.cfg can set. A difference fails the row's check if clients would
lose a capability, if security would be weaker, or if ZooKeeper's value was set and the member uses its default.
Any other difference is only a note. The only I/O is reading CA files.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable, Iterator
from enum import Enum, auto
from functools import lru_cache
from typing import Any, NamedTuple

from znoded.access.peer_credentials import is_unprotected
from znoded.common.addresses import is_loopback
from znoded.common.input_files import MAX_STORE_BYTES, read_bytes
from znoded.common.key_files import Password, is_binary_store
from znoded.common.key_stores import load_trusted, pem_certificates
from znoded.config import Config
from znoded.config.old_ensemble import MAX_BUFFER_BYTES
from znoded.config.schema import MAX_CLUSTER_COMMAND_BYTES
from znoded.config.tls_tables import PROTOCOLS
from znoded.config.values import EVERY_WORD, bind_address
from znoded.config.zoo_cfg import Translation
from znoded.migrate.checks.named import Check, Problem
from znoded.net.blocking import BlockingCall
from znoded.tree.quota import HardLimits
from znoded.tree.tree import Tree


class Pair(NamedTuple):
    """One setting's value in ZooKeeper and in this member. `is_dropped` means that only ZooKeeper sets it."""

    theirs: Any
    ours: Any
    is_dropped: bool
    config: Config
    service: Translation
    tree: Tree


class Kind(Enum):
    """A plain VALUE, which messages may show; a SECRET; or a LOCATION (path, address), which differs by machine."""

    VALUE = auto()
    SECRET = auto()
    LOCATION = auto()


class Row(NamedTuple):
    """How to compare a setting with ZooKeeper's. `unset` is ZooKeeper's default."""

    setting: str
    check: Check
    #: Returns whether the difference is harmful. Called only if the values differ.
    fails: Callable[[Pair], bool]
    effect: str
    unset: object = None
    kind: Kind = Kind.VALUE


# ---- predicates for `Row.fails`


def _always(pair: Pair) -> bool:
    return True


def _never(pair: Pair) -> bool:
    return False


def _if_set(pair: Pair) -> bool:
    return pair.theirs is not None


def _if_dropped(pair: Pair) -> bool:
    return pair.is_dropped


def _if_lost(pair: Pair) -> bool:
    return bool(pair.theirs) and not pair.ours


def _if_lower(pair: Pair) -> bool:
    """Return whether the member's limit is lower than ZooKeeper's (0 is unlimited), or was not carried over from it."""
    return pair.is_dropped or (pair.theirs is not None and (pair.ours or math.inf) < (pair.theirs or math.inf))


def _if_one_is_missing(pair: Pair) -> bool:
    return not set(pair.theirs or ()) <= set(pair.ours)


def _if_a_user_is_missing(pair: Pair) -> bool:
    return not (pair.theirs or {}).items() <= pair.ours.items()


def _if_a_word_is_missing(pair: Pair) -> bool:
    """Return whether the member lacks a four-letter word that ZooKeeper allows, or did not carry over its whitelist.

    Return False if ZooKeeper's whitelist is `*`. Then it is unknown which words clients use, and the member's default
    whitelist has those that monitoring tools need.
    """
    if pair.theirs is None or EVERY_WORD in pair.theirs:
        return False
    return pair.is_dropped or (EVERY_WORD not in pair.ours and _if_one_is_missing(pair))


def _if_frames_are_smaller(pair: Pair) -> bool:
    """Return whether the member's request size limit is lower than ZooKeeper's, or was not carried over from it.

    ZooKeeper's limit is first capped at the largest request that fits in a Raft entry. `rehearsal.py` reports whether
    clients really send larger requests.
    """
    limit = MAX_CLUSTER_COMMAND_BYTES - pair.config.limits.identity_bytes_per_connection
    return pair.is_dropped or bool(pair.ours < min(pair.theirs, limit))


def _if_a_quota_changes(pair: Pair) -> bool:
    return bool(pair.theirs) or any(limits != HardLimits() for limits in pair.tree.quotas.values())


def _if_plain_clients_differ(pair: Pair) -> bool:
    """Return whether only one side serves clients without TLS. The addresses themselves are expected to differ."""
    return any(map(_is_exposed, pair.ours)) if pair.theirs == [] else not pair.ours


def _if_another_service(pair: Pair) -> bool:
    """Return whether ZooKeeper's and the member's Kerberos principals name different services. Hosts may differ."""
    return bool(pair.theirs and pair.ours) and pair.theirs.partition("/")[0] != pair.ours.partition("/")[0]


def _if_a_ca_is_missing(pair: Pair) -> bool:
    """Return whether ZooKeeper trusts a CA that the member does not.

    Return False if a trust store is unreadable, and True if one has hung ever since the member started.
    """
    if not (comparison := trust_comparison(pair.config, pair.service)):
        return _if_lost(pair)
    try:
        return comparison.latest()
    except (OSError, ValueError) as error:
        return isinstance(error, TimeoutError)


def trust_comparison(config: Config, service: Translation) -> BlockingCall[bool] | None:
    """Return the call that tells whether the member lacks a CA of ZooKeeper's; None unless both have a trust store."""
    tls, theirs = config.client.tls, service.result("client.tls")
    if not (tls and tls.client_ca and theirs and theirs.get("client_ca")):
        return None
    their_password = Password(theirs.get("ca_password", ""), theirs.get("ca_password_file"))
    own_password = Password(tls.ca_password or "", tls.ca_password_file)
    return _comparison((theirs["client_ca"], their_password), (tls.client_ca, own_password))


@lru_cache(1)
def _comparison(theirs: tuple[str, Password], ours: tuple[str, Password]) -> BlockingCall[bool]:
    return BlockingCall(f"{theirs[0]}, {ours[0]}", lambda: not _load_cas(*theirs) <= _load_cas(*ours))


def _load_cas(path: str, password: Password) -> set[object]:
    if is_binary_store(path):
        return set(load_trusted(path, password.read()))
    return set(pem_certificates(read_bytes(path, MAX_STORE_BYTES)))


def _if_peers_are_exposed(pair: Pair) -> bool:
    return _if_lost(pair) and bool(pair.config.cluster.members) and _is_exposed(pair.config.peer_listen)


def _if_peers_need_no_login(pair: Pair) -> bool:
    return _if_peers_are_exposed(pair) and is_unprotected(pair.config, pair.config.peer_listen)


def _if_laxer_on(listener: Callable[[Config], str | None]) -> Callable[[Pair], bool]:
    """Return a predicate that is true if a listener is not on loopback and has weaker TLS than ZooKeeper's."""

    def fails(pair: Pair) -> bool:
        endpoint, theirs, ours = listener(pair.config), pair.theirs, pair.ours
        if not theirs or not endpoint or not _is_exposed(endpoint):
            return False
        has_ca = "ca" in theirs or "client_ca" in theirs
        return (
            ours is None
            or (ours.port_unification and not theirs.get("port_unification"))
            or (has_ca and "client_auth" not in theirs and ours.auth_mode != "need")
            or ("crl_distribution_points" in theirs and not (ours.crl or ours.crl_distribution_points))
            or (theirs.get("verify_hosts", True) and getattr(ours, "verify_hosts", None) is False)
        )

    return fails


def _is_exposed(endpoint: str) -> bool:
    address = bind_address(endpoint)
    return address is not None and not is_loopback(address.interface)


def _if_no_lists_are_checked(pair: Pair) -> bool:
    return _if_lost(pair) and not (pair.config.client.tls and pair.config.client.tls.crl)


# ---- the table

_TIMEOUTS = "clients would get other session timeouts"
_CONNECTIONS = "other connections would be refused"
_NAMES = "clients would get other names than those in their ACLs"
_SUPERUSER = "another client would pass every ACL"
_HANDSHAKES = "other TLS handshakes would succeed"
_UNPROTECTED = "the port would be less protected"

#: The rules by dotted config key. A table's row covers its keys that have no row. Keys with None are not compared.
TABLE: dict[str, Row | None] = {
    "member": None,
    "data_dir": None,
    "log.dir": None,
    "tick_ms": None,  # affects clients only through the two session timeouts
    "limits.session_timeout_min_ms": Row("minSessionTimeout", Check.SESSION_TIMEOUTS, _if_set, _TIMEOUTS),
    "limits.session_timeout_max_ms": Row("maxSessionTimeout", Check.SESSION_TIMEOUTS, _if_set, _TIMEOUTS),
    "limits.connections_per_address": Row("maxClientCnxns", Check.CONNECTIONS, _if_lower, _CONNECTIONS, 60),
    "limits.connections": Row("maxCnxns", Check.CONNECTIONS, _if_lower, _CONNECTIONS),
    "limits.handshake_timeout_ms": Row("nio.sessionlessCnxnTimeout", Check.CONNECTIONS, _if_lower, _CONNECTIONS),
    "limits.outstanding": Row("globalOutstandingLimit", Check.SETTINGS, _if_lower, "clients would be held back"),
    "limits.frame_bytes": Row(
        "jute.maxbuffer", Check.MAX_BUFFER, _if_frames_are_smaller, "the largest request would change", MAX_BUFFER_BYTES
    ),
    "tree.enforce_quota": Row("enforceQuota", Check.QUOTAS, _if_a_quota_changes, "a hard quota would act differently"),
    "tree.ttl_nodes": Row("extendedTypesEnabled", Check.TTL_NODES, _if_lost, "no TTL node could be created"),
    "tree.sweep_interval_ms": Row(
        "znode.container.checkIntervalMs",
        Check.SETTINGS,
        _if_dropped,
        "containers and TTL nodes would go at other times",
    ),
    # Never fails: existing reconfig requests name ZooKeeper's servers, so they would not work at the cluster anyway.
    "tree.reconfig": Row("reconfigEnabled", Check.SETTINGS, _never, ""),
    "words.allow": Row(
        "4lw.commands.whitelist", Check.SETTINGS, _if_a_word_is_missing, "other words would be answered"
    ),
    "words.read_only_mode": Row("readonlymode.enabled", Check.SETTINGS, _if_lost, "no read-only mode would be shown"),
    "logging.level": None,  # znoded's own key, which ZooKeeper ignores
    "logging.slow_fsync_ms": Row(
        "fsync.warningthresholdms", Check.SETTINGS, _if_dropped, "other fsyncs would be logged"
    ),
    "audit.enabled": Row("audit.enable", Check.SETTINGS, _if_lost, "writes would not be audited"),
    "audit.file": Row("auditlog.file", Check.SETTINGS, _if_lost, "audit lines would go to the log", kind=Kind.LOCATION),
    "auth.require": Row("enforce.auth.schemes", Check.LOGINS, _always, "clients would need another login, or none", []),
    "auth.skip_acl": Row("skipACL", Check.LOGINS, _always, "ACLs would count at one side only", False),
    "auth.ensemble_names": Row("ensembleAuthName", Check.LOGINS, _always, "other clients would be turned away", []),
    "auth.superusers": Row("superUser", Check.LOGINS, _if_one_is_missing, _SUPERUSER),
    "auth.super_digest": Row("superDigest", Check.LOGINS, _if_set, _SUPERUSER, kind=Kind.SECRET),
    "auth.sasl_users": Row(
        "the JAAS file", Check.LOGINS, _if_a_user_is_missing, "other SASL users could log in", kind=Kind.SECRET
    ),
    "auth.kerberos": Row("the JAAS file", Check.LOGINS, _if_lost, "no Kerberos login would work", kind=Kind.LOCATION),
    "auth.kerberos.keytab": None,
    "auth.kerberos.krb5_conf": None,
    "auth.kerberos.timeout_ms": None,  # ZooKeeper has no such setting
    "auth.kerberos.principal": Row("principal", Check.LOGINS, _if_another_service, "clients need a ticket for it"),
    "auth.kerberos.default_realm": Row("java.security.krb5.realm", Check.LOGINS, _if_set, _NAMES),
    "auth.kerberos.auth_to_local": Row("security.auth_to_local", Check.LOGINS, _always, _NAMES, "DEFAULT"),
    "auth.kerberos.remove_host": Row("kerberos.removeHostFromPrincipal", Check.LOGINS, _always, _NAMES, False),
    "auth.kerberos.remove_realm": Row("kerberos.removeRealmFromPrincipal", Check.LOGINS, _always, _NAMES, False),
    "client.listen": Row(
        "clientPort", Check.TLS, _if_plain_clients_differ, "only one side would serve without TLS", kind=Kind.LOCATION
    ),
    "client.tls": Row("secureClientPort", Check.TLS, _if_lost, "no client could connect with TLS", kind=Kind.LOCATION),
    **dict.fromkeys(f"client.tls.{name}" for name in ("certificate", "password", "password_file")),
    **dict.fromkeys(f"client.tls.{name}" for name in ("ca_password", "ca_password_file")),
    "client.tls.listen": Row("secureClientPort", Check.TLS, _if_lost, "no port is for TLS only", kind=Kind.LOCATION),
    "client.tls.port_unification": Row("client.portUnification", Check.TLS, _if_lost, _HANDSHAKES, False),
    "client.tls.client_auth": Row("ssl.clientAuth", Check.TLS, _always, _HANDSHAKES),
    "client.tls.client_ca": Row("ssl.trustStore.location", Check.TLS, _if_a_ca_is_missing, "it needs the same CAs"),
    "client.tls.crl_distribution_points": Row("ssl.crl", Check.TLS, _if_no_lists_are_checked, _HANDSHAKES),
    "client.tls.protocols": Row("ssl.enabledProtocols", Check.TLS, _if_set, _HANDSHAKES),
    "client.tls.cipher_suites": Row("ssl.ciphersuites", Check.TLS, _if_set, _HANDSHAKES),
    "cluster.members": None,
    "cluster.listen": None,
    "cluster.dynamic_file": None,
    "cluster.secret": Row(
        "quorum.auth.enableSasl", Check.LOGINS, _if_peers_need_no_login, _UNPROTECTED, kind=Kind.LOCATION
    ),
    "cluster.tls": Row(
        "sslQuorum",
        Check.TLS,
        _if_laxer_on(lambda config: config.peer_listen if config.cluster.members else None),
        _UNPROTECTED,
        kind=Kind.LOCATION,
    ),
    "admin.listen": None,  # the steps of a migration need it
    "admin.optional": None,
    "admin.anonymous_reads": None,  # znoded's own key, which ZooKeeper ignores
    "admin.tls": Row(
        "admin.forceHttps",
        Check.TLS,
        _if_laxer_on(lambda config: config.admin.listen),
        _UNPROTECTED,
        kind=Kind.LOCATION,
    ),
    "metrics.listen": Row(
        "metricsProvider.httpPort", Check.SETTINGS, _if_lost, "nobody could scrape it", kind=Kind.LOCATION
    ),
    "metrics.tls": Row(
        "metricsProvider.ssl",
        Check.TLS,
        _if_laxer_on(lambda config: config.metrics.listen),
        _UNPROTECTED,
        kind=Kind.LOCATION,
    ),
}
#: ZooKeeper settings that znoded lacks: key -> (pattern of values that enable it, whether the check fails, effect).
UNTRANSLATED: dict[str, tuple[str, bool, str]] = {
    "allowSaslFailedClients": ("true", True, "a client whose SASL login fails would be disconnected"),
    "znode.container.maxNeverUsedIntervalMs": ("[1-9].*", True, "a container that never had a child would stay"),
    "emulate353TTLNodes": ("true", True, "TTL nodes of ZooKeeper 3.5.3 would be taken for ephemerals"),
    **dict.fromkeys(
        ("connection_throttle_tokens", "request_throttle_max_requests", "throttled_op_wait_time"),
        ("[1-9].*", False, "the cluster paces clients by its own limits"),
    ),
    "localSessionsEnabled": ("true", False, "a local session ends when its client moves; it owns no ephemerals"),
}
_DEFAULTS = Config()


def differences(config: Config, service: Translation, tree: Tree) -> Iterator[Problem | str]:
    """Compare `config` with ZooKeeper's settings, `service`. Yield a Problem if a difference is harmful, else a str."""
    if not service.table:
        return
    for problem in service.problems:
        yield Problem(Check.UNSUPPORTED, f"ZooKeeper's {problem}")
    yield from (f"ZooKeeper's {note}" for note in service.notes if _is_of_interest(note))
    for key, (pattern, fails, effect) in UNTRANSLATED.items():
        if key in service.settings and re.fullmatch(pattern, service.settings[key].value, re.IGNORECASE):
            text = f"ZooKeeper's {key} has no counterpart: {effect}"
            yield Problem(Check.UNSUPPORTED, text) if fails else text
    for dotted, row in TABLE.items():
        if row is not None and (pair := _pair(dotted, row, config, service, tree)) is not None:
            if row.fails(pair):
                yield Problem(
                    row.check, f"{_difference(dotted, row, pair)}; {row.effect}: {_remedy(dotted, row, pair)}"
                )
            elif _is_worth_a_note(dotted, row, pair):
                yield _difference(dotted, row, pair)


def _is_of_interest(note: str) -> bool:
    """Return whether a message from translating zoo.cfg says that a setting was dropped or changed."""
    return any(words in note for words in ("has no effect, as in ZooKeeper:", "is lowered", "not offer", "not found"))


def _pair(dotted: str, row: Row, config: Config, service: Translation, tree: Tree) -> Pair | None:
    """Return ZooKeeper's and the member's values of a configuration key, or None if they are equal.

    Also return None if one side lacks the key's whole TOML table, because that is reported once, for the table.
    """
    table = dotted.rpartition(".")[0]
    if table in TABLE and not (service.result(table) and _value(config, table)):
        return None
    written, ours = service.result(dotted), _value(config, dotted)
    is_dropped = dotted in service.origins and written is not None and ours == _value(_DEFAULTS, dotted)
    theirs = row.unset if written is None else written
    if dotted.startswith("limits.session_timeout"):
        ticks = 2 if dotted.endswith("min_ms") else 20
        theirs, ours = written or ticks * service.result("tick_ms"), getattr(config, dotted.removeprefix("limits."))
    elif dotted == "client.tls.client_auth" and config.client.tls:
        theirs = written or ("need" if service.result("client.tls.client_ca") else "none")
        ours = config.client.tls.auth_mode
    is_equal = set(theirs) == set(ours) if isinstance(theirs, list) and isinstance(ours, tuple) else theirs == ours
    return None if is_equal else Pair(theirs, ours, is_dropped, config, service, tree)


def _value(config: Config, dotted: str) -> Any:
    value: Any = config
    for name in dotted.split("."):
        value = getattr(value, name, None)
    return value


def _is_worth_a_note(dotted: str, row: Row, pair: Pair) -> bool:
    if row.kind is Kind.LOCATION:
        return _if_lost(pair) and (not dotted.startswith("cluster.") or bool(pair.config.cluster.members))
    return pair.theirs is not None or pair.ours not in (_value(_DEFAULTS, dotted), PROTOCOLS, False)


def _difference(dotted: str, row: Row, pair: Pair) -> str:
    setting = pair.service.origins.get(dotted, row.setting)
    if row.kind is not Kind.VALUE:
        return f"{dotted} {'differs from' if pair.ours else 'is not set, unlike'} ZooKeeper's ({setting})"
    written = pair.service.settings.get("jute.maxbuffer") if dotted == "limits.frame_bytes" else None  # before the cap
    theirs = written.value if written else _format_value(pair.theirs)
    return f"{setting} is {theirs} at ZooKeeper, and {dotted} is {_format_value(pair.ours)}"


def _remedy(dotted: str, row: Row, pair: Pair) -> str:
    if row.kind is Kind.VALUE:
        return f"set {dotted} = {_format_value(pair.theirs)}"
    return "take the keys from znoded check-config --zoo-cfg --to-toml"


def _format_value(value: object) -> str:
    return "not set" if value is None else json.dumps(value)
