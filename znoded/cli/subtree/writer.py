"""Sends the writes of a plan, each exactly once. Every command that changes several znodes writes through here.

A version check detects neither a changed ACL nor a znode that was deleted and recreated. So the Stats that a plan
expects are also compared just before each batch, and again in the replies.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from itertools import chain, repeat, takewhile
from operator import itemgetter

import click
from kazoo import exceptions
from kazoo.exceptions import BadVersionError, NoNodeError, NotEmptyError

from znoded.cli.connection.bursts import Burst, Request
from znoded.cli.connection.kazoo_errors import CONNECTION_LOST, ERRORS, errors_for, failure
from znoded.cli.connection.repeats import BatchSize, wait_for_reconnect
from znoded.cli.output import printable, warn
from znoded.cli.progress import count_progress
from znoded.cli.retries import Retrier
from znoded.cli.subtree.acl_comparison import without_hashes
from znoded.cli.subtree.frame_limit import SMALL_BYTES, FrameLimit
from znoded.cli.subtree.logged_size import LoggedSize
from znoded.cli.subtree.paths import parent_path
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import LiveTree, Znode, missing_hint, wrong_version
from znoded.cli.subtree.write_requests import Encoder, combined, decode_results, size_in_multi
from znoded.cli.subtree.writes import CREATE, DELETE, SET_ACL, SET_VALUE, STEP, Action, Plan, Write
from znoded.jute.multi_header import MULTI_HEADER
from znoded.jute.stat import Stat
from znoded.tree.znode import created_count

#: The first batch of a guarded plan. Other plans begin with one write, which passes any tenant's rate limit.
FIRST_BATCH_WRITES = 32
BATCH_BYTES = 128_000
#: A setACL is a log entry of its own, so it costs the server as much as this many writes of a transaction.
ACL_WEIGHT = 2
#: The largest request body that servers accept by default.
MULTI_BYTES = 0xFFFFF - 8
#: How long an interrupted command waits for the answers to the writes in flight.
INTERRUPT_WAIT_S = 1.0

_CONFLICTS = {
    exceptions.NodeExistsError: "created",
    NoNodeError: "deleted, or its parent was,",
    BadVersionError: "changed",
    NotEmptyError: "given a child",
    exceptions.NoChildrenForEphemeralsError: "given an ephemeral parent",
}


class ConcurrentChange(click.ClickException):
    """Another client has changed a znode."""

    def __init__(self, path: str, how: str = "changed") -> None:
        super().__init__(printable(f"{path} was {how} by another client meanwhile"))


class Writer:
    """Sends one plan in transactions that fit the server's limits, and records what it has changed.

    If a transaction of an unguarded plan fails or is lost, its writes are sent one by one, so that each gets an answer.
    """

    def __init__(self, tree: LiveTree, plan: Plan) -> None:
        self.plan = plan
        self._tree = tree
        self._limit, self._logged = FrameLimit(tree), LoggedSize(tree.connection)
        self._empty_multi_bytes = MULTI_HEADER.size + self._logged.multi_bytes
        # In a multi, ZooKeeper 3.4 refuses create2, and later versions may answer it without the Stat.
        with_stats = set(map(_subject, plan.writes)) if plan.is_guarded and tree.connection.is_znoded else ()
        self._encoder = Encoder(tree.connection.chroot, with_stats)
        #: The paths whose ACL this writer has set, and which it may therefore be unable to read.
        self._own_acls: set[str] = set()
        #: The writes without an answer, whether they are one transaction, and the last zxid seen before sending them.
        self._in_flight: list[Write] = []
        self._is_transaction, self._sent_after = False, 0
        #: The expected Stats. Those of a guarded plan follow its own writes.
        self.stats = dict(plan.expected)
        #: The writes that the server has confirmed, and their paths.
        self.done: Counter[Action] = Counter()
        self.changed: set[str] = set()
        #: Path -> the error for which its writes were left out.
        self.skipped: dict[str, Exception] = {}

    @property
    def written(self) -> set[str]:
        """The paths that were written, or may have been."""
        return self.changed.union(each.znode.path for each in self._in_flight)

    @property
    def refusal(self) -> click.ClickException | None:
        """The failure of the first skipped write, not counting the creation of a znode that exists."""
        errors = self.skipped.items()
        return next(
            (failure(path, each) for path, each in errors if type(each) is not exceptions.NodeExistsError), None
        )

    @cached_property
    def _sized(self) -> list[tuple[Write, int]]:
        """Each planned write, with the bytes that it, or one of its steps, takes in a multi or in the server's log."""
        added_to = self._logged.added_to
        return [(write, size_in_multi(self._requests(write)) + added_to(write)) for write in self.plan.writes]

    def fits_one_multi(self) -> bool:
        """Return whether all writes but the setACLs fit into one request, and into one logged transaction."""
        sizes = (size * len(write.numbers) for write, size in self._sized if write.action is not SET_ACL)
        return (size_bytes := sum(sizes) + self._empty_multi_bytes) <= MULTI_BYTES and self._limit.accepts(size_bytes)

    def too_large(self) -> list[tuple[Write, int]]:
        """Return the writes that exceed the server's limit even without a multi, with their sizes, largest first."""
        alone = [(write, size - MULTI_HEADER.size) for write, size in self._sized if size > SMALL_BYTES]
        alone = [(write, size) for write, size in alone if size - self._logged.added_to(write) > SMALL_BYTES]
        alone.sort(key=itemgetter(1), reverse=True)
        return list(takewhile(lambda each: not self._limit.accepts(each[1]), alone))

    def require_sizes(self) -> None:
        """Raise Refusal if a write is `too_large`."""
        for write, size in self.too_large()[:1]:
            limit, advice = "the server's limits.frame_bytes or jute.maxbuffer", "choose paths without this znode"
            if self._logged.added_to(write):
                reason = f"{write.znode.path}: with the identities for `auth` in its ACL, it may be larger than {limit}"
                raise Refusal(reason, f"name them in the ACL, or {advice}")
            reason = f"{write.znode.path}: its request of {size} bytes is larger than {limit}"
            raise Refusal(reason, f"raise that limit, or {advice}")

    def run(self, label: str, *, in_one_multi: bool = False) -> None:
        """Send the plan, with the progress bar `label`. Raises ClickException at an error that is not skipped."""
        pace = BatchSize(FIRST_BATCH_WRITES if self.plan.is_guarded else 1, self._tree.connection.timeout_s)
        left = self.plan.writes_after_refusal
        with count_progress(label, len(self.plan)) as advance:
            for batch in self._batches(pace, in_one_multi):
                if left <= 0:
                    return
                left -= len(batch) if self.refusal else 0
                with errors_for(batch[0].znode.path):
                    self._write(batch)
                pace.adjust()
                advance(len(batch))

    def warn_of_skipped(self, *, missing_is_done: bool = False) -> int:
        """Name the skipped znodes, except parents that stay because of a skipped child. Return how many there are."""
        tree, parents = self._tree, set(map(parent_path, self.skipped))
        failed = {
            path: error for path, error in self.skipped.items() if not missing_is_done or type(error) is not NoNodeError
        }
        for path, error in failed.items():
            if not (isinstance(error, NotEmptyError) and path in parents):
                hint = missing_hint(tree, path) if isinstance(error, NoNodeError) and len(self.plan.writes) == 1 else ""
                warn(tree.explain_move(failure(path, error)).message + hint)
        return len(failed)

    def _batches(self, pace: BatchSize, in_one_multi: bool) -> Iterator[list[Write]]:
        """Split the writes into batches. SetACLs get separate batches, because a multi cannot contain them."""
        batch, batch_bytes, paths = list[Write](), self._empty_multi_bytes, set[str]()
        for write, size_bytes in self._each_step():
            is_acl = write.action is SET_ACL
            is_limited = is_acl or not in_one_multi
            if write.action is DELETE and write.znode.stat:  # the history copies its value
                size_bytes += write.znode.stat.data_length
            batch_bytes += size_bytes
            if batch and (
                is_acl != (batch[0].action is SET_ACL)
                or (is_acl and write.znode.path in paths)
                or (
                    is_limited
                    and (len(batch) * (ACL_WEIGHT if is_acl else 1) >= pace.size or batch_bytes > BATCH_BYTES)
                )
                or not (is_acl or in_one_multi or self._limit.allows_batch(batch_bytes))
            ):
                yield batch
                batch, batch_bytes, paths = [], self._empty_multi_bytes + size_bytes, set()
            batch.append(write)
            paths.add(write.znode.path)
        if batch:
            yield batch

    def _each_step(self) -> Iterator[tuple[Write, int]]:
        for sized in self._sized:
            if sized[0].action is STEP:
                yield from zip(sized[0].split(), repeat(sized[1]))
            else:
                yield sized

    def _write(self, batch: list[Write]) -> None:
        """Check and send one batch. After a lost connection, resend only the writes that were not applied."""
        connection, client = self._tree.connection, self._tree.client
        retrier, may_combine = Retrier(count=self.plan.repeats), batch[0].action is not SET_ACL
        left_count = len(batch)
        while batch:  # each turn makes or skips a write, stops combining them, or uses up a repeat
            try:
                if self.stats or self._in_flight:
                    connection.result(client.sync_async("/"))  # a follower may lag
                if self._in_flight:
                    batch = self._not_applied()
                if len(batch) < left_count:
                    left_count = len(batch)
                    retrier.reset()
                batch = self._checked(batch)
                self._in_flight, self._sent_after, self._is_transaction = list(batch), client.last_zxid, may_combine
                may_combine &= self.plan.is_guarded
                batch = self._send_all([batch] if batch and self._is_transaction else [[each] for each in batch])
            except CONNECTION_LOST:
                if not retrier.pause():
                    raise
                wait_for_reconnect(connection, client)
            except KeyboardInterrupt:
                if client.connected and not self.plan.is_guarded:
                    with suppress(click.ClickException, *ERRORS):
                        client.sync_async("/").get(timeout=INTERRUPT_WAIT_S)
                        self._in_flight = self._not_applied()  # to report the writes whose answers are on their way
                raise

    def _checked(self, batch: list[Write]) -> list[Write]:
        """Compare Stats with the expected ones, and return the writes that are not skipped. Raises ConcurrentChange."""
        if not (self.stats or self.skipped or self.plan.is_guarded):
            return batch
        subjects = {_subject(each): each for each in batch}
        paths = [path for path in subjects if path in self.stats]
        found = {znode.path: znode.stat for znode in self._tree.read(paths)}
        for path in paths:
            if path not in found and NoNodeError in subjects[path].skips:
                self.skipped[path] = NoNodeError()
            elif path not in found:
                raise ConcurrentChange(path, "deleted")
            elif BadVersionError in subjects[path].skips and found[path] != self.stats[path]:
                self.skipped[path] = BadVersionError()
            elif (stat := found[path]) is not None:
                _require_same(path, self.stats[path], stat)
            elif path not in self._own_acls:
                raise ConcurrentChange(path, "given another ACL")
        if self.plan.is_guarded and batch and batch[0].action is SET_ACL:  # a create's reply may lack the Stat
            created = [path for path in subjects if path not in self.stats]
            self.stats |= {each.path: each.stat._replace(aversion=0) for each in self._tree.read(created) if each.stat}
            for path in set(created) - self.stats.keys():
                raise ConcurrentChange(path)
        return [each for each in batch if not (each.skips and each.znode.path in self.skipped)]

    def _send_all(self, groups: list[list[Write]]) -> list[Write]:
        """Send one request for each group of writes. Return the writes of a failed transaction, to be sent again."""
        again, refusals = list[Write](), list[click.ClickException]()
        requests = [combined(list(chain.from_iterable(map(self._requests, group)))) for group in groups]
        replies = iter(Burst(self._tree.client, requests, self._tree.connection.timeout_s) if requests else ())
        for group, (op, _) in zip(groups, requests, strict=True):
            try:
                results = decode_results(op, *next(replies))
                if isinstance(results[-1], CONNECTION_LOST):
                    raise results[-1]
            except CONNECTION_LOST:
                if refusals:  # a repeat would forget them
                    break
                raise
            by_operation = [write for write in group for _ in ((0, 1) if write.action is STEP else (0,))]
            last, outcome = by_operation[len(results) - 1], results[-1]
            if not isinstance(outcome, Exception):
                pairs = zip(by_operation, results, strict=True) if self.plan.is_guarded else ()
                stats = {write.znode.path: stat for write, stat in pairs if isinstance(stat, Stat)}
                self._confirm([(write, stats.get(write.znode.path)) for write in group])
            elif group[1:] and not self.plan.is_guarded:
                again = group
            elif isinstance(outcome, last.skips):
                self.skipped[last.znode.path] = outcome
                again = [write for write in group if write is not last]
            elif isinstance(outcome, BadVersionError) and last.version != -1:
                field = "aversion" if last.action is SET_ACL else "version"
                refusals.append(wrong_version(self._tree, last.znode.path, last.version, field))
            else:
                how = _CONFLICTS.get(type(outcome)) if self.plan.is_guarded else None
                refusals.append(ConcurrentChange(last.znode.path, how) if how else failure(last.znode.path, outcome))
            del self._in_flight[: len(group)]
        if refusals:
            raise refusals[0]
        return again

    def _requests(self, write: Write) -> list[Request]:
        return self._encoder.requests(write, self.stats.get(write.znode.path))

    def _not_applied(self) -> list[Write]:
        """After a lost connection, re-read the znodes, confirm the writes that were applied, and return the rest."""
        batch, applied, left = self._in_flight, list[Write](), list[Write]()
        found = {znode.path: znode for znode in self._tree.read({each.znode.path: 0 for each in batch}, full=True)}
        for write in batch:
            (applied if self._is_applied(write, found.get(write.znode.path)) else left).append(write)
        self._in_flight = []
        atomic = [[each for each in part if each.action is not STEP] for part in (applied, left)]
        is_mixed = all(atomic) and self._is_transaction  # a transaction is atomic, so there is another writer
        if is_mixed and not self.plan.is_guarded:
            return batch
        if not is_mixed or len(atomic[0]) > len(atomic[1]):
            self._confirm([(each, found.get(each.znode.path, Znode("", None)).stat) for each in applied])
        if is_mixed:
            raise ConcurrentChange(min(atomic, key=len)[0].znode.path)
        return left

    def _is_applied(self, write: Write, found: Znode | None) -> bool:
        action, znode, read = write.action, write.znode, self.stats.get(write.znode.path)
        if found is None:
            return action is DELETE
        if found.stat is None:
            return action in (CREATE, SET_ACL)
        if action is DELETE:
            return not self.plan.is_guarded and found.stat.czxid > self._sent_after  # it was created again
        if action is STEP:
            return created_count(found.stat) >= write.numbers.stop
        has_value, has_acl = found.value == znode.value, without_hashes(found.acl) == without_hashes(znode.acl)
        if action is CREATE:
            return has_value and has_acl and not (found.stat.ephemeral_owner or found.stat.version)
        if action is SET_VALUE:
            return has_value and not (read and found.stat.version == read.version)
        return has_acl and not (read and found.stat.aversion == read.aversion)

    def _confirm(self, applied: Sequence[tuple[Write, Stat | None]]) -> None:
        """Record writes as done. Raise ConcurrentChange if a resulting Stat shows that another client interfered."""
        for write, _ in applied:
            self.done[write.action] += 1
            self.changed.add(write.znode.path)
        for write, stat in applied if self.plan.is_guarded else ():
            action, path, read = write.action, write.znode.path, self.stats.get(write.znode.path)
            if action in (CREATE, SET_ACL):
                self._own_acls.add(path)
            if read and action is SET_ACL:  # the Stat is None if the new ACL hides it after a lost connection
                stat = stat or read._replace(aversion=read.aversion + 1)
                _require_same(path, read, stat._replace(aversion=read.aversion))
            elif read and stat and action is SET_VALUE:
                _require_same(path, read, stat._replace(mzxid=read.mzxid))
            if stat and action is not STEP:
                self.stats[path] = stat


def _subject(write: Write) -> str:
    """Return the path whose Stat is checked before a write."""
    return parent_path(write.znode.path) if write.action is CREATE else write.znode.path


def _require_same(path: str, read: Stat, stat: Stat) -> None:
    if stat.czxid != read.czxid:
        raise ConcurrentChange(path, "deleted and created again")
    if stat.mzxid != read.mzxid:
        raise ConcurrentChange(path, "given another value")
    if stat.aversion != read.aversion:
        raise ConcurrentChange(path, "given another ACL")
