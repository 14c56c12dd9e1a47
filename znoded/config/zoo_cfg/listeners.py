"""Translates ZooKeeper's listener settings: the plain and TLS client ports, the admin server and metrics."""

from __future__ import annotations

import re

from znoded.common.addresses import HOST, is_ip_address
from znoded.config.zoo_cfg import tls
from znoded.config.zoo_cfg.servers import WILDCARDS, bound_at, own_line
from znoded.config.zoo_cfg.translation import Translation, integer, is_on, port

LOOPBACK = "127.0.0.1"
CLIENT_PORT = 2181
ADMIN_PORT = 8080
METRICS_PORT = 7000
ADMIN_TLS_KEYS = ("forceHttps", "portUnification", "needClientAuth")


def _interface(text: str) -> str:
    if not text or is_ip_address(text) or re.fullmatch(f"{HOST}:", f"{text}:"):
        return text or LOOPBACK  # Java resolves an empty name to loopback
    raise ValueError("a host name or an IP address")


def _client_port(result: Translation, is_secure: bool) -> tuple[str, int | None, str | None]:
    """Return (name of the source setting, port, host) for the plain or the TLS client port.

    Both the port's own key and this member's `server.N` line are read. A specific address wins over a wildcard.
    """
    origin = "secureClientPort" if is_secure else "clientPort"
    number, line_host, line_port = result.get(origin, port), "", None
    key, line = own_line(result) or ("", None)
    if line:
        line_host = line.secure_host if is_secure else line.client_host
        line_port = line.secure_port if is_secure else line.client_port
    if is_secure and number is None and line_port is None:
        return origin, None, None
    host = result.get(f"{origin}Address", _interface)
    if line_port is not None and number is None:
        origin, number = key, line_port
    elif line_port not in (None, number):
        result.note(origin, f"{number} is used, but {key} says {line_port}; ZooKeeper would refuse this")
    return origin, number, line_host or host if (host or "") in WILDCARDS else host


def put_client(result: Translation) -> None:
    """Translate the plain (non-TLS) client port to `client.listen`."""
    origin, number, host = _client_port(result, is_secure=False)
    backlog = result.get("clientPortListenBacklog", integer) or 0
    if not number and result.result("client.tls.listen"):  # with TLS, 0 means no plain port, not a random one
        result.put("client.listen", [], origin)
        return
    if number is None:
        number, host = CLIENT_PORT, host or LOOPBACK
        if "client.listen" not in result.overrides and origin not in result.settings:
            result.note(origin, f"is not set, so ZooKeeper would serve no clients; znoded listens on {host}:{number}")
    result.put("client.listen", [bound_at(number, host or "") + (f":backlog={backlog}" if backlog > 0 else "")], origin)


def put_tls(result: Translation) -> None:
    """Translate the TLS client port, and `client.portUnification`, which allows TLS on the plain port."""
    enabled_by, number, host = _client_port(result, is_secure=True)
    is_unified = result.get("client.portUnification", is_on)
    if number is None:
        if enabled_by in result.settings or not is_unified:
            return
        enabled_by = "client.portUnification"
    if tls.put_table(result, "client.tls", tls.CLIENTS, enabled_by, tls.client_auth(tls.CLIENTS, result)):
        result.put("client.tls.listen", [] if number is None else [bound_at(number, host or "")], enabled_by)
        if is_unified:
            result.put("client.tls.port_unification", True, "client.portUnification")


def put_admin(result: Translation) -> None:
    """Translate `admin.*`. The host defaults to loopback: znoded has more admin URLs, and some need no login."""
    if (result.text("admin.enableServer") or "").lower() == "false":
        result.put("admin.listen", "", "admin.enableServer")
        if not result.result("admin.listen"):
            return
    _put_admin_tls(result)
    if "admin.listen" in result.origins:
        return
    number, host = result.get("admin.serverPort", port), result.get("admin.serverAddress", _interface)
    result.put("admin.listen", bound_at(ADMIN_PORT if number is None else number, host or LOOPBACK), "admin.serverPort")
    # Port 8080 may be in use: in an ensemble, ZooKeeper starts even if its admin server fails, and 3.4 has none.
    if "admin.listen" not in result.overrides and (number is None or result.result("cluster.members")):
        result.put("admin.optional", True, "admin.serverPort")
    if host is None and result.matching(r"admin\.(enableServer|serverPort)") and "admin.listen" not in result.overrides:
        result.note("admin.serverAddress", f"is not set, so znoded listens on {LOOPBACK} only; ZooKeeper's is 0.0.0.0")


def _put_admin_tls(result: Translation) -> None:
    """Translate the admin server's HTTPS settings. As in ZooKeeper, it uses the quorum's key and trust stores."""
    is_forced, is_unified, needs = (result.get(f"admin.{name}", is_on) for name in ADMIN_TLS_KEYS)
    if not (is_forced or is_unified):
        if needs:
            result.refuse("admin.needClientAuth", "needs admin.forceHttps=true: plain HTTP has no client certificates")
        return
    enabled_by = "admin.forceHttps" if is_forced else "admin.portUnification"
    if tls.put_table(result, "admin.tls", tls.QUORUM, enabled_by, "need" if needs else "none") and not is_forced:
        result.put("admin.tls.port_unification", True, enabled_by)
        result.note(enabled_by, "as in ZooKeeper, plain HTTP is served too, without a client certificate")


def put_metrics(result: Translation) -> None:
    """Translate the settings of ZooKeeper's Prometheus provider to `[metrics]`."""
    if not result.matching(r"metricsProvider\.className"):
        return
    if not (result.text("metricsProvider.className") or "").endswith(".PrometheusMetricsProvider"):
        result.note("metricsProvider.className", "has no effect, metrics are at /metrics of the admin listener")
        return
    number, host = result.get("metricsProvider.httpPort", port), result.get("metricsProvider.httpHost", _interface)
    if "metricsProvider.httpsPort" in result.settings or result.matching(r"metricsProvider\.ssl\.keyStore\.location"):
        number = _put_metrics_tls(result, number)
    endpoint = bound_at(METRICS_PORT if number is None else number, host or "")
    result.put("metrics.listen", endpoint, "metricsProvider.httpPort")


def _put_metrics_tls(result: Translation, plain_port: int | None) -> int | None:
    """Translate the HTTPS settings for metrics. Return the HTTPS port if there is one, or else `plain_port`.

    Only ZooKeeper releases after 3.9 have these keys. Like them, znoded requires a client certificate by default.
    """
    needs, wants = (result.text(f"{tls.METRICS}.{name}.client.auth") or "true" for name in ("need", "want"))
    auth_mode = "need" if needs.lower() != "false" else "want" if wants.lower() != "false" else "none"
    if auth_mode == "want" and f"{tls.METRICS}.trustStore.location" not in result.settings:
        auth_mode = "none"
    tls.put_table(result, "metrics.tls", tls.METRICS, "HTTPS for metrics", auth_mode)
    secure_port = result.get("metricsProvider.httpsPort", port)
    if secure_port is not None and plain_port is not None:
        result.note("metricsProvider.httpPort", "is not opened: metrics are served at metricsProvider.httpsPort only")
    return plain_port if secure_port is None else secure_port
