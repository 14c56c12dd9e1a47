"""What a member reports beyond what any front end does: its log, its disk and the other members."""

from __future__ import annotations

import os
from collections.abc import Iterator

from twisted.internet.address import IPv4Address, IPv6Address

from znoded.config.addresses import split_address
from znoded.jute.primitives import Reader
from znoded.net.histogram import Histogram
from znoded.server.feed.cluster_proxies import ClusterProxies
from znoded.server.figures import Figures, listed_proxies
from znoded.server.front_end import FrontEnd
from znoded.server.membership import told_members
from znoded.server.session_reports import report_interval_ms
from znoded.status.ensemble import Ensemble, Peer
from znoded.status.figures import Counter, Durations, Figure, Gauge, Text
from znoded.tree import reconfig
from znoded.zab_raft.replica.replica import Replica

#: The unit of `st_blocks`, whatever the file system's own blocks are (stat(2)).
BLOCK_BYTES = 512
#: So much of a digest fits into Prometheus' floats.
DIGEST_MASK = (1 << 48) - 1
#: What a member does, by its mode, in the words of ZooKeeper's `zk_peer_state`.
PEER_STATES = {
    "leader": "leading - broadcast",
    "follower": "following - broadcast",
    "observer": "observing - broadcast",
}
LOOKING = "looking - election"
#: Sizes of the last, the smallest and the largest command, before a leader has made one.
NO_PROPOSAL = (-1, -1, -1)


class MemberFigures(Figures):
    """The `ServerView` of one member."""

    def __init__(self, member: FrontEnd, replica: Replica) -> None:
        super().__init__(member)
        self._replica = replica
        tick_ms = report_interval_ms(member.config.tick_ms)
        self.cluster_proxies = ClusterProxies(member.feed.proxies, replica.report_proxies, tick_ms)
        self._leads_since_ms = 0
        self._proposal_sizes = NO_PROPOSAL

    def figures(self) -> Iterator[Figure]:
        yield from super().figures()
        yield from self._log_figures()
        if not self._replica.standalone:
            yield from self._cluster_figures()

    def overview(self) -> dict[str, object]:
        config, replica = self.config, self._replica
        view: dict[str, object] = {"member": config.member, "standalone": not config.cell.members}
        if not self.serving:
            return view
        return view | {
            "cluster": told_members(config.member, replica) if config.cell.members else {},
            "fault": replica.stall or replica.disk_fault,
            "leader_changes": replica.timings.leader_changes,
        }

    def proxies(self) -> list[dict[str, object]]:
        """Those of the whole cluster. The proxies of a member that is out of reach may have moved, and are left out."""
        if self._replica.standalone or not self.serving:
            return super().proxies()
        numbers = {each.raft_id: each.number for each in self._replica.members() if each.connected}
        lists = {numbers[raft_id]: each for raft_id, each in self.cluster_proxies.elsewhere(numbers).items()}
        lists[self.config.member] = self._member.feed.proxies()
        return [proxy for number in sorted(lists) for proxy in listed_proxies(lists[number], number)]

    def histograms(self) -> dict[str, Histogram]:
        timings = self._replica.timings
        return super().histograms() | {"commits": timings.commits, "fsyncs": timings.syncs}

    def batch_delays_s(self) -> dict[str, float]:
        return super().batch_delays_s() | {"write": self._replica.timings.batch_delay.total_s}

    def _log_figures(self) -> Iterator[Figure]:
        replica = self._replica
        yield Gauge("writes_accepted", int(replica.writable), "0 while the disk is full")
        is_stalled = bool(replica.stall or replica.disk_fault)
        yield Gauge("stalled", int(is_stalled), "1 while the disk hangs, or the member is stalled or under repair")
        yield Counter("commit_count", replica.applied_index, "Log entries applied")
        yield Counter("proposal_count", replica.last_index, "Log entries appended")
        timings = replica.timings
        yield Durations("commit_duration_seconds", timings.commits, "From append to commit", {}, "quorum_ack_latency")
        yield Durations("fsync_duration_seconds", timings.syncs, "Synced writes of the log", {}, "fsynctime")
        yield Counter("fsync_threshold_exceed_count", timings.syncs.count_above(1.0), "Synced writes above 1 s")
        yield Durations("checkpoint_duration_seconds", timings.checkpoints, "Checkpoints written", {}, "snapshottime")
        yield Counter("leader_changes", timings.leader_changes, "Leaders seen after the first one")
        yield Counter("looking_count", timings.leaderless_count, "Times that no leader was known")
        yield Durations("election_duration_seconds", timings.elections, "Without a leader", {}, "election_time")

    def _cluster_figures(self) -> Iterator[Figure]:
        cell = self._replica
        yield Text("peer_state", PEER_STATES[cell.mode] if cell.reaches_leader else LOOKING)
        yield Gauge("quorum_size", len(cell.roster.voters), "Voters")
        yield Gauge("state_digest", cell.digests.value & DIGEST_MASK, "Low 48 bits of the latest digest of the state")
        yield Gauge("state_digest_index", cell.digests.index, "The log index of that digest")
        yield Counter("digest_mismatches_count", cell.digests.mismatches, "Digests of other members that differed")
        if self.proposal_sizes is None:
            return
        last, least, most = self.proposal_sizes
        others = [status for status in cell.members() if not status.leads]
        connected = sum(status.connected for status in others)
        synced = [status for status in others if not status.blocks]
        followers = sum(status.phase == "voter" for status in synced)
        uptime_ms = self.monotonic_ms() - self._leads_since_ms
        yield Gauge("leader_uptime", uptime_ms, "Time since this member became the leader, in ms")
        yield Gauge("last_proposal_size", last, "Bytes of the last command")
        yield Gauge("min_proposal_size", least, "Bytes of the smallest command of this term")
        yield Gauge("max_proposal_size", most, "Bytes of the largest command of this term")
        yield Gauge("learners", connected, "Other members that are connected")
        yield Gauge("synced_followers", followers, "Other voters that have caught up")
        yield Gauge("synced_non_voting_followers", 0, "Always 0")
        yield Gauge("synced_observers", len(synced) - followers, "Learners that have caught up")
        yield Gauge("pending_syncs", connected - len(synced), "Members that are connected and have not caught up")
        for status in others:
            if status.lag_entries is not None:
                labels = {"follower": str(status.number)}
                yield Gauge("follower_lag_entries", status.lag_entries, "Committed entries that it lacks", labels)

    def began_leading(self) -> None:
        """What a leader counts begins anew."""
        self._leads_since_ms = self.monotonic_ms()
        self._proposal_sizes = NO_PROPOSAL

    def applied(self, commands: list[bytes]) -> None:
        """A batch was applied."""
        if self.proposal_sizes is not None:
            _, least, most = self._proposal_sizes
            sizes = set(map(len, commands))
            least = min(sizes) if least < 0 else min(least, *sizes)
            self._proposal_sizes = (len(commands[-1]), least, max(most, *sizes))

    def ensemble(self) -> Ensemble | None:
        """The members of the cluster; None for a standalone server."""
        cell, roster = self._replica, self._replica.roster
        if cell.standalone:
            return None
        statuses = cell.members()
        synced = {status.raft_id for status in statuses if cell.leads and not status.blocks}
        peers = {
            raft_id: Peer(
                each.number,
                each.peer.rpartition(":")[0],
                split_address(each.peer)[1],
                each.shown_election_port,
                each.client or (self._own_client_address() if each.number == self.config.member else ""),
                is_voter=raft_id in roster.voters,
                is_synced=raft_id in synced,
            )
            for raft_id, each in roster.members.items()
        }
        return Ensemble(
            peers=sorted(peers.values(), key=lambda peer: peer.number),
            own=next((peer for peer in peers.values() if peer.number == self.config.member), None),
            leader=next((peers.get(status.raft_id) for status in statuses if status.leads), None),
            text=(Reader(self._member.tree.nodes[reconfig.CONFIG]).buffer() or b"").decode(errors="replace"),
        )

    def _own_client_address(self) -> str:
        """Where clients connect, for a server line that does not say."""
        for address in self._member.listeners.plain_addresses:
            if isinstance(address, IPv4Address | IPv6Address):
                return f"[{address.host}]:{address.port}" if ":" in address.host else f"{address.host}:{address.port}"
        return ""

    @property
    def role(self) -> str:
        return self._replica.mode

    @property
    def proposal_sizes(self) -> tuple[int, int, int] | None:
        return self._proposal_sizes if not self._replica.standalone and self._replica.leads else None

    @property
    def last_checkpoint(self) -> tuple[int, int] | None:
        last = self._replica.timings.last_checkpoint
        return last and (self._member.tree.base + last[0], last[1])

    @property
    def directories(self) -> tuple[str, str]:
        directory = self._replica.directory
        return directory.state_path, directory.log_path

    def directory_bytes(self) -> tuple[int, int]:
        """Sizes on disk of the checkpoint and of the log."""
        state_path, log_path = self.directories
        return _bytes_in(state_path), _bytes_in(log_path)


def _bytes_in(path: str) -> int:
    """What the files in a folder take on disk; one that vanishes meanwhile counts nothing."""
    total_bytes = 0
    with os.scandir(path) as entries:
        for entry in entries:
            try:
                total_bytes += entry.stat().st_blocks * BLOCK_BYTES
            except FileNotFoundError:
                continue
    return total_bytes
