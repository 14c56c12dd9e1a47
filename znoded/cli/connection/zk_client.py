"""The connection of a command to its cluster: Kazoo sessions at the client ports, and the admin listeners."""

from __future__ import annotations

import ssl
from collections import deque
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from copy import copy
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import cached_property
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

import click
from kazoo.hosts import collect_hosts

from znoded.cli.connection.admin_errors import AdminError
from znoded.cli.connection.credentials import Logins, token_owner
from znoded.cli.connection.defaults import DEFAULT_HOSTS, TIMEOUT_S
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S
from znoded.cli.connection.discovery import Discovery
from znoded.cli.connection.kazoo_errors import RequestFailed
from znoded.cli.connection.kazoo_handler import FIRST_CONNECT_TIMEOUT_S
from znoded.cli.connection.session_factory import SessionFactory
from znoded.cli.output import printable
from znoded.cli.signals import interrupted_by_sigterm
from znoded.common.addresses import Address
from znoded.common.kazoo_types import AsyncResult, KazooLike
from znoded.common.word_client import send_word
from znoded.profiles.logins import KERBEROS_SERVICE
from znoded.tree.paths import check_path

if TYPE_CHECKING:
    from znoded.cli.connection.admin_access import AdminAccess
    from znoded.cli.connection.admin_client import AdminClient
    from znoded.cli.connection.tls_settings import TlsSettings

T = TypeVar("T")
Command = Callable[..., int | None]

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


class NamedBy(Enum):
    """Whether hosts, admin URLs, both or neither are given by the source that chooses the cluster."""

    HOSTS = auto()
    ADMIN = auto()
    BOTH = auto()
    DEFAULTS = auto()


class OtherAddresses(NamedTuple):
    """Addresses from a source of lower precedence, which must be of the chosen cluster too."""

    name: str
    #: Reaches them without a login.
    connection: Connection
    #: Whether the command uses that source's login.
    lends_login: bool
    #: Called if they show no cluster id.
    on_unknown: Callable[[], None]


@dataclass(frozen=True, eq=False, repr=False)
class Connection:
    """A command's connection options, as choice.py merges them, and the parts that reach the servers.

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
    kerberos_service: str = KERBEROS_SERVICE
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
    #: The addresses that choose the cluster. If the other kind is set too, it comes from a source of lower precedence.
    named_by: NamedBy = NamedBy.HOSTS
    others: tuple[OtherAddresses, ...] = ()
    #: The flags, profile keys and variables that have given addresses, as the user knows them.
    origins: tuple[str, ...] = ()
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
        from znoded.cli.connection.tls_settings import TlsSettings
        from znoded.profiles.tls_settings import Store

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
        """The cluster's identity and members, as discovered so far. Raises ClickException if the sources conflict."""
        hosts = [] if self.named_by is NamedBy.ADMIN and self.hosts is None else self.addresses
        cluster = Discovery(hosts, lambda: self.tls_context, self.timeout_s, self.cluster_id)
        if self.token_dir is not None:
            cluster.add(f"--data-dir {self.token_dir}", token_owner(self.token_dir))
        shown = [each.connection.query_cluster_id() for each in self.others if each.lends_login]
        if shown and not any(shown):
            raise click.ClickException("the addresses to which the login belongs no longer show a cluster id")
        for name, other, lends_login, on_unknown in self.others:
            if not (other.query_cluster_id() or lends_login):
                on_unknown()
            for server in other.cluster.sources.values():
                cluster.expect(name, server)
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
        """Return a copy with `changes` applied that discovers its cluster from scratch."""
        others = tuple(each._replace(connection=each.connection.fresh_copy()) for each in self.others)
        return replace(self, **{"others": others, **changes}).sharing_tls(self)

    def sharing_tls(self, other: Connection) -> Connection:
        """Use the TLS context of `other` if its files are the same, since a pipe is read only once. Return self."""
        if self._tls == other._tls:
            vars(self).update(_tls=other._tls)
        return self

    def _rediscover(self, everywhere: list[Address], dialled: Address) -> Discovery | None:
        """Ask the servers afresh for their cluster id, which a restore or recovery changes. None if they disagree."""
        with suppress(click.ClickException):
            fresh = self.fresh_copy()
            if not fresh.query_cluster_id() and dialled in self.cluster.recognized:  # the configured hosts are gone
                fresh = self.fresh_copy(hosts=",".join(map(str, everywhere)), named_by=NamedBy.HOSTS)
                fresh.query_cluster_id()
            return fresh.cluster
        return None

    def before_write(self) -> None:
        """Note that the command writes.

        Raises ClickException if it fell back to the installed server: one that is down may be meant.
        """
        if self.is_implied:
            raise click.ClickException(f"to change znodes of this machine's cluster, give --profile {self.profile}")
        vars(self)["_has_writes"] = True

    @contextmanager
    def _doubting_writes(self) -> Iterator[None]:
        """If the command writes, add to the error of an unanswered request that it may have had an effect."""
        try:
            yield
        except RequestFailed as failed:
            if failed.is_in_doubt and "_has_writes" in vars(self):
                vars(failed)["message"] = f"{failed.cause}; a write may have been applied"
            raise

    # ---- the admin listeners

    @cached_property
    def admin(self) -> AdminClient:
        """The client of the cluster's admin listeners. It connects when it is first used."""
        return self._admin_access.client

    def admin_if_found(self) -> AdminClient | None:
        """Return the admin client, or None if no admin listener answers within a short timeout. Raises OtherCluster."""
        try:
            self.admin.find(min(self.timeout_s, WORD_TIMEOUT_S))
        except (AdminError, click.BadParameter):
            return None
        return self.admin

    def require_same_cluster(self, client: KazooLike) -> None:
        """Raise OtherCluster unless `admin` is in the client's cluster."""
        self._admin_access.require_same_cluster(client)

    @cached_property
    def _admin_access(self) -> AdminAccess:
        from znoded.cli.connection.admin_access import AdminAccess  # HTTP would add a quarter to the start of `get`

        return AdminAccess(self, self._tls)

    # ---- the client ports

    def session_addresses(self) -> list[Address]:
        """Return the addresses for a session: the hosts, or else the client ports of the admin URL's server."""
        cluster = self.cluster
        if self.named_by is not NamedBy.ADMIN:
            cluster.query_hosts(FIRST_CONNECT_TIMEOUT_S)
            if self.admin_urls:
                self._admin_access.compare_given_listeners()
            return self.addresses
        self.admin.find()
        if self.hosts:
            cluster.query_hosts(FIRST_CONNECT_TIMEOUT_S)
            return self.addresses
        if addresses := [each for server in cluster.sources.values() for each in server.addresses(self._port_kind)]:
            return addresses
        kind = "with" if self.uses_tls else "without"
        raise click.ClickException(
            f"{self.admin.url} shows no client port {kind} TLS: give --hosts and its TLS options"
        )

    def probed_addresses(self) -> list[Address]:
        """Return the client ports that `znoded drill` tests: those in `--hosts` if given, or else all members'."""
        addresses = self.session_addresses()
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
        with interrupted_by_sigterm(), self._doubting_writes():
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
