"""How subcommands talk to a client port: the options `--hosts`, `--auth` and `--tls`, and a connected Kazoo client."""

from __future__ import annotations

import importlib.util
import json
import logging
import os
import ssl
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, fields
from functools import cached_property, wraps
from typing import Any, TypeVar

import click
from kazoo import exceptions
from kazoo.client import KazooClient
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.hosts import collect_hosts

from znoded.addresses import Address
from znoded.cli.completion import safe_to_offer
from znoded.cli.connection.admin_client import operator_token
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S, NO_QUORUM, connect_causes
from znoded.cli.connection.kazoo_handler import CLOSED, Handler, Problems
from znoded.cli.output import printable, stacked
from znoded.cli.seconds import Seconds
from znoded.cli.signals import interrupted_by_sigterm
from znoded.login_schemes import DIGEST, OPERATOR, SASL
from znoded.tree.moves.state import NOTICES, Phase
from znoded.tree.paths import check_path
from znoded.word_client import ask_word

T = TypeVar("T")
Command = Callable[..., int | None]

DEFAULT_HOSTS = "127.0.0.1:2181"
TIMEOUT_S = 10.0
CLOSE_TIMEOUT_S = 3.0
WORD_TIMEOUT_S = 3.0
#: Connecting is given up early after so many refusals per host.
REFUSALS_PER_HOST = 4
#: Requests in flight at once.
WINDOW = 128
CONNECTION_LOST = (exceptions.ConnectionLoss, exceptions.SessionExpiredError, exceptions.SessionMovedError)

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
    exceptions.SessionClosedRequireSaslError: "the server requires a login: give --auth, or a client certificate",
    exceptions.ThrottledOpError: "the server is overloaded and did not apply the request; retry",
    exceptions.UnimplementedError: "the server does not support this request",
    exceptions.ConnectionLoss: "connection lost (server down, or request too large); a write may have been applied",
    exceptions.SessionExpiredError: "the session expired or was closed",
    KazooTimeoutError: "no answer within --timeout; a write may have been applied",
}
#: What a request can fail with.
ERRORS = (exceptions.KazooException, KazooTimeoutError)


class RequestFailed(click.ClickException):
    """A request about `path` failed with Kazoo's `error`."""

    def __init__(self, path: str, error: BaseException, reason: str) -> None:
        super().__init__(printable(f"{path}: {reason}"))
        self.path = path
        self.error = error


def failure(path: str, error: BaseException) -> RequestFailed:
    """The one line for a request about `path` that failed."""
    known = (reason for kind, reason in _REASONS.items() if isinstance(error, kind))
    return RequestFailed(path, error, next(known, f"the server answers {type(error).__name__}"))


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


@dataclass(frozen=True)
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
    tls_password_file: str | None = None
    tls_ca_password_file: str | None = None
    add_auth: tuple[str, ...] = ()
    kerberos_service: str = "zookeeper"
    #: Of a member among the hosts, whose operator token makes the session a superuser's.
    token_dir: str | None = None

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

    @property
    def uses_tls(self) -> bool:
        """Whether any TLS option is given."""
        return bool(self.tls or self.tls_ca or self.tls_cert or self.tls_any_name)

    @cached_property
    def tls_context(self) -> ssl.SSLContext | None:
        """None without TLS. Raises ClickException if a file cannot be used."""
        if self.tls_key and not self.tls_cert:
            raise click.ClickException("--tls-key needs --tls-cert")
        if not self.uses_tls:
            return None
        from znoded.cli.connection.tls_files import client_context
        from znoded.net.tls.key_stores import Password, TlsFilesError

        try:
            password = Password(os.environ.get("ZNODED_TLS_PASSWORD", ""), self.tls_password_file).read()
            ca_password = Password(os.environ.get("ZNODED_TLS_CA_PASSWORD", ""), self.tls_ca_password_file).read()
            ca_password = ca_password or (password if self.tls_ca == self.tls_cert else "")
            context = client_context(self.tls_ca, ca_password, self.tls_cert, self.tls_key, password)
        except TlsFilesError as error:
            raise click.ClickException(printable(f"cannot load the TLS files: {error}")) from error
        context.check_hostname = not self.tls_any_name
        return context

    def check(self) -> None:
        """Raises ClickException if an option is wrong."""
        _ = self.chroot, self.tls_context, self._auth_options()

    def _auth_options(self) -> dict[str, Any]:
        options: dict[str, Any] = {"auth_data": []}
        for auth in filter(None, (self.auth, *self.add_auth)):
            scheme, _, secret = auth.rstrip("\r\n").partition(":")
            user, colon, password = secret.partition(":")
            if scheme in ("kerberos", SASL.text) and "sasl_options" in options:
                raise click.ClickException("a connection has only one SASL or Kerberos login")
            if scheme == "kerberos":
                if secret:
                    raise click.ClickException("--auth kerberos takes no value; --kerberos-service names the service")
                options["sasl_options"] = {"mechanism": "GSSAPI", "service": self.kerberos_service}
            elif not secret or not secret.isprintable() or (scheme in (DIGEST.text, SASL.text) and not colon):
                raise click.ClickException("--auth: expected digest:USER:PASSWORD, sasl:USER:PASSWORD or kerberos")
            elif scheme != SASL.text:
                options["auth_data"].append((scheme, secret))
            elif importlib.util.find_spec("puresasl") is None:
                raise click.ClickException("SASL needs a library: pip install 'znoded[sasl]'")
            else:
                sasl = {"mechanism": "DIGEST-MD5", "service": "zookeeper", "principal": "zk-sasl-md5"}
                options["sasl_options"] = {**sasl, "username": user, "password": password}
        return options

    @contextmanager
    def open(self, *, in_order: bool = False) -> Iterator[Any]:
        """A connected `KazooClient` for the block. Its session is closed afterwards, also on Ctrl-C and SIGTERM.

        `in_order` tries the hosts in their order. Raises ClickException, also for Kazoo's errors in the block.
        """
        with self._session(self.addresses, in_order) if self.token_dir is None else self._as_operator() as client:
            yield client

    @contextmanager
    def _as_operator(self) -> Iterator[Any]:
        """Each member has a token of its own, so the hosts are tried until one accepts it."""
        assert self.token_dir is not None
        token, causes = operator_token(self.token_dir), []
        for address in self.addresses:
            with ExitStack() as held:
                try:
                    client = held.enter_context(self._session([address], True))
                except click.ClickException as error:
                    causes.append(error.message)
                    continue
                try:
                    self.result(client.add_auth_async(OPERATOR.text, token))
                except exceptions.AuthFailedError:
                    causes.append(
                        f"{Address(*address)} refuses the operator token: --hosts must name the member that has "
                        "this data directory, which needs znoded 0.4"
                    )
                    continue
                yield client
                return
        raise click.ClickException("; ".join(dict.fromkeys(causes)))

    @contextmanager
    def _session(self, addresses: list[tuple[str, int]], in_order: bool) -> Iterator[Any]:
        logins = self._auth_options()
        is_kerberos = logins.get("sasl_options", {}).get("mechanism") == "GSSAPI"
        if is_kerberos and not all(map(importlib.util.find_spec, ("puresasl", "kerberos"))):
            raise click.ClickException("a Kerberos login needs libraries: pip install 'znoded[kerberos]'")
        handler = Handler(self.tls_context, len(addresses), self.timeout_s)
        problems = Problems(handler)
        logger = logging.Logger("kazoo", logging.WARNING)
        logger.addHandler(problems)
        hosts = ",".join(str(Address(*address)) for address in addresses)
        client = KazooClient(
            hosts + self.chroot,
            timeout=self.timeout_s,
            handler=handler,
            randomize_hosts=not in_order,
            connection_retry={"max_tries": -1, "delay": 0.05, "max_delay": 0.5},
            logger=logger,
            **logins,
        )
        with interrupted_by_sigterm():
            try:
                with about(hosts):
                    self._connect(client, addresses, problems)
                    yield client
            except click.ClickException as error:
                if problems.has_login_failed:  # Kazoo logs in after it is connected, and then only says "closed"
                    advice = f"run kinit; the servers' principal must be {self.kerberos_service}/HOST"
                    if is_kerberos:
                        message = f"{hosts}: Kerberos authentication failed; {advice} (--kerberos-service)"
                        raise click.ClickException(printable(message)) from error
                    raise failure(hosts, exceptions.AuthFailedError()) from error
                if isinstance(error, RequestFailed) and handler.needs_login:
                    raise failure(error.path, exceptions.SessionClosedRequireSaslError()) from error
                if isinstance(error, RequestFailed):
                    raise self._with_cause(client, addresses, problems, error) from error.error
                raise
            finally:
                closing = threading.Thread(target=_close, args=(client,), daemon=True)
                closing.start()
                closing.join(CLOSE_TIMEOUT_S if client.connected else 0)

    def _connect(self, client: Any, addresses: list[tuple[str, int]], problems: Problems) -> None:
        is_live = client.start_async()
        deadline_s = time.monotonic() + self.timeout_s
        while not is_live.wait(0.05):
            if problems.has_login_failed:
                raise exceptions.AuthFailedError
            has_all_failed = len(problems.causes) + len(problems.unresolved) >= len(addresses)
            is_hopeless = has_all_failed and not {CLOSED, "no answer"} & {*problems.causes.copy().values()}
            if (is_hopeless and problems.refusals >= REFUSALS_PER_HOST) or time.monotonic() >= deadline_s:
                raise click.ClickException(f"cannot connect to {connect_causes(addresses, problems, self.tls_context)}")

    def _with_cause(
        self, client: Any, addresses: list[tuple[str, int]], problems: Problems, failed: RequestFailed
    ) -> RequestFailed:
        if isinstance(failed.error, (*CONNECTION_LOST, KazooTimeoutError)):
            deadline_s = time.monotonic() + DIAGNOSIS_TIMEOUT_S
            while not client.connected and time.monotonic() < deadline_s:
                time.sleep(0.05)
            if client.connected and not isinstance(failed.error, KazooTimeoutError):
                return failed  # as after a request that is too large
            causes = connect_causes(addresses, problems, self.tls_context)
            if NO_QUORUM in causes or not client.connected:
                return RequestFailed(failed.path, failed.error, f"{causes}; a write may have been applied")
        return self.explained(client, failed)

    def explained(self, client: Any, failed: RequestFailed) -> RequestFailed:
        """A tenant that is moving or has moved is refused with the error codes of other causes."""
        kinds = (exceptions.NoAuthError, exceptions.NoNodeError, exceptions.NotReadOnlyCallError)
        tenant = (self.chroot + failed.path).split("/")[1:2]
        if not isinstance(failed.error, kinds) or not any(tenant):
            return failed
        chroot, client.chroot = client.chroot, ""
        try:
            with suppress(ValueError, TypeError, *ERRORS):
                notice = json.loads(self.result(client.get_async(f"{NOTICES_ROOT}/{tenant[0]}"))[0])
                is_write = isinstance(failed.error, exceptions.NotReadOnlyCallError)
                if is_notice(notice) and (is_write or notice["phase"] != "frozen"):
                    return RequestFailed(failed.path, failed.error, f"tenant {tenant[0]}: {notice_text(notice)}")
        finally:
            client.chroot = chroot
        return failed

    def result(self, request: Any) -> Any:
        """The answer to one of Kazoo's `_async` calls. Its plain calls wait for ever for a server that is down."""
        return request.get(timeout=self.timeout_s)

    def word(self, address: tuple[str, int], word: bytes) -> str:
        """A server's answer to a four-letter word. Raises OSError."""
        return ask_word(address, word, min(self.timeout_s, WORD_TIMEOUT_S), self.tls_context)


def _close(client: Any) -> None:
    with suppress(OSError, *ERRORS):  # the session then ends by its timeout
        client.stop()
        client.close()


def pipelined(items: Iterable[T], send: Callable[[T], Any]) -> Iterator[tuple[T, Any]]:
    """Each item, in order, with what `send` returned for it. `send` runs up to `WINDOW` items ahead."""
    sent: deque[tuple[T, Any]] = deque()
    for item in items:
        sent.append((item, send(item)))
        if len(sent) >= WINDOW:
            yield sent.popleft()
    yield from sent


_connection_flags = stacked(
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
    click.option("--add-auth", metavar="SCHEME:SECRET", multiple=True, help="One more identity, as zkCli's addauth."),
    click.option(
        "--kerberos-service",
        metavar="NAME",
        envvar="ZNODED_KERBEROS_SERVICE",
        default="zookeeper",
        show_default=True,
        help="The servers' principal is NAME/HOST.",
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
    click.option("--tls-ca", metavar="FILE", envvar="ZNODED_TLS_CA", help="Trust only these CAs: PEM, PKCS12, JKS."),
    click.option("--tls-cert", metavar="FILE", envvar="ZNODED_TLS_CERT", help="Client certificate: PEM, PKCS12, JKS."),
    click.option("--tls-key", metavar="FILE", envvar="ZNODED_TLS_KEY", help="Its private key, if in another file."),
    click.option(
        "--tls-password-file",
        metavar="FILE",
        envvar="ZNODED_TLS_PASSWORD_FILE",
        help="The password of that key or store; or set ZNODED_TLS_PASSWORD.",
    ),
    click.option(
        "--tls-ca-password-file",
        metavar="FILE",
        envvar="ZNODED_TLS_CA_PASSWORD_FILE",
        help="The password of the --tls-ca store; or set ZNODED_TLS_CA_PASSWORD.",
    ),
    click.option("--tls-any-name", is_flag=True, help="Accept a trusted certificate that names another host."),
)


def connection_options(command: Command) -> Command:
    """Give a click command the options. It gets a `Connection` as its parameter `connection`."""

    @_connection_flags
    @wraps(command)
    def with_connection(**options: Any) -> int | None:
        connection = Connection(
            **{each.name: options.pop(each.name) for each in fields(Connection) if each.name in options}
        )
        return command(connection=connection, **options)

    return with_connection


#: As `connection_options`, and `--data-dir` for the operator token in place of a superuser's login.
superuser_options = stacked(
    click.option(
        "--data-dir",
        "token_dir",
        metavar="DIRECTORY",
        help="The data directory of a member among --hosts: be the superuser by its operator token.",
    ),
    connection_options,
)


def _complete_path(context: click.Context, _parameter: click.Parameter, typed: str) -> list[str]:
    parent, _, start = typed.rpartition("/")
    given = {each.name: value for each in fields(Connection) if (value := context.params.get(each.name))}
    connection = Connection(**{**given, "timeout_s": 2.0})
    try:
        with connection.open() as client:
            names = connection.result(client.get_children_async(checked_path(parent or "/")))
    except click.ClickException:
        return []
    return safe_to_offer(f"{parent}/{name}" for name in names if name.startswith(start))


def path_argument(default: str | None = None) -> Callable[[Command], Command]:
    """The argument PATH: checked, and completed from the server by the shell."""

    def check(context: click.Context, _parameter: click.Parameter, text: str) -> str:
        return text if context.resilient_parsing else checked_path(text)

    optional: dict[str, Any] = {} if default is None else {"default": default}
    return click.argument("path", callback=check, shell_complete=_complete_path, **optional)


# ---- the notices in /zookeeper/moves, which say where a tenant is

NOTICES_ROOT = NOTICES.decode()
_PHASES = {
    Phase.FROZEN: "frozen for a move to {peer}",
    Phase.RELEASED: "released to {peer}; the move is unfinished",
    Phase.PURGING: "moved to {peer}; the old data is being removed",
    Phase.AWAY: "moved to {peer}",
    Phase.INCOMING: "being copied from {peer}",
    Phase.DISCARDING: "the move from {peer} was aborted; its copy is being removed",
}


def is_notice(value: Any) -> bool:
    """Whether a JSON value is the notice of an unsettled tenant. Before the first move, anybody can write there."""
    return isinstance(value, dict) and str(value.get("phase")) in _PHASES and isinstance(value.get("peer"), str)


def notice_text(notice: dict[str, Any]) -> str:
    """Where the tenant of a notice is."""
    return _PHASES[notice["phase"]].format(peer=notice["peer"])
