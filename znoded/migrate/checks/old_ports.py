"""Scans the ports of ZooKeeper's servers from one member, and logs an alarm if one is open after the cutover."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from twisted.logger import Logger

from znoded.config.old_ensemble import OldServer, SharedPort
from znoded.migrate.checks.probe import UNIDENTIFIED, UNREACHABLE, PortState, Prober
from znoded.migrate.live.follower import Follower
from znoded.migrate.live.old_servers import decode_servers, merge_servers
from znoded.net.reactor.gather import gather
from znoded.server.state import ServerState
from znoded.tree.migration.state import Phase

log = Logger()

#: The interval at which the Raft leader scans the old client ports after the cutover.
WATCH_S = 10.0
#: An unidentified open port raises an alarm only after this many scans in a row, since it may be a busy member's.
UNIDENTIFIED_SCANS = 6


@dataclass(kw_only=True)
class PortScan:
    """What one member found when it probed whether ZooKeeper's client ports are still open."""

    #: Address -> a description of the probe's result, for each address that is not closed.
    open_ports: dict[str, str] = field(default_factory=dict)
    #: Address -> whether it uses TLS, for each address at which ZooKeeper serves clients.
    serving: dict[str, bool] = field(default_factory=dict)
    #: The number of client addresses expected outside the `server.N` lines, and the addresses known for certain.
    addresses_needed: int = 0
    addresses_known: list[str] = field(default_factory=list)


def accepting(open_ports: dict[str, str]) -> dict[str, str]:
    """Filter `PortScan.open_ports` to the addresses that accepted a connection."""
    return {address: text for address, text in open_ports.items() if not text.startswith(UNREACHABLE)}


class OldPorts:
    """Probes the ports of the ZooKeeper servers that are being replaced.

    `follower` connects to ZooKeeper's leader. It is None without `[migrate]`: then only replicated addresses are known.
    """

    def __init__(
        self, state: ServerState, follower: Follower | None, prober: Prober, leads: Callable[[], bool]
    ) -> None:
        self._state, self._follower, self._prober, self._leads = state, follower, prober, leads
        self._scans_open: dict[str, int] = {}
        #: The addresses for which the last `watch` found cause for alarm.
        self.alarming: set[str] = set()

    @property
    def servers(self) -> list[OldServer]:
        """All known ZooKeeper servers: from zoo.cfg, from the replicated state, and from ZooKeeper's leader."""
        migration, follower = self._state.tree.migration, self._follower
        configured = follower.ensemble.servers if follower else ()
        announced = follower.link.servers if follower and follower.link else ()
        return merge_servers(configured, decode_servers(migration.servers) if migration else (), announced)

    @property
    def listed(self) -> tuple[str, ...]:
        """The ZooKeeper client addresses that the operator has listed in `migrate.client_addresses`."""
        return self._state.config.migrate.client_addresses if self._state.config.migrate else ()

    @property
    def addresses(self) -> list[str]:
        """All known client addresses of ZooKeeper's servers, without duplicates."""
        return list(dict.fromkeys([*(address for server in self.servers for address in server.clients), *self.listed]))

    async def scan(self) -> PortScan:
        addresses, shared = self.addresses, self._follower.ensemble.shared_ports if self._follower else ()
        resolving = gather(self._certain_addresses(each) for each in shared)
        findings = await gather(self._prober.identify(each) for each in addresses)
        found = dict(zip(addresses, findings, strict=True))
        return PortScan(
            open_ports={address: each.text for address, each in found.items() if each.text},
            serving={address: each.is_tls for address, each in found.items() if each.state is PortState.ZOOKEEPER},
            addresses_needed=sum(len(each.hosts) for each in shared) if addresses else 1,
            addresses_known=[*self.listed, *(address for certain in await resolving for address in certain)],
        )

    async def _certain_addresses(self, shared: SharedPort) -> list[str]:
        """Return the HOST:PORT addresses for `shared`, a client port that zoo.cfg sets for all servers at once.

        Normally each `server.N` host has one. But if zoo.cfg binds the port to an IP address of none of those hosts,
        only that address is returned, because the other servers' client interfaces are unknown.
        """
        hosts: Iterable[str] = shared.hosts
        if shared.interface and shared.interface not in hosts:
            own, *others = await gather(self._prober.ips_of(host) for host in (shared.interface, *hosts))
            if not any(set(own) & set(ips) for ips in others):
                hosts = [shared.interface]
        return [f"{host}:{shared.port}" for host in hosts]

    async def has_leader(self) -> bool:
        """Return whether ZooKeeper has a leader, judging by the quorum ports: only a leader's is open."""
        peers = [server.peer for server in self.servers if not server.is_observer]
        return any(await gather(self._prober.accepts(peer) for peer in peers))

    async def clients_at(self, addresses: Iterable[str]) -> dict[int, tuple[str, str]]:
        """Send `cons` to each address, and return session id -> (client address, server address)."""
        servers = list(addresses)
        found = await gather(self._prober.clients_at(each) for each in servers)
        by_server = zip(servers, found, strict=True)
        return {session: (client, server) for server, clients in by_server for session, client in clients.items()}

    async def watch(self) -> None:
        """At the Raft leader after the cutover, scan the old client ports and log an alarm for each newly open one.

        This detects a restarted ZooKeeper. The cluster's observer connection to ZooKeeper's leader would miss a server
        that has lost its data or runs standalone.
        """
        migration = self._state.tree.migration
        is_watching = migration is not None and migration.phase is Phase.OWN and self._leads()
        found = accepting((await self.scan()).open_ports) if is_watching else {}
        self._scans_open = scans = {address: self._scans_open.get(address, 0) + 1 for address in found}
        alarming = {each for each in found if found[each] != UNIDENTIFIED or scans[each] >= UNIDENTIFIED_SCANS}
        for address in sorted(alarming - self.alarming):
            log.error(
                "ALARM: the old client address {address} {text} after the cutover, and its clients do not reach this "
                "cluster; stop the server there",
                address=address,
                text=found[address],
            )
        self.alarming = alarming
