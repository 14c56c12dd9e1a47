"""When the certificates that a member is configured with expire."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from cryptography.x509 import Certificate

from znoded.access.tls import settings_of
from znoded.config import Config
from znoded.input_files import read_pem_or_der
from znoded.metrics.metric import PARENT, Metric, gauge
from znoded.net.listen import certificate_files
from znoded.net.tls.key_stores import Password, is_binary_store, load_keys, load_trusted, pem_certificates


class _Validity(NamedTuple):
    end_s: int
    lifetime_s: int


class CertificateExpiry:
    """Reads a file again when it has changed, as the listeners do."""

    def __init__(self, config: Config) -> None:
        self._files = list(dict.fromkeys(_configured(config)))
        self._read: dict[tuple[str, bool], tuple[tuple[int, int, int], list[_Validity]]] = {}

    def metrics(self) -> Iterator[Metric]:
        """The end and the lifetime of the certificate that limits each file."""
        for use, path, chain in self._chains():
            yield from _metrics(min(chain), use=use, file=os.fsencode(path).decode(errors="replace"))

    def mntr_metrics(self) -> Iterator[Metric]:
        """The end and the lifetime of each certificate, without its file. Further ones of a use are `USE_2` and on."""
        counts: Counter[str] = Counter()
        for use, _, chain in self._chains():
            for validity in chain:
                counts[use] += 1
                key = use if counts[use] == 1 else f"{use}_{counts[use]}"
                yield from _metrics(validity, key=key)

    def _chains(self) -> Iterator[tuple[str, str, list[_Validity]]]:
        """Each use with its file and chain. A file that cannot be read keeps its last chain, which stays in use."""
        for use, path, password in self._files:
            is_ca = use.endswith("_ca")
            self._refresh(path, password, is_ca=is_ca)
            if (path, is_ca) in self._read:
                yield use, path, self._read[path, is_ca][1]

    def _refresh(self, path: str, password: Password, *, is_ca: bool) -> None:
        try:
            status = os.stat(path)
            version = (status.st_ino, status.st_mtime_ns, status.st_size)
            if (path, is_ca) in self._read and self._read[path, is_ca][0] == version:
                return
            self._read[path, is_ca] = (version, _longest_chain(path, password, is_ca=is_ca))
        except (OSError, ValueError):
            return


def _metrics(validity: _Validity, **labels: str) -> Iterator[Metric]:
    text = "When a certificate file expires"
    yield gauge("certificate_expiry_timestamp_seconds", validity.end_s, "seconds since 1970", text, PARENT, **labels)
    yield gauge("certificate_lifetime_seconds", validity.lifetime_s, "seconds", "From start to end", PARENT, **labels)


def _validity(certificate: Certificate) -> _Validity:
    end = certificate.not_valid_after_utc
    return _Validity(int(end.timestamp()), int((end - certificate.not_valid_before_utc).total_seconds()))


def _longest_chain(path: str, password: Password, *, is_ca: bool) -> list[_Validity]:
    """A chain fails with its first expired link. A file often holds the old CA or key beside its successor."""
    if not is_binary_store(path):
        certificates = list(pem_certificates(read_pem_or_der(path)))
        chains = [[each] for each in certificates] if is_ca else [certificates]
    elif is_ca:
        chains = [[each] for each in load_trusted(path, password.read())]
    else:
        chains = [key.chain for key in load_keys(path, password.read())]
    return max((list(map(_validity, chain)) for chain in chains), key=min)


def _configured(config: Config) -> Iterator[tuple[str, str, Password]]:
    """What each certificate file is used for, its path, and its password if it is a store."""
    for name, table in config.tls_tables.items():
        use, settings = "peer" if name == "cluster" else name, settings_of(table)
        yield use, settings.certificate, settings.password
        if settings.ca is not None:
            yield f"{use}_ca", settings.ca, settings.ca_password
    endpoints = [("client", endpoint) for endpoint in config.client.listen]
    for use, endpoint in (
        *endpoints,
        ("api", config.api.listen),
        ("admin", config.admin.listen),
        ("metrics", config.metrics.listen),
    ):
        if endpoint:
            yield from ((use, path, Password()) for path in certificate_files(endpoint))
