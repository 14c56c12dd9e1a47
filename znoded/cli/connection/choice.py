"""Chooses a command's cluster: that of the flags, else of the profile, else of the variables, else the default.

A flag replaces its own variable, and beside `--cluster-id` any address. All other addresses that these sources give
must be of the chosen cluster, which the `Connection` checks by the cluster id before it logs in. A login stays with the
cluster that its own source names.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from functools import cache, partial
from typing import Any

from znoded.cli.connection.servers import OtherCluster
from znoded.cli.connection.zk_client import Connection, NamedBy, OtherAddresses
from znoded.cli.output import warn

#: Options by their field in `Connection`.
Source = Mapping[str, Any]

#: The fields that hold addresses, each with its key in a profile.
_SIDES = {"hosts": "hosts", "admin_urls": "admin"}
_LOGINS = {"auth", "add_auth"}
#: Setting one of these options also discards the listed options from sources of lower precedence.
_COMPANIONS = {"tls_cert": ("tls_key",), "admin_cert": ("admin_key",), "auth": ("token_dir",)}


def named_by(source: Source) -> NamedBy:
    """Return which addresses a source gives."""
    if "hosts" in source:
        return NamedBy.BOTH if "admin_urls" in source else NamedBy.HOSTS
    return NamedBy.ADMIN if "admin_urls" in source else NamedBy.DEFAULTS


def choose(flags: Source, profile: Source, variables: Source, is_own_choice: bool = False) -> Connection:
    """Merge the sources of options into a connection. Asks servers only if a login's own addresses are overridden.

    `is_own_choice` is for a command that names a cluster by itself, such as the target of a move. The variables'
    addresses are then not used, and overridden addresses may be of any cluster. Raises ClickException.
    """
    used = {name: value for name, value in variables.items() if not (is_own_choice and name in _SIDES)}
    merged = _merged(used, profile, flags)
    chosen = next((each for each in (flags, profile, used) if each.keys() & _SIDES), {})
    origins = {
        **{f"--{key}": flags.get(side) for side, key in _SIDES.items()},
        **{f"{key} in profile {profile.get('profile')}": profile.get(side) for side, key in _SIDES.items()},
        **{f"ZNODED_{key.upper()}": used.get(side) for side, key in _SIDES.items() if side not in flags},
    }
    connection = Connection(
        **merged,
        named_by=named_by(chosen),
        from_profile=frozenset(profile.keys() - flags),
        origins=tuple(name for name, addresses in origins.items() if addresses),
    )
    others: list[OtherAddresses] = []
    for source, name, upper, settings in (
        (profile, f"profile {profile.get('profile')}", flags, merged),
        (variables, "the variables", {**profile, **flags}, _merged(variables, flags)),
    ):
        if source is chosen or not source.keys() & _SIDES or _includes(source, chosen):
            continue
        logins = _LOGINS & (source.keys() - upper)
        lends_login = bool(logins) and "cluster_id" not in source.keys() - upper
        own = {side: _anonymous(connection, settings, {side: source[side]}) for side in _SIDES if side in source}
        if lends_login and not _is_same_cluster(_anonymous(connection, merged, chosen), own):
            warn(f"not sending the login of {name}: another cluster may be meant; --auth gives a login")
            connection = connection.fresh_copy(**{each: getattr(Connection, each) for each in logins})
            lends_login = False
        for side, addresses in own.items():
            is_replaced = is_own_choice or "cluster_id" in flags or (source is variables and side in flags)
            if lends_login or (side in upper and not is_replaced):
                label = f"{source[side]} in {name}"
                warn_once = cache(
                    partial(warn, f"not using {label}, which shows no cluster id and may be another cluster")
                )
                others.append(OtherAddresses(label, addresses, lends_login, warn_once))
    return connection.fresh_copy(others=tuple(others)) if others else connection


def _merged(*sources: Source) -> dict[str, Any]:
    """Return the options of all sources, where a later source overrides an earlier one."""
    merged: dict[str, Any] = {}
    for source in sources:
        replaced = {each for name in source for each in _COMPANIONS.get(name, ())}
        merged = {name: value for name, value in merged.items() if name not in replaced} | dict(source)
    return merged


def _includes(source: Source, chosen: Source) -> bool:
    """Return whether `source` lists every address of `chosen` too."""

    def items(each: Source, side: str) -> set[str]:
        text = each.get(side, "")
        return set((text.partition("/")[0] if side == "hosts" else text).split(",")) - {""}

    return all(items(chosen, side) <= items(source, side) for side in _SIDES)


def _anonymous(connection: Connection, settings: Source, source: Source) -> Connection:
    """Return a connection to the addresses of `source` that has the TLS options of `settings`, and no login."""
    options = {name: value for name, value in settings.items() if name.startswith(("tls", "admin_c", "admin_k"))}
    options |= {side: source.get(side) for side in _SIDES}
    return Connection(**options, named_by=named_by(source), timeout_s=connection.timeout_s).sharing_tls(connection)


def _is_same_cluster(chosen: Connection, others: Mapping[str, Connection]) -> bool:
    """Return whether `chosen` and one of the `others` show the same cluster id."""
    with suppress(OtherCluster):
        if cluster_id := next(filter(None, (each.query_cluster_id() for each in others.values())), ""):
            return cluster_id == chosen.query_cluster_id()
    return False
