"""`twistd znoded`: the command line, and the service made of it."""

from __future__ import annotations

import os
import sys
from functools import partial
from typing import Any

from twisted.application.service import MultiService
from twisted.internet.defer import Deferred
from twisted.logger import Logger

from znoded.access import kerberos
from znoded.access.operator import OperatorAccess
from znoded.access.sasl_users import with_reloaded_users
from znoded.admin.archive import Archive
from znoded.admin.guard import OperatorOnly, refusal
from znoded.admin.leader import Leader
from znoded.admin.listeners import OperatorListeners
from znoded.admin.login import Login
from znoded.admin.members import Members
from znoded.admin.sessions import Sessions
from znoded.admin.site import admin_pages
from znoded.admin.tenant_moves import TenantMoveRoutes
from znoded.admin.web_page import add_web_page
from znoded.admin.znodes import Znodes
from znoded.api.metrics import api_figures
from znoded.api.page_routes import PageRoutes
from znoded.backup.schedule import Schedule
from znoded.config import Config, data_warnings, load_toml, load_zoo_cfg, parse
from znoded.config.zoo_cfg.sasl import jaas_file
from znoded.daemon.options import FrontEndOptions
from znoded.daemon.service import FrontEndService, process_service
from znoded.migrate.first_start import take_over_zookeeper_data
from znoded.migrate.pages import MigrationPages
from znoded.migrate.wiring import make_control
from znoded.net.supervisor import Supervisor
from znoded.server.file_membership import FileMembership
from znoded.server.member import Member
from znoded.server.membership import told_members
from znoded.server.operator_changes import OperatorChanges
from znoded.status.process import garbage_figures
from znoded.status.slow_log import SlowLog, measured_at
from znoded.zab_raft.replica.rejoin import give_up_identity

log = Logger()

#: How often a starting member of a cell is asked whether only the other members are missing.
START_CHECK_S = 0.1


class Options(FrontEndOptions):
    """The command line of `twistd znoded`; what is given there wins over the configuration file.

    After parsing, `config` is the whole checked configuration and `notes` are lines to tell the operator at start.
    """

    longdesc = "A coordination service for ZooKeeper clients. Without options: one member, ./znoded-data, tcp:2181."
    optParameters = [
        ["zoo-cfg", None, None, "A ZooKeeper's zoo.cfg, instead of a TOML file."],
        ["data-dir", "d", None, "Data directory. [default: ./znoded-data]"],
    ]

    def load(self, overrides: dict[str, object]) -> None:
        if self["config"] and self["zoo-cfg"]:
            sys.exit("--config and --zoo-cfg cannot be used together: give one of them")
        if self["data-dir"] is not None:
            overrides["data_dir"] = self["data-dir"]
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
        if self.config.is_proxy:
            key = "proxy.cells" if self.config.proxy.cells else "proxy.upstream"
            sys.exit(f"{key} is set, so this is the configuration of a proxy: run twistd znoded-proxy")
        self.notes += data_warnings(self.config)


def makeService(options: Options) -> MultiService:
    """The service that runs one member and its admin listener."""
    return process_service(options, partial(MemberService, options.config, zoo_cfg=options["zoo-cfg"]))


class MemberService(FrontEndService):
    """Runs a member with its admin listener."""

    kind = "member"

    def __init__(
        self, config: Config, reactor: Any, supervisor: Supervisor | None = None, zoo_cfg: str | None = None
    ) -> None:
        """`zoo_cfg` is the path of the configuration, if that is a zoo.cfg."""
        super().__init__(config, reactor, supervisor)
        self._zoo_cfg = zoo_cfg
        self._make_parts()

    def _make_parts(self) -> None:
        config, reactor, zoo_cfg = self._config, self._reactor, self._zoo_cfg
        self._front_end = self._member = Member(config, reactor)
        self._make_pool(self._member)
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
        self._api = self._starting = self._closing = None

    def _begin(self) -> None:
        super()._begin()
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
            self._with_workers(member.look_at_readiness),
            member.backups.to_directory,
            members,
            archive,
        )
        pages.putChild(b"migration", MigrationPages(self._migration, partial(refusal, access=self._access)))
        for name, routes in (b"sessions", Sessions), (b"leader", Leader), (b"znode", Znodes):
            pages.putChild(name, routes(member, self._reactor, self._access))
        moves = TenantMoveRoutes(member, self._reactor, self._access, lambda: member.replica.directory.meta.cell)
        pages.putChild(b"tenant-move", moves)
        add_web_page(pages, PageRoutes(member, self._reactor, self._access))
        if self._config.auth.kerberos:
            kerberos.prepare(self._config.auth.kerberos)
        await self._operators.open(pages, Login(self._config, self._access))
        if self._config.backup:
            self._schedule = Schedule(self._config.backup, member.backups, member.replica, self._reactor)
        await take_over_zookeeper_data(self._config, self._reactor)
        await self._start_workers()
        await self._member.start()
        self._access.create_token()
        self._migration.start()
        if self._schedule:
            self._schedule.start()
        if self._config.cell.members:
            self._files.start()
        self._slow_log.start()
        await self._open_ports()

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
        await self._stop_front_end()
        await self._operators.close()
        self._garbage.stop()
