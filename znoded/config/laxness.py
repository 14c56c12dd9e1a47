"""Finds security settings that are weaker on a proxy than on its upstream.

Both servers log these differences, because a proxy holds a copy of all the data.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from enum import IntEnum
from typing import Any

from znoded.common.addresses import is_loopback
from znoded.config.schema import Config
from znoded.config.tls_tables import TlsTable
from znoded.config.values import EVERY_WORD, bind_address

#: The key under which an upstream sends the result of `exposure_of` to its proxies.
EXPOSURE = "exposure"


class Reach(IntEnum):
    """How exposed a set of listeners is: to nobody, to clients on this machine only, or to the network."""

    NOBODY = 0
    THIS_MACHINE = 1
    NETWORK = 2


def exposure_of(config: Config) -> dict[str, int]:
    """For each protection that this server uses, return who can still reach it through a listener that lacks it.

    The protections are TLS, client certificates and the admin login. The values are those of `Reach`: nobody, this
    machine only, or the network.
    """
    tables = [table for table in (config.client.tls, config.api.tls) if table]
    has = {
        "TLS for clients": bool(tables),
        "client certificates": any(table.auth_mode == "need" for table in tables),
        "admin.require": bool(config.admin.require),
    }
    return {name: int(reach) for name, reach in _reach_without(config).items() if has[name]}


def laxer_than(config: Config, settings: Mapping[str, Any]) -> list[str]:
    """Return the names of the settings in which a proxy's `config` is less strict than its upstream's `settings`.

    `config` must already include the values that the proxy inherits from that upstream server.
    """
    offered = settings.get(EXPOSURE)
    exposure = offered if isinstance(offered, dict) else {}
    lacking = [
        name
        for name, reach in _reach_without(config).items()
        if isinstance(exposure.get(name), int) and reach > exposure[name]
    ]
    return [*(key for key, is_laxer in _compare_keys(config, settings) if is_laxer), *lacking]


def _compare_keys(config: Config, settings: Mapping[str, Any]) -> Iterator[tuple[str, bool]]:
    def upstream(key: str) -> set[str]:
        value = settings.get(key)
        return set(map(str, value)) if isinstance(value, list | tuple) else set()

    auth, words = config.auth, upstream("words.allow")
    yield "auth.skip_acl", auth.skip_acl and not settings.get("auth.skip_acl")
    for key, own in ("auth.require", auth.require), ("auth.ensemble_names", auth.ensemble_names):
        yield key, bool(upstream(key)) and not (own and upstream(key).issuperset(own))
    yield "auth.superusers", not upstream("auth.superusers").issuperset(auth.superusers)
    yield "auth.super_digest", auth.super_digest not in (None, settings.get("auth.super_digest"))
    yield "audit.enabled", bool(settings.get("audit.enabled")) and not config.audit.enabled
    yield "words.allow", EVERY_WORD not in words and not words.issuperset(config.words.allow)


def _reach_without(config: Config) -> dict[str, Reach]:
    """Map TLS, client certificates and the admin login to who can reach a listener that lacks that protection."""
    client, api = config.client, config.api
    ports: list[tuple[str, TlsTable | None]] = [(endpoint, None) for endpoint in client.listen]
    ports += [(endpoint, client.tls) for endpoint in client.tls_listen]
    if api.listen:
        ports.append((api.listen, None if api.tls and api.tls.port_unification else api.tls))
    return {
        "TLS for clients": _reach(each for each, tls in ports if not (tls or each.startswith("ssl:"))),
        "client certificates": _reach(each for each, tls in ports if not (tls and tls.auth_mode == "need")),
        "admin.require": _reach([config.admin.listen] if config.admin.listen and not config.admin.require else []),
    }


def _reach(endpoints: Iterable[str]) -> Reach:
    def reach_of(endpoint: str) -> Reach:
        if endpoint.startswith("ssl:"):  # `bind_address` would load the certificate again
            endpoint = "tcp:0" + "".join(re.findall(r":interface=(?:\\.|[^:])*", endpoint))
        bind = bind_address(endpoint)
        is_local = is_loopback(bind.interface) if bind else endpoint.startswith("unix:")
        return Reach.THIS_MACHINE if is_local else Reach.NETWORK

    return max(map(reach_of, endpoints), default=Reach.NOBODY)
