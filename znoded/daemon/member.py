"""Assembles a member: a front end on a Raft replica, and the features around it. Standalone, it is a cluster of one."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from twisted.internet.task import LoopingCall
from twisted.logger import Logger

from znoded.access.operator import OperatorAccess
from znoded.admin.listeners import OperatorListeners
from znoded.backup.backups import Backups
from znoded.backup.routes import Backup
from znoded.backup.schedule import Schedule
from znoded.config import Config
from znoded.daemon.admin_routes import front_end_handlers, member_router
from znoded.daemon.common_features import (
    Workers,
    admin_listener,
    memory_monitor,
    native_api,
    process_features,
    proxy_port,
    slow_log,
)
from znoded.daemon.features import Feature, metrics_of, routes_of
from znoded.daemon.front_end import FrontEnd, Hosting, Role
from znoded.daemon.native_api import reads_of
from znoded.daemon.service import Process
from znoded.member.digest_reports import DigestReports
from znoded.member.file_membership import FileMembership
from znoded.member.flows import flow_of, weight_of
from znoded.member.health import MemberHealth
from znoded.member.heard_sessions import HeardSessions
from znoded.member.leader_routes import Leader
from znoded.member.leadership import Leadership
from znoded.member.membership import membership_command, told_members
from znoded.member.membership_routes import Members
from znoded.member.operator_changes import OperatorChanges
from znoded.member.planner import ReconfigPlanner
from znoded.member.rebalance_routes import Rebalance
from znoded.member.replication import make_replica
from znoded.member.rollout import RolloutReadiness, survey
from znoded.member.start_marker import StartMarker
from znoded.member.status import ReplicaStatus
from znoded.member.survey_links import member_neighbour, other_members
from znoded.member.tree_machine import TreeMachine
from znoded.member.volume_watch import VolumeWatch
from znoded.member.voter_memory import VoterMemory
from znoded.migrate.files.first_start import take_over_zookeeper_data
from znoded.migrate.in_place.handover import BoardAccess, Handover
from znoded.migrate.in_place.routes import InPlace
from znoded.migrate.live.routes import Migration
from znoded.migrate.live.wiring import make_control
from znoded.net.reactor.interface import Reactor
from znoded.proxy.feed.cluster_proxies import ClusterProxies
from znoded.server.availability import Availability
from znoded.server.listeners import Listeners
from znoded.server.sessions.new_sessions import propose_session
from znoded.server.sessions.reports import report_interval_ms
from znoded.server.state import ServerState
from znoded.status.four_letter_words import Words
from znoded.status.slow_log import measured_at
from znoded.tenants.routes import Moves
from znoded.zab_raft.peers.wire import FrameKind
from znoded.zab_raft.replica.machine import Application
from znoded.zab_raft.replica.replica import Replica
from znoded.zab_raft.storage.files import Files

log = Logger()

#: How often a starting member of a cluster is asked whether only the other members are missing.
START_CHECK_S = 0.1


def assemble_member(
    config: Config,
    reactor: Reactor,
    make_replica: Callable[..., Replica] = make_replica,
    restart: Callable[[str], None] | None = None,
    hosting: Hosting | None = None,
) -> FrontEnd[Replica]:
    """`make_replica(config, reactor)` makes its replica; tests pass one that they drive.

    `restart(why)` stops the member and starts a new one within the process.
    """

    def now_ms() -> int:
        return state.monotonic_ms()

    def apply_batch(first_index: int, commands: list[bytes]) -> None:
        front_end.apply_batch(first_index, commands)
        replica_status.applied(commands)

    def tick() -> None:
        if doubt := replica.digests.doubt:
            front_end.disown_answers()
            front_end.feed.state_doubted(doubt, *replica.digests.expected)
        heard.addresses.applied(replica.applied_index)
        cluster_proxies.tick(now_ms())

    def start_again(then: Callable[[str], None], why: str) -> None:
        availability.serving = False
        front_end.admission.abort(lambda _connection: True)
        reactor.callLater(0, then, why)

    hosting = hosting or Hosting(Listeners(reactor))
    replica = make_replica(config, reactor)
    state = ServerState(config, replica.read_stored, pulse=replica.keep_alive)
    availability = Availability(state.tree, replica, is_to_migrate=config.migrate is not None)
    role = Role(
        start_backend=lambda: replica.start(application),
        readiness=MemberHealth(config.member, availability, replica, reactor).readiness,
        open_session=partial(propose_session, state, replica),
        confirm_reports=replica.confirm_reads,
        words=lambda: words,
        tick=tick,
        log_start=partial(_log_start, state),
        name=lambda: f"member {config.member}",
        above=partial(other_members, replica),
        has_unapplied=lambda: replica.has_unapplied,
        disk_slack_ms=lambda: replica.disk_slack_ms,
    )
    front_end: FrontEnd[Replica] = FrontEnd(state, availability, replica, reactor, role, hosting)
    tick_ms = report_interval_ms(config.tick_ms)
    cluster_proxies = ClusterProxies(front_end.feed.proxies, partial(replica.bus.send, FrameKind.PROXIES), tick_ms)
    replica_status = ReplicaStatus(replica, state, availability, front_end.listeners, front_end.feed, cluster_proxies)

    application: Application = Application(
        TreeMachine(state.tree, apply_batch, front_end.load, replica.standalone, config),
        Leadership(
            config,
            state.tree,
            state.sessions,
            replica,
            now_ms,
            replica_status.began_leading,
            front_end.leader_monitor.look,
            front_end.leader_reached,
        ),
        ReconfigPlanner(state.tree, lambda: replica.configuration, partial(state.complaints.allows, "reconfig")),
        DigestReports(front_end.feed, front_end.alarms),
        front_end.fail,
        front_end.feed,
        restart and partial(start_again, restart),
        partial(membership_command, state.tree) if config.cell.auto_replace else None,
        flow_of,
        weight_of,
    )
    heard = HeardSessions(state.sessions, now_ms, lambda: replica.last_index)
    replica.bus.on(FrameKind.TELL, heard.reported)
    replica.bus.on(FrameKind.USAGE, front_end.feed.usage_from_above)
    replica.bus.on(FrameKind.PROXIES, lambda raft_id, report: cluster_proxies.reported(raft_id, report, now_ms()))
    replica.bus.on(
        FrameKind.SURVEY,
        lambda raft_id, message: front_end.survey.received(member_neighbour(replica, raft_id), message),
    )
    words: Words = hosting.make_words(front_end, front_end.make_status(replica_status))
    return front_end


def _log_start(state: ServerState) -> None:
    log.info(
        "Member {member} serves {path}: {nodes} znodes, {sessions} sessions",
        member=state.config.member,
        path=state.config.data_dir,
        nodes=len(state.tree.nodes),
        sessions=len(state.sessions),
    )


def member_features(
    process: Process, zoo_cfg: str | None = None, beside: Callable[[Replica], list[Feature]] = lambda _replica: []
) -> list[Feature]:
    """`zoo_cfg` is the path of the configuration, if that is a zoo.cfg. The admin listener is open during recovery.

    In a cluster, the features of `beside(replica)` run while it waits for the others, too.
    """
    config, reactor = process.config, process.reactor
    workers = Workers(config, reactor)
    member = assemble_member(config, reactor, restart=process.restart, hosting=workers.hosting())
    replica, access = member.backend, OperatorAccess(config.data_dir, config.auth)
    api, api_connections = native_api(member)
    moves = Moves(reads_of(member), member.moves, replica.propose, lambda: replica.directory.meta.cell)
    memory = memory_monitor(process, [member])
    voter_memory = VoterMemory(member.tree, replica, reactor, lambda: memory.room_bytes)
    features = [
        Feature(start=partial(take_over_zookeeper_data, config, reactor)),
        *workers.around([member], member.start, api_connections),
        Feature(voter_memory.start, voter_memory.stop),
        Feature(start=access.create_token, routes=[Leader(reads_of(member), replica), moves]),
        Feature(routes=[Rebalance(reads_of(member), member.survey)]),
        _migration(member),
        _backups(member),
        _membership(member, zoo_cfg),
        slow_log(reactor, lambda: measured_at(replica.timings, member.stats, config)),
        proxy_port(member),
        api,
    ]
    first = [
        *process_features(process, memory),
        *([*_while_starting(process, replica), *beside(replica)] if config.cell.members else []),
    ]
    operators = OperatorListeners(member.words.server, reactor, *metrics_of(first), *metrics_of(features))
    readiness = workers.readiness(member)
    rollout = RolloutReadiness(
        config.member, readiness, lambda: replica.has_leader, partial(survey, config, reactor), reactor
    )
    handlers = [*front_end_handlers(member, operators.collector, readiness), rollout]
    in_place = _in_place(member, operators)
    return [
        *first,
        in_place,
        admin_listener(operators, member_router(config, access, [*handlers, *routes_of([in_place, *features])])),
        *features,
    ]


def _while_starting(process: Process, replica: Replica) -> list[Feature]:
    """What runs already while a member of a cluster waits for the others."""
    parts = StartMarker(process.config.data_dir, replica, process.reactor), VolumeWatch(replica, process.reactor)
    return [_bootstrap(process, replica), *(Feature(part.start, part.stop) for part in parts)]


def _bootstrap(process: Process, replica: Replica) -> Feature:
    """A new member that waits for the others counts as started: they may be started only after it, or never."""

    def check() -> None:
        if replica.has_entered:
            checks.stop()
        elif replica.waits_for_peers:
            checks.stop()
            process.supervisor.started("waiting for the other members of the cluster")

    def start() -> None:
        checks.start(START_CHECK_S, now=False)

    checks = LoopingCall(check)
    checks.clock = process.reactor
    return Feature(start, lambda: checks.stop() if checks.running else None, may_wait=lambda: not replica.has_entered)


def _migration(member: FrontEnd[Replica]) -> Feature:
    control = make_control(member.state, member.availability, member.backend, member.migration, member.reactor)
    return Feature(control.start, control.stop, routes=[Migration(control)], metrics=[control.metrics])


def _in_place(member: FrontEnd[Replica], operators: OperatorListeners) -> Feature:
    config, reactor = member.config, member.reactor
    boards = BoardAccess(member.tree, member.availability, member.backend, reactor)
    stop = partial(reactor.callLater, 0, reactor.stop)
    if config.migrate is None or not config.migrate.in_place:
        return Feature(routes=[InPlace(boards, None, stop)])
    drop_clients = partial(member.admission.abort, lambda _connection: True)
    handover = Handover(config.data_dir, [member.listeners, operators], drop_clients, Files())
    return Feature(handover.start, routes=[InPlace(boards, handover, stop)])


def _backups(member: FrontEnd[Replica]) -> Feature:
    backups = Backups(member.reactor, member.backend, member.tree)
    on_request = Feature(routes=[Backup(backups)], metrics=[backups.metrics])
    if not member.config.backup:
        return on_request
    schedule = Schedule(member.config.backup, backups, member.backend, member.reactor)
    return replace(on_request, start=schedule.start, stop=schedule.stop)


def _membership(member: FrontEnd[Replica], zoo_cfg: str | None) -> Feature:
    state, replica = member.state, member.backend
    changes = OperatorChanges(state, member.availability, replica, member.connections, member.reactor)
    routes = [Members(partial(told_members, state.config.member, replica), changes)]
    if not state.config.cell.members:
        return Feature(routes=routes)
    files = FileMembership(state, replica, changes, member.reactor, zoo_cfg and os.path.abspath(zoo_cfg))
    return Feature(files.start, files.stop, routes=routes)
