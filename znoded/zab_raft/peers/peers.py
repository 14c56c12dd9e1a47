"""The replica's interface to the network: manages all connections to and from the other members."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, NamedTuple, Protocol, SupportsBytes

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.interfaces import (
    IOpenSSLClientConnectionCreator,
    IOpenSSLServerConnectionCreator,
)
from twisted.logger import Logger
from twisted.python.failure import Failure
from twisted.python.threadpool import ThreadPool

from znoded.common.addresses import bracketed, is_ip_address, is_wildcard
from znoded.common.feature_level import Level
from znoded.jute.frames import frame
from znoded.jute.primitives import JuteError
from znoded.net.listen import Listener, listen
from znoded.net.rate_limited_log import RateLimitedLog
from znoded.net.reactor.interface import Reactor
from znoded.net.tls.transport import TlsFactory
from znoded.zab_raft.causes import Cause
from znoded.zab_raft.core.messages import InstallSnapshot, Message
from znoded.zab_raft.peers.acceptor import Acceptor, Incoming
from znoded.zab_raft.peers.bootstrap import (
    Bootstrap,
    Decision,
    Denied,
    Empty,
    Join,
    Response,
    SeedMark,
    Table,
    Welcome,
)
from znoded.zab_raft.peers.dialler import Connect, Dialled, Dialler, connector
from znoded.zab_raft.peers.gate import Gate
from znoded.zab_raft.peers.handshake import Hello, Purpose
from znoded.zab_raft.peers.holders import Holders
from znoded.zab_raft.peers.identity import NO_RAFT_ID, Identity
from znoded.zab_raft.peers.incarnations import Incarnations
from znoded.zab_raft.peers.join import Joiner
from znoded.zab_raft.peers.join_wire import (
    REQUEST_BYTES_LIMIT,
    RESPONSE_BYTES_LIMIT,
    Lines,
    Query,
    Request,
    decode_request,
    encode_response,
)
from znoded.zab_raft.peers.lanes import LaneDialler, Receipts
from znoded.zab_raft.peers.link import Link
from znoded.zab_raft.peers.liveness import SilenceWatch
from znoded.zab_raft.peers.own_line import WAITS_FOR_LINE, Listing, OwnLineQuery
from znoded.zab_raft.peers.pinning import Pinning
from znoded.zab_raft.peers.placement import Placement
from znoded.zab_raft.peers.proxies import ProxyAccess
from znoded.zab_raft.peers.recipients import Recipients
from znoded.zab_raft.peers.refusal_log import RefusalLog
from znoded.zab_raft.peers.snapshot_receive import SnapshotHandler, SnapshotReceiver
from znoded.zab_raft.peers.snapshot_send import SnapshotSource, SnapshotStream, StreamEvents
from znoded.zab_raft.peers.wire import (
    FRAME_BYTES_LIMIT,
    FRAME_LEVELS,
    RAFT,
    FrameKind,
    FrameRecord,
    Required,
    decode_frame,
    encode_frame,
)
from znoded.zab_raft.storage.files import Files

log = Logger()

SEND_QUEUE_BYTES = 1024
#: The rate limit for log lines about the link to one member.
LOG_LINES_PER_MINUTE = 10
#: The maximum number of links to members that have dialled this one, but are not in its membership yet.
NEWCOMERS_LIMIT = 16
SENDING_THREADS = 2
INSTEAD_OF_DEAD = (
    "If it takes the place of a dead member, first run `znoded members replace DEAD_NUMBER NEW_SERVER_LINE`: until "
    "then it has no vote, and a restart of another member can cost the quorum"
)
HOW_TO_ADD = (
    "add it with reconfig or `znoded members add`, or list it in the other members' files and restart them. "
    + INSTEAD_OF_DEAD
)


class Tls(NamedTuple):
    """The TLS settings for peer connections. If `client` is None, outgoing connections do not use TLS."""

    server: IOpenSSLServerConnectionCreator
    client: IOpenSSLClientConnectionCreator | None
    #: Whether incoming connections without TLS are accepted.
    accepts_plain: bool = False
    #: Whether a peer's certificate must name its host, and whether that applies to incoming peers too: see `Pinning`.
    verify_hosts: bool | None = False
    verify_incoming_hosts: bool = True


class PeerHandler(SnapshotHandler, StreamEvents, Protocol):
    """The replica's callbacks for network events. They run on the reactor, never from within a call to `Peers`."""

    def received(self, raft_id: int, kind: FrameKind, record: FrameRecord) -> None:
        """Handle a decoded frame from a member. A Raft message's sender and receiver are already verified.

        An `InstallSnapshot` is delivered only through `snapshot_arrived`.
        """

    def opened(self, raft_id: int) -> None:
        """Called when the link to a member has connected. Earlier frames may be lost, so forward proposals again."""

    def closed(self, raft_id: int) -> None:
        """Called once each time that a member closes its connection, usually because its process has exited."""

    def unreachable(self, raft_id: int) -> None:
        """Called when the link to a member is lost. Recently sent frames may not have arrived."""

    def welcome(self, other: Identity, seed: SeedMark | None, address: str) -> Welcome | Denied | None:
        """Return the response to a join request from `other`, or None if its number is not in the membership.

        `seed` is the version of the requester's own data, if any. Called only once this member is in a cluster.
        """

    def abandoned(self, reason: str) -> None:
        """Called when `znoded recover` has made a new cluster out of this member's cluster. This member must stop."""

    def refused(self, cause: Cause | None) -> None:
        """Called each time that a peer refuses a connection with this member for a known `Cause`.

        `cause` is None if the refusal cannot be trusted: a peer that had not yet authenticated claimed that another
        process holds this member's raft id.
        """

    def original_answers(self, address: str) -> None:
        """Called on finding that this process runs on a copy of the data directory of a member that still runs.

        The original, or its replacement, has answered at `address`, which the membership records for this member.
        """


class Peers:
    """All connections to and from the other members."""

    def __init__(
        self,
        reactor: Reactor,
        listen: str,
        address: str,
        *,
        identity: Identity,
        directory: str,
        files: Files | None = None,
        handler: PeerHandler,
        secret: SupportsBytes,
        random: Callable[[], float],
        tls: Tls | None = None,
        election_s: float = 1.0,
        snapshot_bytes_per_second: int = 0,
        random_bytes: Callable[[int], bytes] = os.urandom,
        connect: Connect | None = None,
        configured: Mapping[int, Listing] | None = None,
        proxy_access: ProxyAccess | None = None,
        needs_known_address: bool = False,
    ) -> None:
        """Set up the peer network without listening yet. Raises DirectoryError if the file `peers` is corrupt.

        `listen` is the Twisted endpoint of the peer port, and `address` the "host:port" that other members dial.
        `directory` is the data directory, which holds `peers` and `incoming`. `secret`, unless empty, authenticates the
        members. `random` returns numbers from 0 to 1, and `random_bytes(n)` cryptographically secure bytes. `connect`
        opens connections; the default uses TCP, with TLS if `tls` is given. `configured` is the member list in this
        member's configuration, by number. With `needs_known_address`, `Recipients` decides who gets the tree.
        """
        self._reactor = reactor
        self._listen = listen
        self._handler = handler
        self._random = random
        self._tls = tls
        self._election_s = election_s
        self._configured = configured or {}
        self._own_line: Deferred[str] | None = None
        self._snapshot_bytes_per_second = snapshot_bytes_per_second
        self._incoming_path = os.path.join(directory, "incoming")
        self._refusals = RefusalLog(reactor.seconds)
        self.incarnations = Incarnations(directory, files, unjoined=identity.unjoined)
        addresses = {number: listing.address for number, listing in self._configured.items()}
        self.placement = Placement(address, addresses)
        self._probe: Deferred[Dialled] | None = None
        pinning = None
        if tls is not None:
            pinning = Pinning(addresses, tls.verify_hosts, tls.verify_incoming_hosts)
            pinning.warn_if_off(identity)
        self._gate = Gate(
            identity,
            address,
            secret,
            incarnations=self.incarnations,
            holders=Holders(reactor.seconds),
            pinning=pinning,
            proxy_access=proxy_access,
            on_abandoned=lambda reason: reactor.callLater(0, self._notify, handler.abandoned, reason),
            on_refused=lambda cause: reactor.callLater(0, self._notify, handler.refused, cause),
        )
        self.levels = self._gate.levels
        self.levels.on_raised = self._level_raised
        connect = connect or connector(reactor, tls.client if tls else None)
        self._dialler = Dialler(reactor, self._gate, self._refusals, connect, random_bytes)
        self._recipients = Recipients(self._dialler, self.placement) if needs_known_address else None
        self.failed_handshakes = self._dialler.failed_handshakes
        self.acceptor = Acceptor(reactor, self._gate, self._refusals, self, random_bytes)
        self._port: Listener | None = None
        self._links: dict[int, Link] = {}
        self._connections: set[Incoming] = set()
        self._incoming: dict[int, Incoming] = {}
        self._incoming_control: dict[int, Incoming] = {}
        self._absent: set[int] = set()
        self._joiner: Joiner | None = None
        self._streams: dict[int, SnapshotStream] = {}
        self._receivers: dict[Incoming, SnapshotReceiver] = {}
        self._sending_pool = ThreadPool(0, SENDING_THREADS, "snapshots out")
        self._receiving_pool = ThreadPool(0, 1, "snapshot in")
        self._stopped = False

    @property
    def identity(self) -> Identity:
        return self._gate.identity

    @property
    def why_waiting(self) -> str:
        """The reason that this member cannot bootstrap or join a cluster yet; empty until peers have been polled."""
        if self._own_line is not None and not self._own_line.called:
            return WAITS_FOR_LINE
        return self._joiner.why if self._joiner else ""

    def start(self) -> Deferred[None]:
        """Start the snapshot threads and listen on the peer port. Fails with CannotListenError."""
        self._sending_pool.start()
        self._receiving_pool.start()
        factory: Any = self.acceptor
        if self._tls is not None:
            factory = TlsFactory(
                self._tls.server, factory, self._reactor, peers=True, accepts_plain=self._tls.accepts_plain
            )
        listening = Deferred.fromCoroutine(listen(self._reactor, self._listen, factory))
        return listening.addCallback(self._listening)

    def stop(self) -> Deferred[None]:
        """Close the peer port and all connections, and stop the threads. The handler gets no further callbacks."""
        self._stopped = True
        if self._own_line is not None:
            self._own_line.cancel()
        if self._probe is not None:
            self._probe.cancel()
        if self._recipients is not None:
            self._recipients.stop()
        if self._joiner is not None:
            self._joiner.decided.cancel()
        for link in self._links.values():
            link.stop()
        self._links.clear()
        self.end_snapshots()
        for receiver in list(self._receivers.values()):
            receiver.stop()
        for connection in list(self._connections):
            connection.close()
        port, self._port = self._port, None
        closed = maybeDeferred(port.stopListening) if port else maybeDeferred(lambda: None)
        return closed.addCallback(self._stop_pools)

    def fetch_own_line(self) -> Deferred[str]:
        """Ask peers for this member's `server.N` line, for a bootstrap. Fires with "" if they have a cluster."""
        query = OwnLineQuery(self._dialler, self._configured)
        self._own_line = query.result
        query.start()
        return query.result

    def enter_cluster(self, table: Table, on_met: Callable[[], None] = lambda: None) -> Deferred[Decision]:
        """Poll the other members until this member can bootstrap or join a cluster. Fires with `Bootstrap` or `Join`.

        `table` summarises this member's configuration and data for the others to compare. `on_met()` is called if it
        has no data and a running cluster does not admit it yet. The Deferred can be cancelled, and `stop` cancels it.
        """
        self._joiner = Joiner(self._dialler, table, self._random, on_met)
        self._joiner.start()
        return self._joiner.decided.addCallback(self._set_initial_level)

    def adopt(self, identity: Identity) -> None:
        """Use the cluster id and raft id that this member has stored after bootstrapping or joining a cluster."""
        self._gate.identity = identity
        self._gate.pinning.warn_if_off(identity)

    def set_members(self, members: Mapping[int, tuple[int, str]], highest_id: int) -> None:
        """Update the links to match a new membership: raft id -> (member number, "host:port").

        `members` may include this member. Connections to and from removed members are closed. A raft id above
        `highest_id` is still accepted, because this member may not have applied its addition yet.
        """
        self._gate.members = dict(members)
        self._gate.highest_id = highest_id
        self._gate.pinning.set_members(members)
        self.placement.set_members(self.identity.raft_id, members)
        if self.placement.awaits_probe:
            self.probe_own_address()
        for connection in list(self._connections):  # recheck certificates, as a member's host may have changed
            if self._gate.pinning.knows(connection.hello.identity.number) and (why := self._why_not_pinned(connection)):
                connection.refuse(why)
        for raft_id, link in list(self._links.items()):
            newcomer = raft_id not in members and raft_id > highest_id
            if link.connected and members.get(raft_id) == (link.number, link.dialled):
                link.address = link.dialled  # the membership now has the address that the link already uses
            elif not newcomer and members.get(raft_id) != (link.number, link.address):
                self._drop_link(raft_id)
        for raft_id, (number, address) in members.items():
            self._add_link(raft_id, number, address)
        for raft_id, connection in list(self._incoming.items()):
            if raft_id not in members and raft_id <= highest_id:
                connection.refuse(f"raft id {raft_id} was removed from the cluster")

    def send(self, raft_id: int, kind: FrameKind, record: FrameRecord) -> bool:
        """Send a frame to a member. Return False if it is disconnected, its release lacks `kind`, or the queue is full.

        Frames stay in order within each of the two connections (see `lanes`). If a forwarded proposal is dropped, the
        link reconnects, so that no later proposal overtakes it. Raises ValueError if the frame is too long.
        """
        link = self._links.get(raft_id)
        if link is None or link.lanes is None or (kind in FRAME_LEVELS and link.level < FRAME_LEVELS[kind]):
            return False
        sent = link.lanes.send(encode_frame(kind, record))
        if not sent and kind in (FrameKind.FORWARD, FrameKind.CHANGE):
            link.break_off()
        return sent

    def push(self) -> None:
        """Send the buffered frames now, without waiting for the reactor."""
        for link in self._links.values():
            link.push()

    def connected(self, raft_id: int) -> bool:
        """Return whether the outgoing link to the member is connected."""
        link = self._links.get(raft_id)
        return link is not None and link.connected

    def is_in_contact(self, raft_id: int) -> bool:
        """Return whether there is a connection to or from the member."""
        return self.connected(raft_id) or raft_id in self._incoming

    def is_alive(self, raft_id: int) -> bool:
        """Return whether the member has sent data recently. An open connection alone may be to a dead machine."""
        return self._gate.holders.is_alive(raft_id)

    def identify(self, raft_id: int) -> Deferred[Identity]:
        """Dial a member's address, and fire with the verified identity of the process there. Fails if unreachable."""
        return self._dialler.dial(Purpose.ENTER, NO_RAFT_ID, *self._gate.members[raft_id]).addCallback(_identity_at)

    def fetch_server_lines(self, number: int, address: str) -> Deferred[tuple[Identity, str]]:
        """Fetch the identity of the process at `address`, and the `server.N` lines in its configuration.

        The process sends the lines only if it has no data and is able to take the place of member `number`.
        """
        return self._dialler.dial(Purpose.ENTER, NO_RAFT_ID, number, address).addCallback(_file_at)

    def probe_own_address(self) -> None:
        """Dial the address that the membership records for this member, to detect another process running as it."""
        if self._probe is None and (address := self.placement.recorded):
            self._probe = self._dialler.dial(Purpose.ENTER, NO_RAFT_ID, self.identity.number, address)
            self._probe.addBoth(self._probed, address)

    def number_of(self, raft_id: int) -> int:
        """Return the member number of a linked peer, even one that is not in the membership yet; 0 if it is unknown."""
        return self._links[raft_id].number if raft_id in self._links else 0

    def fault(self, raft_id: int) -> str:
        """Return a description of the network problem with a member, or "" if none is known."""
        if raft_id not in self._links:
            return ""
        if self.connected(raft_id) and raft_id not in self._incoming:
            return "one-way link, it does not connect to this member's peer port"
        return self._links[raft_id].fault

    def lossy(self) -> set[int]:
        """Return the raft ids of the members whose links lose so many packets that TCP cannot keep up."""
        return {raft_id for raft_id, link in self._links.items() if link.has_severe_loss}

    def has_any_loss(self) -> bool:
        """Return whether any packet to any member was lost recently."""
        return any(link.has_any_loss for link in self._links.values())

    def allowed_level_of(self, raft_id: int) -> int:
        """Return the member's supported feature level, capped by its operator's limit; 0 while it is disconnected."""
        link = self._links.get(raft_id)
        return link.allowed_level if link else 0

    def send_snapshot(self, message: InstallSnapshot, source: SnapshotSource) -> None:
        """Stream a checkpoint to the recipient of `message`, replacing any transfer to it that is in progress.

        Takes ownership of `source`, which must be at the snapshot's index and term. The handler gets
        `snapshot_finished` at the end, unless the member is removed or another transfer replaces this one.
        """
        if (source.index, source.term) != (message.snapshot.index, message.snapshot.term):
            source.close()
            raise ValueError(f"a source of index {source.index} for the snapshot of index {message.snapshot.index}")
        raft_id = message.to
        if earlier := self._streams.pop(raft_id, None):
            earlier.stop()
        link = self._links.get(raft_id)
        if link is None:
            source.close()
            self._reactor.callLater(0, self.snapshot_finished, raft_id, False)
            return
        dial = partial(self._dialler.dial, Purpose.SNAPSHOT, raft_id, link.number, link.dialled)
        stream = SnapshotStream(
            self._reactor,
            self._sending_pool,
            partial(self._recipients.dial_for_snapshot, raft_id, link) if self._recipients else dial,
            message=message,
            source=source,
            bytes_per_second=self._snapshot_bytes_per_second,
            events=self,
            random=self._random,
        )
        self._streams[raft_id] = stream
        stream.start()

    def end_snapshots(self) -> None:
        """Abort all outgoing snapshot transfers without notifying the handler, as when this member stops leading."""
        for stream in self._streams.values():
            stream.stop()
        self._streams.clear()

    # Callbacks of AcceptHandler, LinkEvents and StreamEvents

    def accepted(self, connection: Incoming, hello: Hello) -> None:
        """Start serving an authenticated connection: from a proxy, for frames, for a snapshot or for a request."""
        if hello.purpose is Purpose.PROXY and self._gate.proxy_access:
            self._gate.proxy_access.proxies.accepted(connection)
            return
        self._connections.add(connection)
        if hello.purpose is not Purpose.ENTER:
            self._gate.holders.add(hello.identity.raft_id, hello.versions.process, connection)
        if hello.purpose is Purpose.FRAMES:
            self._accept_frames(connection, hello)
        elif hello.purpose is Purpose.CONTROL:
            self._accept_control(connection, hello.identity.raft_id)
        elif hello.purpose is Purpose.SNAPSHOT:
            self._accept_snapshot(connection)
        else:
            connection.open(RESPONSE_BYTES_LIMIT, REQUEST_BYTES_LIMIT, partial(self._handle_request, connection))

    def gone(self, connection: Incoming, by_other: bool) -> None:
        """Clean up after an accepted incoming connection has closed."""
        if connection.hello.purpose is Purpose.PROXY and self._gate.proxy_access:
            self._gate.proxy_access.proxies.gone(connection)
            return
        self._connections.discard(connection)
        if receiver := self._receivers.pop(connection, None):
            receiver.stop()
        raft_id = connection.hello.identity.raft_id
        if self._incoming.get(raft_id) is not connection:
            return
        del self._incoming[raft_id]
        self._close_control(raft_id)
        # A member without a membership keeps dialling its callers: only they can report that it was replaced.
        if self._gate.members and raft_id not in self._gate.members:
            self._drop_link(raft_id)
        if by_other:
            self._report_closed(raft_id)

    def link_opened(self, raft_id: int) -> None:
        """Send the required feature level on a newly connected link, and notify the handler."""
        self._absent.discard(raft_id)
        if not self._stopped:
            self._announce_level(raft_id)  # the level may have risen during the handshake
            self._handler.opened(raft_id)

    def link_lost(self, raft_id: int, by_other: bool) -> None:
        """Tell the replica that the link to a member is lost, and whether the member hung up on all connections."""
        if not self._stopped:
            self._handler.unreachable(raft_id)
        if by_other and raft_id not in self._incoming:
            self._report_closed(raft_id)

    def snapshot_progressed(self, raft_id: int) -> None:
        self._handler.snapshot_progressed(raft_id)

    def snapshot_finished(self, raft_id: int, delivered: bool) -> None:
        self._streams.pop(raft_id, None)
        if not self._stopped:
            self._handler.snapshot_finished(raft_id, delivered)

    def _notify(self, event: Callable[[Any], None], argument: object) -> None:
        if not self._stopped:
            event(argument)

    def _probed(self, response: Dialled | Failure, address: str) -> None:
        """Decide whether this process runs on a copied data directory, from who answered at its recorded `address`.

        It is a copy if another process of the same cluster answered with an equal raft id (the original member) or a
        higher one (the original's replacement). The replica is then told, so that it stops.
        """
        self._probe = None
        if isinstance(response, Failure):
            self.placement.probed(found_itself=False)
            return
        own, other = self.identity, _identity_at(response)
        found_itself = response.versions.process == self.levels.own_process
        if not found_itself and other.cell == own.cell and other.raft_id >= own.raft_id:
            self._notify(self._handler.original_answers, address)
        else:
            self.placement.probed(found_itself)

    def _set_initial_level(self, decision: Decision) -> Decision:
        """Set the feature level (protocol version) that peers must support, on a bootstrap or join. Return `decision`.

        A new cluster starts at the highest level that all its initial members support and are configured to allow.
        """
        if isinstance(decision, Bootstrap):
            self.levels.require(min([self.levels.allowed, *self.levels.reported.values()]))
        elif isinstance(decision, Join) and decision.welcome.bindings:
            self.levels.require(Level.SAFETY)
        return decision

    def _level_raised(self) -> None:
        for connection in list(self._connections):
            if why := self.levels.why_too_old(connection.hello.identity.number, connection.hello.versions):
                connection.refuse(why)
        for raft_id in list(self._links):
            self._announce_level(raft_id)

    def _announce_level(self, raft_id: int) -> None:
        """Tell a member which feature level (protocol version) it must support. Disconnect if it is too old.

        Also disconnect if sending fails, since no frame that needs the new level may arrive before this message.
        """
        link, required = self._links[raft_id], self.levels.required
        if required == Level.BASE:
            return
        if link.level < required or not self.send(raft_id, FrameKind.LEVEL, Required(required)):
            link.break_off()

    def _accept_frames(self, connection: Incoming, hello: Hello) -> None:
        raft_id = hello.identity.raft_id
        earlier = self._incoming.get(raft_id)
        self._incoming[raft_id] = connection
        if earlier is not None:
            earlier.close()
        self._close_control(raft_id)
        connection.on_bytes = Receipts(self._reactor, connection, self._election_s).arrived
        self._absent.discard(raft_id)
        connection.open(SEND_QUEUE_BYTES, FRAME_BYTES_LIMIT, partial(self._received, raft_id))
        self.placement.called(hello.identity.number, _announced(connection))
        if raft_id not in self._gate.members:
            self._add_newcomer(raft_id, hello.identity.number, _announced(connection))
        if link := self._links.get(raft_id):
            link.retry_now(_announced(connection))

    def _accept_control(self, connection: Incoming, raft_id: int) -> None:
        self._close_control(raft_id)
        connection.open(SEND_QUEUE_BYTES, FRAME_BYTES_LIMIT, partial(self._received, raft_id))
        if raft_id in self._incoming:
            self._incoming_control[raft_id] = connection
            for lane in self._incoming[raft_id], connection:
                SilenceWatch(self._reactor, lane, self._election_s, self._incoming[raft_id].refuse)
        else:
            connection.close()

    def _close_control(self, raft_id: int) -> None:
        """Close a member's incoming control (heartbeat and vote) connection.

        Call this whenever the member's other connection, for log entries, closes. Otherwise a late heartbeat could make
        a dead leader seem alive.
        """
        if connection := self._incoming_control.pop(raft_id, None):
            connection.close()

    def _accept_snapshot(self, connection: Incoming) -> None:
        for earlier in list(self._receivers.values()):
            earlier.stop()
        self._receivers[connection] = SnapshotReceiver(
            self._reactor,
            self._receiving_pool,
            connection,
            self._gate.identity.raft_id,
            self._incoming_path,
            self._handler,
        )

    def _received(self, raft_id: int, payload: bytes) -> None:
        if not payload:  # a keep-alive
            return
        kind, record = decode_frame(payload)
        if kind is RAFT:
            message: Message = record  # type: ignore[assignment]
            if (message.sender, message.to) != (raft_id, self._gate.identity.raft_id):
                raise JuteError(f"a message from {message.sender} to {message.to} came from {raft_id}")
            if isinstance(message, InstallSnapshot):
                raise JuteError("a snapshot came without its state")
        elif isinstance(record, Required):
            connection = self._incoming[raft_id]
            hello = connection.hello
            if why := self.levels.adopt(hello.identity.number, hello.versions._replace(required=record.level)):
                connection.refuse(why)
                self._close_control(raft_id)
            return
        self._handler.received(raft_id, kind, record)

    def _handle_request(self, connection: Incoming, payload: bytes) -> None:
        connection.send(frame(encode_response(self._response_to(connection, decode_request(payload)))))

    def _response_to(self, connection: Incoming, request: Request) -> Response | Lines:
        """Answer a peer that asks to join the cluster, or asks for `server.N` lines of this member's configuration."""
        other = connection.hello.identity
        if request is Query.OWN_LINE:
            return Lines(request, listing.line if (listing := self._configured.get(other.number)) else "")
        if request is Query.SERVER_LINES:
            may_take_over = self.identity.unjoined and self._joiner is not None and self._joiner.may_take_over
            return Lines(request, "\n".join(each.line for each in self._configured.values()) if may_take_over else "")
        if self._joiner:
            self._joiner.table = self._joiner.table.after_request(other.number, request)
        response = self._join_response(connection, other, request.seed)
        if isinstance(response, Denied):
            self._refusals.add(connection.host, f"member {other.number} at {connection.where}", response.reason)
        return response

    def _why_not_pinned(self, connection: Incoming) -> str:
        gate = self._gate
        return gate.pinning.why_not(gate.identity, connection.hello.identity, connection.transport, incoming=True)

    def _join_response(self, connection: Incoming, other: Identity, seed: SeedMark | None) -> Response:
        if self._gate.identity.unjoined:
            return self._joiner.table.response if self._joiner else Empty(b"")
        if listed := [raft_id for raft_id, (number, _) in self._gate.members.items() if number == other.number]:
            raft_id = max(listed)
            why = self._why_not_pinned(connection)  # the peer may have been added since its handshake
            if not why and self._recipients and not self.incarnations.has(raft_id, other.incarnation):
                why = self._recipients.why_not_join(other, self._gate.members[raft_id][1])
            if why:
                return Denied(NO_RAFT_ID, why)
        welcome = self._handler.welcome(other, seed, _announced(connection))
        if not isinstance(welcome, Welcome):
            return welcome or Denied(NO_RAFT_ID, f"member {other.number} is not in the cluster; {HOW_TO_ADD}")
        why = self._gate.why_not_incarnation(other, welcome.raft_id)
        return Denied(welcome.raft_id, why) if why else welcome

    def _add_newcomer(self, raft_id: int, number: int, address: str) -> None:
        """Open a link to a peer that is not in the membership yet, so that this member can respond to it."""
        newcomers = len(self._links.keys() - self._gate.members.keys())
        if newcomers < NEWCOMERS_LIMIT and address:
            self._add_link(raft_id, number, address)

    def _add_link(self, raft_id: int, number: int, address: str) -> None:
        if raft_id == self._gate.identity.raft_id or raft_id in self._links:
            return
        link_log = RateLimitedLog.about(log, self._reactor, f"the link to member {number}", LOG_LINES_PER_MINUTE)
        dialler = LaneDialler(self._dialler, raft_id, number, self._election_s, link_log)
        link = Link(
            dialler,
            raft_id,
            number,
            address=address,
            events=self,
            random=self._random,
            log=link_log,
            placement=self.placement,
        )
        self._links[raft_id] = link
        link.start()
        if connection := self._incoming.get(raft_id):
            link.retry_now(_announced(connection))

    def _drop_link(self, raft_id: int) -> None:
        if link := self._links.pop(raft_id, None):
            link.stop()
        if stream := self._streams.pop(raft_id, None):
            stream.stop()

    def _report_closed(self, raft_id: int) -> None:
        if raft_id not in self._absent and not self._stopped:
            self._absent.add(raft_id)
            self._handler.closed(raft_id)

    def _listening(self, port: Listener) -> None:
        self._port = port

    def _stop_pools(self, _: object) -> None:
        self._sending_pool.stop()
        self._receiving_pool.stop()


def _identity_at(connection: Dialled) -> Identity:
    connection.close()
    return connection.other


def _file_at(connection: Dialled) -> Deferred[tuple[Identity, str]]:
    return connection.request(Query.SERVER_LINES).addCallback(lambda lines: (connection.other, lines))


def _announced(connection: Incoming) -> str:
    """Return the peer address in a dialler's hello, with a wildcard host replaced by the connection's source IP."""
    address, host = connection.hello.address, connection.host
    if not is_wildcard(address):
        return address
    port = address.rpartition(":")[2]
    return f"{bracketed(host)}:{port}" if is_ip_address(host) else ""
