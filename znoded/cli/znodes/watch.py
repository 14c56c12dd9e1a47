"""`znoded watch`: prints the changes of a znode or a subtree as they happen."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from itertools import islice
from queue import Empty, Queue
from typing import Any, NamedTuple

import click
from kazoo.exceptions import ConnectionClosedError, ConnectionLoss, NoAuthError, NoNodeError, SessionExpiredError
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.protocol.states import KazooState, KeeperState

from znoded.cli.connection.zk_client import Connection, about, failure, path_argument, pipelined, superuser_options
from znoded.cli.output import json_option, preview, print_json, print_line, time_text, value_fields, warn
from znoded.cli.signals import SIGNAL_CHECK_S, raise_if_terminated
from znoded.cli.znodes.tree_reader import child_path

_COLOURS = {"created": "green", "changed": "yellow", "deleted": "red"}
#: In the queue of paths to read again: all of them.
EVERYTHING = ""


class Event(NamedTuple):
    """`revision` is None where the value was not read."""

    kind: str
    path: str
    revision: int | None = None
    value: bytes | None = None


@click.command()
@path_argument()
@click.option("-r", "--recursive", is_flag=True, help="Watch the whole subtree, with values.")
@click.option("-n", "--count", type=click.IntRange(1), help="Exit after so many changes.")
@json_option
@superuser_options
def watch(connection: Connection, path: str, recursive: bool, count: int | None, as_json: bool) -> None:
    """Print the state of a znode, then each change of it and of its list of children. It need not exist yet."""
    with connection.open() as client, about(path):
        watcher = Watcher(connection, client, path, recursive)
        _print(watcher.begin(), as_json)
        for event in islice(watcher.changes(), count):
            _print(event, as_json)


def _print(event: Event, as_json: bool) -> None:
    now = time_text(int(time.time() * 1000))
    if as_json:
        read = {} if event.revision is None else {"revision": event.revision, **value_fields(event.value)}
        print_json({"time": now, "event": event.kind, "path": event.path, **read}, one_line=True)
    else:
        value = "" if event.revision is None else f" = {preview(event.value)}"
        print_line(f"{now} {event.kind} {event.path}{value}", _COLOURS.get(event.kind, ""))
    sys.stdout.flush()


class Watcher:
    """Compares each znode with what was last seen whenever a watch fires, and all of them after a reconnect."""

    def __init__(self, connection: Connection, client: Any, root: str, recursive: bool) -> None:
        self._connection = connection
        self._client = client
        self._root = root
        self._recursive = recursive
        #: Path -> its czxid, its mzxid and its children's paths.
        self._seen: dict[str, tuple[int, int, set[str]]] = {}
        self._denied: set[str] = set()
        self._stale: Queue[str] = Queue()
        self._states: Queue[str] = Queue()
        client.add_listener(self._state_changed)

    def begin(self) -> Event:
        """Set the watches. Returns the state of the root."""
        events = list(self._refresh([self._root]))
        return events[0]._replace(kind="exists") if events else Event("absent", self._root)

    def changes(self) -> Iterator[Event]:
        """Never ends."""
        while True:
            raise_if_terminated()
            if self._client.client_state == KeeperState.CLOSED:  # as after a failed login: Kazoo has given up
                raise ConnectionClosedError
            try:
                stale = {self._stale.get(timeout=SIGNAL_CHECK_S): None}
            except Empty:
                continue
            while not self._stale.empty():
                stale[self._stale.get()] = None
            while not self._states.empty():
                warn("reconnected" if self._states.get() == KazooState.CONNECTED else "connection lost; reconnecting")
            if not self._client.connected:
                continue
            try:
                yield from self._refresh(sorted({self._root, *self._seen}) if EVERYTHING in stale else list(stale))
            except (ConnectionLoss, SessionExpiredError, KazooTimeoutError):
                self._stale.put(EVERYTHING)

    def _state_changed(self, state: str) -> None:
        self._states.put(state)
        self._stale.put(EVERYTHING)

    def _fired(self, event: Any) -> None:
        if event.path is not None:
            self._stale.put(event.path)

    def _send(self, path: str) -> tuple[Any, ...]:
        client = self._client
        if path == self._root:
            client.exists_async(path, self._fired)  # the only watch that a missing znode can have
        return client.get_async(path, self._fired), client.get_children_async(path, self._fired)

    def _refresh(self, paths: list[str]) -> Iterator[Event]:
        while paths:
            unread: list[str] = []
            for path, requests in pipelined(paths, self._send):
                try:
                    (value, stat), names = map(self._connection.result, requests)
                except NoNodeError:
                    yield from self._forget(path)
                except NoAuthError as error:
                    if path == self._root:
                        raise
                    if path not in self._denied:
                        warn(failure(path, error).message)
                    self._denied.add(path)
                else:
                    children = {child_path(path, name) for name in names}
                    yield from self._compare(path, value, stat, children)
                    if self._recursive:
                        unread += sorted(each for each in children - self._denied if each not in self._seen)
            paths = unread

    def _compare(self, path: str, value: bytes | None, stat: Any, children: set[str]) -> Iterator[Event]:
        if path in self._seen and self._seen[path][0] != stat.czxid:
            yield from self._forget(path)
        _, mzxid, before = self._seen.get(path, (None, None, set()))
        self._seen[path] = stat.czxid, stat.mzxid, children
        if mzxid != stat.mzxid:
            yield Event("created" if mzxid is None else "changed", path, stat.mzxid, value)
        for child in sorted(before - children):
            self._denied.discard(child)
            yield from self._forget(child) if self._recursive else [Event("deleted", child)]
        if not self._recursive:
            yield from (Event("created", child) for child in sorted(children - before))

    def _forget(self, path: str) -> Iterator[Event]:
        """The deletions of a subtree, children first."""
        gone = [path] if path in self._seen else []
        for each in gone:
            if each in self._seen:
                gone += sorted(child for child in self._seen.pop(each)[2] if child in self._seen or not self._recursive)
        return (Event("deleted", each) for each in reversed(gone))
