"""Turns logins such as `digest:USER:PASSWORD` into the arguments of a Kazoo client."""

from __future__ import annotations

from collections.abc import Iterable
from importlib.util import find_spec
from typing import Any

KERBEROS_SERVICE = "zookeeper"


def kazoo_logins(auths: Iterable[str], kerberos_service: str, option: str, service_option: str) -> dict[str, Any]:
    """Return the logins as keyword arguments of `KazooClient`. Raises ValueError, which names the options."""
    options: dict[str, Any] = {"auth_data": []}
    for auth in auths:
        scheme, _, secret = auth.rstrip("\r\n").partition(":")
        user, colon, password = secret.partition(":")
        if scheme in ("kerberos", "sasl") and "sasl_options" in options:
            raise ValueError("a connection has only one SASL or Kerberos login")
        if scheme == "kerberos":
            if secret:
                raise ValueError(f"{option} kerberos takes no value; {service_option} names the service")
            options["sasl_options"] = {"mechanism": "GSSAPI", "service": kerberos_service}
        elif not secret or not secret.isprintable() or (scheme in ("digest", "sasl") and not colon):
            raise ValueError(f"{option}: expected digest:USER:PASSWORD, sasl:USER:PASSWORD or kerberos")
        elif scheme != "sasl":
            options["auth_data"].append((scheme, secret))
        elif find_spec("puresasl") is None:
            raise ValueError("SASL needs a library: pip install 'znoded[sasl]', or 'znoded-client[sasl]'")
        else:
            sasl = {"mechanism": "DIGEST-MD5", "service": "zookeeper", "principal": "zk-sasl-md5"}
            options["sasl_options"] = {**sasl, "username": user, "password": password}
    return options


def check_kerberos(options: dict[str, Any]) -> bool:
    """Return whether a result of `kazoo_logins` has a Kerberos login. Raises ValueError without its libraries."""
    is_kerberos: bool = options.get("sasl_options", {}).get("mechanism") == "GSSAPI"
    if is_kerberos and not all(map(find_spec, ("puresasl", "kerberos"))):
        raise ValueError("a Kerberos login needs libraries: pip install 'znoded[kerberos]', or pure-sasl pykerberos")
    return is_kerberos
