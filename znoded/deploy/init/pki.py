"""Issues, renews and revokes the certificates and keys in a `znoded certs` or `znoded init` directory."""

from __future__ import annotations

import ipaddress
import re
import secrets
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

import click
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA1
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    KeySerializationEncryption,
    PrivateFormat,
    load_pem_private_key,
    pkcs12,
)
from cryptography.x509.oid import ExtendedKeyUsageOID

from znoded.cli.output import warn
from znoded.common.addresses import is_ip_address
from znoded.common.atomic_file import atomic_file
from znoded.common.certificates import CA_CONSTRAINTS, END_CONSTRAINTS, Pair, certificate_pem, issue, key_pem, renewed
from znoded.common.input_files import read_pem_or_der, read_text
from znoded.common.platforms import IS_POSIX, lock_file
from znoded.deploy.init.list_file import lists_pem, with_revoked
from znoded.net.tls.revocation import LIST_FILE, RevocationList, read_lists

CA = "ca"
#: Signs Prometheus' certificate. Only the metrics ports trust it, so a monitoring host cannot read or change znodes.
METRICS_CA = "metrics-ca"
CA_DAYS, DEFAULT_DAYS = 3650, 365
HOW_TO_GET_KEYS = (
    "Git has no keys: copy them from a colleague's directory or from where you keep them, "
    'as "Work in a team" in docs/operate/changes.md shows'
)
#: A host name in every proxy's certificate. Members list it in `proxy.hosts`, so a new proxy needs no member restart.
ANY_PROXY = "proxy.znoded.invalid"
#: Java's default password, which is enough because a trust store holds no secret.
TRUST_STORE_PASSWORD = b"changeit"
#: A marker file. While it exists, .p12 files are written with 3DES and SHA-1, which old Java 8 releases need.
LEGACY_MARK = "pkcs12.legacy"
PUBLIC, PRIVATE = 0o644, 0o600
CLIENT_USES = (ExtendedKeyUsageOID.CLIENT_AUTH,)
#: A server uses the same certificate to accept connections and to connect to members.
SERVER_USES = (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH)
#: OpenSSL's strict mode, the default in Python 3.13, requires an explicit key usage.
CA_USAGE = x509.KeyUsage(False, False, False, False, False, True, True, False, False)
END_USAGE = x509.KeyUsage(True, False, False, False, False, False, False, False, False)

_BUNDLE = re.compile(r"(member|proxy)-[0-9]+|prometheus")
_LOOPBACK = ("localhost", "127.0.0.1")
_HOST_NAME = re.compile(r"(?=.{1,253}$)(?![0-9.]+$)[\w-]{1,63}(\.[\w-]{1,63})*", re.ASCII)
_CLIENT_NAME = re.compile(rf"(?!{CA}$|{METRICS_CA}$|member-[0-9]+$)\w[\w.-]{{0,63}}", re.ASCII)


def server_names(_context: object, _option: object, text: str | None) -> list[list[str]]:
    """Parse a HOST+HOST,HOST,... option into a list of host names for each server."""
    return [] if text is None else [names_of_server(server) for server in text.split(",")]


def names_of_server(server: str) -> list[str]:
    """Parse HOST+HOST into one server's normalized host names."""
    hosts = []
    for host in (each.strip().strip("[]").rstrip(".").lower() for each in server.split("+")):
        if not is_ip_address(host) and not _HOST_NAME.fullmatch(host):
            raise click.BadParameter(f"{host!r} is not a host name or IP address without a port")
        hosts.append(str(ipaddress.ip_address(host)) if is_ip_address(host) else host)
    if any(host in _LOOPBACK for host in hosts):  # local clients use both localhost and 127.0.0.1
        hosts.extend(_LOOPBACK)
    return list(dict.fromkeys(hosts))


def client_names(_context: object, _option: object, text: str | None) -> list[str] | None:
    """Parse a NAME,NAME,... option into client names. Return None if the option is absent."""
    names = [name.strip() for name in (text or "").split(",") if name.strip()]
    for name in names:
        if not _CLIENT_NAME.fullmatch(name):
            rule = f"up to 64 letters, digits, dots and dashes, and not {CA}, {METRICS_CA} or member-N"
            raise click.BadParameter(f"{name!r} must be {rule}")
    return None if text is None else names


def write_file(path: Path, content: bytes, mode: int = PUBLIC) -> None:
    """Write a file atomically, creating its directory if needed."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with atomic_file(path, mode) as file:
        file.write(content)


class Pki:
    """The CAs, certificates and keys in one directory.

    A *holder* is a server or client with the files NAME.crt and NAME.key. Methods raise ClickException or OSError.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def path(self, name: str, suffix: str = "crt") -> Path:
        """Return the path of NAME.SUFFIX in the CA's directory or, if `has_bundles`, in its subfolder NAME if any."""
        has_bundle = self.has_bundles and (self._directory / name).is_dir()
        return self._directory / (name if has_bundle else "") / f"{name}.{suffix}"

    @property
    def has_bundles(self) -> bool:
        """Whether `znoded init` created the directory, so that it has a folder (a bundle) for each machine."""
        return (self._directory / f"{METRICS_CA}.crt").exists()

    def has(self, name: str) -> bool:
        """Return whether a certificate with this name exists."""
        return self.path(name).exists()

    def has_key(self, name: str) -> bool:
        """Return whether the directory has the private key that matches the named certificate."""
        try:
            self._pair(name)
        except (click.ClickException, OSError):
            return False
        return True

    def check_can_sign(self, names: Iterable[str]) -> None:
        """Raise ClickException if a CA that must sign one of these certificates lacks its key. Call before writing."""
        for name in names:
            is_for_metrics = name == "prometheus" and self.has_bundles
            ca = self._issuer_of(name) if self.has(name) else METRICS_CA if is_for_metrics else CA
            if self.has(ca):
                self._pair(ca)

    @property
    def bundles(self) -> list[Path]:
        """The folders with the files to install on each member, on each proxy and for Prometheus."""
        folders = sorted(self._directory.glob("*/")) if self.has_bundles else []
        return [each for each in folders if _BUNDLE.fullmatch(each.name) and each.is_dir()]

    def needs_key(self, name: str) -> bool:
        """Return whether the server or client `name` needs a new key, as its certificate is missing or revoked."""
        if not self.has(name):
            return True
        cas, own = self._issuers(self._issuer_of(name)), self._certificate(name)
        return any(each.revokes(own) and any(map(each.is_signed_by, cas)) for each in _crls_in(self._crl_files))

    def revoke(self, names: Sequence[str]) -> None:
        """Revoke the keys of these servers or clients, in every copy of ca.crl. The key files are not deleted."""
        with self._locked():
            lists = _crls_in(self._crl_files)
            for ca in CA, METRICS_CA:
                revoked = [self._certificate(name) for name in names if self._issuer_of(name) == ca]
                if revoked or (ca == CA and not names):
                    lists = with_revoked(lists, self._pair(ca), revoked)
            lists.sort(
                key=lambda each: not each.is_signed_by(self._certificate(CA))
            )  # some programs read only the first
            for path in self._crl_files:
                write_file(path, lists_pem(lists))

    def sync_crls(self) -> None:
        """Rewrite each ca.crl that lacks a revoked key, as in a new bundle or after an interrupted `revoke`."""
        keys = _revoked_keys_in(self._crl_files)
        for path in self._crl_files:
            if _revoked_keys_in([path]) != keys:
                with self._locked():
                    write_file(path, lists_pem(_crls_in(self._crl_files)))

    @property
    def _crl_files(self) -> list[Path]:
        """The paths of all copies of ca.crl. All are read, since a copy may be lost or hold the operator's own CRL."""
        return [folder / LIST_FILE for folder in (self._directory, *self.bundles)]

    @contextmanager
    def _locked(self) -> Iterator[None]:
        """Hold a file lock, where supported, so that two commands cannot overwrite each other's revocations."""
        with self.path(CA).open() as file:
            with suppress(OSError):
                try:
                    if IS_POSIX:
                        lock_file(file.fileno())
                except BlockingIOError:
                    raise click.ClickException(f"another command is writing {LIST_FILE}; run this again") from None
            yield

    def holders(self) -> list[str]:
        """Return the names of all certificates that this directory's CAs have signed."""
        names = {each.name.removesuffix(".crt") for each in self._directory.glob("*")}
        found = []
        for name in sorted(filter(self.has, names - {CA, METRICS_CA})):
            with suppress(click.ClickException):
                self._issuer_of(name)
                found.append(name)
        return found

    def hosts_of(self, name: str) -> list[str]:
        """Return the hosts (subject alternative names) of a certificate. A client certificate has none."""
        values = (extension.value for extension in self._certificate(name).extensions)
        return [str(host.value) for each in values if isinstance(each, x509.SubjectAlternativeName) for host in each]

    def expiry(self, name: str) -> datetime:
        """Return when the named certificate expires."""
        return self._certificate(name).not_valid_after_utc

    def check(self, wanted: Mapping[str, Sequence[str]]) -> None:
        """Raise ClickException if an existing certificate is from another CA, expired, or not for `wanted[name]`."""
        for name in filter(self.has, wanted):
            path = self.path(name)
            self._issuer_of(name)
            if set(wanted[name]) != set(self.hosts_of(name)):
                raise click.ClickException(f"{path} is for other hosts; delete it and its key to get a new one")
            if self.expiry(name) < datetime.now(UTC) and not self.needs_key(name):
                raise click.ClickException(f"{path} has expired; renew it with `znoded certs --renew`")

    def check_client_names(self, wanted: Mapping[str, Sequence[str]]) -> None:
        """Raise ClickException if a client is named after a server's host, since it could then pose as that server."""
        everyone = {**{name: self.hosts_of(name) for name in self.holders()}, **wanted}
        servers = {host: name for name, hosts in everyone.items() for host in hosts} | {ANY_PROXY: "a proxy"}
        for name, hosts in everyone.items():
            server = servers.get(name.lower().rstrip("."))
            if server and not hosts and not (self.has(name) and self.has(server)):
                raise click.ClickException(f"a client with the name {name} could pass for {server}; use another name")

    def add_ca(self, name: str) -> None:
        """Create a CA's key and self-signed certificate."""
        self._write(name, _new_ca(name))

    def trust_new_ca(self) -> None:
        """Create new CAs and trust them beside the old (CA rotation, step 1). Any interrupted step can be rerun."""
        if self.path(CA, "previous").exists():
            raise click.ClickException("the last change of the CA is not complete; roll out, then use --new-ca finish")
        keys = [self.path(name, "key") for name in (CA, *(each.name for each in self.bundles))]
        if self.has_bundles and not any(map(Path.exists, keys)):
            if_lost = "If all are lost, copy each server's key from its /etc/znoded into its bundle before you roll out"
            warn(f"warning: {self._directory} has no key of a CA or server. {HOW_TO_GET_KEYS}. {if_lost}")
        for ca in filter(self.has, (METRICS_CA, CA)):
            if not self._has_next(ca):
                pair = _new_ca(ca)
                write_file(self.path(ca, "next"), key_pem(pair.key) + certificate_pem(pair.certificate), PRIVATE)
            self._trust(ca, [*self._trusted(ca), self._certificate(ca, "next")])

    def sign_with_new_ca(self, days: int) -> None:
        """Reissue all certificates from the new CAs (CA rotation, step 2), and delete the revoked ones.

        Every certificate also gets a new key, since the old keys may have leaked.
        """
        if not (self._has_next(CA) or self.path(CA, "previous").exists()):
            raise click.ClickException("there is no new CA; begin with --new-ca trust, and roll that out")
        if self.has_bundles and not set(self._trusted(CA)) <= set(self._trusted(f"prometheus/{CA}")):
            raise click.ClickException("the bundles do not trust the new CA yet; roll out first")
        for ca in METRICS_CA, CA:
            if self.path(ca, "next").exists():
                if not self.path(ca, "previous").exists():
                    write_file(self.path(ca, "previous"), certificate_pem(self._certificate(ca)))
                self._trust(ca, [self._certificate(ca, "next"), *self._trusted(ca)])
                self.path(ca, "next").replace(self.path(ca, "key"))
        for name in self._holders_of_previous_ca():
            if self.needs_key(name):
                for suffix in "key", "p12", "crt":
                    self.path(name, suffix).unlink(missing_ok=True)
            else:
                self.add(name, self.hosts_of(name), days)
        for name in self.holders():  # an interrupted run may have written a certificate but not its .p12
            self._update_pkcs12(name)
        if (lists := _crls_in(self._crl_files)) and not any(each.is_signed_by(self._certificate(CA)) for each in lists):
            self.revoke([])  # add an empty CRL: a port whose `crl` has no list from a trusted CA rejects everyone

    def drop_previous_ca(self) -> None:
        """Stop trusting the replaced CAs (CA rotation, step 3)."""
        if self.path(CA, "next").exists() or self._holders_of_previous_ca():
            raise click.ClickException("the old CA is still in use; use --new-ca sign first, and roll that out")
        for ca in METRICS_CA, CA:
            if self.path(ca, "previous").exists():
                self._trust(ca, [each for each in self._trusted(ca) if each != self._certificate(ca, "previous")])
                self.path(ca, "previous").unlink()

    def _has_next(self, ca: str) -> bool:
        """Return whether a CA rotation is in its first phase, where the new CA is trusted but not yet signing.

        The new CA's file, CA.next, is no proof: it stays in this git clone if a colleague continues the rotation.
        """
        return self.path(ca, "next").exists() and self._certificate(ca, "next") in self._trusted(ca)[1:]

    def _holders_of_previous_ca(self) -> list[str]:
        current = [self._certificate(ca).subject for ca in filter(self.has, (CA, METRICS_CA))]
        return [name for name in self.holders() if self._certificate(name).issuer not in current]

    def _trust(self, ca: str, certificates: list[x509.Certificate]) -> None:
        write_file(self.path(ca), b"".join(map(certificate_pem, dict.fromkeys(certificates))))
        if self.path(ca, "p12").exists():
            self._write_trust_store()

    def change_hosts(self, name: str, hosts: Sequence[str], days: int) -> None:
        """Reissue a server's certificate for new hosts.

        If its first host is dropped, it gets a new key, and its old certificate is kept as NAME-HOST.crt to be revoked.
        """
        old_host = self.hosts_of(name)[0]
        if old_host not in hosts:
            click.echo(f"warning: if {old_host} still runs, run there: systemctl disable --now znoded", err=True)
            write_file(self.path(f"{name}-{old_host.replace(':', '.')}"), self.path(name).read_bytes())
        self.add(name, hosts, days, key=self._key(name) if old_host in hosts else None)

    def add(
        self, name: str, hosts: Sequence[str], days: int, ca: str = CA, key: ec.EllipticCurvePrivateKey | None = None
    ) -> None:
        """Create or replace a key and certificate: a server's, or a client's if `hosts` is empty."""
        ca = self._issuer_of(name) if self.has(name) else ca
        uses = x509.ExtendedKeyUsage(SERVER_USES if hosts else CLIENT_USES)
        extensions: list[x509.ExtensionType] = [END_CONSTRAINTS, END_USAGE, uses]
        if hosts:
            extensions.append(x509.SubjectAlternativeName(map(_general_name, hosts)))
        until = self._valid_until(ca, days)
        self._write(name, issue(name, self._pair(ca), *extensions, until=until, with_key_ids=True, key=key))
        self._update_pkcs12(name)

    def renew(self, name: str, days: int) -> None:
        """Renew a certificate. Its key is unchanged and not needed, so a server never reloads a mismatched pair."""
        ca = self._issuer_of(name)
        certificate = renewed(self._certificate(name), self._pair(ca), self._valid_until(ca, days))
        write_file(self.path(name), certificate_pem(certificate))
        self._update_pkcs12(name)

    def add_pkcs12(self, name: str) -> None:
        """Write NAME.p12 and the trust store ca.p12, unless they are there."""
        if not self.path(name, "p12").exists():
            self._write_pkcs12(name)
        if not self.path(CA, "p12").exists():
            self._write_trust_store()

    def set_pkcs12_encoding(self, is_legacy: bool) -> None:
        """Rewrite all .p12 files in the legacy or modern encoding, and remember the choice. Keys and passwords stay."""
        if is_legacy:
            write_file(self._directory / LEGACY_MARK, b"To undo this: znoded certs . --no-legacy-pkcs12\n")
        else:
            (self._directory / LEGACY_MARK).unlink(missing_ok=True)
        if self.path(CA, "p12").exists():
            self._write_trust_store()
        for name in self.holders():
            self._update_pkcs12(name, "encoding")

    def _encryption(self, password: bytes) -> KeySerializationEncryption:
        if not (self._directory / LEGACY_MARK).exists():
            return BestAvailableEncryption(password)
        builder = PrivateFormat.PKCS12.encryption_builder().hmac_hash(SHA1())
        return builder.key_cert_algorithm(pkcs12.PBES.PBESv1SHA1And3KeyTripleDESCBC).build(password)

    def _write_trust_store(self) -> None:
        trusted = [
            pkcs12.PKCS12Certificate(each, f"znoded{n or ''}".encode()) for n, each in enumerate(self._trusted(CA))
        ]
        store = pkcs12.serialize_java_truststore(trusted, self._encryption(TRUST_STORE_PASSWORD))
        write_file(self.path(CA, "p12"), store)

    def _update_pkcs12(self, name: str, changed: str = "certificate") -> None:
        if not self.path(name, "p12").exists():
            return
        if self.path(name, "key").exists() and self.path(name, "password").exists():
            self._write_pkcs12(name)
        else:
            why = f"{name}.key or {name}.password is not here"
            click.echo(f"warning: {self.path(name, 'p12')} keeps the old {changed}: {why}", err=True)

    def _write_pkcs12(self, name: str) -> None:
        """Write NAME.p12, encrypted with the password in NAME.password. That file is created if it is missing."""
        password_file, (certificate, key) = self.path(name, "password"), self._pair(name)
        if not password_file.exists():
            write_file(password_file, secrets.token_hex(16).encode(), PRIVATE)
        password = read_text(str(password_file)).strip()
        if not (password and password.isascii() and password.isprintable()):
            raise click.ClickException(f"{password_file} must be one line of ASCII; delete it to get a new password")
        chain, encryption = [self._certificate(self._issuer_of(name))], self._encryption(password.encode())
        store = pkcs12.serialize_key_and_certificates(name.encode(), key, certificate, chain, encryption)
        write_file(self.path(name, "p12"), store, PRIVATE)

    def _valid_until(self, ca: str, days: int) -> datetime:
        if self.expiry(ca) < datetime.now(UTC):
            raise click.ClickException(f"{self.path(ca)} has expired; replace it with `znoded certs --new-ca`")
        return min(datetime.now(UTC) + timedelta(days=days), self.expiry(ca))

    def _write(self, name: str, pair: Pair) -> None:
        if self.path(name, "key").exists() and not self.has(name):
            raise click.ClickException(f"{self.path(name)} is missing: put it back, or delete its key to get a new one")
        write_file(self.path(name, "key"), key_pem(pair.key), PRIVATE)
        write_file(self.path(name), certificate_pem(pair.certificate))

    def _issuer_of(self, name: str) -> str:
        for ca in filter(self.has, (CA, METRICS_CA)):
            for issuer in self._issuers(ca):
                with suppress(ValueError, TypeError, InvalidSignature):
                    self._certificate(name).verify_directly_issued_by(issuer)
                    return ca
        raise click.ClickException(f"{self.path(name)} was not signed by a {CA}.crt there; use another directory")

    def _issuers(self, ca: str) -> list[x509.Certificate]:
        return [self._certificate(ca, suffix) for suffix in ("crt", "previous") if self.path(ca, suffix).exists()]

    def _pair(self, name: str) -> Pair:
        pair = Pair(self._certificate(name), self._key(name))
        if pair.key.public_key() != pair.certificate.public_key():
            raise click.ClickException(f"{self.path(name, 'key')} is not the key of {self.path(name)}")
        return pair

    def _certificate(self, name: str, suffix: str = "crt") -> x509.Certificate:
        return self._trusted(name, suffix)[0]

    def _trusted(self, name: str, suffix: str = "crt") -> list[x509.Certificate]:
        """Return all certificates in the file NAME.SUFFIX. In a CA's file, the signing certificate comes first."""
        with suppress(ValueError):
            return x509.load_pem_x509_certificates(read_pem_or_der(str(self.path(name, suffix))))
        raise _foreign_file_error(self.path(name, suffix))

    def _key(self, name: str) -> ec.EllipticCurvePrivateKey:
        if not self.path(name, "key").exists():
            raise click.ClickException(f"{self.path(name, 'key')} is missing. {HOW_TO_GET_KEYS}")
        with suppress(ValueError, TypeError, UnsupportedAlgorithm):
            key = load_pem_private_key(read_pem_or_der(str(self.path(name, "key"))), None)
            if isinstance(key, ec.EllipticCurvePrivateKey):
                return key
        raise _foreign_file_error(self.path(name, "key"))


def _new_ca(name: str) -> Pair:
    """Create a CA's key and certificate. The subject is unique, so that a browser can tell two clusters apart."""
    subject, until = f"znoded {name} {secrets.token_hex(4)}", datetime.now(UTC) + timedelta(days=CA_DAYS)
    return issue(subject, None, CA_CONSTRAINTS, CA_USAGE, until=until, with_key_ids=True)


def _crls_in(paths: Sequence[Path]) -> list[RevocationList]:
    try:
        lists = {each.signature: each for path in paths if path.exists() for each in read_lists(str(path))}
    except ValueError as error:
        raise click.ClickException(f"{error}; replace it with the copy of a bundle or server") from error
    return list(lists.values())


def _revoked_keys_in(paths: Sequence[Path]) -> set[bytes]:
    return {key for each in _crls_in(paths) for key in each.keys}


def _general_name(host: str) -> x509.GeneralName:
    return x509.IPAddress(ipaddress.ip_address(host)) if is_ip_address(host) else x509.DNSName(host)


def _foreign_file_error(path: Path) -> click.ClickException:
    return click.ClickException(f"{path} was not made by `znoded certs`; use another directory")
