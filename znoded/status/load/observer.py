"""Records the sampled requests and watch events of one process, for the metrics and for `znoded top`.

Reads are observed when they are answered, and writes when they are applied. As in ZooKeeper, every process that applies
a write counts it in its metrics. For `znoded top`, only the process that the client is connected to does.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random
from typing import Any

from znoded.jute.op_traits import Trait, ops_with
from znoded.jute.ops import CreateFlags, EventType, Op
from znoded.jute.primitives import INT, JuteError
from znoded.status.load.namespaces import Namespaces
from znoded.status.load.recording import Client, Recording
from znoded.status.load.sampler import PERIOD_S, Sampler
from znoded.tree.commands import HEAD
from znoded.tree.reads import EXISTS, GET_DATA, reads_in
from znoded.tree.request_fields import CHECK, SET_DATA, create_fields, multi_ops, path_and_version
from znoded.tree.tree import Event, Tree
from znoded.tree.znode import EMPTY_NODE_BYTES, STAT_BYTES

_WRITES = ops_with(Trait.WRITE)
_CREATES = ops_with(Trait.CREATE)
#: The reads that ZooKeeper's metric counts.
_PATH_READS = ops_with(Trait.PATH_READ)
_CHILD_READS = _PATH_READS - {EXISTS, GET_DATA}
#: The ops whose request record begins with a path.
_WITH_PATH = ops_with(Trait.TENANT_PATH) | {Op.SYNC, Op.CHECK_WATCHES, Op.REMOVE_WATCHES}
_CHILDREN_CHANGED, _DELETED = int(EventType.NODE_CHILDREN_CHANGED), int(EventType.NODE_DELETED)
#: A placeholder for the suffix that a sequential create appends to its path.
SEQUENCE = b"0" * 10
_SEQUENTIAL_FLAGS = frozenset(int(flags) for name, flags in CreateFlags.__members__.items() if "SEQUENTIAL" in name)

#: One operation of a write: (is only a check, path, length of the value).
Operation = tuple[bool, bytes, int]


class Load:
    """Samples a process's reads, writes and watch events. Each has its own rate, so rare writes are still seen."""

    def __init__(self, tree: Tree, clock: Callable[[], float], random: Random) -> None:
        self._tree = tree
        self._clock = clock
        #: Samplers for: reads on the pipeline's fast path; other requests and API calls; commands; watch events.
        self._samplers = [Sampler(random) for _ in range(4)]
        self.plain_reads, self.requests, self.commands, self._events = self._samplers
        self.namespaces = Namespaces(lambda: tree.nodes)
        self.recording = Recording(clock, random)
        #: The end of the sampling period. After this time, call `end_period` before counting down a sampler.
        self.period_ends_s = clock() + PERIOD_S

    def end_period(self, now_s: float) -> None:
        """End the sampling period and start the next. Requests trigger this, so an idle process needs no timer."""
        elapsed_s = now_s - self.period_ends_s + PERIOD_S
        self.period_ends_s = now_s + PERIOD_S
        self.namespaces.end_period(elapsed_s)
        self.recording.end_period(now_s)
        for sampler in self._samplers:
            sampler.end_period(elapsed_s, bool(self.recording.slices))

    def answer(self, query: Any) -> Any:
        """Handle a query from `znoded top` that starts or ends a load measurement, and return the answer.

        While any measurement runs, more requests are sampled: a short interval needs more samples than the metrics do.
        """
        was_recording = bool(self.recording.slices)
        answer = self.recording.answer(query)
        if self.recording.slices and not was_recording:
            for sampler in self._samplers:
                sampler.raise_rate()
        return answer

    def api_weight(self) -> int:
        """Count one HTTP API call. If it is sampled, return how many calls the sample stands for; otherwise 0."""
        if (now_s := self._clock()) >= self.period_ends_s:
            self.end_period(now_s)
        return self.requests.take() if self.requests.is_due() else 0

    # ---- reads

    def plain_read(self, client: Client, op: int, path: bytes) -> int:
        """Record a sampled read from the server's fast path. Return the number of reads until the next sample."""
        self.read(client, op, path, self.plain_reads.take())
        return self.plain_reads.gap

    def request(self, client: Client, op: int, record: bytes) -> None:
        """Count a sampled request in the load statistics. Most writes are counted when applied, not here."""
        if op in _WRITES or op == Op.RECONFIG:
            self.writes(client, _operations(op, record), self.requests.take())
            return
        reads, weight = self.requests.parts_of(_reads(op, record), self.requests.take())
        for each, path in reads:
            self.read(client, each, path or b"", weight)

    def read(self, client: Client, op: int, path: bytes, weight: int) -> None:
        """Count a sample that stands for `weight` reads. Its size is that of the path, Stat, and data or children."""
        tree, size_bytes = self._tree, len(path)
        node = tree.nodes.get(path) if op in _PATH_READS else None
        is_open = tree.tenants is None and path not in tree.acls
        if node is not None and (is_open or tree.may_read(path, tree.acls.get(path), client.identities)):
            size_bytes += STAT_BYTES
            if op == GET_DATA:
                size_bytes += len(node) - EMPTY_NODE_BYTES
            elif op in _CHILD_READS:
                size_bytes += tree.children_bytes.get(path, 0)
            if usage := self.namespaces.of(path):
                usage.reads.observe(size_bytes, weight)
        if self.recording.slices:
            self.recording.add(client, path, (weight, 0, size_bytes * weight, 0))

    # ---- writes

    def command(self, command: bytes, client: Client | None) -> None:
        """Count a sampled, just applied command in the write metrics. `tree.events` must still hold its events.

        With `client`, its sender at this process, the write also counts for a running `znoded top` measurement.
        """
        nodes, commands = self._tree.nodes, self.commands
        weight = commands.take()
        if client is not None:
            *_, op, identities_bytes = HEAD.unpack_from(command)
            if op in _WRITES:
                self.writes(client, _operations(op, command[HEAD.size + identities_bytes :]), weight)
        events: Sequence[Event] = self._tree.events
        if len(events) > 1:
            events, weight = commands.parts_of([each for each in events if each[0] != _CHILDREN_CHANGED], weight)
        for event_type, path, _ in events:
            if event_type != _CHILDREN_CHANGED and (usage := self.namespaces.of(path)):
                node = None if event_type == _DELETED else nodes.get(path)
                usage.writes.observe(len(path) + (len(node) - EMPTY_NODE_BYTES if node else 0), weight)

    def writes(self, client: Client, operations: Sequence[Operation], weight: int) -> None:
        """If `znoded top` is measuring, count the operations of a sample that stands for `weight` write requests."""
        if self.recording.slices:
            operations, weight = self.commands.parts_of(operations, weight)
            for is_check, path, value_bytes in operations:
                reads, writes = (weight, 0) if is_check else (0, weight)
                self.recording.add(client, path, (reads, writes, (len(path) + value_bytes) * weight, 0))

    # ---- watch events

    def events(self, paths: Sequence[bytes], watchers: Sequence[Client], header_bytes: int = 0) -> None:
        """Sample the watch events sent to each of `watchers` for each of `paths`. Call only while `znoded top` runs.

        `paths` may be whole notification frames, in which the path follows `header_bytes` of header.
        """
        for index, weight in self._events.sample_batch(len(paths) * len(watchers)):
            path = paths[index % len(paths)][header_bytes:]
            self.recording.add(watchers[index // len(paths)], path, (0, 0, len(path) * weight, weight))


def _reads(op: int, record: bytes) -> Sequence[tuple[int, bytes | None]]:
    """Return (op, path) for each read in a request. A malformed request counts as one read without a path."""
    if op == Op.MULTI_READ:
        try:
            return reads_in(record) or [(op, None)]
        except JuteError:
            return [(op, None)]
    return [(op, record[INT.size : INT.size + int.from_bytes(record[: INT.size])] if op in _WITH_PATH else None)]


def _operations(op: int, record: bytes) -> list[Operation]:
    """Parse a write request into its operations. A malformed request counts as one write without a path."""
    try:
        if op == Op.MULTI:
            return [_operation(each, fields, record) for each, fields in multi_ops(record, 0)] or [(False, b"", 0)]
        if op in _CREATES:
            return [_operation(op, create_fields(record, 0), record)]
        if op in _WITH_PATH:
            return [_operation(op, (path_and_version(record, 0)[0], 0), record)]
    except JuteError:
        pass
    return [(False, b"", len(record))]


def _operation(op: int, fields: Sequence[Any], record: bytes) -> Operation:
    """Return (is only a check, path, value length) for one op, from its `fields` parsed out of `record`."""
    path = fields[0] or b""
    if op in _CREATES:
        return False, path + SEQUENCE if fields[3] in _SEQUENTIAL_FLAGS else path, len(fields[1]) - INT.size
    value_bytes = path_and_version(record, fields[1])[1] if op == SET_DATA else 0
    return op == CHECK, path, min(max(0, value_bytes), len(record))
