"""A simulated machine that runs a proxy: the real `FrontEnd`, `Upstream` and `Feed` on the simulated network."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, cast
from unittest.mock import patch

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionRefusedError
from twisted.python.failure import Failure

from tests.methods.simulation.config import number_at, open_no_port, proxy_config
from tests.methods.simulation.pipes import Direction, Pipe, PipeEnd
from tests.methods.simulation.reference import ObservedTree
from tests.methods.simulation.world import Process, ProcessReactor
from tests.zab_raft.core.history import require
from znoded.daemon.front_end import FrontEnd
from znoded.daemon.proxy import assemble_proxy
from znoded.proxy.feed.listener import proxy_acceptor
from znoded.proxy.link import Route
from znoded.proxy.upstream import Upstream
from znoded.tree.tables import ReadTable

if TYPE_CHECKING:
    from tests.methods.simulation.proxies import Proxies

#: When TCP repeats a SYN that got no answer.
SYN_AGAIN_S = 1.0


class ProxyHost:
    """One proxy's host: starts, kills, drains and pauses the proxy, and connects it to its upstreams through `Pipe`s.

    Clients use it as they use a `Machine`, so the proxy's front end is called `member`. `upstreams` has the numbers of
    the servers that it may follow. `up` and `down` hold the network faults towards those servers and back.
    """

    is_former_member = False

    def __init__(self, proxies: Proxies, number: int, upstreams: list[int]) -> None:
        self.proxies = proxies
        self.simulation = proxies.simulation
        self.world = self.simulation.world
        self.number = number
        self.upstreams = upstreams
        self.zone = ""
        self.rate = proxies.chance.uniform(1 / self.simulation.trouble.skew, 1.0)
        self.wall_offset_s = 0.0
        self.up, self.down = Direction(), Direction()
        self.pipes: list[Pipe] = []
        self.process: Process | None = None
        self.member: FrontEnd[Upstream]
        self.is_loading = False
        self.tree: ObservedTree
        #: When something last happened to it or to its network.
        self.trouble_s = 0.0
        self.resumed_s = 0.0
        #: When the newest bytes that reached an upstream were written.
        self.heard_above_s = 0.0
        #: The connection that it follows, and since when.
        self.pipe: Pipe | None = None
        self.follows_since_s = 0.0
        self.is_stopping = False
        #: The index and digest of a sound copy that it gave up, until it has loaded a snapshot.
        self.misjudged: tuple[int, int] | None = None

    @property
    def runs(self) -> bool:
        return self.process is not None

    has_joined = runs

    @property
    def is_listening(self) -> bool:
        return (
            self.process is not None and self.member.availability.serving and not self.member.availability.is_draining
        )

    @property
    def serves(self) -> bool:
        return self.process is not None and not self.process.is_paused and self.member.availability.serving

    def has_kept(self, session_id: int, since_s: float) -> bool:
        """Whether the process that runs now heard the session since then, and still has its connection."""
        return any(
            line.process is self.process and line.connection.session_id == session_id and line.heard_s >= since_s
            for line in self.simulation.lines
            if not line.is_closed and not line.connection.has_ended
        )

    def note(self, text: str) -> None:
        """Some trouble begins or ends."""
        self.world.note(f"proxy {self.number} {text}")
        self.trouble_s = self.world.now_s

    # ---- life

    def start(self) -> None:
        self.note("starts")
        self.process = process = Process(self.world, f"p{self.number}", self.rate, self.wall_offset_s, self._look)
        self.is_stopping = False
        process.run(partial(self._run, process))

    def _run(self, process: Process) -> None:
        proxies = self.proxies
        config = proxy_config(self.number, self.upstreams, proxies.backlog_bytes, self.simulation.config_of(1))
        config = replace(config, proxy=replace(config.proxy, zone=self.zone))
        reactor = ProcessReactor(process, self._wants_to_end)
        make_upstream = partial(Upstream, shuffle=proxies.chance.shuffle)
        with patch("socket.gethostname", lambda: "proxy"):  # its length decides how long a status takes
            proxy = assemble_proxy(config, reactor, (), Route(partial(self._connect, process)), make_upstream)
        self.parts, self.member, self.health = proxy.server, proxy.front_end, proxy.health
        self.member.listeners.open = open_no_port  # type: ignore[method-assign]
        self.member.load = partial(self._load, self.member.load)  # type: ignore[method-assign]
        self.tree = cast(ObservedTree, self.member.tree)
        self.tree.observe = self.simulation.reference.applied
        self.tree.loaded = self.simulation.reference.loaded
        self.simulation.proxy_began(self)
        proxy.start().addErrback(self._failed)

    def _load(self, load: Callable[[ReadTable], None], read_table: ReadTable) -> None:
        self.proxies.witness.loads_snapshot(self)
        self.is_loading = True
        load(read_table)
        self.is_loading = False

    def _failed(self, failure: Failure) -> None:
        self.world.fault = self.world.fault or f"proxy {self.number} failed: {failure.getTraceback()}"

    def _wants_to_end(self) -> None:
        require(False, "proxy copy is exact", f"proxy {self.number} ends by itself: {self.simulation.last_words}")

    def end(self, is_heard: bool = True) -> None:
        """The process is killed, or, if nobody hears of it, the machine is off."""
        process, self.process = self.process, None
        if process is not None:
            self.note("ends" if is_heard else "ends unheard")
            process.is_alive = False
            self.pipe = None
            self.simulation.clients_of(self.number, process, is_heard)
            self.member.poller._epoll.close()

    def stop(self) -> None:
        """As at SIGTERM: drain, stop, exit."""
        process = self.process
        assert process is not None
        self.note("drains")
        self.is_stopping = True

        def stop() -> None:
            stopping = self.member.drain().addCallback(lambda _none: self.member.stop())
            stopping.addCallbacks(lambda _none: process.at(0.001, self.end, "exits"), self._failed)

        process.run(stop)

    def pause(self) -> None:
        if self.process is not None and not self.process.is_paused:
            self.note("pauses")
            self.process.is_paused = True

    def resume(self) -> None:
        if self.process is not None and self.process.is_paused:
            self.note("resumes")
            self.resumed_s = self.world.now_s
            self.process.resume()

    def _look(self) -> None:
        upstream = self.member.backend
        link = upstream._subscription.link if upstream._subscription.is_started else None
        if (self.pipe.near.protocol if self.pipe else None) is not link:
            self.pipe = link and self.pipe_of(link)
            self.follows_since_s = self.world.now_s
            if link and link._events is upstream._failover._leader_search._search:
                self.simulation.reached["move to the leader"] += 1
            self.world.note(f"proxy {self.number} follows {self.pipe.upstream if self.pipe else 'nobody'}")
        if upstream._copy.has_diverged and upstream.latest_digest != self.misjudged:
            self.misjudged = upstream.latest_digest
            require(
                self._is_misjudged(*upstream.latest_digest),
                "proxy copy is exact",
                f"proxy {self.number} finds that its copy differs from its upstream's tree",
            )

    def _is_misjudged(self, index: int, value: int) -> bool:
        """A sound member has the same digest, and a leader with a flipped bit another: that counts until outvoted."""
        victim = self.simulation.disk_faults.victim
        statuses = {each: each.replica.digests for each in self.simulation._running()}
        values = {each: status.value for each, status in statuses.items() if status.index == index}
        return victim in values and victim.leads and values.pop(victim) != value and set(values.values()) == {value}

    # ---- its network

    @staticmethod
    def pipe_of(link: Any) -> Pipe:
        pipe: Pipe = link.transport._pipe
        return pipe

    def is_impaired(self, upstream: int) -> bool:
        return self.up.impairs(upstream) or self.down.impairs(upstream)

    def heal(self) -> None:
        """Its network is fast and whole again."""
        if self.up == self.down == Direction():
            return
        self.note("has a good network again")
        stalled = self.up.stalled | self.down.stalled
        impaired = [pipe for pipe in self.pipes if self.is_impaired(pipe.upstream) and pipe not in stalled]
        self.up.heal()
        self.down.heal()
        for pipe in impaired:
            if self.proxies.chance.random() < 0.3:
                pipe.break_off()
            for end in pipe.ends:
                end.release()

    def _connect(self, process: Process, address: str, factory: Any) -> Deferred[Any]:
        connected: Deferred[Any] = Deferred()
        delay_s = self.up.delay_s + self.down.delay_s + self.proxies.chance.uniform(0.0004, 0.004)
        process.at(delay_s, partial(self._dial, process, number_at(address), factory, connected), "dials")
        return connected

    def _dial(self, process: Process, number: int, factory: Any, connected: Deferred[Any]) -> None:
        if connected.called:  # it was cancelled
            return
        server = self.proxies.acceptor_at(number)
        if number in self.up.cuts or number in self.down.cuts:
            process.at(SYN_AGAIN_S, partial(self._dial, process, number, factory, connected), "dials")
        elif server is None or server.process is None:
            connected.errback(ConnectionRefusedError())
        else:
            front_end = server.member
            incoming = proxy_acceptor(front_end.reactor, lambda: front_end.config, server.parts.feed).buildProtocol(
                None
            )
            link, pipe = factory.buildProtocol(None), Pipe(self.world, self.proxies.chance, self.number, number)
            near = PipeEnd(pipe, process, link, self.up)
            near.on_arrival = self._heard_above
            pipe.join(near, PipeEnd(pipe, server.process, incoming, self.down))
            self.pipes = [*(each for each in self.pipes if each.near.is_open or each.far.is_open), pipe]
            connected.callback(link)

    def _heard_above(self, written_s: float) -> None:
        self.heard_above_s = max(self.heard_above_s, written_s)
