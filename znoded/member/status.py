"""Exposes a replica's status to the four-letter words, the admin commands and the web page."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import suppress

from twisted.internet.address import IPv4Address, IPv6Address

from znoded.common.addresses import Address
from znoded.common.metrics.histogram import Histogram
from znoded.common.metrics.metric import Metric
from znoded.jute.primitives import Reader
from znoded.member.membership import members_report
from znoded.member.metrics import cluster_metrics, leader_metrics, log_metrics, schedule_metric, upgrade_metrics
from znoded.net.blocking import query_disk
from znoded.proxy.feed.cluster_proxies import ClusterProxies, listed_proxies
from znoded.proxy.feed.feed import Feed, sync_metrics
from znoded.server.hooks import TreeObserver
from znoded.status.rows import Empty, Overview, ProxyRow
from znoded.status.server_view import AvailabilityView, Ensemble, ListenersView, Peer, StateView
from znoded.tree import reconfig
from znoded.zab_raft.replica.replica import Replica

#: The unit of `st_blocks`, whatever the file system's own blocks are (stat(2)).
BLOCK_BYTES = 512
#: The (last, smallest, largest) proposal sizes to report before a leader's first proposal.
NO_PROPOSAL = (-1, -1, -1)


class ReplicaStatus(TreeObserver):
    """Provides the status and metrics of a member's Raft replica. Implements `BackendView`."""

    is_proxy = False

    def __init__(
        self,
        replica: Replica,
        state: StateView,
        availability: AvailabilityView,
        *,
        listeners: ListenersView,
        feed: Feed,
        cluster_proxies: ClusterProxies,
        why_not_serving: Callable[[], str],
    ) -> None:
        self.why_not_serving = why_not_serving
        self._replica = replica
        self._state = state
        self._availability = availability
        self._listeners = listeners
        self._feed = feed
        self._cluster_proxies = cluster_proxies
        self._directory_bytes = 0, 0
        self._leads_since_ms = 0
        self._proposal_sizes = NO_PROPOSAL

    def metrics(self) -> Iterator[Metric]:
        yield from log_metrics(self._replica)
        syncs = self._replica.sync_counts
        yield from sync_metrics(self._feed, syncs.from_log, syncs.from_snapshot)
        yield schedule_metric(self._state.config.backup)
        yield from upgrade_metrics(self._state.config.hold_feature_level)
        if not self._replica.standalone:
            yield from cluster_metrics(self._replica)
        if (sizes := self.proposal_sizes) is not None:
            yield from leader_metrics(self._replica, self._state.monotonic_ms() - self._leads_since_ms, sizes)

    def overview(self) -> Overview:
        config, replica = self._state.config, self._replica
        view: Overview = {"member": config.member, "standalone": not config.cluster.members}
        if not self._availability.serving:
            return view
        return view | {
            "cluster": members_report(config, replica) if config.cluster.members else Empty(),
            "fault": replica.stall or replica.disk_fault,
            "leader_changes": replica.timings.leader_changes,
        }

    def proxies(self) -> list[ProxyRow]:
        """List the whole cluster's proxies. Omit those of unreachable members: they may use another member by now."""
        if self._replica.standalone or not self._availability.serving:
            return listed_proxies(self._feed.proxies(), None)
        numbers = {each.raft_id: each.number for each in self._replica.members() if each.connected}
        lists = {numbers[raft_id]: each for raft_id, each in self._cluster_proxies.elsewhere(numbers).items()}
        lists[self._state.config.member] = self._feed.proxies()
        return [proxy for number in sorted(lists) for proxy in listed_proxies(lists[number], number)]

    def histograms(self) -> dict[str, Histogram]:
        timings = self._replica.timings
        return {"commits": timings.commits, "fsyncs": timings.syncs}

    def began_leading(self) -> None:
        """Reset the leader's uptime and proposal sizes, when this member becomes the leader."""
        self._leads_since_ms = self._state.monotonic_ms()
        self._proposal_sizes = NO_PROPOSAL

    def after_replies(self, commands: list[bytes]) -> None:
        if self.proposal_sizes is not None:
            _, smallest, largest = self._proposal_sizes
            sizes = set(map(len, commands))
            smallest = min(sizes) if smallest < 0 else min(smallest, *sizes)
            self._proposal_sizes = (len(commands[-1]), smallest, max(largest, *sizes))

    def ensemble(self) -> Ensemble | None:
        """Return the cluster's members and leader, or None for a standalone server."""
        replica, membership = self._replica, self._replica.membership
        if replica.standalone:
            return None
        statuses = replica.members()
        synced = {status.raft_id for status in statuses if replica.leads and not status.blocks}
        peers = {
            raft_id: Peer(
                each.number,
                *Address.parse(each.peer),
                each.shown_election_port,
                each.client or (self._own_client_address() if each.number == self._state.config.member else ""),
                is_voter=raft_id in membership.voters,
                is_synced=raft_id in synced,
            )
            for raft_id, each in membership.members.items()
        }
        return Ensemble(
            peers=sorted(peers.values(), key=lambda peer: peer.number),
            own=next((peer for peer in peers.values() if peer.number == self._state.config.member), None),
            leader=next((peers.get(status.raft_id) for status in statuses if status.leads), None),
            text=(Reader(self._state.tree.nodes[reconfig.CONFIG]).buffer() or b"").decode(errors="replace"),
        )

    def _own_client_address(self) -> str:
        """Return this member's first plaintext client address, or "". Used if its server line has none."""
        for address in self._listeners.plain_addresses:
            if isinstance(address, IPv4Address | IPv6Address):
                return str(Address(address.host, address.port))
        return ""

    @property
    def mode(self) -> str:
        return self._replica.mode

    @property
    def reaches_leader(self) -> bool:
        return self._replica.standalone or self._replica.reaches_leader

    @property
    def is_syncing(self) -> bool:
        return not self._replica.standalone and bool(self._replica.sync_fault)

    @property
    def outstanding(self) -> int:
        return self._replica.outstanding

    @property
    def proposal_sizes(self) -> tuple[int, int, int] | None:
        return self._proposal_sizes if not self._replica.standalone and self._replica.leads else None

    @property
    def last_checkpoint(self) -> tuple[int, int] | None:
        last = self._replica.timings.last_checkpoint
        return last and (self._state.tree.base + last[0], last[1])

    @property
    def directories(self) -> tuple[str, str]:
        directory = self._replica.directory
        return directory.state_path, directory.log_path

    def directory_bytes(self) -> tuple[int, int]:
        """Return the disk usage of the checkpoint and of the log, or the last known values if the disk hangs."""
        with suppress(TimeoutError):
            self._directory_bytes = query_disk(_bytes_in_both, *self.directories)
        return self._directory_bytes


def _bytes_in_both(state_path: str, log_path: str) -> tuple[int, int]:
    return _bytes_in(state_path), _bytes_in(log_path)


def _bytes_in(path: str) -> int:
    """Return the disk usage of a directory's files, skipping any that are deleted. 0 if the directory is gone."""
    total_bytes = 0
    with suppress(FileNotFoundError, NotADirectoryError), os.scandir(path) as entries:
        for entry in entries:
            with suppress(FileNotFoundError):
                total_bytes += entry.stat().st_blocks * BLOCK_BYTES
    return total_bytes
