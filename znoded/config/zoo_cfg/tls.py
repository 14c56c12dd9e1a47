"""Translates ZooKeeper's TLS settings. Clients, members and metrics use the same keys with different prefixes."""

from __future__ import annotations

import os
from collections.abc import Collection

from znoded.config.tls_tables import PROTOCOLS, SUITES
from znoded.config.zoo_cfg.translation import Translation, is_on, names

CLIENTS, QUORUM, METRICS = "ssl", "ssl.quorum", "metricsProvider.ssl"
#: ZooKeeper's name for a store -> the key of its password in a TLS table.
_PASSWORDS = {"keyStore": "password", "trustStore": "ca_password"}


def client_auth(prefix: str, result: Translation) -> str:
    """Return the `clientAuth` setting under `prefix`: "need" (the default), "want" or "none"."""

    def convert(text: str) -> str:
        if text.lower() in ("need", "want", "none", ""):
            return text.lower()
        raise ValueError("need, want or none")

    return result.get(f"{prefix}.clientAuth", convert) or "need"


def put_table(result: Translation, table: str, prefix: str, enabled_by: str, auth_mode: str) -> bool:
    """Translate the TLS settings under `prefix` to `table`. If a store is missing, set nothing and return False.

    `enabled_by` names the setting that turned TLS on, for messages. `auth_mode` is "need", "want" or "none".
    """
    is_cluster = table == "cluster.tls"
    stores = {"keyStore": "certificate"}
    if is_cluster or auth_mode != "none":
        stores["trustStore"] = "ca" if is_cluster else "client_ca"
    paths = {store: _location(f"{prefix}.{store}", enabled_by, result) for store in stores}
    if not all(paths.values()):
        return False
    for store, name in stores.items():
        result.put(f"{table}.{name}", paths[store], f"{prefix}.{store}.location")
        for theirs, ours in ("password", ""), ("passwordPath", "_file"):
            if value := result.text(f"{prefix}.{store}.{theirs}"):
                result.put(f"{table}.{_PASSWORDS[store]}{ours}", value, f"{prefix}.{store}.{theirs}")
    if "trustStore" in stores:
        if auth_mode != "need":
            result.put(f"{table}.client_auth", auth_mode, f"{prefix}.clientAuth")
        if result.get(f"{prefix}.crl", is_on):
            result.put(f"{table}.crl_distribution_points", True, f"{prefix}.crl")
    _put_list(result, f"{table}.protocols", f"{prefix}.enabledProtocols", PROTOCOLS)
    _put_list(result, f"{table}.cipher_suites", f"{prefix}.ciphersuites", SUITES)
    return True


def _location(store: str, enabled_by: str, result: Translation) -> str | None:
    """Return the absolute path in the setting `{store}.location`, or report that `enabled_by` needs a usable one.

    That is a key or trust store. Its format is detected later from the content, as Java does for JKS and PKCS12.
    """
    path, kind = result.text(f"{store}.location"), result.text(f"{store}.type")
    if not path:
        result.refuse(f"{store}.location", f"is missing: {enabled_by} needs the path of a PEM, PKCS12 or JKS file here")
    elif (kind or os.path.splitext(path)[1][1:]).upper() == "BCFKS":
        result.refuse(f"{store}.location", f"{path} is a BCFKS store; convert it to PKCS12 with keytool")
    else:
        return os.path.abspath(path)
    return None


def _put_list(result: Translation, dotted: str, key: str, known: Collection[str]) -> None:
    """Copy the `known` protocols or ciphers from zoo.cfg's `key` to znoded's `dotted`. Dropping the rest is safe."""
    if not (listed := result.get(key, names)):
        return
    unknown = ", ".join(name for name in listed if name not in known)
    if not (usable := [name for name in listed if name in known]):
        result.refuse(key, f"znoded has none of these: {unknown}; it has {', '.join(list(known)[:4])}")
        return
    result.put(dotted, usable, key)
    if unknown:
        result.note(key, f"znoded does not offer {unknown}")
