"""`twistd znoded`: the command line, and the service made of it."""

from __future__ import annotations

import os
import sys
from functools import partial
from typing import Any

from twisted.application.service import MultiService, Service
from twisted.internet.defer import CancelledError, Deferred, maybeDeferred
from twisted.logger import Logger
from twisted.python import usage
from twisted.python.failure import Failure

from znoded.access import kerberos
from znoded.access.operator import OperatorAccess
from znoded.access.sasl_users import with_reloaded_users
from znoded.access.tls import secured
from znoded.admin.archive import Archive
from znoded.admin.guard import OperatorOnly, refusal
from znoded.admin.leader import Leader
from znoded.admin.listeners import OperatorListeners
from znoded.admin.login import Login
from znoded.admin.members import Members
from znoded.admin.sessions import Sessions
from znoded.admin.site import admin_pages
from znoded.admin.web_page import add_web_page
from znoded.admin.znodes import Znodes
from znoded.api.metrics import api_figures
from znoded.api.page_routes import PageRoutes
from znoded.api.site import ApiSite
from znoded.backup.schedule import Schedule
from znoded.config import Config, ConfigError, data_warnings, load_toml, load_zoo_cfg, parse
from znoded.config.zoo_cfg.sasl import jaas_file
from znoded.migrate.first_start import take_over_zookeeper_data
from znoded.migrate.pages import MigrationPages
from znoded.migrate.wiring import make_control
from znoded.net.exit import exit_in_failure, exit_on_fatal_errors, limit_stop, until_next_signal
from znoded.net.garbage_collection import GarbageCollection
from znoded.net.listen import Listener, listen
from znoded.net.process import ProcessService, prepare_process
from znoded.net.reactor import set_up_reactor
from znoded.net.supervisor import Supervisor
from znoded.server.file_membership import FileMembership
from znoded.server.member import Member
from znoded.server.membership import told_members
from znoded.server.operator_changes import OperatorChanges
from znoded.status.process import garbage_figures
from znoded.status.slow_log import SlowLog, measured_at
from znoded.zab_raft.replica.rejoin import give_up_identity

log = Logger()

#: So long, at most, a thread waits for a reactor that is busy. The disk rests meanwhile: the log's thread gets a batch
#: just before the last one is applied. With less, the reactor and a large checkpoint lose more by taking turns.
SWITCH_INTERVAL_S = 0.0001
#: How often a starting member of a cell is asked whether only the other members are missing.
START_CHECK_S = 0.1


class Options(usage.Options):
    """The command line of `twistd znoded`; what is given there wins over the configuration file.

    After parsing, `config` is the whole checked configuration and `notes` are lines to tell the operator at start.
    """

    synopsis = "[options]"
    longdesc = "A coordination service for ZooKeeper clients. Without options: one member, ./znoded-data, tcp:2181."
    optParameters = [
        ["config", "c", None, "TOML file with the configuration."],
        ["zoo-cfg", None, None, "A ZooKeeper's zoo.cfg, instead of a TOML file."],
        ["data-dir", "d", None, "Data directory. [default: ./znoded-data]"],
        ["admin", None, None, "Endpoint for health, metrics and commands over HTTP, '' for none."],
        ["api", None, None, "Endpoint for the native API over HTTP."],
        ["log-format", None, None, "Format of log lines: text or json. [default: text]"],
    ]
    config: Config

    def __init__(self) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self.notes: list[str] = []
        self._client_endpoints: list[str] = []

    def opt_client(self, endpoint: str) -> None:
        """Endpoint for clients, such as tcp:2181:interface=127.0.0.1. May be given several times."""
        self._client_endpoints.append(endpoint)

    def postOptions(self) -> None:
        """Read and check the configuration; a bad one ends the process with its message, before anything starts."""
        if self["config"] and self["zoo-cfg"]:
            sys.exit("--config and --zoo-cfg cannot be used together: give one of them")
        try:
            self._load()
        except ConfigError as error:
            sys.exit(str(error))
        if self.parent is not None:
            prepare_process(self.parent)

    def _load(self) -> None:
        overrides: dict[str, object] = {}
        if self["data-dir"] is not None:
            overrides["data_dir"] = self["data-dir"]
        if self._client_endpoints:
            overrides["client.listen"] = self._client_endpoints
        if self["admin"] is not None:
            overrides["admin.listen"] = self["admin"]
        if self["api"] is not None:
            overrides["api.listen"] = self["api"]
        if self["log-format"] is not None:
            overrides["logging.format"] = self["log-format"]
        if self["zoo-cfg"]:
            self.config, self.notes = load_zoo_cfg(self["zoo-cfg"], overrides)
            path = os.path.abspath(self["zoo-cfg"])
            if os.path.isfile(path) and (jaas := jaas_file(path, os.environ)):
                self.config = with_reloaded_users(self.config, [jaas], lambda: load_zoo_cfg(path, overrides)[0])
        elif self["config"]:
            self.config = load_toml(self["config"], overrides)
            path = os.path.abspath(self["config"])
            if os.path.isfile(path):  # a pipe cannot be read again
                self.config = with_reloaded_users(self.config, [path], lambda: load_toml(path, overrides))
        else:
            self.config = parse({}, overrides)
        self.notes += data_warnings(self.config)


def makeService(options: Options) -> MultiService:
    """The service that runs one member and its admin listener."""
    reactor = set_up_reactor()
    reactor.callWhenRunning(exit_on_fatal_errors)
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    for note in options.notes:
        log.warn("{note}", note=note)
    service = ProcessService(options.parent, reactor, options.config.logging.format)
    member = MemberService(options.config, reactor, Supervisor(options.parent), options["zoo-cfg"])
    member.setServiceParent(service)  # type: ignore[no-untyped-call]
    return service


class MemberService(Service):
    """Runs a member with its admin listener, and ends the process when the member cannot start."""

    def __init__(
        self, config: Config, reactor: Any, supervisor: Supervisor | None = None, zoo_cfg: str | None = None
    ) -> None:
        """`zoo_cfg` is the path of the configuration, if that is a zoo.cfg."""
        self._config = config
        self._supervisor = supervisor or Supervisor()
        self._reactor = reactor
        self._garbage = GarbageCollection(reactor)
        self._zoo_cfg = zoo_cfg
        self._make_parts()

    def _make_parts(self) -> None:
        config, reactor, zoo_cfg = self._config, self._reactor, self._zoo_cfg
        self._member = Member(config, reactor)
        if config.cell.members:
            self._member.replica.on_added_again = self._rejoin
        self._access = OperatorAccess(config.data_dir, config.auth)
        self._changes = OperatorChanges(self._member, reactor)
        self._files = FileMembership(self._member, self._changes, reactor, zoo_cfg and os.path.abspath(zoo_cfg))
        self._migration = make_control(self._member, reactor)
        self._operators = OperatorListeners(
            self._member.words.server,
            reactor,
            partial(garbage_figures, self._garbage),
            lambda: api_figures(self._api),
            self._member.backups.figures,
            self._migration.figures,
        )
        self._schedule: Schedule | None = None
        self._slow_log = SlowLog(reactor, lambda: measured_at(self._member.replica.timings, self._member.stats, config))
        self._api: ApiSite | None = None
        self._api_port: Listener | None = None
        self._starting: Deferred[None] | None = None
        self._closing: Deferred[None] | None = None

    def startService(self) -> None:
        """Begin to start; the reactor has to run before a failure can stop it."""
        super().startService()  # type: ignore[no-untyped-call]
        self._supervisor.starting()
        self._garbage.start()
        self._reactor.callWhenRunning(self._begin)

    def _begin(self) -> None:
        self._starting = Deferred.fromCoroutine(self._start())
        self._starting.addErrback(self._failed)
        if self._config.cell.members:
            self._check_start()

    def _check_start(self) -> None:
        """A new member that waits for the others counts as started: they may be started only after it."""
        if not self.running or self._member.replica.has_entered:
            return
        if self._member.replica.waits_for_peers:
            self._supervisor.started("waiting for the other members of the cluster")
        else:
            self._reactor.callLater(START_CHECK_S, self._check_start)

    async def _start(self) -> None:
        """Health first, so that a long recovery can be watched; then the member."""
        member = self._member
        told = partial(told_members, self._config.member, member.replica)
        members = Members(told, self._changes, self._access) if self._config.cell.members else None
        archive = OperatorOnly(Archive(member.backups), self._access)
        pages = admin_pages(
            member.words,
            self._operators.metrics,
            member.look_at_readiness,
            member.backups.to_directory,
            members,
            archive,
        )
        pages.putChild(b"migration", MigrationPages(self._migration, partial(refusal, access=self._access)))
        for name, routes in (b"sessions", Sessions), (b"leader", Leader), (b"znode", Znodes):
            pages.putChild(name, routes(member, self._reactor, self._access))
        add_web_page(pages, PageRoutes(member, self._reactor, self._access))
        if self._config.auth.kerberos:
            kerberos.prepare(self._config.auth.kerberos)
        await self._operators.open(pages, Login(self._config, self._access))
        if self._config.backup:
            self._schedule = Schedule(self._config.backup, member.backups, member.replica, self._reactor)
        await take_over_zookeeper_data(self._config, self._reactor)
        await self._member.start()
        self._access.create_token()
        self._migration.start()
        if self._schedule:
            self._schedule.start()
        if self._config.cell.members:
            self._files.start()
        if self._config.api.listen:
            self._api = ApiSite(self._member, self._reactor)
            self._api.start()
            factory = secured(self._config.api.tls, self._api, self._reactor)
            self._api_port = await listen(self._reactor, self._config.api.listen, factory)
        self._slow_log.start()
        self._garbage.freeze()
        self._supervisor.started("running")

    def _failed(self, failure: Failure) -> None:
        """Errors of the system and those with a class of their own say what is wrong; any other needs its traceback."""
        if failure.check(CancelledError):
            return  # by `_stop`
        if failure.type.__module__ == "builtins" and not failure.check(OSError):
            log.failure("the member cannot start", failure)
        exit_in_failure(self._reactor, f"the member cannot start: {failure.getErrorMessage()}")

    def _rejoin(self) -> None:
        """Restart within the process, as a new member: whoever runs it may not restart one that exits."""
        if self.running and self._closing is None:
            log.warn("this member was removed from the cluster and added again; it rejoins as a new member")
            self._closing = Deferred.fromCoroutine(self._close())
            self._closing.addCallback(self._start_again).addErrback(self._failed)

    def _start_again(self, _closed: None) -> None:
        self._operators.abort_connections()  # they would show the stopped member for good
        if self._api:
            self._api.abort_connections()
        give_up_identity(self._config.data_dir)
        if self.running:
            self._make_parts()
            self._garbage.start()
            self._begin()

    async def _stop(self) -> None:
        drain_s = self._config.client.drain_ms / 1000
        self._supervisor.stopping(drain_s)
        stopped = limit_stop(self._reactor, drain_s)
        try:
            if drain_s and self._closing is None:
                await self._drain()
            await (self._closing or self._close())
        finally:
            stopped()

    async def _drain(self) -> None:
        if self._api_port:
            port, self._api_port = self._api_port, None
            await port.stopListening()
        await until_next_signal(self._reactor, self._member.drain(self._api.open_channels if self._api else ()))

    async def _close(self) -> None:
        if self._starting:
            if self._config.cell.members and not self._member.replica.has_entered:
                self._starting.cancel()  # it waits for the others of its cell, which may never come
            await self._starting
        self._slow_log.stop()
        self._files.stop()
        self._migration.stop()
        if self._schedule:
            await self._schedule.stop()
        if self._api_port:
            await self._api_port.stopListening()
        if self._api:
            await self._api.stop()
        await maybeDeferred(self._member.stop)
        await self._operators.close()
        self._garbage.stop()

    def stopService(self) -> Deferred[None]:
        """Send the API's clients elsewhere, let the member finish what it has begun, then close the admin listener."""
        super().stopService()  # type: ignore[no-untyped-call]
        return Deferred.fromCoroutine(self._stop())
