"""Assembles a member from a Raft replica, the part that serves clients, and components such as the admin listener."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger

from znoded.access.operator import OperatorAccess
from znoded.admin.listener.listeners import OperatorListeners
from znoded.admin.routes.moves import Moves
from znoded.config import Config
from znoded.config.loopback import loopback_warning
from znoded.daemon.admin_routes import front_end_handlers, member_router
from znoded.daemon.common_features import (
    Workers,
    admin_listener,
    http_api,
    memory_monitor,
    process_features,
    proxy_port,
    slow_log,
)
from znoded.daemon.features import Feature, metrics_of, routes_of
from znoded.daemon.front_end import FrontEnd, Role
from znoded.daemon.other_data import other_data, unimported_metric
from znoded.daemon.server import Hosting, Server, reads_of
from znoded.daemon.service import Process
from znoded.member.application import Leadership, costs_of, flow_of
from znoded.member.backup.backups import Backups
from znoded.member.backup.routes import Backup
from znoded.member.backup.schedule import Schedule
from znoded.member.empty_tree_guard import EmptyTreeGuard
from znoded.member.file_membership import FileMembership
from znoded.member.health import MemberHealth, RolloutReadiness, survey
from znoded.member.membership import ReconfigPlanner, members_report, membership_command
from znoded.member.metrics import disk_metrics
from znoded.member.monitors import StartMarker
from znoded.member.operator_changes import OperatorChanges
from znoded.member.peer_messages import SessionReportReceiver, member_neighbour, other_members
from znoded.member.replication import make_replica, replica_options
from znoded.member.routes import Leader, Members, Rebalance
from znoded.member.status import ReplicaStatus
from znoded.member.tree_machine import TreeMachine
from znoded.member.volume_watch import VolumeWatch
from znoded.member.voter_memory import VoterMemory
from znoded.migrate.files.first_start import take_over_zookeeper_data
from znoded.migrate.in_place.handover import BoardAccess, Handover, InPlace
from znoded.migrate.live.listener import MigrationListener
from znoded.migrate.live.routes import Migration
from znoded.migrate.live.wiring import make_control
from znoded.net.blocking import BlockingCall
from znoded.net.reactor.interface import Reactor
from znoded.proxy.feed.cluster_proxies import ClusterProxies
from znoded.proxy.feed.feed import Feed
from znoded.server.availability import Availability
from znoded.server.backend import Uplink
from znoded.server.listeners import Listeners
from znoded.server.sessions.new_sessions import propose_session
from znoded.server.sessions.reports import report_interval_ms
from znoded.server.state import ServerState
from znoded.status.slow_log import measured_operations
from znoded.zab_raft.peers.wire import FrameKind
from znoded.zab_raft.replica.machine import Application
from znoded.zab_raft.replica.options import Environment
from znoded.zab_raft.replica.replica import Replica
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.held_files import HeldFiles

#: A session lease of this many election timeouts safely outlasts a failover from an unresponsive leader.
LONG_LEASE_ELECTIONS = 3

log = Logger()


@dataclass(frozen=True)
class Member:
    """The parts of a member: the `server` for clients, the callbacks for its Raft replica, and its health checks."""

    server: Server[Replica]
    application: Application
    health: MemberHealth
    guard: EmptyTreeGuard

    def start(self) -> Deferred[None]:
        return self.server.start(lambda: Deferred.fromCoroutine(self._start_backend()))

    async def _start_backend(self) -> None:
        await self.server.front_end.backend.start(self.application)
        await self.guard.check()


def assemble_member(
    config: Config,
    reactor: Reactor,
    make_replica: Callable[[Config, Reactor], Replica] = make_replica,
    restart: Callable[[str], None] | None = None,
    hosting: Hosting | None = None,
) -> Member:
    """Build a member. Tests replace `make_replica`. `restart(why)` restarts the member within the process."""
    hosting = hosting or Hosting(Listeners(reactor))
    replica = make_replica(config, reactor)
    state = ServerState(config, replica.read_stored, leads=lambda: replica.leads, pulse=replica.keep_alive)
    availability = Availability(state.tree, replica, wants_migration=config.migrate is not None)
    tick_ms = report_interval_ms(config.tick_ms)
    # Confirmations may wait for a heartbeat only if a new leader cannot mistake that delay for the old one's silence.
    can_wait = tick_ms + 2 * min(config.cluster.heartbeat_ms, tick_ms) <= config.cluster.election_ms / 2
    uplink = Uplink(
        open_session=partial(propose_session, state, replica),
        confirm_reports=replica.confirm_reads,
        confirm_at_heartbeat=partial(replica.confirm_reads, can_wait=can_wait),
        long_lease_ms=LONG_LEASE_ELECTIONS * config.cluster.election_ms,
        name=lambda: f"member {config.member}",
        neighbours=partial(other_members, replica),
        has_unapplied=lambda: replica.has_unapplied,
        disk_slack_ms=lambda: replica.disk_slack_ms,
        left_behind=lambda: replica.placement.left_behind,
        is_overloaded=lambda: replica.is_overloaded,
    )
    feed = Feed(state, availability, replica, reactor, uplink, hosting.publish_index)
    activity = SessionReportReceiver(state, replica)
    proxies = ClusterProxies(feed.proxies, partial(replica.bus.send, FrameKind.PROXIES), tick_ms)
    replica.bus.on(FrameKind.TELL, activity.reported)
    replica.bus.on(FrameKind.USAGE, feed.usage_from_above)
    replica.bus.on(FrameKind.PROXIES, lambda raft_id, report: proxies.reported(raft_id, report, state.monotonic_ms()))
    replica.bus.on(
        FrameKind.SURVEY, lambda raft_id, message: feed.survey.received(member_neighbour(replica, raft_id), message)
    )

    def tick() -> None:
        if doubt := replica.digests.doubt:
            state.invalidate_reads()
            feed.state_doubted(doubt, *replica.digests.expected)
        activity.tick()
        proxies.tick(state.monotonic_ms())

    def start_again(then: Callable[[str], None], why: str) -> None:
        availability.serving = False
        state.admission.abort(lambda _connection: True)
        reactor.callLater(0, then, why)

    guard = EmptyTreeGuard(state.tree, replica, reactor, partial(other_data, config, state.tree, replica))
    health = MemberHealth(config.member, availability, replica, reactor, guard)
    status = ReplicaStatus(
        replica,
        state,
        availability,
        listeners=hosting.listeners,
        feed=feed,
        cluster_proxies=proxies,
        why_not_serving=health.why_not_serving,
    )
    role = Role(uplink, status, health.readiness, tick, partial(_log_start, state))
    server = Server(
        state=state, availability=availability, backend=replica, reactor=reactor, feed=feed, role=role, hosting=hosting
    )
    front_end = server.front_end
    front_end.observers.append(status)
    application = Application(
        machine=TreeMachine(state.tree, front_end.apply_batch, front_end.load, replica.standalone),
        leader=Leadership(
            state,
            replica,
            front_end.leases,
            status.began_leading,
            front_end.leader_monitor.check,
            front_end.leader_reached,
        ),
        planner=ReconfigPlanner(
            state.tree, lambda: replica.configuration, partial(state.client_log.allows, "reconfig")
        ),
        digests=feed,
        on_diverged=lambda number, index: front_end.alarms.report_divergence(f"member {number}", index),
        on_fatal=front_end.fail,
        proxies=feed,
        restart=restart and partial(start_again, restart),
        membership_command=partial(membership_command, state.tree) if config.cluster.auto_replace else None,
        flow_of=flow_of,
        costs=costs_of(state.tree),
        read_delay_s=front_end.read_delay_s,
    )
    return Member(server, application, health, guard)


def _log_start(state: ServerState) -> None:
    log.info(
        "Member {member} serves {path}: {nodes} znodes, {sessions} sessions",
        member=state.config.member,
        path=state.config.data_dir,
        nodes=len(state.tree.nodes),
        sessions=len(state.sessions),
    )


def member_features(
    process: Process,
    zoo_cfg: str | None = None,
    extra: Callable[[Replica], list[Feature]] = lambda _replica: [],
    is_installed: bool = False,
) -> list[Feature]:
    """Build a member and return its components in start order. The admin listener opens before the data is loaded.

    `zoo_cfg` is the path of the configuration file, if that is a zoo.cfg.
    In a cluster, `extra(replica)` returns more components, which start before the member waits for its peers.
    `is_installed` means that the installer set this member up, so an empty data directory may mean lost data.
    """
    config, reactor = process.config, process.reactor
    workers = Workers(config, reactor)
    files = HeldFiles()
    environment = Environment(files, cpu_s=workers.cpu_s, on_loaded=files.hold)
    make = partial(make_replica, environment=environment, is_installed=is_installed)
    assembled = assemble_member(config, reactor, make, process.restart, workers.hosting())
    server, member = assembled.server, assembled.server.front_end
    replica, access = member.backend, OperatorAccess(config.data_dir, config.auth)
    api, api_connections = http_api(server)
    moves = Moves(reads_of(member), server.moves, replica.propose, lambda: replica.cluster_id)
    member.words.server.register(partial(disk_metrics, replica), partial(unimported_metric, config, member.tree))
    memory = memory_monitor(process, [member])
    voter_memory = VoterMemory(member.tree, replica, reactor, lambda: memory.capacity_bytes)
    volume = VolumeWatch(replica, files, access, reactor, replica_options(config).time_scale)
    features = [
        Feature(start=partial(take_over_zookeeper_data, config, reactor)),
        *workers.features([member], assembled.start, api_connections),
        Feature(voter_memory.start, voter_memory.stop),
        Feature(start=access.create_token, routes=[Leader(reads_of(member), replica), moves]),
        Feature(routes=[Rebalance(reads_of(member), server.survey)]),
        _migration(member, server.migration),
        _backups(member),
        _membership(member, zoo_cfg, files),
        slow_log(reactor, lambda: measured_operations(replica.timings, member.stats, config)),
        proxy_port(server),
        api,
    ]
    first = [
        *process_features(process, memory),
        Feature(volume.start, volume.stop),
        *([*_startup_features(process, assembled), *extra(replica)] if config.cluster.members else []),
    ]
    operators = OperatorListeners(member.words.server, reactor, *metrics_of(first), *metrics_of(features))
    readiness = workers.readiness(member)
    rollout = RolloutReadiness(config.member, readiness, lambda: replica.has_leader, partial(survey, config), reactor)
    handlers = [*front_end_handlers(server, operators.collector, readiness), rollout]
    in_place = _in_place(member, operators, server.migration)
    return [
        *first,
        in_place,
        admin_listener(operators, member_router(config, access, [*handlers, *routes_of([in_place, *features])])),
        *features,
    ]


def _startup_features(process: Process, member: Member) -> list[Feature]:
    """Return the components that start before a member waits for its peers, such as the check of its peer port."""
    replica, health, guard = member.server.front_end.backend, member.health, member.guard
    on_waiting = partial(process.supervisor.started, "waiting for the other members of the cluster")
    marker = StartMarker(process.config.data_dir, replica, process.reactor, guard, on_waiting)

    def check_peer_port() -> None:
        """Warn if the peer port is on loopback. The check runs in a thread, since DNS may hang."""
        found = BlockingCall("the addresses of the members", loopback_warning).deferred(process.config)
        found.addCallbacks(health.warn_of_loopback, lambda failure: failure.trap(CancelledError))

    return [
        Feature(check_peer_port),
        Feature(marker.start, marker.stop, may_wait=lambda: not replica.has_joined or bool(guard.why_waiting)),
    ]


def _migration(member: FrontEnd[Replica], listener: MigrationListener) -> Feature:
    control = make_control(member.state, member.availability, member.backend, listener, member.reactor)

    async def stop() -> None:
        if member.availability.follows:  # the clients may resume at ZooKeeper
            await member.listeners.close()
            await listener.send_clients_back()
        control.stop()

    return Feature(control.start, stop, routes=[Migration(control)], metrics=[control.metrics])


def _in_place(member: FrontEnd[Replica], operators: OperatorListeners, listener: MigrationListener) -> Feature:
    config, reactor = member.config, member.reactor
    boards = BoardAccess(member.tree, member.availability, member.backend, reactor)
    stop = partial(reactor.callLater, 0, reactor.stop)
    if config.migrate is None or not config.migrate.in_place:
        return Feature(routes=[InPlace(boards, None, stop)])
    handover = Handover(config.data_dir, [member.listeners, operators], listener.send_clients_back, Files())
    return Feature(handover.start, routes=[InPlace(boards, handover, stop)])


def _backups(member: FrontEnd[Replica]) -> Feature:
    backups = Backups(member.reactor, member.backend, member.tree)
    member.words.server.register_in_mntr(backups.metrics)
    on_request = Feature(routes=[Backup(backups)], metrics=[backups.metrics])
    if not member.config.backup:
        return on_request
    schedule = Schedule(member.config.backup, backups, member.backend, member.reactor)
    member.words.server.register(schedule.metrics)
    return replace(on_request, start=schedule.start, stop=schedule.stop)


def _membership(member: FrontEnd[Replica], zoo_cfg: str | None, files: Files) -> Feature:
    state, replica = member.state, member.backend
    changes = OperatorChanges(state, member.availability, replica, member.connections, member.reactor)
    routes = [Members(partial(members_report, state.config, replica), changes)]
    if not state.config.cluster.members:
        return Feature(routes=routes)
    edits = FileMembership(state, replica, changes, member.reactor, zoo_cfg and os.path.abspath(zoo_cfg), files)
    return Feature(edits.start, edits.stop, routes=routes)
