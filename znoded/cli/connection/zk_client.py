"""The connection of a command to its cluster: Kazoo sessions at the client ports, and the admin listeners."""

from __future__ import annotations

import ssl
from collections import deque
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from copy import copy
from dataclasses import dataclass, replace
from functools import cache, cached_property, partial
from typing import Any, TypeVar

import click
from kazoo.hosts import collect_hosts

from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.admin_discovery import AdminDiscovery, NamedBy
from znoded.cli.connection.admin_listener import DEFAULT_URL, TIMEOUT_S, Listener
from znoded.cli.connection.credentials import Logins, token_owner
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S, failure_causes
from znoded.cli.connection.discovery import Discovery
from znoded.cli.connection.kazoo_handler import FIRST_CONNECT_TIMEOUT_S, dialled_by
from znoded.cli.connection.listener_factory import ListenerFactory
from znoded.cli.connection.old_releases import session_route
from znoded.cli.connection.servers import OtherCluster
from znoded.cli.connection.session_factory import SessionFactory
from znoded.cli.connection.tls_settings import Store, TlsSettings
from znoded.cli.output import printable, warn
from znoded.cli.signals import interrupted_by_sigterm
from znoded.common.addresses import Address
from znoded.common.kazoo_types import AsyncResult, KazooLike
from znoded.common.word_client import send_word
from znoded.tree.paths import check_path

T = TypeVar("T")
Command = Callable[..., int | None]

DEFAULT_HOSTS = "127.0.0.1:2181"
WORD_TIMEOUT_S = 3.0
#: Requests in flight at once.
WINDOW = 128


def checked_path(text: str) -> str:
    """Validate a znode path from the user, and return it without trailing slashes. Raises ClickException."""
    path = text if text == "/" else text.rstrip("/")
    if not check_path(path.encode(errors="surrogatepass")):
        rule = "it must start with / and have no empty, . or .. part, no control characters and no emoji"
        raise click.ClickException(f"'{printable(text)}' is not a znode path: {rule}")
    return path


@dataclass(frozen=True)
class Connection:
    """A command's connection options. It chooses the servers that they select, and assembles the parts that reach them.

    `cluster` knows the servers' identities, `open` gives a ZooKeeper session, and `admin` calls the admin listeners.
    """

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
        factory = self._listener_factory
        explicit = [] if urls is None else [factory.listener(at.strip(), self.admin_option) for at in urls.split(",")]
        return AdminDiscovery(
            cluster=self.cluster,
            explicit=explicit,
            named_by=self.named_by,
            token_member=token_owner(self.token_dir).member,
            factory=factory,
            open_session=partial(self.open, self.addresses),
        )

    @cached_property
    def _listener_factory(self) -> ListenerFactory:
        ca_option, option = (
            self.admin_option if each in self.prefixed else "--admin" for each in ("admin_ca", "admin_cert")
        )
        return ListenerFactory(
            auth=self.auth,
            token_dir=self.token_dir,
            ca=Store(f"{ca_option}-ca", self.admin_ca, "ZNODED_ADMIN_CA_PASSWORD"),
            own=Store(f"{option}-cert", self.admin_cert, "ZNODED_ADMIN_KEY_PASSWORD", key=self.admin_key),
            client_tls=self._tls,
            timeout_s=self.timeout_s,
            user_chose_tls=self.uses_tls or "https:" in (self.admin_urls or ""),
        )

    def require_same_cluster(self, client: KazooLike) -> None:
        """Raise OtherCluster unless `admin` is in the client's cluster.

        znoded 0.5 reports no cluster id, so the check there is whether `admin` knows the client's session.
        """
        servers = self.cluster.servers.values()
        if self.admin.cluster_id and servers and all(each.cluster_id for each in servers):
            return
        if self.admin.json_if_found(session_route(client), timeout_s=self.timeout_s) is None:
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
        addresses = self.session_addresses(tries_default_hosts=False)
        return addresses if self.hosts else [*addresses, *self.cluster.failover_addresses(self._port_kind)]

    @property
    def _port_kind(self) -> str:
        return "client_tls" if self.uses_tls else "client"

    def check(self) -> None:
        """Raise ClickException if the hosts, TLS or login options are invalid."""
        _ = self.chroot, self.tls_context, self._logins.kazoo_options()

    @property
    def _logins(self) -> Logins:
        return Logins(tuple(filter(None, (self.auth, *self.add_auth))), self.kerberos_service)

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
            others = self.cluster.failover_addresses(self._port_kind) if any_member and not at else []
            everywhere = list(dict.fromkeys([*addresses, *others]))
            factory = SessionFactory(self.cluster, lambda: self.tls_context, self._logins, self.chroot, self.timeout_s)
            rediscover = self._rediscover if waits else None
            if self.token_dir is None or at:
                session = factory.open(addresses, everywhere, in_order=bool(at), rediscover=rediscover)
            else:
                session = factory.open_as_operator(everywhere, self.token_dir, rediscover)
            with session as client:
                if not at and addresses == self.addresses and not self.cluster.servers:  # hosts were slow or down
                    self.cluster.query_hosts(DIAGNOSIS_TIMEOUT_S)
                if self.named_by is NamedBy.ADMIN and self.cluster.servers:
                    with suppress(AdminError):
                        self.require_same_cluster(client)
                if writes:
                    self.before_write()
                yield client

    def result(self, request: AsyncResult[T]) -> T:
        """Wait for a Kazoo async result, up to the timeout. Kazoo's blocking calls wait forever for a dead server."""
        return request.get(timeout=self.timeout_s)

    def word(self, address: tuple[str, int], word: bytes) -> str:
        """Send a four-letter word to a server, and return the response. Raises OSError."""
        return send_word(address, word, min(self.timeout_s, WORD_TIMEOUT_S), self.tls_context)


def pipelined(items: Iterable[T], send: Callable[[T], Any]) -> Iterator[tuple[T, Any]]:
    """Yield `(item, send(item))` for each item in order, calling `send` up to `WINDOW` items ahead."""
    sent: deque[tuple[T, Any]] = deque()
    for item in items:
        sent.append((item, send(item)))
        if len(sent) >= WINDOW:
            yield sent.popleft()
    yield from sent
