"""`znoded watch`: prints the changes of a znode or a subtree as they happen, or runs a command after them."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from itertools import islice
from queue import Empty, Queue
from typing import Any, NamedTuple

import click
from kazoo.exceptions import ConnectionClosedError, ConnectionLoss, NoAuthError, NoNodeError, UnimplementedError
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.protocol.states import KazooState, KeeperState

from znoded.cli.connection.kazoo_errors import CONNECTION_LOST, errors_for, failure
from znoded.cli.connection.options import connection_options, path_argument
from znoded.cli.connection.repeats import repeated_result
from znoded.cli.connection.zk_client import Connection, pipelined
from znoded.cli.output import json_option, preview, print_json, print_line, time_text, value_fields, warn
from znoded.cli.retries import Retrier
from znoded.cli.signals import SIGNAL_CHECK_S, raise_if_terminated
from znoded.cli.subtree.paths import child_path, parent_path
from znoded.cli.subtree.tree_reader import LiveTree, path_hint
from znoded.cli.znodes.past_values import PastValues
from znoded.cli.znodes.recursive_watch import Notification, RecursiveWatch
from znoded.common.backoff import Backoff
from znoded.common.kazoo_types import KazooLike
from znoded.watches.catch_up import NO_ZXID

_COLOURS = {"created": "green", "changed": "yellow", "deleted": "red"}
#: A sentinel in the queue of stale paths: re-read all of them.
EVERYTHING = ""
POLL_S, STOP_TIMEOUT_S = 0.02, 5.0
#: How often --exec re-reads the znode, since a change that an ACL hides sends no event.
REREAD_S = 10.0
FIRST_RETRY_S, MAX_RETRY_S = 1.0, 10.0


class Event(NamedTuple):
    """A znode's change or state, printed as one line. `revision` is the mzxid of `value`, or None if none was read."""

    kind: str
    path: str
    revision: int | None = None
    value: bytes | None = None
    #: Whether this change's value was unreadable. `revision` and `value` are then from a later change, or None.
    is_value_unknown: bool = False


class Retries:
    """Schedules retries of a failed `--exec` command, with back-off."""

    def __init__(self) -> None:
        self._backoff = Backoff(FIRST_RETRY_S, MAX_RETRY_S)
        self._due_s = 0.0
        self.is_pending = False

    def record(self, status: int) -> None:
        """Record the exit status of the user's command. A failure schedules a retry; a success resets the back-off."""
        if status:
            self.is_pending = True
            delay_s = self._backoff.next()
            self._due_s = time.monotonic() + delay_s
            warn(f"retrying in {delay_s:g} s")
        else:
            self.cancel()

    def cancel(self) -> None:
        self.is_pending = False
        self._backoff.reset()

    def is_due(self) -> bool:
        return self.is_pending and time.monotonic() >= self._due_s


@click.command()
@path_argument()
@click.option("-r", "-R", "--recursive", is_flag=True, help="Print every change in the subtree, with values.")
@click.option("-n", "--count", type=click.IntRange(1), help="Exit after so many changes.")
@click.option("--exec", "command", metavar="COMMAND", help="Run it now and after changes, with the value as its input.")
@click.option("--retry", is_flag=True, help="With --exec: repeat a failed run, with a back-off, until one succeeds.")
@click.option("--allow-missing", is_flag=True, help="With --exec: also run it, with no input, if the znode is missing.")
@json_option
@connection_options
def watch(
    connection: Connection,
    path: str,
    recursive: bool,
    count: int | None,
    command: str | None,
    retry: bool,
    allow_missing: bool,
    as_json: bool,
) -> int:
    """Print the state of a znode, then each change of it and of its list of children. It need not exist yet."""
    if (retry or allow_missing) and command is None:
        raise click.UsageError(f"{'--retry' if retry else '--allow-missing'} needs --exec")
    with connection.open(waits=True) as client, errors_for(path):
        watcher = Watcher(connection, client, path, recursive)
        state = watcher.begin()
        if state.kind == "absent" and (hint := path_hint(LiveTree(connection, client), path)):
            warn(f"{path}: no such znode yet{hint}")
        if command is not None:
            for newest in watcher.newest_states(count):
                if newest.revision is None and not allow_missing:
                    warn(f"{path} does not exist; the command runs once it does, or with --allow-missing")
                    watcher.retries.cancel()
                    status = 1
                    continue
                status = _execute(command, newest, as_json)
                if retry:
                    watcher.retries.record(status)
            return int(status != 0)
        _print(state, as_json)
        for event in islice(watcher.changes(), count):
            _print(event, as_json)
    return 0


def _execute(command: str, state: Event, as_json: bool) -> int:
    """Run a shell command with `state.value` as input, and return its status. An interrupt stops its children too."""
    revision = "" if state.revision is None else str(state.revision)
    env = os.environ | {"ZNODED_EVENT": state.kind, "ZNODED_PATH": state.path, "ZNODED_REVISION": revision}
    interrupts: list[int] = []
    with tempfile.TemporaryFile() as stdin, ExitStack() as handlers:
        stdin.write(state.value or b"")  # unlike a pipe, a file never blocks, and is whole even if this process dies
        stdin.seek(0)
        for each in (signal.SIGINT, signal.SIGTERM):  # an exception within Popen would leave the command running
            if signal.getsignal(each) != signal.SIG_IGN:
                handlers.callback(signal.signal, each, signal.signal(each, lambda number, _: interrupts.append(number)))
        stdout = sys.__stderr__ if as_json else None
        process = subprocess.Popen(command, shell=True, stdin=stdin, stdout=stdout, env=env, start_new_session=True)
        while process.poll() is None and not interrupts:
            time.sleep(POLL_S)
    if interrupts:
        _stop(process)
        raise KeyboardInterrupt
    if status := process.returncode:
        warn(f"the command failed with status {status}")
    if as_json:
        _print(state, as_json, exit_status=status)
    return status


def _stop(process: subprocess.Popen[bytes]) -> None:
    if sys.platform == "win32":
        process.terminate()
    else:
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(process.pid, signal.SIGTERM)
            deadline_s = time.monotonic() + STOP_TIMEOUT_S
            with suppress(KeyboardInterrupt):
                while time.monotonic() < deadline_s:
                    time.sleep(POLL_S)
                    process.poll()
                    os.killpg(process.pid, 0)  # raises once the group is empty
            os.killpg(process.pid, signal.SIGKILL)


def _print(event: Event, as_json: bool, **more: int) -> None:
    now = time_text(int(time.time() * 1000))
    if as_json:
        has_value = event.revision is not None or event.is_value_unknown
        read = {"revision": event.revision, **value_fields(event.value)} if has_value else {}
        read |= {"value_unknown": True} if event.is_value_unknown else {}
        print_json({"time": now, "event": event.kind, "path": event.path, **read, **more}, one_line=True)
    else:
        value = "" if event.revision is None else f" = {preview(event.value)}"
        value = " (value unknown)" if event.is_value_unknown else value
        print_line(f"{now} {event.kind} {event.path}{value}", _COLOURS.get(event.kind, ""))
    sys.stdout.flush()


class Watcher:
    """Produces change events by comparing a znode with its last seen state when a watch fires or after a reconnect.

    For a subtree, events come from a recursive watch. Comparing then finds only what the server does not report:
    unreadable znodes, and changes during a disconnection that the server cannot send afterwards.
    """

    def __init__(self, connection: Connection, client: KazooLike, root: str, recursive: bool) -> None:
        self._connection = connection
        self._client = client
        self._root = root
        self._recursive = recursive
        #: Path -> its czxid, its mzxid and its children's paths.
        self._seen: dict[str, tuple[int, int, set[str]]] = {}
        self._denied: set[str] = set()
        #: The paths to re-read and compare. None only wakes up the consumer.
        self._stale: Queue[str | None] = Queue()
        self._states: Queue[str] = Queue()
        self._watch = RecursiveWatch(connection, client, root, lambda: self._stale.put(None)) if recursive else None
        self._past = PastValues(connection)
        #: Path -> revision of a value that was printed early, with a previous event. No older value may follow it.
        self._ahead: dict[str, int] = {}
        self.retries = Retries()
        self._rereads = Retrier()
        client.add_listener(self._state_changed)

    def begin(self) -> Event:
        """Start watching the znode or subtree. Return the watched znode's state, as an "exists" or "absent" event."""
        try:
            if self._watch:
                self._watch.ensure_set()
        except UnimplementedError:
            warn("this server has no recursive watches (ZooKeeper 3.6), so changes in quick succession can be missed")
            self._watch = None
            repeated_result(self._connection, self._client, lambda: self._client.sync_async("/"))  # await the reconnect
        events = list(self._refresh([self._root]))
        return events[0]._replace(kind="exists") if events else Event("absent", self._root)

    def changes(self) -> Iterator[Event]:
        """Yield change events forever."""
        while True:
            yield from self._next_changes()

    def newest_states(self, count: int | None) -> Iterator[Event]:
        """Yield the watched znode's state: at once, after each batch of changes, and to rerun a failed user command.

        Ends when there were `count` changes and no rerun is pending.
        """
        last, changed, total, read_s = None, {EVERYTHING}, 0, time.monotonic()
        while True:
            if time.monotonic() > read_s + REREAD_S:
                read_s = time.monotonic()
                self._stale.put(self._root)
            is_retry_due = self.retries.is_due()
            if (changed or is_retry_due) and self._client.connected and (state := self._read_root(last)):
                if last and self.retries.is_pending and (state.revision is None) == (last.revision is None):
                    state = state._replace(kind=last.kind)  # the command has yet to handle that event
                if is_retry_due or not last or state.revision != last.revision or changed != {self._root}:
                    yield (last := state)
                if count and total >= count and not self.retries.is_pending:
                    return
                changed.clear()
            for event in self._next_changes():
                changed.add(event.path)
                total += 1

    def _read_root(self, last: Event | None) -> Event | None:
        """Read the watched znode; return an event such as "created" or "changed" since `last`. None if disconnected."""
        existed = last and last.revision is not None
        try:
            self._connection.result(self._client.sync_async("/"))  # a new session may be at a server that lags
            value, stat = self._connection.result(self._client.get_async(self._root))
        except NoNodeError:
            return Event("deleted" if existed else "absent", self._root)
        except (*CONNECTION_LOST, KazooTimeoutError):
            self._rereads.pause()
            return None
        return Event("changed" if existed else "created" if last else "exists", self._root, stat.mzxid, value)

    def _next_changes(self) -> Iterator[Event]:
        raise_if_terminated()
        if self._client.client_state == KeeperState.CLOSED:  # as after a failed login: Kazoo has given up
            raise ConnectionClosedError
        try:
            stale = {self._stale.get(timeout=SIGNAL_CHECK_S): None}
        except Empty:
            return
        while not self._stale.empty():
            stale[self._stale.get()] = None
        while not self._states.empty():
            warn("reconnected" if self._states.get() == KazooState.CONNECTED else "connection lost; reconnecting")
        if not self._client.connected:
            return
        try:
            yield from self._catch_up(stale)
        except (*CONNECTION_LOST, KazooTimeoutError):
            self._rereads.pause()
            self._stale.put(EVERYTHING)

    def _catch_up(self, stale: dict[str | None, None]) -> Iterator[Event]:
        if watch := self._watch:
            watch.ensure_set()
            self._past.begin_batch()
            for notification, request in pipelined(watch.pending(), self._send_for_value):
                event = self._handle_notification(notification, request)
                watch.remove_oldest()
                if event.kind == "created":
                    stale[event.path] = None
                if not watch.is_pending(event.path):
                    self._ahead.pop(event.path, None)
                yield event
            if gap := watch.gap:
                watch.gap, stale[EVERYTHING] = "", None
                warn(f"changes may be missing: {gap}; re-reading {self._root} and printing the differences")
        paths = sorted({self._root, *self._seen}) if EVERYTHING in stale else list(filter(None, stale))
        yield from (event for event in self._refresh(paths) if not (watch and watch.is_pending(event.path)))

    def _send_for_value(self, notification: Notification) -> Any:
        return None if notification.kind == "deleted" else self._client.get_async(notification.path)

    def _handle_notification(self, notification: Notification, request: Any) -> Event:
        """Turn a notification into an event, and update the last seen state. `request` is the znode's pending read."""
        kind, path = notification.kind, notification.path
        siblings, children = (
            self._seen[each][2] if each in self._seen else set() for each in (parent_path(path), path)
        )
        if request is None:
            siblings.discard(path)
            self._seen.pop(path, None)
            return Event(kind, path)
        siblings.add(path)
        try:
            value, stat = self._connection.result(request)
        except (NoNodeError, NoAuthError):
            self._seen.setdefault(path, (0, 0, children))
            return self._superseded_event(notification, None, None)
        if notification.is_overwritten or notification.zxid not in (NO_ZXID, stat.mzxid):
            self._seen[path] = stat.czxid, notification.zxid, children
            return self._superseded_event(notification, stat.mzxid, value)
        self._seen[path] = stat.czxid, stat.mzxid, children
        return Event(kind, path, stat.mzxid, value)

    def _superseded_event(self, notification: Notification, revision: int | None, value: bytes | None) -> Event:
        """Build the event for a value overwritten before it was read: use the server's old copy, or else `value`."""
        kind, path, zxid = notification.kind, notification.path, notification.zxid
        past = self._past.read(path, zxid) if zxid >= self._ahead.get(path, 0) else None
        if past and past.stat and past.stat.mzxid == zxid:
            return Event(kind, path, zxid, past.value, notification.is_overwritten)
        if revision is not None:
            self._ahead[path] = revision
        return Event(kind, path, revision, value, is_value_unknown=True)

    def _state_changed(self, state: str) -> None:
        self._states.put(state)
        self._stale.put(EVERYTHING)

    def _on_watch(self, event: Any) -> None:
        if event.path is not None:
            self._stale.put(event.path)

    def _send(self, path: str) -> tuple[Any, ...]:
        client = self._client
        if self._watch:  # before ZooKeeper 3.9, a data watch would replace the recursive one
            return client.get_async(path), client.get_children_async(path, self._on_watch)
        if path == self._root:
            client.exists_async(path, self._on_watch)  # the only watch that a missing znode can have
        return client.get_async(path, self._on_watch), client.get_children_async(path, self._on_watch)

    def _result(self, request: Any) -> Any:
        """Wait for a read's reply. Raises ConnectionLoss if the recursive watch must first fetch missed events."""
        try:
            return self._connection.result(request)
        finally:
            if self._watch and not self._watch.is_set:
                raise ConnectionLoss

    def _refresh(self, paths: list[str]) -> Iterator[Event]:
        """Re-read these znodes and any new descendants to watch, renew their watches, and yield the changes."""
        while paths:
            unread: list[str] = []
            for path, requests in pipelined(paths, self._send):
                try:
                    (value, stat), names = map(self._result, requests)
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
        """Remove a subtree from the last seen state, and return its "deleted" events, children first."""
        gone = [path] if path in self._seen else []
        for each in gone:
            if each in self._seen:
                gone += sorted(child for child in self._seen.pop(each)[2] if child in self._seen or not self._recursive)
        return (Event("deleted", each) for each in reversed(gone))
