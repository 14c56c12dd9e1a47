"""How subcommands talk to a client port: the options `--hosts`, `--auth` and `--tls`, and a connected Kazoo client."""

from __future__ import annotations

import importlib.util
import logging
import socket
import ssl
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, fields
from functools import wraps
from typing import Any, TypeVar

import click
from kazoo import exceptions
from kazoo.client import KazooClient
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.hosts import collect_hosts

from znoded.cli.output import printable
from znoded.cli.seconds import Seconds
from znoded.cli.signals import interrupted_by_sigterm
from znoded.tree.paths import check_path

T = TypeVar("T")
Command = Callable[..., int | None]

DEFAULT_HOSTS = "127.0.0.1:2181"
TIMEOUT_S = 10.0
CLOSE_TIMEOUT_S = 3.0
#: Connecting is given up early after so many refusals per host.
REFUSALS_PER_HOST = 4
#: Requests in flight at once.
WINDOW = 128
WORD_BYTES_MOST = 1 << 26

_REASONS = {
    exceptions.NoNodeError: "no such znode",
    exceptions.NodeExistsError: "the znode exists already",
    exceptions.NoAuthError: "permission denied by an ACL or a tenant's roles; --auth gives an identity",
    exceptions.NotReadOnlyCallError: "writes are refused: the tenant is frozen for a move, or the server is read-only",
    exceptions.NotEmptyError: "the znode has children",
    exceptions.BadVersionError: "the znode has another version than --version says",
    exceptions.NoChildrenForEphemeralsError: "an ephemeral znode cannot have children",
    exceptions.InvalidACLError: "the server rejects this ACL",
    exceptions.BadArgumentsError: "BadArguments: a bad path, a request too large, or a secret in the value",
    exceptions.QuotaExceededError: "a quota or a size limit is exceeded",
    exceptions.AuthFailedError: "authentication failed; check --auth",
    exceptions.ConnectionLoss: "connection lost (server down, or request too large); a write may have been applied",
    exceptions.SessionExpiredError: "the session expired or was closed",
    KazooTimeoutError: "no answer within --timeout; a write may have been applied",
}
#: What a request can fail with.
ERRORS = (exceptions.KazooException, KazooTimeoutError)


def failure(path: str, error: BaseException) -> click.ClickException:
    """The one line for a request about `path` that failed."""
    known = (reason for kind, reason in _REASONS.items() if isinstance(error, kind))
    return click.ClickException(printable(f"{path}: {next(known, f'the server answers {type(error).__name__}')}"))


@contextmanager
def about(path: str) -> Iterator[None]:
    """Turns Kazoo's errors in the block into one line that names `path`."""
    try:
        yield
    except ERRORS as error:
        raise failure(path, error) from error


def checked_path(text: str) -> str:
    """A path as typed, without trailing slashes. Raises ClickException."""
    path = text if text == "/" else text.rstrip("/")
    if not check_path(path.encode(errors="surrogatepass")):
        rule = "it must start with / and have no empty, . or .. part, no control characters and no emoji"
        raise click.ClickException(f"'{printable(text)}' is not a znode path: {rule}")
    return path


@dataclass(frozen=True, slots=True)
class Connection:
    """The values of the connection options."""

    hosts: str | None = None
    auth: str | None = None
    timeout_s: float = TIMEOUT_S
    tls: bool = False
    tls_ca: str | None = None
    tls_cert: str | None = None
    tls_key: str | None = None
    tls_any_name: bool = False

    @property
    def addresses(self) -> list[tuple[str, int]]:
        """Each host and port."""
        return self._parsed()[0]

    @property
    def chroot(self) -> str:
        """The chroot; empty if there is none."""
        chroot = checked_path(self._parsed()[1] or "/")
        return "" if chroot == "/" else chroot

    def _parsed(self) -> tuple[list[tuple[str, int]], str | None]:
        hosts = DEFAULT_HOSTS if self.hosts is None else self.hosts
        try:
            addresses, chroot = collect_hosts(hosts)
            for host, _ in addresses:
                host.encode("idna")
            if "://" in hosts:
                raise ValueError("it is a URL")
        except ValueError as error:
            expected = "expected HOST:PORT[,HOST:PORT...][/CHROOT]"
            raise click.ClickException(f"--hosts '{printable(hosts)}': {expected} ({error})") from error
        return addresses, chroot

    def tls_context(self) -> ssl.SSLContext | None:
        """None without TLS. Raises ClickException if a file cannot be used."""
        if self.tls_key and not self.tls_cert:
            raise click.ClickException("--tls-key needs --tls-cert")
        if not (self.tls or self.tls_ca or self.tls_cert or self.tls_any_name):
            return None
        try:
            context = ssl.create_default_context(cafile=self.tls_ca)
            if self.tls_cert:
                context.load_cert_chain(self.tls_cert, self.tls_key, password="")
        except OSError as error:
            files = ", ".join(filter(None, (self.tls_ca, self.tls_cert, self.tls_key)))
            raise click.ClickException(f"cannot load {files} as unencrypted PEM: {error.strerror}") from error
        context.check_hostname = not self.tls_any_name
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # as Kazoo's own context
        return context

    def check(self) -> None:
        """Raises ClickException if an option is wrong."""
        checked_path(self._parsed()[1] or "/")
        self.tls_context()
        self._auth_options()

    def _auth_options(self) -> dict[str, object]:
        if self.auth is None:
            return {}
        if self.auth == "kerberos":
            return {"sasl_options": {"mechanism": "GSSAPI", "service": "zookeeper"}}
        scheme, _, secret = self.auth.partition(":")
        user, colon, password = secret.partition(":")
        if not secret or not secret.isprintable() or (scheme in ("digest", "sasl") and not colon):
            raise click.ClickException("--auth: expected digest:USER:PASSWORD or sasl:USER:PASSWORD")
        if scheme != "sasl":
            return {"auth_data": [(scheme, secret)]}
        if importlib.util.find_spec("puresasl") is None:
            raise click.ClickException("SASL needs a library: pip install 'znoded[sasl]'")
        sasl = {"mechanism": "DIGEST-MD5", "service": "zookeeper", "principal": "zk-sasl-md5"}
        return {"sasl_options": {**sasl, "username": user, "password": password}}

    @contextmanager
    def open(self, *, in_order: bool = False) -> Iterator[Any]:
        """A connected `KazooClient` for the block. Its session is closed afterwards, also on Ctrl-C and SIGTERM.

        `in_order` tries the hosts in their order. Raises ClickException, also for Kazoo's errors in the block.
        """
        if self.auth == "kerberos" and not all(map(importlib.util.find_spec, ("puresasl", "kerberos"))):
            raise click.ClickException("a Kerberos login needs libraries: pip install 'znoded[kerberos]'")
        problems = _Problems()
        logger = logging.Logger("kazoo", logging.WARNING)
        logger.addHandler(problems)
        hosts = ",".join(address_text(*address) for address in self.addresses)
        client = KazooClient(
            hosts + self.chroot,
            timeout=self.timeout_s,
            randomize_hosts=not in_order,
            connection_retry={"max_tries": -1, "delay": 0.05, "max_delay": 0.5},
            logger=logger,
            use_ssl=self.tls_context() is not None,
            ca=self.tls_ca,
            certfile=self.tls_cert,
            keyfile=self.tls_key,
            check_hostname=not self.tls_any_name,
            **self._auth_options(),
        )
        with interrupted_by_sigterm(), about(hosts):
            try:
                self._connect(client, hosts, problems)
                yield client
            except (click.ClickException, *ERRORS) as error:
                if problems.has_login_failed:  # Kazoo logs in after it is connected, and then only says "closed"
                    raise exceptions.AuthFailedError from error
                raise
            finally:
                closing = threading.Thread(target=_close, args=(client,), daemon=True)
                closing.start()
                closing.join(CLOSE_TIMEOUT_S)

    def _connect(self, client: Any, hosts: str, problems: _Problems) -> None:
        is_live = client.start_async()
        deadline_s = time.monotonic() + self.timeout_s
        while not is_live.wait(0.05):
            if problems.has_login_failed:
                raise exceptions.AuthFailedError
            if problems.refusals >= REFUSALS_PER_HOST * len(client.hosts) or time.monotonic() >= deadline_s:
                cause = problems.last or f"no answer within {self.timeout_s:g} s"
                advice = "check --hosts and the TLS options, and the server's /readyz and log"
                raise click.ClickException(f"cannot connect to {hosts}: {cause}; {advice}")

    def result(self, request: Any) -> Any:
        """The answer to one of Kazoo's `_async` calls. Its plain calls wait for ever for a server that is down."""
        return request.get(timeout=self.timeout_s)

    def word(self, address: tuple[str, int], word: bytes) -> str:
        """A server's answer to a four-letter word. Raises OSError."""
        context = self.tls_context()
        deadline_s = time.monotonic() + self.timeout_s
        with (
            socket.create_connection(address, self.timeout_s) as plain,
            context.wrap_socket(plain, server_hostname=address[0]) if context else plain as stream,
        ):
            stream.sendall(word)
            answer = bytearray()
            while len(answer) < WORD_BYTES_MOST and time.monotonic() < deadline_s and (part := stream.recv(1 << 16)):
                answer += part
        return answer.decode(errors="replace")


class _Problems(logging.Handler):
    """Keeps what Kazoo logs while it tries to connect."""

    last = ""
    refusals = 0
    has_login_failed = False

    def emit(self, record: logging.LogRecord) -> None:
        message = record.getMessage().removeprefix("Connection dropped: ").removeprefix("socket connection error: ")
        if not message.startswith("Transition"):
            self.last = printable(message)
            self.refusals += any(sign in message for sign in ("refused", "Cannot resolve", "CERTIFICATE"))
            self.has_login_failed |= message.startswith("AUTH_FAILED")


def _close(client: Any) -> None:
    with suppress(OSError, *ERRORS):  # the session then ends by its timeout
        client.stop()
        client.close()


def address_text(host: str, port: int) -> str:
    """`HOST:PORT`, with an IPv6 address in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def pipelined(items: Iterable[T], send: Callable[[T], Any]) -> Iterator[tuple[T, Any]]:
    """Each item, in order, with what `send` returned for it. `send` runs up to `WINDOW` items ahead."""
    sent: deque[tuple[T, Any]] = deque()
    for item in items:
        sent.append((item, send(item)))
        if len(sent) >= WINDOW:
            yield sent.popleft()
    yield from sent


_OPTIONS = (
    click.option(
        "--hosts",
        metavar="HOST:PORT,...[/CHROOT]",
        envvar="ZNODED_HOSTS",
        show_envvar=True,
        help=f"Client ports of znoded or ZooKeeper.  [default: {DEFAULT_HOSTS}]",
    ),
    click.option(
        "--auth",
        metavar="SCHEME:SECRET",
        envvar="ZNODED_AUTH",
        show_envvar=True,
        help="digest:USER:PASSWORD, sasl:USER:PASSWORD or kerberos.",
    ),
    click.option(
        "--timeout",
        "timeout_s",
        metavar="SECONDS",
        type=Seconds(0.1, 3600),
        default=TIMEOUT_S,
        show_default=True,
        help="For connecting, each request, and the session.",
    ),
    click.option("--tls", is_flag=True, envvar="ZNODED_TLS", help="Use TLS. The other TLS options imply it."),
    click.option("--tls-ca", metavar="FILE", envvar="ZNODED_TLS_CA", help="Trust this CA (PEM), not the system's."),
    click.option("--tls-cert", metavar="FILE", envvar="ZNODED_TLS_CERT", help="Client certificate (PEM)."),
    click.option("--tls-key", metavar="FILE", envvar="ZNODED_TLS_KEY", help="Its private key, if in another file."),
    click.option("--tls-any-name", is_flag=True, help="Accept a trusted certificate that names another host."),
)


def connection_options(command: Command) -> Command:
    """Give a click command the options. It gets a `Connection` as its parameter `connection`."""

    @wraps(command)
    def with_connection(**options: Any) -> int | None:
        connection = Connection(**{each.name: options.pop(each.name) for each in fields(Connection)})
        return command(connection=connection, **options)

    decorated: Command = with_connection
    for option in reversed(_OPTIONS):
        decorated = option(decorated)
    return decorated


def _complete_path(context: click.Context, _parameter: click.Parameter, typed: str) -> list[str]:
    parent, _, start = typed.rpartition("/")
    given = {each.name: context.params.get(each.name) for each in fields(Connection)}
    connection = Connection(**{**given, "timeout_s": 2.0})  # type: ignore[arg-type]
    try:
        with connection.open() as client:
            names = connection.result(client.get_children_async(checked_path(parent or "/")))
    except click.ClickException:
        return []
    return sorted(f"{parent}/{name}" for name in names if name.startswith(start))


def path_argument(default: str | None = None) -> Callable[[Command], Command]:
    """The argument PATH: checked, and completed from the server by the shell."""

    def check(context: click.Context, _parameter: click.Parameter, text: str) -> str:
        return text if context.resilient_parsing else checked_path(text)

    optional: dict[str, Any] = {} if default is None else {"default": default}
    return click.argument("path", callback=check, shell_complete=_complete_path, **optional)
