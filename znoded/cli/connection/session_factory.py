"""Opens and closes Kazoo sessions at given client ports, and explains why a session fails."""

from __future__ import annotations

import logging
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial

import click
from kazoo import exceptions
from kazoo.client import KazooClient
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.protocol.states import KazooState

from znoded.cli.connection.credentials import Logins, operator_token, token_owner
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S, NOT_SERVING, connect_causes
from znoded.cli.connection.discovery import Discovery
from znoded.cli.connection.kazoo_errors import CONNECTION_LOST, RequestFailed, errors_for, failure
from znoded.cli.connection.kazoo_handler import CLOSED, ConnectErrors, Handler, Reconnects
from znoded.cli.output import printable, warn
from znoded.cli.retries import Retrier
from znoded.common.addresses import Address
from znoded.common.kazoo_types import KazooLike
from znoded.common.login_schemes import OPERATOR
from znoded.process.threads import in_background
from znoded.profiles.logins import check_kerberos

#: Discovers the cluster afresh, given a session's addresses and the one that it dialled. None if the servers disagree.
Rediscover = Callable[[list[Address], Address], Discovery | None]

CLOSE_TIMEOUT_S = 3.0
#: How often a long-running command diagnoses an outage while it is disconnected.
OUTAGE_NOTICE_S = 10
#: Connecting fails early after this many refusals in total, once every host has failed.
MAX_REFUSALS = 4
#: How often a command looks whether Kazoo has reconnected. That sends no request.
STATE_POLL_S = 0.02


class SessionFactory:
    """Opens logged-in Kazoo sessions. Before each login, `cluster` verifies that the server is in the right cluster.

    A session is closed after its block. Kazoo's errors in the block become a ClickException that names the cause.
    """

    def __init__(
        self,
        cluster: Discovery,
        tls: Callable[[], ssl.SSLContext | None],
        logins: Logins,
        chroot: str,
        timeout_s: float,
    ) -> None:
        self._cluster = cluster
        self._tls = tls
        self._logins = logins
        self._chroot = chroot
        self._timeout_s = timeout_s

    @contextmanager
    def open(
        self, addresses: list[Address], everywhere: list[Address], in_order: bool, rediscover: Rediscover | None
    ) -> Iterator[KazooLike]:
        """Yield a client that connects to one of `addresses`, and may fail over to any address in `everywhere`.

        A long-running command gives `rediscover`. Its session reports outages, and accepts a cluster with a new id.
        """
        logins = self._logins.kazoo_options()
        try:
            is_kerberos = check_kerberos(logins)
        except ValueError as error:
            raise click.ClickException(str(error)) from error
        verify = partial(self._cluster.verify, rediscover=partial(rediscover, everywhere) if rediscover else None)
        handler = Handler(self._tls, verify, len(everywhere), self._timeout_s)
        problems = ConnectErrors(handler)
        logger = logging.Logger("kazoo", logging.WARNING)
        logger.addHandler(problems)
        hosts = ",".join(map(str, addresses))
        client: KazooLike = KazooClient(
            hosts + self._chroot,
            timeout=self._timeout_s,
            handler=handler,
            randomize_hosts=not in_order,
            logger=logger,
            **logins,
        )
        client._connection.retry_sleeper = Reconnects(handler)  # `connection_retry` takes no subclass
        client.add_listener(lambda state: self._cluster.on_connected() if state == KazooState.CONNECTED else None)
        is_closed = threading.Event()
        if not any(each.has_leader for each in self._cluster.sources.values()):
            client.hosts = everywhere
        try:
            with errors_for(hosts):
                self._connect(client, addresses, problems)
                client.hosts = everywhere
                if rediscover:
                    in_background(partial(self._report_outages, client, problems, is_closed))
                    for address in set(everywhere) - self._cluster.servers.keys():
                        in_background(partial(self._cluster.recognize, address))
                yield client
        except click.ClickException as error:
            if problems.has_login_failed:  # Kazoo logs in after it is connected, and then only says "closed"
                advice = f"run kinit; the servers' principal must be {self._logins.kerberos_service}/HOST"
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

    @contextmanager
    def open_as_operator(
        self, addresses: list[Address], token_dir: str, rediscover: Rediscover | None
    ) -> Iterator[KazooLike]:
        """Yield a session logged in with the token in `token_dir`. Tries each host to find that directory's member."""
        token, causes = operator_token(token_dir), []
        member, servers = token_owner(token_dir).member, self._cluster.servers
        for address in sorted(addresses, key=lambda each: each in servers and servers[each].member != member):
            with ExitStack() as held:
                try:
                    client = held.enter_context(self.open([address], [address], in_order=True, rediscover=rediscover))
                except click.ClickException as error:
                    causes.append(error.message)
                    continue
                try:
                    client.add_auth_async(OPERATOR.text, token).get(timeout=self._timeout_s)
                except exceptions.AuthFailedError:
                    causes.append(
                        f"{address} refuses the operator token: --hosts must name the member that has "
                        "this data directory. Its workers need the token's file"
                    )
                    continue
                yield client
                return
        raise click.ClickException("; ".join(dict.fromkeys(causes)))

    def _connect(self, client: KazooLike, addresses: list[Address], problems: ConnectErrors) -> None:
        is_live = client.start_async()
        deadline_s = time.monotonic() + self._timeout_s
        while not is_live.wait(0.05):
            if problems.has_login_failed:
                raise exceptions.AuthFailedError
            has_all_failed = len(problems.causes) + len(problems.unresolved) >= len(addresses)
            is_hopeless = has_all_failed and not {CLOSED, "no answer"} & {*problems.causes.copy().values()}
            if (is_hopeless and problems.refusals >= MAX_REFUSALS) or time.monotonic() >= deadline_s:
                raise click.ClickException(f"cannot connect to {connect_causes(addresses, problems, self._tls())}")

    def _report_outages(self, client: KazooLike, problems: ConnectErrors, is_closed: threading.Event) -> None:
        """Print the cause of a lasting disconnect, and print it again whenever it changes."""
        reported, lost_s = "", 0
        while not is_closed.wait(1):
            lost_s += 1  # count iterations, not clock time: a pause of this process is no outage
            if client.connected:
                reported, lost_s = "", 0
            elif lost_s % OUTAGE_NOTICE_S == 0:
                causes = connect_causes([Address(*each) for each in client.hosts], problems, self._tls())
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
            causes = connect_causes(addresses, problems, self._tls())
            if NOT_SERVING in causes or not client.connected:
                causes = causes.removeprefix(f"{failed.path}: ")  # an error without a path names the hosts already
                return RequestFailed(failed.path, failed.error, causes, is_in_doubt=True)
        from znoded.cli.connection.move_notices import explain_move

        return explain_move(client, failed, self._chroot, self._timeout_s)


def _close(client: KazooLike) -> None:
    with suppress(Exception):  # an interrupt can leave Kazoo half started; a session then ends by its timeout
        client.stop()
        client.close()
