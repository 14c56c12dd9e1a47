"""The simulated network between members, and `WorldPeers`, which stands in for the product's `Peers` on it.

As in `Peers`, each member dials its own link to each other member. Frames on one connection stay in order, but may
overtake those on another. A frame can be delayed, and is lost in transit only together with its connection. The others
see a process exit at once. If a machine goes down, they see no close: a connection to it breaks only when it times out,
or when they send on it after the machine has restarted.

A *way* is one direction between two hosts. The faults are:

- A cut way holds all frames. When the cut ends, they arrive late or the connection turns out to be broken.
- A blocked way holds up the connection that one member dials, from the first frame above a size limit. The connection
  that the other member dials still works. TCP times out on the unacknowledged frames, and only the sender sees that.
- A stalled connection never delivers again, and TCP does not notice. Only the members' own timeouts close it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, cast

from twisted.internet.defer import Deferred, succeed

from tests.methods.simulation.admission import Admission
from tests.methods.simulation.peer_connection import Connection
from tests.methods.simulation.snapshot_streams import SnapshotStreams
from tests.methods.simulation.world import Process, World
from tests.zab_raft.core.history import require
from znoded.common.feature_level import Level
from znoded.zab_raft.core.messages import InstallSnapshot
from znoded.zab_raft.peers.lanes import Lanes, Overtaking
from znoded.zab_raft.peers.peers import PeerHandler
from znoded.zab_raft.peers.snapshot_send import SnapshotSource
from znoded.zab_raft.peers.wire import FRAME_LEVELS, FrameKind, FrameRecord, Required, decode_frame, encode_frame

#: The hosts of members and proxies have lower numbers.
FIRST_COPY_HOST = 101

OnFrame = Callable[["WorldPeers", int, FrameKind, FrameRecord], None]


class Weather:
    """The current probabilities that a frame is delayed, meets a full send queue, or (Raft only) is duplicated."""

    def __init__(self) -> None:
        self.late = 0.0
        self.queue_full = 0.0
        self.repeat = 0.0


class SimulatedNetwork:
    """The hosts, their addresses, and the network faults between them. `cuts` holds (sender, receiver) pairs of hosts.

    A member's host has the member's number. A process on a copy of its data directory runs on another host.
    The callback `sent` sees each frame as it leaves. `received` gets it on arrival, and must deliver it to the replica.
    """

    def __init__(self, world: World, sent: OnFrame, received: OnFrame) -> None:
        self.world = world
        self.weather = Weather()
        self.cuts: set[tuple[int, int]] = set()
        #: The largest frame that passes each blocked way. With 0 it cannot be dialled either.
        self.blocks: dict[tuple[int, int], int] = {}
        #: By member number: what it adds to the time of each frame that it sends or gets.
        self.distances_s: dict[int, float] = {}
        #: The process that runs on each host.
        self.ends: dict[int, WorldPeers] = {}
        #: The host that has each peer address.
        self.hosts: dict[str, int] = {}
        #: By the host of a copy: whether a connection to or from another host can be made now.
        self.firewalls: dict[int, Callable[[int], bool]] = {}
        self.sent = sent
        self.received = received
        #: When a way was last cut or opened, or a connection lost.
        self.trouble_s = 0.0

    def host_at(self, address: str) -> int:
        """0 if no host has this address."""
        return self.hosts.get(address, 0)

    def assign(self, address: str, host: int) -> None:
        """Give the host this address in place of its last one."""
        self.hosts = {each: owner for each, owner in self.hosts.items() if owner != host} | {address: host}

    def is_cut(self, one: int, other: int) -> bool:
        """Whether no connection can be made between these members."""
        return (one, other) in self.cuts or (other, one) in self.cuts

    def can_dial(self, one: int, other: int) -> bool:
        if any(near in self.firewalls and not self.firewalls[near](far) for near, far in ((one, other), (other, one))):
            return False
        return bool(other) and not self.is_cut(one, other) and self.blocks.get((one, other)) != 0

    def is_impaired(self, one: int, other: int) -> bool:
        """Whether something is in the way of frames between these members, in either direction."""
        ways = {(one, other), (other, one)}
        stalled = {link.way for link in self.links() if link.is_stalled}
        return not ways.isdisjoint({*self.cuts, *self.blocks, *stalled})

    def block(self, ways: list[tuple[int, int]], max_bytes: int) -> None:
        self.trouble_s = self.world.now_s
        self.blocks.update(dict.fromkeys(ways, max_bytes))

    def unblock(self, ways: list[tuple[int, int]]) -> None:
        for way in ways:
            if self.blocks.pop(way, None) is not None:
                self.trouble_s = self.world.now_s
        for link in self.links():
            if link.way in ways:
                link.release()

    def cut(self, *ways: tuple[int, int]) -> None:
        self.trouble_s = self.world.now_s
        self.cuts.update(ways)

    def open(self, ways: set[tuple[int, int]]) -> None:
        """These are not cut any more; their connections were lost."""
        self.trouble_s = self.world.now_s
        self.cuts -= ways

    def heal(self) -> None:
        """All ways are open: what was under way arrives, or turns out to be lost."""
        self.cuts.clear()
        self.trouble_s = self.world.now_s
        for link in self.links():
            if link.holds_frames and not link.is_stalled:
                if self.world.odds(0.5):
                    link.release()
                else:
                    link.break_off()

    def links(self) -> list[Link]:
        return [link for end in self.ends.values() for link in end.links.values() if link.is_open]

    def leave(self, end: WorldPeers, is_heard: bool) -> None:
        """A process ended. `is_heard`: its machine is there, and closes its connections."""
        end.is_open = False
        end.streams.close(is_heard)
        if self.ends.get(end.host) is end:
            del self.ends[end.host]
        for link in end.links.values():
            if link.is_open and is_heard:
                link.close_here()
        if is_heard:
            for link in self.links():
                if link.other is end and link.carries_a_close:
                    self.world.at(self.delay_s(), f"{link.name} reset", link.lose)

    def delay_s(self) -> float:
        chance = self.world.chance
        if self.weather.late and chance.random() < self.weather.late:
            return chance.uniform(0.005, 0.3)
        return chance.uniform(0.0002, 0.002)


class Link:
    """The one or two connections that a member dials to another, and redials when they are lost.

    The product's `Lanes` decides which connection a frame takes.
    """

    def __init__(self, owner: WorldPeers, raft_id: int, number: int, address: str) -> None:
        self.owner = owner
        self.raft_id = raft_id
        self.number = number
        #: The membership's address for the member, the one that it has announced, and the one that was tried last.
        self.address, self.announced, self.dialled = address, "", ""
        self._is_hurried = self._has_failed = False
        self.name = f"{owner.host}->r{raft_id}"
        self.is_open = False
        self.is_dropped = False
        self.other: WorldPeers
        self.lanes: Lanes
        self.connections: list[Connection] = []
        self._overtaking = Overtaking(owner.admission._election_s)
        self._network = owner.network
        self._is_dialling = False

    @property
    def way(self) -> tuple[int, int]:
        return self.owner.host, self.other.host

    @property
    def holds_frames(self) -> bool:
        return any(connection.held for connection in self.connections)

    @property
    def is_stalled(self) -> bool:
        return any(connection.is_stalled for connection in self.connections)

    @property
    def carries_a_close(self) -> bool:
        """Whether the owner would see the other end close the connections."""
        return not self._network.is_cut(*self.way) and not all(each.is_stalled for each in self.connections)

    def dial(self, delay_s: float) -> None:
        """Try to connect, again and again."""
        if not self._is_dialling and not self.is_open:
            self._is_dialling = True
            self._network.world.at(delay_s, f"{self.name} dials", self._try)

    def retry_now(self, announced: str) -> None:
        """The member has called from this address, so that is tried next."""
        self.owner.placement.called(self.number, announced)
        self.announced, self._is_hurried = announced, not self.is_open
        self.dial(0.0005)

    def _next_address(self) -> str:
        """Empty if none may be dialled now."""
        known = self.owner.placement.addresses(self.number, self.address, self.announced)
        is_hurried, self._is_hurried = self._is_hurried, False
        if is_hurried and self.announced in known:
            return self.announced
        if self.dialled in known:
            return known[(known.index(self.dialled) + self._has_failed) % len(known)]
        return known[0] if known else ""

    def _try(self) -> None:
        self._is_dialling = False
        if self.is_dropped or self.is_open or not self.owner.is_open:
            return
        self.dialled = self._next_address()
        other = self.owner.reaches(self.raft_id, self.number, self.dialled)
        self._has_failed = other is None
        if other is None:
            self.dial(self._network.world.chance.uniform(0.05, 0.5))
            return
        require(other.is_copy == self.owner.is_copy, "copies stay apart", f"{self.name} opens to host {other.host}")
        self.other, self.is_open = other, True
        self.connections = [Connection(self, is_control=False), Connection(self, is_control=True)]
        entries, control = self.connections
        reactor = self.owner.admission._reactor
        lanes = Lanes(reactor, cast(Any, entries), self._overtaking, lambda _percent: None)
        self.lanes = lanes.start(cast(Any, control))
        for each in self.connections:
            self.owner._gate.holders.add(self.raft_id, other.levels.own_process, each)
            other._gate.holders.add(self.owner.identity.raft_id, self.owner.levels.own_process, each.far)
        other.process.run(partial(other.link_accepted, self.owner))
        self.owner.process.run(partial(self.owner.link_opened, self.raft_id))

    def release(self) -> None:
        for connection in self.connections:
            connection.release()

    def lose(self, by_other: bool = True) -> None:
        """It is broken: by a reset, or because the owner's TCP gave up."""
        if self.is_open:
            self.close_here()
            if self.owner.is_open:
                self.owner.process.run(partial(self.owner.link_lost, self.raft_id, by_other))
                self.dial(self._network.world.chance.uniform(0.02, 0.1))

    def break_off(self) -> None:
        """The owner's side closes it, or the network breaks it."""
        self.lose()

    def close_there(self) -> None:
        """The other member closes it. If the owner cannot see that, its connections lead nowhere."""
        connections = self.connections
        if self.carries_a_close:
            delay_s = self._network.delay_s()
            self._network.world.at(
                delay_s, f"{self.name} reset", lambda: self.connections is connections and self.lose()
            )
        for connection in connections:
            connection.stall()
            connection.far.closing = True
        self.other.incoming.discard(self.owner.identity.raft_id)

    def close_here(self) -> None:
        """The owner closes it, or is gone: the other one sees that, if it can."""
        self.is_open = False
        self.lanes.close()
        other, owner = self.other, self.owner
        if not owner.is_copy:
            self._network.trouble_s = self._network.world.now_s
        is_blocked = self.is_stalled or (self.way in self._network.blocks and self.holds_frames)
        if other.is_open and not is_blocked and not self._network.is_cut(owner.host, other.host):
            gone = partial(other.link_gone, owner.identity.raft_id, self.connections)
            self._network.world.at(self._network.delay_s(), f"{self.name} closed", partial(other.process.run, gone))
        elif other.is_open:
            other.incoming.discard(owner.identity.raft_id)


class WorldPeers:
    """The fake of `Peers` that a simulated member's replica uses. It sends frames over simulated `Link`s.

    It delegates handshakes and bootstrap to `Admission`, and snapshot transfers to `SnapshotStreams`.
    """

    streams: SnapshotStreams
    #: Called with the raft id when a link has opened.
    on_opened: Callable[[int], None]

    def __init__(self, network: SimulatedNetwork, process: Process, admission: Admission, handler: PeerHandler) -> None:
        self.network = network
        self.process = process
        self.admission = admission
        self.number = admission.identity.number
        self.host = admission.host
        self.is_copy = self.host >= FIRST_COPY_HOST
        self.handler = handler
        self.members: Mapping[int, tuple[int, str]] = {}
        self.links: dict[int, Link] = {}
        self.incoming: set[int] = set()
        self.levels = admission.levels
        self.levels.on_raised = self._level_raised
        self.is_open = False
        self._highest_id = 0
        self._absent: set[int] = set()

    def __getattr__(self, name: str) -> Any:
        """All that is not about links or streams: the identity, bootstrap, and who is let in."""
        return getattr(self.admission, name)

    # ---- Peers

    def start(self) -> Deferred[None]:
        self.is_open = True
        self.network.ends[self.host] = self
        return succeed(None)

    def stop(self) -> Deferred[None]:
        self.network.leave(self, is_heard=True)
        return self.admission.stop()

    def set_members(self, members: Mapping[int, tuple[int, str]], highest_id: int, *more: Any) -> None:
        self.admission.set_members(members, highest_id, *more)
        self.members, self._highest_id = dict(members), highest_id
        for raft_id, (number, address) in members.items():
            self._add_link(raft_id, number, address)
            if (link := self.links.get(raft_id)) and link.address != address:
                link.address = address
                if link.is_open and link.dialled != address:
                    self.network.world.at(0, f"{link.name} has another address", link.break_off)
        for raft_id, link in list(self.links.items()):
            if raft_id not in members and raft_id <= highest_id:
                del self.links[raft_id]
                link.is_dropped = True
                if link.is_open:
                    link.close_here()
        for link in self.network.links():
            if link.other is self and link.owner.identity.raft_id not in self.links:
                self.network.world.at(0, f"{link.name} is refused", link.break_off)

    def connected(self, raft_id: int) -> bool:
        link = self.links.get(raft_id)
        return link is not None and link.is_open

    def number_of(self, raft_id: int) -> int:
        return self.links[raft_id].number if raft_id in self.links else 0

    def level_of(self, raft_id: int) -> int:
        return self.links[raft_id].other.levels.supported if self.connected(raft_id) else 0

    def allowed_level_of(self, raft_id: int) -> int:
        return self.links[raft_id].other.levels.allowed if self.connected(raft_id) else 0

    def has_any_loss(self) -> bool:
        return False

    def lossy(self) -> set[int]:
        """Connections are simulated, not packets."""
        return set()

    def fault(self, raft_id: int) -> str:
        return self.links[raft_id].lanes.fault if self.connected(raft_id) else ""

    def push(self) -> None:
        """Nothing is buffered here."""

    def send(self, raft_id: int, kind: FrameKind, record: FrameRecord) -> bool:
        link = self.links.get(raft_id)
        if link is None or self.level_of(raft_id) < FRAME_LEVELS.get(kind, Level.BASE):
            return False
        network = self.network
        network.sent(self, raft_id, kind, record)
        is_report = kind in (FrameKind.TELL, FrameKind.TRANSFER)
        if not is_report and network.weather.queue_full and network.world.odds(network.weather.queue_full):
            if kind is not FrameKind.RAFT:
                network.world.at(0, f"{link.name} is full", link.break_off)
            return False
        frame = encode_frame(kind, record)
        network.world.digest.update(frame)
        link.lanes.send(frame)
        if kind is FrameKind.RAFT and network.weather.repeat and network.world.odds(network.weather.repeat):
            link.lanes.send(frame)
        return True

    def send_snapshot(self, message: InstallSnapshot, source: SnapshotSource) -> None:
        self.streams.send(message, source)

    # ---- what the network does

    def reaches(self, raft_id: int, number: int, address: str) -> WorldPeers | None:
        """The process at this address, if a connection to it can be made now and both ends accept it."""
        other = self.network.ends.get(self.network.host_at(address))
        if other is None or not self.network.can_dial(self.host, other.host) or other.process.is_paused:
            self.admission._dialler.note_handshake(number, "")  # as after a real dial that nobody answers
            return None
        if self.process.is_paused or other.is_too_new_for(self) or self.is_too_new_for(other):
            return None
        return other if self.admission.shakes_hands(raft_id, number, address) else None

    def is_too_new_for(self, other: WorldPeers) -> bool:
        return self.levels.required > other.levels.supported

    def _level_raised(self) -> None:
        required = self.levels.required
        for link in self.network.links():
            if link.other is self and link.owner.levels.supported < required:
                self.network.world.at(0, f"{link.name} is too old", link.break_off)
            elif link.owner is self and link.other.levels.supported < required:
                link.close_here()
                self.process.at(0, partial(self.handler.unreachable, link.raft_id), "too old")
                link.dial(0.05)
            elif link.owner is self:
                link.lanes.send(encode_frame(FrameKind.LEVEL, Required(required)))

    def link_accepted(self, other: WorldPeers) -> None:
        raft_id = other.identity.raft_id
        self.incoming.add(raft_id)
        self._absent.discard(raft_id)
        self._add_link(raft_id, other.number, other._gate.address)
        self.links[raft_id].retry_now(other._gate.address)

    def link_opened(self, raft_id: int) -> None:
        self._absent.discard(raft_id)
        self.handler.opened(raft_id)
        self.on_opened(raft_id)

    def link_lost(self, raft_id: int, by_other: bool) -> None:
        self.handler.unreachable(raft_id)
        if by_other and raft_id not in self.incoming:
            self._report_closed(raft_id)

    def link_gone(self, raft_id: int, connections: list[Connection]) -> None:
        """These connections to here were closed."""
        for each in connections:
            each.far.closing = True
        self.incoming.discard(raft_id)
        self._report_closed(raft_id)

    def take(self, raft_id: int, payload: bytes) -> None:
        """A frame came."""
        if self.is_open and (raft_id in self.members or raft_id > self._highest_id):
            kind, record = decode_frame(payload)
            if isinstance(record, Required):
                self.levels.require(record.level)
            else:
                self.network.received(self, raft_id, kind, record)

    def _report_closed(self, raft_id: int) -> None:
        if raft_id not in self._absent and self.is_open:
            self._absent.add(raft_id)
            self.handler.closed(raft_id)

    def _add_link(self, raft_id: int, number: int, address: str) -> None:
        if raft_id != self.identity.raft_id and raft_id not in self.links:
            self.links[raft_id] = link = Link(self, raft_id, number, address)
            link.dial(0.0005)
