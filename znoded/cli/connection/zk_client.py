"""The connection of a command to its cluster: Kazoo sessions at the client ports, and the admin listeners."""

from __future__ import annotations

import importlib.util
import json
import logging
import ssl
import threading
import time
from collections import deque
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from copy import copy
from dataclasses import dataclass, replace
from functools import cache, cached_property, partial
from typing import Any, TypeVar

import click
from kazoo import exceptions
from kazoo.client import KazooClient
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.hosts import collect_hosts
from kazoo.protocol.states import KazooState

from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.admin_discovery import AdminDiscovery, NamedBy
from znoded.cli.connection.admin_listener import DEFAULT_URL, TIMEOUT_S, Listener
from znoded.cli.connection.credentials import authorization_of, operator_token, token_owner
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S, NOT_SERVING, connect_causes, failure_causes
from znoded.cli.connection.discovery import Discovery
from znoded.cli.connection.kazoo_handler import (
    CLOSED,
    FIRST_CONNECT_TIMEOUT_S,
    ConnectErrors,
    Handler,
    Reconnects,
    dialled_by,
)
from znoded.cli.connection.old_releases import session_route
from znoded.cli.connection.servers import OtherCluster
from znoded.cli.connection.tls_settings import Store, TlsSettings
from znoded.cli.connection.trust import PlainHttp
from znoded.cli.output import printable, warn
from znoded.cli.retries import Retrier
from znoded.cli.signals import interrupted_by_sigterm
from znoded.common.addresses import Address, is_loopback
from znoded.common.kazoo_types import AsyncResult, KazooLike
from znoded.common.login_schemes import DIGEST, OPERATOR, SASL
from znoded.common.word_client import send_word
from znoded.process.threads import in_background
from znoded.tree.moves.state import NOTICES, Phase
from znoded.tree.paths import check_path

T = TypeVar("T")
Command = Callable[..., int | None]

DEFAULT_HOSTS = "127.0.0.1:2181"
CLOSE_TIMEOUT_S = 3.0
WORD_TIMEOUT_S = 3.0
#: How often a long-running command diagnoses an outage while it is disconnected.
OUTAGE_NOTICE_S = 10
#: Connecting fails early after this many refusals in total, once every host has failed.
MAX_REFUSALS = 4
#: How often a command looks whether Kazoo has reconnected. That sends no request.
STATE_POLL_S = 0.02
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
    exceptions.ConnectionLoss: "connection lost (server down, or request too large)",
    exceptions.SessionExpiredError: "the session expired or was closed",
    KazooTimeoutError: "no answer within --timeout",
}
#: The exceptions that a Kazoo request can raise.
ERRORS = (exceptions.KazooException, KazooTimeoutError)


class RequestFailed(click.ClickException):
    """A request about `path` failed with Kazoo's `error`. `cause` is the message without any doubt about a write."""

    def __init__(self, path: str, error: BaseException, reason: str, *, is_in_doubt: bool = False) -> None:
        self.cause = printable(f"{path}: {reason}")
        super().__init__(f"{self.cause}; a write may have been applied" if is_in_doubt else self.cause)
        self.path = path
        self.error = error


def failure(path: str, error: BaseException) -> RequestFailed:
    """Convert Kazoo's error for a request on `path` into an exception with a one-line message."""
    known = (reason for kind, reason in _REASONS.items() if isinstance(error, kind))
    is_in_doubt = isinstance(error, exceptions.ConnectionLoss | KazooTimeoutError)
    return RequestFailed(
        path, error, next(known, f"the server answers {type(error).__name__}"), is_in_doubt=is_in_doubt
    )


@contextmanager
def errors_for(path: str) -> Iterator[None]:
    """Convert Kazoo's errors in the block into RequestFailed, with a one-line message that names `path`."""
    try:
        yield
    except ERRORS as error:
        raise failure(path, error) from error


def checked_path(text: str) -> str:
    """Validate a znode path from the user, and return it without trailing slashes. Raises ClickException."""
    path = text if text == "/" else text.rstrip("/")
    if not check_path(path.encode(errors="surrogatepass")):
        rule = "it must start with / and have no empty, . or .. part, no control characters and no emoji"
        raise click.ClickException(f"'{printable(text)}' is not a znode path: {rule}")
    return path


@dataclass(frozen=True)
class Connection:
    """A command's connection options, with methods that open ZooKeeper sessions and reach the admin listeners."""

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
    #: The data directory of a member among the hosts. Its operator token gives the session superuser rights.
    token_dir: str | None = None
    admin_urls: str | None = None
    admin_ca: str | None = None
    admin_cert: str | None = None
    admin_key: str | None = None
    cluster_id: str = ""
    profile: str | None = None
    #: The fields that come from the profile and that no flag overrides.
    from_profile: Container[str] = ()
    #: Whether `profile` fell back to the locally installed server, because no other server was given or answered.
    is_implied: bool = False
    #: A connection to the profile's own addresses, if flags override them and `cluster_id` was learned there.
    profile_cluster: Connection | None = None
    named_by: NamedBy = NamedBy.HOSTS
    #: Whether `admin_urls` can come only from ZNODED_ADMIN: neither `--admin` nor a profile is in use.
    is_admin_variable: bool = False
    #: The option that gives `admin_urls`, and the fields that were given by options with that prefix.
    admin_option: str = "--admin"
    prefixed: tuple[str, ...] = ()

    @property
    def addresses(self) -> list[Address]:
        """Each host and port of `hosts`."""
        return [Address(*each) for each in self._parse_hosts()[0]]

    @cached_property
    def chroot(self) -> str:
        """The chroot at the end of `hosts`; empty if there is none."""
        chroot = checked_path(self._parse_hosts()[1] or "/")
        return "" if chroot == "/" else chroot

    def server_path(self, path: str) -> str:
        """Return the path as the server sees it, prefixed with the chroot."""
        return (self.chroot + path).rstrip("/") or "/"

    def without_chroot(self) -> Connection:
        """Return a copy that takes paths as the server sees them."""
        whole = copy(self)
        vars(whole)["chroot"] = ""
        return whole

    def _parse_hosts(self) -> tuple[list[tuple[str, int]], str | None]:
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
    def _tls(self) -> TlsSettings:
        ca = Store("--tls-ca", self.tls_ca, "ZNODED_TLS_CA_PASSWORD", self.tls_ca_password_file)
        own = Store("--tls-cert", self.tls_cert, "ZNODED_TLS_PASSWORD", self.tls_password_file, self.tls_key)
        return TlsSettings(ca, own, self.tls_any_name)

    @property
    def tls_context(self) -> ssl.SSLContext | None:
        """The TLS context for client ports, or None without TLS. Raises ClickException if a file is unusable."""
        return self._tls.context() if self.uses_tls or self.tls_key else None

    # ---- the cluster

    @cached_property
    def cluster(self) -> Discovery:
        """The cluster's identity and members, as discovered so far."""
        cluster = Discovery(self.addresses, lambda: self.tls_context, self.timeout_s, self.cluster_id)
        if self.token_dir is not None:
            cluster.add(f"--data-dir {self.token_dir}", token_owner(self.token_dir))
        return cluster

    @property
    def is_znoded(self) -> bool:
        """Whether any server has identified itself as znoded, not ZooKeeper. Opening a session queries the servers."""
        return any(each.is_znoded for each in self.cluster.sources.values())

    def query_cluster_id(self) -> str:
        """Query the servers for the cluster's id. Return "" if none reports an id within a short timeout."""
        if self.named_by is not NamedBy.ADMIN:
            self.cluster.query_hosts(DIAGNOSIS_TIMEOUT_S)
        else:
            self.admin_if_found()
        return self.cluster.cluster_id

    def fresh_copy(self, **changes: Any) -> Connection:
        """Return a copy with `changes` applied that discovers its cluster from scratch. Raises ClickException."""
        profile_id = self.profile_cluster and self.profile_cluster.fresh_copy().query_cluster_id()
        fresh = replace(self, cluster_id=profile_id or self.cluster_id, **changes)
        vars(fresh).update(_tls=self._tls)  # the TLS files may be pipes, which can be read only once
        return fresh

    def _rediscover(self, everywhere: list[Address], dialled: Address) -> Discovery | None:
        """Ask the servers afresh for their cluster id, which a restore or recovery changes. None if they disagree."""
        with suppress(click.ClickException):
            fresh = self.fresh_copy()
            if not fresh.query_cluster_id() and dialled in self.cluster.recognized:  # the configured hosts are gone
                fresh = self.fresh_copy(hosts=",".join(map(str, everywhere)), named_by=NamedBy.HOSTS)
                fresh.query_cluster_id()
            return fresh.cluster
        return None

    @property
    def is_named_by_admin_variable(self) -> bool:
        """Whether only the admin URL in the variable ZNODED_ADMIN selects the cluster, and no hosts or flag."""
        return self.named_by is NamedBy.ADMIN and self.is_admin_variable

    @cached_property
    def announce_change(self) -> Callable[[], None]:
        """A function to call for each write. It warns, once, if the target cluster comes only from ZNODED_ADMIN."""

        def announce() -> None:
            if self.is_named_by_admin_variable:
                name = f"cluster {self.cluster.cluster_id}" if self.cluster.cluster_id else "the cluster"
                warn(f"ZNODED_ADMIN selects {name} at {self.admin_urls}")

        return cache(announce)

    def before_write(self) -> None:
        """Guard against writing to the wrong cluster.

        Warns if the target comes only from the variable ZNODED_ADMIN, which is easily forgotten. Raises ClickException
        if the command fell back to the locally installed server: the user may have meant another one that is down.
        """
        if self.is_implied:
            raise click.ClickException(f"to change znodes of this machine's cluster, give --profile {self.profile}")
        self.announce_change()

    # ---- the admin listeners

    @cached_property
    def admin(self) -> AdminClient:
        """The client of the cluster's admin listeners. It connects when it is first used."""
        return AdminClient(self._admin_listeners, self.timeout_s, self.announce_change)

    def admin_if_found(self) -> AdminClient | None:
        """Return the admin client, or None if no admin listener answers within a short timeout. Raises OtherCluster."""
        try:
            self.admin.find(min(self.timeout_s, WORD_TIMEOUT_S))
        except (AdminError, click.BadParameter):
            return None
        return self.admin

    def _admin_listeners(self, timeout_s: float, failures: list[AdminError]) -> Iterator[tuple[Listener, str]]:
        yield from self._admin_discovery.listeners(timeout_s, failures)
        if self.cluster.servers:
            none = "" if failures else "no server at --hosts names an admin listener of znoded: "
            failures.append(AdminError(f"{none}give {self.admin_option} URL"))
        elif self.named_by is not NamedBy.ADMIN:
            causes = failure_causes(self.cluster.failures(), self.tls_context)
            failures.insert(0, AdminError(f"cannot connect to {causes}"))

    @cached_property
    def _admin_discovery(self) -> AdminDiscovery:
        urls = DEFAULT_URL if self.named_by is NamedBy.DEFAULTS else self.admin_urls
        explicit = [] if urls is None else [self._listener(each.strip(), self.admin_option) for each in urls.split(",")]
        return AdminDiscovery(
            cluster=self.cluster,
            explicit=explicit,
            named_by=self.named_by,
            token_member=token_owner(self.token_dir).member,
            listener_at=self._listener,
            plain_http=self._plain_http,
            open_session=partial(self.open, self.addresses),
        )

    def _listener(self, url: str, option: str = "") -> Listener:
        tls = self._admin_tls if option or not self.tls_ca else [each for each in self._admin_tls if each.ca.path]
        return Listener(url, authorization_of(self.auth, self.token_dir), tls, option, self.timeout_s)

    def _plain_http(self, listener: Listener) -> PlainHttp | None:
        if listener.has_tls:
            return None
        has_local_hosts = self.named_by is not NamedBy.ADMIN and all(is_loopback(at) for at, _ in self.addresses)
        return PlainHttp(
            is_plain_secret=bool(self.token_dir) or (self.auth or "").startswith("digest:"),
            is_on_this_machine=is_loopback(listener.host) and (bool(self.token_dir) or has_local_hosts),
            user_chose_tls=self.uses_tls or "https:" in (self.admin_urls or ""),
        )

    @cached_property
    def _admin_tls(self) -> list[TlsSettings]:
        """The TLS settings to try in turn at admin listeners. Unset `--admin-*` files fall back to `--tls-*`."""
        ca_option, option = (
            self.admin_option if each in self.prefixed else "--admin" for each in ("admin_ca", "admin_cert")
        )
        client = self._tls
        ca = Store(f"{ca_option}-ca", self.admin_ca, "ZNODED_ADMIN_CA_PASSWORD")
        own = Store(f"{option}-cert", self.admin_cert, "ZNODED_ADMIN_KEY_PASSWORD", key=self.admin_key)
        if own.key and not own.path:
            raise click.UsageError(f"{option}-key needs {option}-cert")
        cas = [ca] if ca.path else [client.ca, ca] if client.ca.path else [client.ca]
        owns = [own] if own.path else [client.own, own] if client.own.path else [client.own]
        choices = [TlsSettings(trusted, each, self.tls_any_name and trusted != ca) for trusted in cas for each in owns]
        return [client if each == client else each for each in choices]

    def require_same_cluster(self, client: KazooLike) -> None:
        """Raise OtherCluster unless `admin` is in the client's cluster.

        znoded 0.5 reports no cluster id, so the check there is whether `admin` knows the client's session.
        """
        servers = self.cluster.servers.values()
        if self.admin.cluster_id and servers and all(each.cluster_id for each in servers):
            return
        if self.admin.json_if_found("GET", session_route(client), timeout_s=self.timeout_s) is None:
            raise OtherCluster(str(Address(*dialled_by(client))), self.admin.url)

    # ---- the client ports

    def session_addresses(self, tries_default_hosts: bool = True) -> list[Address]:
        """Return the addresses for a session: the hosts, or else the client ports of the admin URL's server."""
        cluster = self.cluster
        if self.named_by is NamedBy.ADMIN:
            self.admin.find()
        elif self.named_by is NamedBy.BOTH and not self.is_admin_variable:
            self.admin_if_found()  # raises if --hosts and --admin are different clusters
        tries_default_hosts = tries_default_hosts and self.is_admin_variable and not self.token_dir
        if self.named_by is not NamedBy.ADMIN or self.hosts or tries_default_hosts:
            cluster.query_hosts(FIRST_CONNECT_TIMEOUT_S)
        if self.named_by is not NamedBy.ADMIN or self.hosts or cluster.servers:
            return self.addresses
        if addresses := [each for server in cluster.sources.values() for each in server.addresses(self._port_kind)]:
            return addresses
        kind = "with" if self.uses_tls else "without"
        raise click.ClickException(
            f"{self.admin.url} shows no client port {kind} TLS: give --hosts and its TLS options"
        )

    def probed_addresses(self) -> list[Address]:
        """Return the client ports that `znoded drill` tests: those in `--hosts` if given, or else all members'."""
        return [*self.session_addresses(tries_default_hosts=False), *(() if self.hosts else self._other_addresses())]

    def _other_addresses(self) -> list[Address]:
        """Return the other members' client ports; none when connecting through a proxy, tunnel or load balancer."""
        kind, cluster = self._port_kind, self.cluster
        for address, server in cluster.servers.items():
            if all(each.port != address.port for each in server.addresses(kind)):
                return []
        if any(server.is_proxy for server in cluster.sources.values()):
            return []
        return [address for member in cluster.members for address in member.addresses(kind)]

    @property
    def _port_kind(self) -> str:
        return "client_tls" if self.uses_tls else "client"

    def check(self) -> None:
        """Raise ClickException if the hosts, TLS or login options are invalid."""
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
    def open(
        self, at: Sequence[Address] = (), *, any_member: bool = True, writes: bool = False, waits: bool = False
    ) -> Iterator[KazooLike]:
        """Yield a connected `KazooClient`. Its session is closed after the block, also on Ctrl-C and SIGTERM.

        `any_member` allows failover to members that are not among the hosts. With `at`, only those addresses are tried,
        in order and without the operator token. Raises ClickException, also for Kazoo's errors in the block.

        `waits` marks a long-running command, which reports outages and carries on if the cluster gets a new id, as in a
        restore. Other commands fail on a new id, since the data that they have read or written may be lost.
        """
        self.check()
        with interrupted_by_sigterm():
            addresses = list(at) or self.session_addresses()
            others = self._other_addresses() if any_member and not at else []
            everywhere = list(dict.fromkeys([*addresses, *others]))
            if self.token_dir is None or at:
                session = self._session(addresses, everywhere, in_order=bool(at), waits=waits)
            else:
                session = self._as_operator(everywhere, waits)
            with session as client:
                if not at and addresses == self.addresses and not self.cluster.servers:  # hosts were slow or down
                    self.cluster.query_hosts(DIAGNOSIS_TIMEOUT_S)
                if self.named_by is NamedBy.ADMIN and self.cluster.servers:
                    with suppress(AdminError):
                        self.require_same_cluster(client)
                if writes:
                    self.before_write()
                yield client

    @contextmanager
    def _as_operator(self, addresses: list[Address], waits: bool) -> Iterator[KazooLike]:
        """Yield a session logged in with the token in `--data-dir`. Tries each host to find that directory's member."""
        assert self.token_dir is not None
        token, causes = operator_token(self.token_dir), []
        member, servers = token_owner(self.token_dir).member, self.cluster.servers
        for address in sorted(addresses, key=lambda each: each in servers and servers[each].member != member):
            with ExitStack() as held:
                try:
                    client = held.enter_context(self._session([address], [address], in_order=True, waits=waits))
                except click.ClickException as error:
                    causes.append(error.message)
                    continue
                try:
                    self.result(client.add_auth_async(OPERATOR.text, token))
                except exceptions.AuthFailedError:
                    causes.append(
                        f"{address} refuses the operator token: --hosts must name the member that has "
                        "this data directory, which needs znoded 0.4"
                    )
                    continue
                yield client
                return
        raise click.ClickException("; ".join(dict.fromkeys(causes)))

    @contextmanager
    def _session(
        self, addresses: list[Address], everywhere: list[Address], in_order: bool, waits: bool
    ) -> Iterator[KazooLike]:
        logins = self._auth_options()
        is_kerberos = logins.get("sasl_options", {}).get("mechanism") == "GSSAPI"
        if is_kerberos and not all(map(importlib.util.find_spec, ("puresasl", "kerberos"))):
            raise click.ClickException("a Kerberos login needs libraries: pip install 'znoded[kerberos]'")
        verify = partial(self.cluster.verify, rediscover=partial(self._rediscover, everywhere) if waits else None)
        handler = Handler(lambda: self.tls_context, verify, len(everywhere), self.timeout_s)
        problems = ConnectErrors(handler)
        logger = logging.Logger("kazoo", logging.WARNING)
        logger.addHandler(problems)
        hosts = ",".join(map(str, addresses))
        client: KazooLike = KazooClient(
            hosts + self.chroot,
            timeout=self.timeout_s,
            handler=handler,
            randomize_hosts=not in_order,
            logger=logger,
            **logins,
        )
        client._connection.retry_sleeper = Reconnects(handler)  # `connection_retry` takes no subclass
        client.add_listener(lambda state: self.cluster.on_connected() if state == KazooState.CONNECTED else None)
        is_closed = threading.Event()
        if not any(each.has_leader for each in self.cluster.sources.values()):
            client.hosts = everywhere
        try:
            with errors_for(hosts):
                self._connect(client, addresses, problems)
                client.hosts = everywhere
                if waits:
                    in_background(partial(self._report_outages, client, problems, is_closed))
                    for address in set(everywhere) - self.cluster.servers.keys():
                        in_background(partial(self.cluster.recognize, address))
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
            is_closed.set()
            closing = threading.Thread(target=_close, args=(client,), daemon=True)
            closing.start()
            closing.join(CLOSE_TIMEOUT_S if client.connected else 0)

    def _connect(self, client: KazooLike, addresses: list[Address], problems: ConnectErrors) -> None:
        is_live = client.start_async()
        deadline_s = time.monotonic() + self.timeout_s
        while not is_live.wait(0.05):
            if problems.has_login_failed:
                raise exceptions.AuthFailedError
            has_all_failed = len(problems.causes) + len(problems.unresolved) >= len(addresses)
            is_hopeless = has_all_failed and not {CLOSED, "no answer"} & {*problems.causes.copy().values()}
            if (is_hopeless and problems.refusals >= MAX_REFUSALS) or time.monotonic() >= deadline_s:
                raise click.ClickException(f"cannot connect to {connect_causes(addresses, problems, self.tls_context)}")

    def _report_outages(self, client: KazooLike, problems: ConnectErrors, is_closed: threading.Event) -> None:
        """Print the cause of a lasting disconnect, and print it again whenever it changes."""
        reported, lost_s = "", 0
        while not is_closed.wait(1):
            lost_s += 1  # count iterations, not clock time: a pause of this process is no outage
            if client.connected:
                reported, lost_s = "", 0
            elif lost_s % OUTAGE_NOTICE_S == 0:
                causes = connect_causes([Address(*each) for each in client.hosts], problems, self.tls_context)
                if causes != reported and not client.connected:
                    warn(f"still trying to reconnect to {causes}")
                reported = causes

    def _with_cause(
        self, client: KazooLike, addresses: list[Address], problems: ConnectErrors, failed: RequestFailed
    ) -> RequestFailed:
        if isinstance(failed.error, (*CONNECTION_LOST, KazooTimeoutError)):
            retrier = Retrier(timeout_s=DIAGNOSIS_TIMEOUT_S, max_s=STATE_POLL_S)
            while not client.connected and retrier.pause():
                pass
            if client.connected and not isinstance(failed.error, KazooTimeoutError):
                return failed  # as after a request that is too large
            causes = connect_causes(addresses, problems, self.tls_context)
            if NOT_SERVING in causes or not client.connected:
                return RequestFailed(failed.path, failed.error, causes, is_in_doubt=True)
        return self.explain_move(client, failed)

    def explain_move(self, client: KazooLike, failed: RequestFailed) -> RequestFailed:
        """Return a clearer error if a tenant move caused the failure, or else `failed`.

        A server rejects requests to a moving or moved tenant with error codes that usually mean something else.
        """
        kinds = (exceptions.NoAuthError, exceptions.NoNodeError, exceptions.NotReadOnlyCallError)
        tenant = (self.chroot + failed.path).split("/")[1:2]
        if not isinstance(failed.error, kinds) or not any(tenant):
            return failed
        chroot, client.chroot = client.chroot, ""
        try:
            with suppress(ValueError, TypeError, *ERRORS):
                notice = json.loads(self.result(client.get_async(f"{NOTICES_ROOT}/{tenant[0]}"))[0] or b"")
                is_write = isinstance(failed.error, exceptions.NotReadOnlyCallError)
                if is_notice(notice) and (is_write or notice["phase"] != "frozen"):
                    return RequestFailed(failed.path, failed.error, f"tenant {tenant[0]}: {notice_text(notice)}")
        finally:
            client.chroot = chroot
        return failed

    def result(self, request: AsyncResult[T]) -> T:
        """Wait for a Kazoo async result, up to the timeout. Kazoo's blocking calls wait forever for a dead server."""
        return request.get(timeout=self.timeout_s)

    def word(self, address: tuple[str, int], word: bytes) -> str:
        """Send a four-letter word to a server, and return the response. Raises OSError."""
        return send_word(address, word, min(self.timeout_s, WORD_TIMEOUT_S), self.tls_context)


def _close(client: KazooLike) -> None:
    with suppress(Exception):  # an interrupt can leave Kazoo half started; a session then ends by its timeout
        client.stop()
        client.close()


def pipelined(items: Iterable[T], send: Callable[[T], Any]) -> Iterator[tuple[T, Any]]:
    """Yield `(item, send(item))` for each item in order, calling `send` up to `WINDOW` items ahead."""
    sent: deque[tuple[T, Any]] = deque()
    for item in items:
        sent.append((item, send(item)))
        if len(sent) >= WINDOW:
            yield sent.popleft()
    yield from sent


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
    """Return whether a JSON value is a valid record of a tenant's move from one cluster to another.

    It may be garbage, since any client can write to the znodes for these records until a move has taken place.
    """
    return isinstance(value, dict) and str(value.get("phase")) in _PHASES and isinstance(value.get("peer"), str)


def notice_text(notice: dict[str, Any]) -> str:
    """Describe the state of a tenant's move in words, such as "moved to PEER"."""
    return _PHASES[notice["phase"]].format(peer=notice["peer"])
