"""What one member finds at the ports of ZooKeeper's servers, and the alarm for one that opens after the cutover."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from twisted.internet.defer import Deferred, gatherResults
from twisted.logger import Logger

from znoded.config.old_ensemble import OldServer, SharedPort
from znoded.migrate.checks.probe import UNIDENTIFIED, UNREACHABLE, Found, Prober
from znoded.migrate.live.follower import Follower
from znoded.migrate.live.old_servers import decode_servers, merged
from znoded.server.state import ServerState
from znoded.tree.migration.state import Phase

log = Logger()

#: After the cutover the leader looks at the old client ports so often.
WATCH_S = 10.0
#: A port that does not say what it is may be a busy member's. It is an alarm after so many looks in a row.
UNIDENTIFIED_LOOKS = 6


@dataclass(kw_only=True)
class Sight:
    """What a member sees of the old client addresses."""

    #: What was found at those that are not closed.
    open_ports: dict[str, str] = field(default_factory=dict)
    #: Those at which ZooKeeper serves, and whether with TLS.
    serving: dict[str, bool] = field(default_factory=dict)
    #: How many addresses the servers have outside their `server.N` lines, and those that this member knows for sure.
    addresses_needed: int = 0
    addresses_known: list[str] = field(default_factory=list)


def accepting(open_ports: dict[str, str]) -> dict[str, str]:
    """Those of `Sight.open_ports` at which a connection was made."""
    return {address: text for address, text in open_ports.items() if not text.startswith(UNREACHABLE)}


class OldPorts:
    """`follower` is None at a member without `[migrate]`, which knows the replicated addresses only."""

    def __init__(
        self, state: ServerState, follower: Follower | None, prober: Prober, leads: Callable[[], bool]
    ) -> None:
        self._state, self._follower, self._prober, self._leads = state, follower, prober, leads
        self._looks_open: dict[str, int] = {}
        #: The addresses that were an alarm at the last `watch`.
        self.alarming: set[str] = set()

    @property
    def servers(self) -> list[OldServer]:
        """Those of the file, those that the cluster remembers, and those of a `reconfig` during the current link."""
        migration, follower = self._state.tree.migration, self._follower
        configured = follower.ensemble.servers if follower else ()
        announced = follower.link.servers if follower and follower.link else ()
        return merged(configured, decode_servers(migration.servers) if migration else (), announced)

    @property
    def listed(self) -> tuple[str, ...]:
        """`migrate.client_addresses`."""
        return self._state.config.migrate.client_addresses if self._state.config.migrate else ()

    @property
    def addresses(self) -> list[str]:
        """All client addresses."""
        return list(dict.fromkeys([*(address for server in self.servers for address in server.clients), *self.listed]))

    async def look(self) -> Sight:
        addresses, shared = self.addresses, self._follower.ensemble.shared_ports if self._follower else ()
        placing = gatherResults([Deferred.fromCoroutine(self._certain_addresses(each)) for each in shared])
        findings = await gatherResults([Deferred.fromCoroutine(self._prober.look_at(each)) for each in addresses])
        found = dict(zip(addresses, findings, strict=True))
        return Sight(
            open_ports={address: each.text for address, each in found.items() if each.text},
            serving={address: each.is_tls for address, each in found.items() if each.found is Found.ZOOKEEPER},
            addresses_needed=sum(len(each.hosts) for each in shared) if addresses else 1,
            addresses_known=[*self.listed, *(address for certain in await placing for address in certain)],
        )

    async def _certain_addresses(self, shared: SharedPort) -> list[str]:
        """If this server's clients have an interface of their own, the file does not tell those of the others."""
        hosts: Iterable[str] = shared.hosts
        if shared.interface and shared.interface not in hosts:
            own, *others = await gatherResults([self._prober.ips_of(host) for host in (shared.interface, *hosts)])
            if not any(set(own) & set(ips) for ips in others):
                hosts = [shared.interface]
        return [f"{host}:{shared.port}" for host in hosts]

    async def has_leader(self) -> bool:
        """Whether a quorum port is open, which only that of ZooKeeper's leader is."""
        peers = [server.peer for server in self.servers if not server.is_observer]
        return any(await gatherResults([Deferred.fromCoroutine(self._prober.accepts(peer)) for peer in peers]))

    async def clients_at(self, addresses: Iterable[str]) -> dict[int, tuple[str, str]]:
        """For each session that `cons` shows at these addresses: its client's address, and the server's."""
        servers = list(addresses)
        found = await gatherResults([Deferred.fromCoroutine(self._prober.clients_at(each)) for each in servers])
        by_server = zip(servers, found, strict=True)
        return {session: (client, server) for server, clients in by_server for session, client in clients.items()}

    async def watch(self) -> None:
        """The link cannot do this: an old server that lost its data, or runs standalone, is never linked to."""
        migration = self._state.tree.migration
        is_watching = migration is not None and migration.phase is Phase.OWN and self._leads()
        found = accepting((await self.look()).open_ports) if is_watching else {}
        self._looks_open = looks = {address: self._looks_open.get(address, 0) + 1 for address in found}
        alarming = {each for each in found if found[each] != UNIDENTIFIED or looks[each] >= UNIDENTIFIED_LOOKS}
        for address in sorted(alarming - self.alarming):
            log.error(
                "ALARM: the old client address {address} {text} after the cutover, and its clients do not reach this "
                "cluster; stop the server there",
                address=address,
                text=found[address],
            )
        self.alarming = alarming
