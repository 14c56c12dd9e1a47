"""Finds out which cluster a command was pointed at, and keeps the command from any other."""

from __future__ import annotations

import socket
import ssl
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future, as_completed, wait
from contextlib import suppress
from functools import partial
from typing import TypeVar

import click

from znoded.addresses import Address
from znoded.cli.connection.servers import Dial, Server, ask_server, denies
from znoded.cli.output import printable, warn
from znoded.word_client import ASK_IDENTITY, ASK_MEMBERS, connect

T = TypeVar("T")

#: How long the other hosts are waited for after the first has answered.
STRAGGLER_WAIT_S = 0.5


class OtherCluster(click.ClickException):
    """Two addresses or files that a command would join are of different clusters."""

    def __init__(self, first: str, second: str) -> None:
        super().__init__(printable(f"different clusters: {second} is not of the cluster of {first}"))


def in_background(work: Callable[[], T]) -> Future[T]:
    """Run `work` in a thread. Unlike an executor's, it does not delay the exit while it waits for a dead host."""
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(work())
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


class Discovery:
    """What is known of the cluster. `pinned_id` is the id that each server must show, if the user gave one."""

    def __init__(
        self, hosts: Sequence[Address], tls: Callable[[], ssl.SSLContext | None], timeout_s: float, pinned_id: str
    ) -> None:
        self._hosts = hosts
        self._tls = tls
        self._timeout_s = timeout_s
        self.pinned_id = pinned_id
        #: The hosts, admin listeners and files that the user named and that were accepted, by their names in messages.
        self.sources: dict[str, Server] = {}
        #: For a command that only observes: go on at a cluster that has taken this one's place.
        self.follows_replacement = False
        self._answers: dict[Address, Future[Server]] = {}

    @property
    def cluster_id(self) -> str:
        """Empty if no source has one."""
        return max([self.pinned_id, *(each.cluster_id for each in self.sources.values())])

    @property
    def servers(self) -> dict[Address, Server]:
        """Those of the hosts that have answered so far."""
        return {each: self.sources[str(each)] for each in self._hosts if str(each) in self.sources}

    @property
    def members(self) -> list[Server]:
        """The members that the sources name, and that are not among them."""
        sources = self.sources.values()
        found = {each.member: each for source in sources for each in source.members}
        return [each for number, each in found.items() if all(number != s.member or not s.listeners for s in sources)]

    def check(self, name: str, server: Server) -> None:
        """Raises OtherCluster if a server is known to be of another cluster than a source."""
        pinned = [("--cluster-id", Server(self.pinned_id))]
        for other_name, other in (*pinned, *self.sources.items()):
            if server.differs_from(other):
                raise OtherCluster(_with_id(other_name, other), _with_id(name, server))

    def add(self, name: str, server: Server) -> None:
        """Accept a source. Raises OtherCluster."""
        self.check(name, server)
        self.sources = self.sources | {name: server}  # Kazoo's thread reads it too

    def ask_hosts(self, wait_s: float) -> None:
        """Ask all hosts at once, unless one has answered before. Raises OtherCluster."""
        if not self.servers:
            if all(each.done() and each.exception() for each in self._answers.values()):
                self._answers = self._ask_all()
            self._wait(self._answers, wait_s)
        for address, server in _answered(self._answers).items():
            self.add(str(address), server)
        for address, server in self.servers.items():
            with suppress(OSError):
                self._confirm(address, server, partial(connect, address, self._timeout_s, self._tls(), address.host))

    def _confirm(self, address: Address, server: Server, dial: Dial) -> None:
        """Raise OtherCluster if a serving znoded 0.5, which shows no id, does not recognize the cluster's."""
        if server.answers_probe and self.cluster_id and denies(dial, self.cluster_id):
            raise OtherCluster(f"the other options (cluster {self.cluster_id})", str(address))

    def _ask_all(self) -> dict[Address, Future[Server]]:
        return {each: in_background(partial(self._ask, each, self._tls())) for each in self._hosts}

    def _wait(self, answers: dict[Address, Future[Server]], wait_s: float) -> None:
        with suppress(TimeoutError):
            if any(not each.exception() for each in as_completed(answers.values(), min(wait_s, self._timeout_s))):
                wait(answers.values(), STRAGGLER_WAIT_S)

    def _ask(self, address: Address, tls: ssl.SSLContext | None) -> Server:
        """One name may stand for all members, so the first of its addresses to answer counts."""
        places = {Address(str(each[4][0]), address.port) for each in socket.getaddrinfo(*address)}
        dials = (partial(connect, each, self._timeout_s, tls, address.host) for each in places)
        answers = [in_background(partial(ask_server, dial, address.host, ASK_MEMBERS)) for dial in dials]
        return next((each for each in as_completed(answers) if not each.exception()), answers[0]).result()

    def failures(self) -> dict[Address, BaseException]:
        """Why each of the hosts that were asked has not answered."""
        silent = {address: each for address, each in self._answers.items() if address not in self.servers}
        return {address: (each.done() and each.exception()) or TimeoutError() for address, each in silent.items()}

    def verify(self, address: Address, dial: Dial) -> None:
        """Raise OSError unless a client port may get the login. Called before each connection of a session."""
        if not self.cluster_id:
            return
        server = ask_server(dial, address.host, ASK_IDENTITY)
        try:
            self.check(str(address), server)
            self._confirm(address, server, dial)
        except OtherCluster as error:
            if not (server.cluster_id and self._follow_replacement(address, server)):
                raise ConnectionRefusedError(0, f"refused: {error.message}") from error
        if not server.cluster_id and (self.pinned_id or (address not in self._hosts and self.members)):
            raise ConnectionRefusedError(0, "refused: it shows no cluster id")

    def _follow_replacement(self, address: Address, server: Server) -> bool:
        """Go on if most of the hosts, and all that answer, have one new id: after a restore or a tenant's move."""
        if not self.follows_replacement or self.pinned_id or address not in self.servers:
            return False
        answers = self._ask_all()
        self._wait(answers, self._timeout_s)
        found = _answered(answers)
        if 2 * len(found) <= len(self.servers) or any(map(server.differs_from, found.values())):
            return False
        warn(f"{_with_id(str(address), server)} has replaced cluster {self.cluster_id}")
        self._answers, self.sources = answers, {str(each): new for each, new in found.items()}
        return True


def _answered(answers: dict[Address, Future[Server]]) -> dict[Address, Server]:
    return {address: each.result() for address, each in answers.items() if each.done() and not each.exception()}


def _with_id(name: str, server: Server) -> str:
    return f"{name} (ZooKeeper)" if server.is_zookeeper else f"{name} (cluster {server.cluster_id})"
