"""Where a local server's HTTP API is reached, by its configuration."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from znoded.testing.ports import HOST, endpoint
from znoded.testing.settings import merged

_WILDCARDS = {"": HOST, "0.0.0.0": HOST, "::": "::1"}


class ApiAddress(NamedTuple):
    """`host` is in brackets if it is an IPv6 address."""

    scheme: str
    host: str
    port: int


def api_address(settings: Mapping[str, Any]) -> ApiAddress | None:
    """None if `api.listen` is not a TCP port. It is `HOST:PORT`, `:PORT`, or one of Twisted's endpoints."""
    api = settings.get("api")
    if not isinstance(api, Mapping):
        return None
    listen = str(api.get("listen", ""))
    if re.match(r"(tcp6?|ssl):", listen):
        port = re.search(r"^\w+:(\d+)", listen)
        interface = re.search(r":interface=((?:\\.|[^:])*)", listen)
        host = interface[1].replace("\\", "") if interface else ""
    else:
        port = re.search(r":(\d+)$", listen)
        host = listen.rpartition(":")[0].strip("[]")
    if port is None:
        return None
    host = _WILDCARDS.get(host, host)
    scheme = "https" if "tls" in api or listen.startswith("ssl:") else "http"
    return ApiAddress(scheme, f"[{host}]" if ":" in host else host, int(port[1]))


def with_api(settings: Mapping[str, Any], port: int) -> dict[str, Any]:
    """With the API on `port`, unless the settings have their own `api.listen`. Their port 0 is replaced too."""
    ours = {"api": {"listen": endpoint(port)}}
    theirs = api_address(settings)
    return merged(settings, ours) if theirs and not theirs.port else merged(ours, settings)
