"""The TLS settings of the listeners, which all extend `TlsTable`. Certificate files are reloaded when they change."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from znoded.config import values
from znoded.config.fields import key
from znoded.config.values import Problem, shown, wrong

PROTOCOLS = ("TLSv1.2", "TLSv1.3")
#: Cipher suites go by their IANA names, as in Java.
TLS_1_3_SUITES = ("TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256")
_AES = ("128_GCM_SHA256", "256_GCM_SHA384", "128_CBC_SHA256", "128_CBC_SHA", "256_CBC_SHA")
TLS_1_2_SUITES = (
    *(f"TLS_ECDHE_{kind}_WITH_CHACHA20_POLY1305_SHA256" for kind in ("ECDSA", "RSA")),
    *(f"TLS_ECDHE_{kind}_WITH_AES_{aes}" for kind in ("ECDSA", "RSA") for aes in (*_AES, "256_CBC_SHA384")),
    *(f"TLS_RSA_WITH_AES_{aes}" for aes in (*_AES, "256_CBC_SHA256")),
)
SUITES = TLS_1_3_SUITES + TLS_1_2_SUITES

_suite = values.one_of(SUITES, "an AES or ChaCha20 suite by its Java name, such as TLS_AES_256_GCM_SHA384")


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsTable:
    """The settings common to all TLS listeners. A certificate or CA file is PEM, PKCS12 or JKS."""

    certificate: str = key(values.store_file)
    #: The path of the private key. None if the key is in the `certificate` file.
    private_key: str | None = key(values.pem_file("PRIVATE KEY"), None)
    #: The password of the private key or its store. `password_file` takes precedence.
    password: str | None = key(values.password, None, repr=False)
    password_file: str | None = key(values.readable_file, None)
    ca_password: str | None = key(values.password, None, repr=False)
    ca_password_file: str | None = key(values.readable_file, None)
    #: Whether the connecting side must present a certificate. None means "need" if a CA is configured.
    client_auth: str | None = key(values.choice("need", "want", "none"), None)
    crl: str | None = key(values.readable_file, None)
    #: Whether to fetch revocation lists from the distribution points named in certificates.
    crl_distribution_points: bool = key(values.boolean, False)
    protocols: tuple[str, ...] = key(values.list_of(values.choice(*PROTOCOLS), '["TLSv1.3"]'), PROTOCOLS)
    #: The enabled cipher suites. None selects those with forward secrecy and authenticated encryption.
    cipher_suites: tuple[str, ...] | None = key(values.list_of(_suite, '["TLS_AES_256_GCM_SHA384"]'), None)
    #: Whether the same port accepts both TLS and plain connections.
    port_unification: bool = key(values.boolean, False)

    @property
    def trusted(self) -> str | None:
        """The path of the CA file against which the other end's certificate is verified, if any."""
        raise NotImplementedError

    @property
    def auth_mode(self) -> str:
        """The effective `client_auth`, with its default applied: "need", "want" or "none"."""
        return self.client_auth or ("need" if self.trusted else "none")

    @property
    def usable_protocols(self) -> tuple[str, ...]:
        """The enabled TLS versions. As in Java, a version is off if none of its cipher suites is listed."""
        listed = set(SUITES if self.cipher_suites is None else self.cipher_suites)
        suites = dict(zip(PROTOCOLS, (TLS_1_2_SUITES, TLS_1_3_SUITES), strict=True))
        return tuple(name for name in PROTOCOLS if name in self.protocols and listed.intersection(suites[name]))

    def problems(self, at: str) -> Iterator[Problem]:
        """Yield the conflicts between the keys of this TLS table. `at` is the table's dotted name."""
        pem = values.pem_content(self.private_key or self.certificate)
        name = "private_key" if self.private_key else "certificate"
        if pem is not None and b"PRIVATE KEY-----" not in pem:
            yield Problem(f"{at}.{name}", f"{self.certificate} holds no PRIVATE KEY, and no other file is named for it")
        elif pem is not None and b"ENCRYPTED" in pem and not (self.password or self.password_file):
            yield Problem(f"{at}.{name}", "the private key is encrypted, and the configuration has no password for it")
        if self.auth_mode != "none" and not self.trusted:
            yield Problem(f"{at}.client_auth", "needs client_ca, the CAs that sign the certificates of clients")
        if (self.crl or self.crl_distribution_points) and not self.trusted:
            yield Problem(f"{at}.crl", "needs client_ca: without it no client is asked for a certificate")
        if not self.protocols:
            yield wrong(f"{at}.protocols", "[]", f"one or both of {' and '.join(PROTOCOLS)}")
        elif not self.usable_protocols:
            expected = f"a list with a suite for {' or '.join(self.protocols)}"
            yield wrong(f"{at}.cipher_suites", shown(self.cipher_suites), expected)


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerTlsConfig(TlsTable):
    """TLS settings of a client-facing listener: the ZooKeeper protocol, admin, metrics or the HTTP API."""

    #: The CAs that sign the certificates of clients. A certificate's subject is the client's x509 identity.
    client_ca: str | None = key(values.store_file, None)

    @property
    def trusted(self) -> str | None:
        return self.client_ca


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsConfig(ServerTlsConfig):
    """TLS settings for ZooKeeper clients. With `port_unification`, the plain listeners accept TLS too."""

    listen: tuple[str, ...] = key(values.list_of(values.tls_endpoint, '["tcp:2281"]'))


@dataclass(frozen=True, slots=True, kw_only=True)
class CellTlsConfig(TlsTable):
    """TLS settings for connections between members, whose certificates must be signed by `ca`."""

    ca: str = key(values.store_file)
    #: Whether to connect to peers without TLS. With `port_unification`, the first step of a rolling switch to TLS.
    dial_plain: bool = key(values.boolean, False)
    #: Whether a member's certificate must name its peer host. None: yes, unless znoded 0.1 created the cluster.
    verify_hosts: bool | None = key(values.boolean, None)
    #: If False, host names are verified only on outgoing connections.
    verify_incoming_hosts: bool = key(values.boolean, True)

    @property
    def trusted(self) -> str:
        return self.ca

    @property
    def authenticates(self) -> bool:
        """Whether every incoming connection must present a certificate."""
        return self.auth_mode == "need" and not self.port_unification

    def problems(self, at: str) -> Iterator[Problem]:
        yield from TlsTable.problems(self, at)
        if self.dial_plain and not self.port_unification:
            yield Problem(f"{at}.dial_plain", "needs port_unification = true, or the members would refuse each other")
