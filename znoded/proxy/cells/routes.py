"""The rules that route a proxy's client to a cluster or tenant, by its port, TLS server name and certificate."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import cached_property
from typing import Any, NamedTuple

from znoded.common.asn1 import subject_of
from znoded.common.printed_names import attributes_of, decode_name, parse_name
from znoded.config.cell_tables import ANY_TENANT, RouteConfig


class Target(NamedTuple):
    """Where a proxy sends a client: to a named cluster (`cell`), to a tenant's cluster, or else to the default one."""

    cell: str = ""
    tenant: bytes = b""


class Caller:
    """The properties of a connection that routes match on, read lazily. Any TLS handshake must be complete."""

    def __init__(self, transport: Any) -> None:
        self._transport = transport

    @cached_property
    def port(self) -> int:
        """The local port that the client connected to; 0 for a Unix socket."""
        return int(getattr(self._transport.getHost(), "port", 0))

    @cached_property
    def server_name(self) -> str:
        """The TLS server name (SNI) in lower case; empty if the client sent none."""
        name = self._transport.getHandle().get_servername() if self._is_tls else None
        return (name or b"").decode(errors="replace").lower().removesuffix(".")

    @cached_property
    def subject(self) -> list[tuple[str, str]]:
        """The (type, value) attributes of the client certificate's subject; empty without a certificate."""
        certificate = self._transport.getPeerCertificate() if self._is_tls else None
        if certificate is None:
            return []
        return attributes_of(decode_name(subject_of(certificate.to_cryptography().tbs_certificate_bytes)))

    @property
    def _is_tls(self) -> bool:
        return hasattr(self._transport, "getPeerCertificate")


class Routes:
    """The rules in `proxy.routes`, which assign a client's connection to one of the proxy's clusters or to a tenant."""

    def __init__(self, routes: Sequence[RouteConfig]) -> None:
        self._routes = [_Route(route) for route in routes]

    def target(self, caller: Caller) -> Target:
        """Return the cluster or tenant named by the first rule that matches the client; else the default cluster."""
        for route in self._routes:
            if target := route.target(caller):
                return target
        return Target()


class _Route:
    def __init__(self, config: RouteConfig) -> None:
        self._port = config.port
        name = (config.server_name or "").lower().removesuffix(".")
        self._server_name = _pattern(name, "[^.]+") if name else None
        subject = parse_name(config.certificate or "")
        self._subject = [(kind, _pattern(value, ".+")) for kind, value in attributes_of(subject)]
        self._target = Target(config.cell or "", (config.tenant or "").encode())

    def target(self, caller: Caller) -> Target | None:
        if self._port is not None and self._port != caller.port:
            return None
        matches = [self._server_name.fullmatch(caller.server_name)] if self._server_name else []
        for wanted, pattern in self._subject:
            candidates = (pattern.fullmatch(value) for kind, value in caller.subject if kind == wanted)
            matches.append(next(filter(None, candidates), None))
        if not all(matches):
            return None
        named = [match[1] for match in matches if match and match.lastindex]
        return Target(tenant=named[0].encode()) if named else self._target


def _pattern(text: str, tenant: str) -> re.Pattern[str]:
    return re.compile(f"({tenant})".join(map(re.escape, text.split(ANY_TENANT))))
