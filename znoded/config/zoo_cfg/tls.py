"""ZooKeeper's TLS settings. Clients, members and metrics have the same keys, each behind a prefix of their own."""

from __future__ import annotations

import os
from collections.abc import Collection

from znoded.config.tls_tables import PROTOCOLS, SUITES
from znoded.config.zoo_cfg.translation import Translation, is_on, names

CLIENTS, QUORUM, METRICS = "ssl", "ssl.quorum", "metricsProvider.ssl"
#: Store -> its keys in a TLS table. That of the trust store's location depends on the table.
_PASSWORDS = {"keyStore": "password", "trustStore": "ca_password"}


def client_auth(prefix: str, result: Translation) -> str:
    """`clientAuth`: need, want or none."""

    def convert(text: str) -> str:
        if text.lower() in ("need", "want", "none", ""):
            return text.lower()
        raise ValueError("need, want or none")

    return result.get(f"{prefix}.clientAuth", convert) or "need"


def put_table(result: Translation, table: str, prefix: str, asked_by: str, asks_for: str) -> bool:
    """Fill a TLS table for the setting `asked_by`; False, with nothing put, if a store is missing."""
    is_cell = table == "cluster.tls"
    stores = {"keyStore": "certificate"}
    if is_cell or asks_for != "none":
        stores["trustStore"] = "ca" if is_cell else "client_ca"
    paths = {store: _location(f"{prefix}.{store}", asked_by, result) for store in stores}
    if not all(paths.values()):
        return False
    for store, name in stores.items():
        result.put(f"{table}.{name}", paths[store], f"{prefix}.{store}.location")
        for theirs, ours in ("password", ""), ("passwordPath", "_file"):
            if value := result.text(f"{prefix}.{store}.{theirs}"):
                result.put(f"{table}.{_PASSWORDS[store]}{ours}", value, f"{prefix}.{store}.{theirs}")
    if "trustStore" in stores:
        if asks_for != "need":
            result.put(f"{table}.client_auth", asks_for, f"{prefix}.clientAuth")
        if result.get(f"{prefix}.crl", is_on):
            result.put(f"{table}.crl_distribution_points", True, f"{prefix}.crl")
    _put_list(result, f"{table}.protocols", f"{prefix}.enabledProtocols", PROTOCOLS)
    _put_list(result, f"{table}.cipher_suites", f"{prefix}.ciphersuites", SUITES)
    return True


def _location(store: str, asked_by: str, result: Translation) -> str | None:
    """The content tells the format, as it does in Java for JKS and PKCS12."""
    path, kind = result.text(f"{store}.location"), result.text(f"{store}.type")
    if not path:
        result.refuse(f"{store}.location", f"is missing: {asked_by} needs the path of a PEM, PKCS12 or JKS file here")
    elif (kind or os.path.splitext(path)[1][1:]).upper() == "BCFKS":
        result.refuse(f"{store}.location", f"{path} is a BCFKS store; convert it to PKCS12 with keytool")
    else:
        return os.path.abspath(path)
    return None


def _put_list(result: Translation, dotted: str, key: str, known: Collection[str]) -> None:
    """What znoded does not have is left out, which only narrows the list."""
    if not (listed := result.get(key, names)):
        return
    unknown = ", ".join(name for name in listed if name not in known)
    if not (usable := [name for name in listed if name in known]):
        result.refuse(key, f"znoded has none of these: {unknown}; it has {', '.join(list(known)[:4])}")
        return
    result.put(dotted, usable, key)
    if unknown:
        result.note(key, f"znoded does not offer {unknown}")
