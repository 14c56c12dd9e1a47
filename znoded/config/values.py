"""Readers: functions that validate and convert one configuration value, or record why it is invalid."""

from __future__ import annotations

import base64
import errno
import ipaddress
import json
import os
import re
import stat
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from twisted.internet.endpoints import serverFromString
from twisted.internet.interfaces import IStreamServerEndpointStringParser
from twisted.internet.protocol import Factory
from twisted.plugin import getPlugins

from znoded.common.addresses import HOST, MAX_PORT, endpoint_at, is_ip_address, is_port
from znoded.common.input_files import read_bytes, read_pem_or_der, read_text_or_binary
from znoded.common.login_schemes import VERIFIED, X509, forms_of
from znoded.common.units import DURATION_FORM, SIZE_FORM, duration_ms, size_bytes
from znoded.common.word_traits import WORDS

FOUR_LETTER_WORDS = tuple(sorted(WORDS))
EVERY_WORD = "*"
ENDPOINT = "HOST:PORT or a Twisted endpoint string, such as 127.0.0.1:2181, [::1]:2181 or tcp:2181"
HOST_FORM = "the host a name of letters, digits and hyphens between dots, or an IPv6 address in brackets"
#: The kinds of endpoints that have a port.
PORT_KINDS = ("tcp", "tcp6", "ssl")
ALL_INTERFACES = frozenset(("", "0.0.0.0", "::"))
SHA1_BYTES = 20
MIN_SECRET_BYTES = 16
MAX_SECRET_BYTES = 4096
_SECRET = f"a secret of {MIN_SECRET_BYTES} to {MAX_SECRET_BYTES} bytes"
_UNITS = {"ms": (duration_ms, DURATION_FORM), "bytes": (size_bytes, SIZE_FORM)}
#: The base of relative paths while a configuration is parsed; empty for the working directory.
BASE_DIRECTORY = ContextVar("BASE_DIRECTORY", default="")
#: The magic number of JKS, or the long DER sequence of PKCS12.
_STORE_HEAD = re.compile(rb"\xfe\xed\xfe\xed|\x30[\x80-\x84]")


@dataclass(frozen=True, slots=True)
class Problem:
    """A configuration error: the key, and a message with its value and what is expected."""

    key: str
    message: str
    #: Whether the key names a file that does not exist on this machine.
    is_missing_file: bool = False

    def __str__(self) -> str:
        return f"{self.key}: {self.message}"


#: Called with a raw TOML value, its dotted key and a list of problems. Returns the converted value, or appends a
#: problem and returns None.
Reader = Callable[[object, str, list[Problem]], Any]


def _reader(convert: Callable[[object], object], expected: str, *, secret: bool = False) -> Reader:
    """Wrap `convert` as a `Reader`. `secret` keeps the value out of error messages.

    `convert` raises ValueError for an invalid value. The error's text, if any, replaces `expected` in the message.
    """

    def read(value: object, key: str, problems: list[Problem]) -> Any:
        try:
            return convert(value)
        except ValueError as error:
            problem = wrong(key, "the given value" if secret else shown(value), str(error) or expected)
            problems.append(replace(problem, is_missing_file=isinstance(error.__cause__, FileNotFoundError)))
            return None

    return read


def wrong(key: str, value: str, expected: str) -> Problem:
    """Return a problem saying that the `value` of `key` is invalid and must be `expected`."""
    return Problem(key, f"{value} is invalid: it must be {expected}")


def shown(value: object) -> str:
    """Format a value for an error message, roughly as TOML and truncated to 80 characters."""
    try:
        text = json.dumps(value, default=str, ensure_ascii=False)
    except (ValueError, RecursionError):  # a number with thousands of digits, or deeply nested lists
        return "a value too long to show"
    return text if len(text) <= 80 else text[:76] + " ..."


class BindAddress(NamedTuple):
    """The port and interface that a listener binds. An empty interface means all interfaces."""

    port: int
    interface: str

    def collides(self, other: BindAddress) -> bool:
        """Return whether the two addresses cannot both be bound. Port 0 picks a free port, so it never collides."""
        if self.port != other.port or self.port == 0 or (":" in self.interface) != (":" in other.interface):
            return False
        return self.interface == other.interface or not ALL_INTERFACES.isdisjoint((self.interface, other.interface))


class _DryRunReactor:
    """A fake reactor that returns the address that an endpoint would bind, without listening."""

    def listenTCP(self, port: int, factory: object, backlog: int = 50, interface: str = "") -> BindAddress:
        return BindAddress(port, interface)

    def listenUNIX(self, address: str, factory: object, backlog: int, mode: int, wantPID: bool) -> tuple[str, int]:
        return address, mode

    def listenSSL(
        self, port: int, factory: object, contextFactory: object, backlog: int = 50, interface: str = ""
    ) -> BindAddress:
        return BindAddress(port, interface)


def bind_address(endpoint: str) -> BindAddress | None:
    """Return the port and interface of a valid endpoint string, or None if it is not a TCP or TLS endpoint."""
    if endpoint.partition(":")[0] not in PORT_KINDS:
        return None
    bind: BindAddress = _dry_run(endpoint)
    return bind


def socket_of(endpoint: str) -> tuple[str, int]:
    """Return the path and the mode of a valid `unix:` endpoint."""
    path, mode = _dry_run(endpoint)
    return path, mode


def _dry_run(endpoint: str) -> Any:
    found: list[object] = []
    serverFromString(_DryRunReactor(), endpoint).listen(Factory()).addCallback(found.append)
    return found[0]


def bind_addresses(listen: object) -> list[BindAddress]:
    """Return the bind addresses in an unvalidated `listen` value. Skip entries that are invalid or have no port."""
    endpoints = [endpoint(each, "listen", []) for each in (listen if isinstance(listen, list) else [listen])]
    return [bind for each in endpoints if each and (bind := bind_address(each))]


# ---- readers with parameters


def integer(low: int, high: int, unit: str, *, zero: str | None = None) -> Reader:
    """Return a reader for an integer in the given range. If `zero` is set, 0 is also valid, and `zero` describes it.

    If `unit` is `ms` or `bytes`, the value may also be a string with a unit, such as "2s".
    """
    expected = f"a whole number from {low} to {high}{unit and f', in {unit}'}" + (f", or 0: {zero}" if zero else "")

    def convert(value: object) -> int:
        if isinstance(value, str) and unit in _UNITS and re.search("[0-9]", value):
            parse, form = _UNITS[unit]
            if (value := parse(value)) is None:
                raise ValueError(f"{expected}; or, in quotes, {form}")
        if isinstance(value, int) and not isinstance(value, bool) and (low <= value <= high or (zero and value == 0)):
            return value
        raise ValueError

    return _reader(convert, expected)


def choice(*choices: str) -> Reader:
    """Return a reader that accepts one of the given strings."""
    return one_of(choices, " or ".join(f'"{each}"' for each in choices))


def log_level(value: object, key: str, problems: list[Problem]) -> Any:
    """Read the name of a log level, ignoring case. "warning" is read as "warn"."""
    name = value.lower() if isinstance(value, str) else value
    return choice("debug", "info", "warn", "error")("warn" if name == "warning" else name, key, problems)


def list_of(read_item: Reader, example: str) -> Reader:
    """Return a reader that converts a list to a tuple, and reports each invalid item separately."""

    def read(value: object, key: str, problems: list[Problem]) -> Any:
        if isinstance(value, list):
            return tuple(read_item(item, f"{key}[{index}]", problems) for index, item in enumerate(value))
        problems.append(wrong(key, shown(value), f"a list, such as {example}"))
        return None

    return read


def table_of(read_item: Reader, expected: str) -> Reader:
    """Return a parser for a table with arbitrary keys, whose values `read_item` parses. `expected` is for the error."""

    def read(value: object, key: str, problems: list[Problem]) -> Any:
        if isinstance(value, dict):
            return {name: read_item(item, f"{key}.{name}", problems) for name, item in value.items()}
        problems.append(Problem(key, f"it must be {expected}"))
        return None

    return read


def one_of(texts: tuple[str, ...], expected: str) -> Reader:
    """Return a parser that accepts one of `texts`. Its error says `expected` instead of listing all the choices."""
    return _reader(_matching("|".join(map(re.escape, texts))), expected)


def pem_file(label: str, *, or_store: bool = False) -> Reader:
    """Return a reader for the path of a PEM file with a `label` block. `or_store` also accepts PKCS12 and JKS."""
    kinds = "PEM, PKCS12 or JKS file" if or_store else "PEM file"

    def convert(value: object) -> str:
        path = _path(value)
        content = _content(path, kinds)
        if not re.search(rb"-----BEGIN [A-Z ]*" + label.encode() + rb"-----", content) and not (
            or_store and _STORE_HEAD.match(content)
        ):
            raise ValueError(f"a PEM file with a {label} block" + (", or a PKCS12 or JKS store" if or_store else ""))
        return path

    return _reader(convert, f"the path of a {kinds}")


def pem_content(path: str) -> bytes | None:
    """Return the content of a PEM file, or None if the file is unreadable or a PKCS12 or JKS store."""
    try:
        content = _content(path, "file")
    except ValueError:
        return None
    return None if _STORE_HEAD.match(content) else content


def _content(path: str, kind: str) -> bytes:
    try:
        return read_pem_or_der(path)
    except OSError as error:
        raise ValueError(f"a readable {kind} ({path}: {error.strerror})") from error


def read_secret(path: str) -> bytes:
    """Read a secret file, stripping whitespace. Raises ValueError if it is unreadable, or has a bad mode or size."""
    try:
        mode = os.stat(path).st_mode
        secret = read_text_or_binary(path, MAX_SECRET_BYTES).strip()
    except OSError as error:
        raise ValueError(f"a file with {_SECRET} ({path}: {error.strerror})") from error
    if mode & (stat.S_IWOTH if _is_container_secret(path) else stat.S_IRWXO):
        raise ValueError(
            f"a file that only its owner and group may use, but its mode is {stat.S_IMODE(mode):04o}: chmod 600 {path}"
        )
    if len(secret) < MIN_SECRET_BYTES:
        raise ValueError(f"a file with {_SECRET}")
    return secret


def _is_container_secret(path: str) -> bool:
    """Return whether the file is a secret mounted by Kubernetes (under `..data`) or Docker.

    Such a file is world-readable by default, but only one container sees it.
    """
    real = os.path.realpath(path)
    return "/.." in real or real.startswith("/run/secrets/")


# ---- readers


def _secret_file(value: object) -> str:
    path = _path(value)
    read_secret(path)
    return path


def _readable_file(value: object) -> str:
    path = _path(value)
    try:
        read_bytes(path, 0)
    except OSError as error:
        if error.errno != errno.EFBIG:  # the code that uses the file limits its size
            raise ValueError(f"a readable file ({path}: {error.strerror})") from error
    return path


def _secret(value: object) -> str:
    if MIN_SECRET_BYTES <= len(_text(value).encode()) <= MAX_SECRET_BYTES:
        return str(value)
    raise ValueError


def _text(value: object) -> str:
    if isinstance(value, str) and value:
        return value
    raise ValueError


def _path(value: object) -> str:
    text = _text(value)
    if "\0" in text:
        raise ValueError
    # Earlier releases did not expand `~`, so keep using a directory that they created under that literal name.
    expanded = text if os.path.lexists(text) else os.path.expanduser(text)
    return os.path.abspath(os.path.join(BASE_DIRECTORY.get(), expanded))


def _boolean(value: object) -> bool:
    if isinstance(value, bool):
        return value
    raise ValueError


def _as_endpoint(text: str) -> str:
    """Convert HOST:PORT, or :PORT for all interfaces, to an endpoint string. Return any other text unchanged."""
    match = re.fullmatch(rf"({HOST})?:([0-9]+)", text)
    host = match and match[1] or ""
    if not match or _is_endpoint_kind(host.lower()) or (host.startswith("[") and not is_ip_address(host)):
        return text
    return endpoint_at(match[2], host)


def _is_endpoint_kind(name: str) -> bool:
    if name in (*PORT_KINDS, "unix"):
        return True
    if name == "localhost" or not re.fullmatch(r"[\w-]+", name):  # the search for plugins is slow
        return False
    return any(parser.prefix.lower() == name for parser in getPlugins(IStreamServerEndpointStringParser))


def _endpoint(value: object) -> str:
    text = _as_endpoint(_text(value))
    kind, _, rest = text.partition(":")
    port = rest.partition(":")[0]
    try:
        if kind in PORT_KINDS and not is_port(port):
            raise ValueError(f"a port from 0 to {MAX_PORT}")
        serverFromString(None, text)  # parsing needs no reactor
    except Exception as error:
        why = re.sub(r"^_\w+\(\) (got an )?", "", str(error))  # drop the name of Twisted's internal parser
        raise ValueError(f"{ENDPOINT} ({why})") from error
    return text


def _tls_endpoint(value: object) -> str:
    if _as_endpoint(_text(value)).partition(":")[0] in ("tcp", "tcp6", "unix"):
        return _endpoint(value)
    raise ValueError


def _optional_endpoint(value: object) -> str | None:
    return None if value == "" else _endpoint(value)


def _super_digest(value: object) -> str:
    user, _, digest = _text(value).partition(":")
    try:
        sha1 = base64.b64decode(digest, validate=True)
    except ValueError:
        raise ValueError from None  # base64's message would not say what is expected
    if user and len(sha1) == SHA1_BYTES:
        return f"{user}:{digest}"
    raise ValueError


def _address(value: object) -> str:
    match = re.fullmatch(rf"{HOST}:([0-9]{{1,5}})", _text(value))
    if match and 1 <= int(match[1]) <= MAX_PORT:
        return match[0]
    raise ValueError


def _host_name(value: object) -> str:
    return _matching(r"[0-9a-z._-]{1,255}")(_text(value).lower())


def _network(value: object) -> str:
    text = _text(value).strip()
    try:
        return str(ipaddress.ip_network(text.replace("[", "").replace("]", ""), strict=False))
    except ValueError:
        raise ValueError from None


def _optional_address(value: object) -> str:
    return "" if value == "" else _address(value)


def _zone(value: object) -> str:
    return "" if value == "" else _matching(r"[A-Za-z0-9._-]{1,63}")(value)


def _backup_destination(value: object) -> str:
    if "://" not in _text(value):
        return _path(value)
    return _matching(r"s3://[\w.-]+(/.*)?")(value)


def _matching(pattern: str) -> Callable[[object], str]:
    def convert(value: object) -> str:
        if not re.fullmatch(pattern, _text(value)):
            raise ValueError
        return str(value)

    return convert


def _subject(value: object) -> str:
    from znoded.common.printed_names import parse_name  # it loads cryptography, which most commands do not need

    parse_name(text := _text(value))
    return text


def _superuser(value: object) -> str:
    scheme, _, name = _matching(f"({'|'.join(VERIFIED)}):.+")(value).partition(":")
    return f"{scheme}:{_subject(name) if scheme == X509.text else name}"


boolean = _reader(_boolean, "true or false")
directory = _reader(_path, "the path of a directory")
file_path = _reader(_path, "the path of a file")
endpoint = _reader(_endpoint, ENDPOINT)
tls_endpoint = _reader(_tls_endpoint, "HOST:PORT, or a tcp, tcp6 or unix endpoint string, such as tcp:2281")
optional_endpoint = _reader(_optional_endpoint, f'{ENDPOINT}, or "" for none')
text = _reader(_text, "a non-empty string")
password = _reader(_text, "a non-empty string", secret=True)
super_digest = _reader(_super_digest, 'user:base64(SHA-1("user:password")), as ZooKeeper\'s superDigest', secret=True)
word = one_of((EVERY_WORD, *FOUR_LETTER_WORDS), f'"*" for all, or one of {", ".join(FOUR_LETTER_WORDS)}')
secret = _reader(_secret, f"a text of {MIN_SECRET_BYTES} to {MAX_SECRET_BYTES} bytes", secret=True)
store_file = pem_file("CERTIFICATE", or_store=True)
readable_file = _reader(_readable_file, "the path of a file")
subject = _reader(_subject, "the subject of a certificate")
superuser = _reader(_superuser, forms_of(VERIFIED.values()))
secret_file = _reader(_secret_file, "the path of a file with a secret")
backup_destination = _reader(_backup_destination, "the path of a directory, or s3://BUCKET/PREFIX")
http_url = _reader(_matching(r"https?://[^\s/]+/?"), "a URL such as https://s3.example.org:9000")
age_recipient = _reader(_matching(r"age1[0-9a-z]{58}"), "an age public key, which begins with age1", secret=True)
host_name = _reader(_host_name, "a host name, without a port")
zone = _reader(_zone, "a string of up to 63 ASCII letters, digits, dots, hyphens and underscores")
network = _reader(_network, "an IP address or a network, such as 192.0.2.7, 10.0.0.0/24 or fd00::/64")
address = _reader(_address, f"HOST:PORT, {HOST_FORM}")
optional_address = _reader(_optional_address, f'HOST:PORT, {HOST_FORM}, or "" for none')
