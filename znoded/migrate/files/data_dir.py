"""Reads a ZooKeeper data directory, without changing it: loads the newest valid snapshot and replays the later logs."""

from __future__ import annotations

import gzip
import io
import re
import zlib
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, BinaryIO, NamedTuple

import cramjam

from znoded.config.zookeeper_data import why_fenced
from znoded.jute.primitives import INT, JuteError
from znoded.jute.txns import decode_txn
from znoded.migrate.errors import Corrupt, MigrationError, quote_path
from znoded.migrate.files.partial import highest_zxid, make_consistent
from znoded.migrate.files.snapshot import Trailer, read_snapshot
from znoded.migrate.files.state import STAT_AT, STORED_STAT, ZooKeeperState
from znoded.migrate.files.txn_log import TxnLog, zxid_of
from znoded.tree.jumps import EPOCH_SHIFT
from znoded.tree.migration.apply import follows

FOLDER = "version-2"
_COUNTER_MASK = (1 << EPOCH_SHIFT) - 1
#: The zxid of the very first write, on a standalone server and in an ensemble.
_FIRST_ZXIDS = (1, 1 << EPOCH_SHIFT | 1)
_RESERVED = frozenset((b"/", b"/zookeeper", b"/zookeeper/config", b"/zookeeper/quota"))
_SNAPSHOT_NAME = re.compile(r"snapshot\.([0-9a-f]{1,15}|[0-7][0-9a-f]{15})(?:\.gz|\.snappy)?")
_LOG_NAME = re.compile(r"log\.([0-9a-f]{1,15}|[0-7][0-9a-f]{15})")
_EPOCH = re.compile(rb"\s*([0-9]{1,9})\s*")
_OTHER_SERVER = "use the directory of another server of the ensemble, or a backup"
_TAKE_PARTIAL = "if the logs are lost, import with --accept-partial, and the last writes may be partial"

#: Shows the progress of reading a file, given its name and size. The block gets a callback for each count of bytes.
Progress = Callable[[str, int], AbstractContextManager[Callable[[int], None]]]


class _LogsMissing(MigrationError):
    """The logs end before ZooKeeper's last write. ZooKeeper itself would start from such files."""


class File(NamedTuple):
    """A snapshot or transaction log file, with the zxid from its name."""

    zxid: int
    path: Path


@dataclass
class Loaded:
    """The state loaded from a ZooKeeper directory, with details of how it was loaded.

    `rank` is the last zxid, or the start of the current epoch if that is higher. In an ensemble, the server with the
    highest `rank` has all committed writes. No write is missing up to `complete_zxid`. If `is_partial`, later
    writes are lost, and the state may have some of them.
    """

    state: ZooKeeperState
    snapshot: Path | None
    transactions: int = 0
    is_digest_verified: bool = False
    rank: int = 0
    complete_zxid: int = 0
    is_partial: bool = False
    notes: list[str] = field(default_factory=list)


class ZooKeeperDirectory:
    """Reads a dataDir and dataLogDir, or their `version-2` folders. Methods may raise MigrationError or OSError."""

    def __init__(self, data_dir: str, log_dir: str | None = None, progress: Progress | None = None) -> None:
        self._data = _folder(data_dir)
        self._log = _folder(log_dir) if log_dir else self._data
        # ZooKeeper creates `version-2` at startup, so a log directory without it may be an unmounted disk.
        self._is_log_dir_known = log_dir is not None and self._log.absolute().name == FOLDER
        self._progress: Progress = progress or (lambda _name, _size_bytes: nullcontext(lambda _count: None))
        self._snapshots = _files(self._data, _SNAPSHOT_NAME)
        self._logs = _files(self._log, _LOG_NAME)
        #: The zxid of the last write in a snapshot's name, ignoring elections.
        self.snapshot_zxid = max((each.zxid for each in self._snapshots if each.zxid & _COUNTER_MASK), default=0)

    def load(
        self,
        snapshot_only: bool = False,
        check_digest: bool = True,
        accept_partial: bool = False,
        is_in_place: bool = False,
    ) -> Loaded:
        """Load and validate ZooKeeper's last state.

        `snapshot_only` accepts a snapshot that no log follows. `accept_partial` also accepts one that needs those logs.
        `is_in_place`: the directories are those of the server's own configuration, so no log directory was overlooked.
        """
        if why := why_fenced(*(str(each.parent) for each in (self._data, self._log) if each.name == FOLDER)):
            raise MigrationError(why)
        if not self._snapshots and not self._logs:
            raise MigrationError(
                f"there is no snapshot and no transaction log in {self._data}: name the dataDir of ZooKeeper's zoo.cfg"
            )
        if self._log != self._data and (stray := _files(self._data, _LOG_NAME)) and not self._log.samefile(self._data):
            raise MigrationError(
                f"there are logs in both {stray[0].path.parent} and {self._log}: put them in one place"
            )
        loaded, trailer = self._newest_valid_snapshot()
        state, start_zxid = loaded.state, loaded.state.zxid
        is_joined = self._log != self._data and self._logs and start_zxid
        is_in_doubt = check_digest and is_joined and not self._shares_a_write(loaded)
        start_digest = trailer.digest if trailer.end_zxid == start_zxid else None
        digest, logged_zxid = self._replay(loaded, start_digest, check_digest)
        loaded.complete_zxid = state.zxid
        snapshot_only |= is_in_place and self._is_written_by_a_tool(trailer)
        try:
            self._check_complete(loaded, trailer, start_zxid, logged_zxid, snapshot_only and not accept_partial)
        except _LogsMissing:
            if not accept_partial:
                raise
            loaded.is_partial = True
        is_ahead_of_digest = loaded.is_partial and trailer.end_zxid > state.zxid
        if check_digest and digest is not None and not is_ahead_of_digest:
            if state.digest() != digest:
                raise MigrationError(
                    f"the tree in {self._data} does not have the digest that ZooKeeper logged at zxid {state.zxid:#x}: "
                    "this server had diverged, or files are missing or of different clusters; "
                    f"{_OTHER_SERVER}, or import with --ignore-digest"
                )
            loaded.is_digest_verified = True
        if is_in_doubt and not (loaded.transactions and loaded.is_digest_verified):
            loaded.notes.append(f"nothing shows that {self._log} is of the snapshot's cluster; check that it is")
        self._repair_if_partial(loaded, trailer, accept_partial)
        if orphans := state.remove_orphans():
            loaded.notes.append(f"{orphans} ephemeral znodes of ended sessions were dropped, as ZooKeeper would")
        loaded.rank = max(state.zxid, self._current_epoch() << EPOCH_SHIFT)
        return loaded

    def _check_complete(
        self, loaded: Loaded, trailer: Trailer, start_zxid: int, logged_zxid: int, snapshot_only: bool
    ) -> None:
        """Raise _LogsMissing unless the files hold every write up to ZooKeeper's last, as far as they can show it."""
        if not snapshot_only and not trailer.is_export:
            self._check_logs_exist(loaded.state, start_zxid, logged_zxid)
            if not self._logs:
                loaded.notes.append(
                    f"{self._log} has no transaction log, so the tree is empty; if ZooKeeper took writes, its "
                    "dataLogDir is elsewhere"
                )
        self._check_end(loaded, trailer)

    def _repair_if_partial(self, loaded: Loaded, trailer: Trailer, accept_partial: bool) -> None:
        """Make a partial state consistent if `accept_partial`, and otherwise raise MigrationError.

        Without a digest, only znodes that are ahead of the logs may reveal such a state.
        """
        if loaded.is_digest_verified and not loaded.is_partial:
            return
        state, end_zxid = loaded.state, highest_zxid(loaded.state)
        if accept_partial and (loaded.is_partial or end_zxid > state.zxid):
            loaded.is_partial = True
            loaded.notes += make_consistent(state, max(end_zxid, state.zxid, trailer.end_zxid, self.snapshot_zxid))
        elif end_zxid > state.zxid:
            raise MigrationError(
                f"some znodes were written at zxids up to {end_zxid:#x}, but the files are complete only up to "
                f"{state.zxid:#x}: a log is missing; {_OTHER_SERVER}; {_TAKE_PARTIAL}"
            )

    def last_zxid(self) -> int:
        """Return the zxid of the last write in the files, ignoring elections. Reads only the newest non-empty log."""
        for log in reversed(self._logs):
            if logged := max((zxid_of(payload) for _, payload in self._records(log.path, [])), default=0):
                return max(logged, self.snapshot_zxid)
        return self.snapshot_zxid

    def _newest_valid_snapshot(self) -> tuple[Loaded, Trailer]:
        notes = []
        for zxid, path in reversed(self._snapshots):
            try:
                with self._open(path) as file:
                    state, trailer = read_snapshot(chunks_of(path.name, file))
            except Corrupt as error:
                notes.append(f"{path} is corrupt {error}")
                continue
            except MemoryError as error:
                error.__traceback__ = None  # the traceback keeps the partly read state alive
                raise MigrationError(f"{path} is too large for the memory of this process, or corrupt") from None
            state.zxid = zxid
            return Loaded(state, path, notes=[f"{note}; an older snapshot was used" for note in notes]), trailer
        if not self._logs or self._logs[0].zxid not in _FIRST_ZXIDS:
            problem = notes[0] if notes else f"there is no snapshot in {self._data}"
            raise MigrationError(f"{problem}, and the logs do not reach back to the first write; {_OTHER_SERVER}")
        return Loaded(ZooKeeperState.new(), None, notes=notes), Trailer(False, True, 0, None)

    def _shares_a_write(self, loaded: Loaded) -> bool:
        """Return whether a write in the `loaded` snapshot is also in the log before it, so both are from one cluster.

        Raises MigrationError if they record different times for that write.
        """
        logs = [log for log in self._logs if log.zxid <= loaded.state.zxid]
        if not logs:
            return False
        nodes = (node for path, node in loaded.state.nodes.items() if not path.startswith(b"/zookeeper/"))
        stats = (STORED_STAT.unpack(node[STAT_AT:]) for node in nodes)
        times_ms = {mzxid: mtime for _, mzxid, _, mtime, *_ in stats if mzxid >= logs[-1].zxid}
        # the replay may not need this log
        with suppress(Corrupt, JuteError, OSError), logs[-1].path.open("rb") as file:
            for _, payload in TxnLog(file):
                if (zxid := zxid_of(payload)) in times_ms:
                    if decode_txn(payload).time_ms == times_ms[zxid]:
                        return True
                    raise MigrationError(
                        f"{loaded.snapshot} and {file.name} are of different clusters: they disagree about zxid "
                        f"{zxid:#x}; name this server's dataLogDir with --log-dir, or import with --ignore-digest"
                    )
        return False

    def _replay(self, loaded: Loaded, digest: int | None, check_versions: bool) -> tuple[int | None, int]:
        """Replay the logs onto `loaded.state`. Return the expected digest (None if unknown) and the last logged zxid.

        If the last txns of an epoch are missing, the zxids show no gap, because the next epoch restarts the counter.
        For logs without digests, `check_versions` detects such a loss by znode versions that skip a number.
        """
        state, logged_zxid, start_epoch = loaded.state, 0, loaded.state.zxid >> EPOCH_SHIFT
        first = max((index for index, log in enumerate(self._logs) if log.zxid <= state.zxid + 1), default=0)
        for log in self._logs[first:]:
            for offset, payload in self._records(log.path, loaded.notes):
                logged_zxid = zxid_of(payload)
                if logged_zxid <= state.zxid:
                    continue
                if not follows(logged_zxid, state.zxid):  # failed writes take a zxid too
                    raise MigrationError(
                        f"{log.path} has zxid {logged_zxid:#x} at offset {offset}, but the last one before it is "
                        f"{state.zxid:#x}: a log is missing or cut short; {_OTHER_SERVER}"
                    )
                try:
                    txn = decode_txn(payload)
                    may_hide_hole = check_versions and txn.digest is None and logged_zxid >> EPOCH_SHIFT > start_epoch
                    skipping = state.find_version_gap(txn) if may_hide_hole else None
                    state.replay(txn)
                except (JuteError, MigrationError) as error:
                    raise MigrationError(
                        f"{log.path} is corrupt at offset {offset}: {error}; {_OTHER_SERVER}"
                    ) from None
                if skipping:
                    raise MigrationError(
                        f"{log.path} has zxid {logged_zxid:#x} at offset {offset}, which follows changes of "
                        f"{quote_path(skipping)} that are in no file: a log is missing or cut short; {_OTHER_SERVER}, "
                        "or import with --ignore-digest"
                    )
                loaded.transactions += 1
                if not txn.has_failed:
                    digest = txn.digest
        return digest, logged_zxid

    def _records(self, path: Path, notes: list[str]) -> Iterator[tuple[int, bytes]]:
        with self._open(path) as file:
            log = TxnLog(file)
            try:
                yield from log
            except Corrupt as error:
                raise MigrationError(f"{path} is corrupt {error}; {_OTHER_SERVER}") from None
        if log.torn_offset is not None:
            notes.append(f"{path} ends in a torn record at offset {log.torn_offset}, as after a crash; it was dropped")

    def _is_written_by_a_tool(self, trailer: Trailer) -> bool:
        """Return whether the directory holds just one snapshot, as tools write it for ZooKeeper to start from.

        A running server leaves more: logs, older snapshots, epoch files or a digest.
        """
        is_alone = len(self._snapshots) == 1 and not self._logs and not self._current_epoch()
        return is_alone and trailer.is_bare and self._snapshots[0].zxid > 0

    def _check_logs_exist(self, state: ZooKeeperState, snapshot_zxid: int, logged_zxid: int) -> None:
        """Raise _LogsMissing if the transaction logs that follow the snapshot are missing.

        ZooKeeper itself would start anyway, and serve the stale snapshot. Only in an ensemble can a snapshot validly be
        ahead of the logs, because the leader may have sent it.
        """
        if not self._logs:
            # An election writes a snapshot at the epoch's first zxid, even if no client ever wrote.
            is_unused = not snapshot_zxid & _COUNTER_MASK and not state.sessions and state.nodes.keys() <= _RESERVED
            is_missing = not (is_unused and self._is_log_dir_known)
        else:
            is_missing = 0 < logged_zxid < snapshot_zxid and not self._current_epoch()
        if is_missing:
            raise _LogsMissing(
                f"{self._log} has no transaction log for the writes after {self._snapshots[-1].path.name}: name "
                "ZooKeeper's dataLogDir with --log-dir, or import with --snapshot-only if there were no such writes; "
                f"{_TAKE_PARTIAL}"
            )

    def _check_end(self, loaded: Loaded, trailer: Trailer) -> None:
        """Raise _LogsMissing if some snapshot is newer than the end of the replayed logs, or an ACL is missing."""
        state = loaded.state
        for zxid, path in (*self._snapshots, (trailer.end_zxid, loaded.snapshot)):
            if zxid > state.zxid and zxid & _COUNTER_MASK:
                causes = "".join(f"; {note}" for note in loaded.notes)
                raise _LogsMissing(
                    f"{path} was written at zxid {zxid:#x}, but the logs in {self._log} end at {state.zxid:#x}: "
                    f"a log is missing{causes}; {_OTHER_SERVER}; {_TAKE_PARTIAL}"
                )
        if state.unknown_acls:
            raise _LogsMissing(
                f"{loaded.snapshot} lacks the ACL of {quote_path(min(state.unknown_acls))}, as do the logs; "
                f"{_OTHER_SERVER}; {_TAKE_PARTIAL}"
            )

    def _current_epoch(self) -> int:
        """Return the number in the `currentEpoch` file, or 0 if there is no such file, as on a standalone server."""
        path = self._data / "currentEpoch"
        if not path.exists():
            return 0
        with path.open("rb") as file:
            number = _EPOCH.fullmatch(file.read(64))
        if number is None:
            raise MigrationError(f"{path} does not hold a number; {_OTHER_SERVER}")
        return int(number[1])

    @contextmanager
    def _open(self, path: Path) -> Iterator[BinaryIO]:
        with self._progress(path.name, path.stat().st_size) as advance, _ReportingFile(path, advance) as file:
            yield io.BufferedReader(file, CHUNK_BYTES)


class _ReportingFile(io.FileIO):
    def __init__(self, path: Path, advance: Callable[[int], None]) -> None:
        super().__init__(path)
        self._advance, self._shown_bytes = advance, 0

    def readinto(self, buffer: Any) -> int:
        count = super().readinto(buffer) or 0
        self._advance(self.tell() - self._shown_bytes)  # not `count`: the reader of a torn log seeks back
        self._shown_bytes = self.tell()
        return count


def _folder(directory: str) -> Path:
    path = Path(directory)
    if not path.is_dir():
        raise MigrationError(f"{directory} is not a directory")
    return path / FOLDER if (path / FOLDER).is_dir() else path


def _files(folder: Path, pattern: re.Pattern[str]) -> list[File]:
    names = ((pattern.fullmatch(path.name), path) for path in folder.iterdir())
    return sorted(File(int(name[1], 16), path) for name, path in names if name and path.is_file())


# ---- compressed snapshots

CHUNK_BYTES = 1 << 20
#: snappy-java's framing: this magic, a version, the oldest compatible version, then length-prefixed blocks.
_SNAPPY_MAGIC = b"\x82SNAPPY\x00"
_SNAPPY_HEADER_BYTES = 16
#: A sanity limit: snappy-java writes blocks of 32 KiB.
_MAX_SNAPPY_BLOCK_BYTES = 16 << 20


def chunks_of(name: str, file: BinaryIO) -> Iterator[bytes]:
    """Yield a file's bytes, decompressed according to the suffix of `name`. Raises Corrupt with the file offset."""
    if name.endswith(".gz"):
        return _gzip_chunks(file)
    if name.endswith(".snappy"):
        return _snappy_chunks(file)
    return iter(lambda: file.read(CHUNK_BYTES), b"")


def _gzip_chunks(file: BinaryIO) -> Iterator[bytes]:
    """Decompress a gzip file in chunks. Truncation is no error here: the snapshot's own checksum detects it."""
    with gzip.GzipFile(fileobj=file) as unpacked:
        try:
            yield from iter(lambda: unpacked.read1(CHUNK_BYTES), b"")
        except EOFError:
            return
        except (gzip.BadGzipFile, zlib.error) as error:
            raise Corrupt(file.tell(), f"invalid gzip data ({error})") from None


def _snappy_chunks(file: BinaryIO) -> Iterator[bytes]:
    if not file.read(_SNAPPY_HEADER_BYTES).startswith(_SNAPPY_MAGIC):
        raise Corrupt(0, "this is not a snappy stream")
    while len(prefix := file.read(INT.size)) == INT.size:
        offset = file.tell() - INT.size
        (size_bytes,) = INT.unpack(prefix)
        if not 0 < size_bytes <= _MAX_SNAPPY_BLOCK_BYTES:
            raise Corrupt(offset, f"{size_bytes} is not a valid length of a snappy block")
        block = file.read(size_bytes)
        if len(block) < size_bytes:
            return
        try:
            if cramjam.snappy.decompress_raw_len(block) > _MAX_SNAPPY_BLOCK_BYTES:
                raise Corrupt(offset, "a snappy block claims an impossible size")
            yield bytes(cramjam.snappy.decompress_raw(block))
        except cramjam.DecompressionError as error:
            raise Corrupt(offset, f"invalid snappy data ({error})") from None
