"""Metrics on the expiry of certificates and revocation lists (CRLs), and on the number of revoked certificates."""

from __future__ import annotations

import os
import re
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import product
from operator import attrgetter
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.hashes import SHA256

from znoded.access.tls import settings_of
from znoded.common.input_files import read_pem_or_der
from znoded.common.key_files import Password, is_binary_store
from znoded.common.key_stores import has_signed, load_keys, load_trusted, pem_certificates
from znoded.common.metrics.metric import PARENT, Metric, gauge
from znoded.config import Config
from znoded.net.blocking import BlockingCall
from znoded.net.listen import endpoint_tls
from znoded.net.tls.deadlines import NOTICE_S, Deadline, deadline, is_znoded_ca
from znoded.net.tls.distinguished_name import quoted_subject
from znoded.net.tls.revocation import cas_without_list
from znoded.net.tls.shared_lists import Revocations
from znoded.status.clients import Clients

#: The most CAs that get a metric. A system's trust store has hundreds.
MAX_REPORTED_CAS = 16
MAX_DEADLINES = 16


class _Content(NamedTuple):
    version: tuple[int, int, int]
    expiry_s: int
    certificates: list[x509.Certificate]


class _File:
    """A file of certificates, which is read again if it has changed. `content` is its last usable content."""

    def __init__(self, path: str, password: Password, *, is_ca: bool) -> None:
        self._path, self._password, self._is_ca = path, password, is_ca
        self.content: _Content | None = None
        self.reading = BlockingCall(path, self._read)
        self.reading.start()

    def _read(self) -> None:
        with suppress(OSError, ValueError):
            status = os.stat(self._path)
            version = (status.st_ino, status.st_mtime_ns, status.st_size)
            if not self.content or self.content.version != version:
                chains = _chains(self._path, self._password, is_ca=self._is_ca)
                # A chain fails with its first expired link. A file often holds the old CA or key beside its successor.
                expiry = max(min(each.not_valid_after_utc for each in chain) for chain in chains)
                self.content = _Content(version, int(expiry.timestamp()), [each for chain in chains for each in chain])


class CertificateExpiry:
    """Reports when the configured certificates expire. Like the listeners, it rereads a file that has changed."""

    def __init__(self, config: Config) -> None:
        found = list(_certificate_files(config))
        self._uses = list(dict.fromkeys((use, path) for use, path, _ in found))
        passwords = {(path, use.endswith("_ca")): password for use, path, password in found}
        self._files = {(path, is_ca): _File(path, each, is_ca=is_ca) for (path, is_ca), each in passwords.items()}
        self._list_files = {table.crl for table in config.all_tls_tables}
        self._ca_and_list_files = {
            (table.trusted, table.crl)
            for table in config.all_tls_tables
            if table.trusted and table.crl and table.auth_mode != "none" and not table.crl_distribution_points
        }

    def metrics(self) -> Iterator[Metric]:
        """Yield each certificate file's expiry time. If a file has become unreadable, report the one still in use."""
        self._refresh()
        for use, path in self._uses:
            if content := self._files[path, use.endswith("_ca")].content:
                yield gauge(
                    "certificate_expiry_timestamp_seconds",
                    content.expiry_s,
                    "seconds since 1970",
                    "When a certificate file expires",
                    PARENT,
                    use=use,
                    file=os.fsencode(path).decode(errors="replace"),
                )

    def mntr_metrics(self) -> Iterator[Metric]:
        """Yield the earliest expiry time for each use of certificates (client, peer, ...), without file names."""
        by_use = {each.labels["use"]: each for each in sorted(self.metrics(), key=attrgetter("value"), reverse=True)}
        return (replace(each, labels={"key": use}) for use, each in sorted(by_use.items()))

    def revocation_metrics(self, revocations: Revocations) -> Iterator[Metric]:
        """Yield metrics on revocation lists. Revoked certificates are counted per CA, to compare between servers."""
        self._refresh()
        unstored, lists, counts, unstored_count = revocations.unstored(), revocations.stored(), Counter[str](), 0
        for ca in dict.fromkeys(ca for trusted in self._trusted.values() for ca in trusted):
            with suppress(ValueError):  # a malformed name
                serials = set[int]().union(*(each.serials for each in lists if each.is_signed_by(ca)))
                counts[ca.fingerprint(SHA256())[:4].hex()] = len(serials)
                unstored_count += sum(each.is_signed_by(ca) for each in unstored)
        if counts:
            yield gauge("unstored_revocation_lists", unstored_count, "lists", "In force, but in no file", PARENT)
        for name, count in counts.most_common(MAX_REPORTED_CAS):
            yield gauge("certificate_revocations", count, "certificates", "Entries in a CA's lists", PARENT, key=name)
        for name in sorted(set(self._cas_without_list(revocations)))[:MAX_REPORTED_CAS]:
            key = re.sub(rb"[^A-Za-z0-9]", lambda byte: b"_%02x" % ord(byte[0]), name.encode()).decode()  # for `mntr`
            yield gauge("certificate_list_missing", 1, "lists", "A trusted CA has no list in `crl`", PARENT, key=key)

    def _cas_without_list(self, revocations: Revocations) -> Iterator[str]:
        in_force, stored = revocations.by_file(), revocations.stored()
        for ca_file, list_file in self._ca_and_list_files:
            lists = [each for each in in_force.get(list_file, ()) if each in stored]
            yield from cas_without_list(self._trusted.get(ca_file, ()), lists)

    def deadlines(self, revocations: Revocations) -> list[Deadline]:
        """Return the most urgent expiry dates of the client certificates, CAs and CRLs that this process uses."""
        for file in self._files.values():
            file.reading.start()  # without waiting: a worker calls this for each heartbeat
        shown = revocations.clients.in_use(now_s := time.time())
        trusted = {ca for cas in self._trusted.values() for ca in cas}
        own = self._certificates(is_ca=False).values()
        used = {ca for cas in {cas for _, cas in shown} if cas & trusted for ca in cas}.union(*own)
        found = {end for end, _ in shown}.union(
            self._ca_deadlines(used), self._crl_deadlines(revocations, trusted | used)
        )
        return sorted(each for each in found if each.end_s - now_s < NOTICE_S)[:MAX_DEADLINES]

    def _ca_deadlines(self, used: set[x509.Certificate]) -> Iterator[Deadline]:
        """Yield the expiry date of each trusted CA certificate that is in use, expires soon and has not been renewed.

        The CA that expires last in each CA file is left out, since `metrics` already reports its date for that file.
        """
        for path, cas in self._trusted.items():
            for ca in (each for each in cas if each.not_valid_after_utc.timestamp() - time.time() < NOTICE_S):
                with suppress(ValueError, UnsupportedAlgorithm):
                    later = [each for each in cas if each.not_valid_after_utc > ca.not_valid_after_utc]
                    is_used = is_znoded_ca(ca.subject) or ca in used or any(has_signed(ca, each) for each in used)
                    if is_used and later and all(each.public_key() != ca.public_key() for each in later):
                        what = f"the CA {quoted_subject(ca)} in {path!r}"
                        yield deadline(what, ca.issuer, ca.not_valid_before_utc, ca.not_valid_after_utc)

    def _crl_deadlines(self, revocations: Revocations, cas: set[x509.Certificate]) -> Iterator[Deadline]:
        """Yield the expiry date of the newest revocation list of each of `cas`, per set of certificates covered.

        A list file counts only if a `crl` setting names it, since the expiry of any other file rejects no client.
        """
        files = {f"in {path!r}": lists for path, lists in revocations.by_file().items() if path in self._list_files}
        for (place, lists), ca in product((files | {"at its URL": revocations.downloaded()}).items(), cas):
            with suppress(ValueError):  # a malformed name
                issued = sorted(
                    (each for each in lists if each.is_signed_by(ca)), key=attrgetter("parsed.last_update_utc")
                )
                for newest in {repr(each.scope): each.parsed for each in issued if not each.is_delta}.values():
                    if until := newest.next_update_utc:
                        what = f"the revocation list of {quoted_subject(ca)} {place}"
                        yield deadline(what, ca.subject, newest.last_update_utc, until)

    def _refresh(self) -> None:
        for file in self._files.values():
            with suppress(TimeoutError):
                file.reading.latest()

    @property
    def _trusted(self) -> dict[str, list[x509.Certificate]]:
        return self._certificates(is_ca=True)

    def _certificates(self, *, is_ca: bool) -> dict[str, list[x509.Certificate]]:
        contents = {path: file.content for (path, has_cas), file in self._files.items() if has_cas == is_ca}
        return {path: content.certificates for path, content in contents.items() if content}


def deadline_metrics(clients: Clients) -> Iterator[Metric]:
    """Yield the expiry times of the certificates and CRLs that expire soonest in this process or its workers.

    Also yield how many of them are already due for renewal. `mntr` shows only that: its keys cannot hold a subject.
    """
    found = sorted(set(clients.deadlines()).union(*(each.deadlines for each in clients.reports.values())))
    first, now_s = {each.what: each for each in reversed(found[:MAX_DEADLINES])}.values(), time.time()
    for warn_s, end_s, what in first:
        text, labels = "When a certificate or list in use expires", {"what": what, "due": str(int(warn_s <= now_s))}
        yield gauge("certificate_deadline_timestamp_seconds", end_s, "seconds since 1970", text, PARENT, **labels)
    if count := sum(each.warn_s <= now_s for each in first):
        yield gauge("certificate_deadlines_due", count, "deadlines", "Certificates and lists to renew", PARENT)


def _chains(path: str, password: Password, *, is_ca: bool) -> list[list[x509.Certificate]]:
    if not is_binary_store(path):
        certificates = list(pem_certificates(read_pem_or_der(path)))
        return [[each] for each in certificates] if is_ca else [certificates]
    if is_ca:
        return [[each] for each in load_trusted(path, password.read())]
    return [key.chain for key in load_keys(path, password.read())]


def _certificate_files(config: Config) -> Iterator[tuple[str, str, Password]]:
    """Yield (use, path, key store password) for each certificate file in the configuration."""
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
        if endpoint and (tls := endpoint_tls(endpoint)):
            yield from ((use, path, tls.password) for path in (tls.certificate, tls.chain) if path)
