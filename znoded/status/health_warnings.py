"""Derives the warnings of `znoded status` and the web page from each server's `mntr` values. No I/O, no clock."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from operator import methodcaller
from typing import NamedTuple
from urllib.parse import unquote

from rich.filesize import decimal

from znoded.common.units import counted, rough_duration
from znoded.status.rows import ServerRow

DAY_S = 86_400
#: Warn when the tree uses this fraction of its memory capacity or of its keyspace limit.
NEARLY_FULL = 0.8
#: A disk is nearly full with less free space than both of these.
DISK_FREE_SHARE, DISK_FREE_BYTES = 0.1, 10 * 10**9
#: Warn when a certificate expires within this time, as the Prometheus alert does.
CERTIFICATE_LEFT_S = 14 * DAY_S
#: A scheduled backup is overdue when it is late by its interval, clamped to these bounds.
BACKUP_MIN_S, BACKUP_MAX_S = 10, 3_600
_EXPIRY = "_certificate_expiry_timestamp_seconds"
_REVOKED = "_certificate_revocations"
_NO_LIST = "_certificate_list_missing"


class HealthWarning(NamedTuple):
    """A warning for operators. `kind` is its category, such as `disk`, `certificate` or `addresses`."""

    kind: str
    message: str


class ServerMetrics(NamedTuple):
    """The `mntr` values of one member or proxy. If the server is up but gave no values, `error` says why."""

    name: str
    values: Mapping[str, object]
    error: str = ""
    expiring: Mapping[str, float] = {}

    @classmethod
    def from_report(cls, server: ServerRow) -> ServerMetrics:
        """Build an instance from one entry of `servers` in the response of `GET /cluster`."""
        error = (server["error"] or "") if server["state"] == "failed" else ""
        return cls(server["name"], server.get("metrics", {}), error, server.get("expiring", {}))

    @property
    def leads(self) -> bool:
        return self.values.get("server_state") in ("leader", "standalone")

    def number(self, key: str) -> int:
        """Return a metric as an integer, or 0 if it is invalid or the server does not report it."""
        with suppress(KeyError, ValueError, OverflowError):
            return int(float(str(self.values[key])))
        return 0

    def share(self, key: str, limit_key: str) -> float:
        """Return the metric `key` as a fraction of the metric `limit_key`, or 0 if there is no limit."""
        return self.number(key) / limit if (limit := self.number(limit_key)) > 0 else 0

    def smallest_voter(self) -> str:
        """Return the voter with the least memory, which caps the tree's size; "" if unknown or standalone."""
        number = self.values.get("tree_memory_limit_member")
        return "" if number is None or self.values.get("server_state") == "standalone" else f"member {number}"


def health_warnings(servers: Sequence[ServerMetrics], now_s: float) -> list[HealthWarning]:
    """Return warnings of problems that an operator should fix before an outage. `servers` must not be empty."""
    newest = max(servers, key=lambda each: (each.leads, each.number("tree_memory_bytes")))
    messages = {
        "files": _lost_files(servers),
        "backup": [*_scheduled_backups(servers), *_requested_backups(servers, now_s)],
        "certificate": [message for each in servers for message in _certificates(each, now_s)],
        "revocation": [*_revocations(servers), *_missing_lists(servers)],
        "disk": [message for each in servers for message in _disk(each)],
        "memory": _memory(newest, servers),
        "keyspace": _keyspace(newest),
        "backpressure": _backpressure(servers),
        "import": _unimported(servers),
        "unchecked": [f"{each.name} {each.error}" for each in servers if each.error],
    }
    return [HealthWarning(kind, message) for kind, found in messages.items() for message in found]


def way_out_of_lost_files(is_alone: bool) -> str:
    """Return the advice for a server whose data files are gone. `is_alone`: it is a standalone server."""
    backup = (
        "If the files were only moved or unmounted, put them back; a copy will not do. Otherwise, before any restart, "
        f"run `znoded backup FILE --data-dir DIRECTORY{'' if is_alone else ' --allow-stale'}` on its machine "
        "(if another server's files are there, copy their `operator-token` to an empty directory, and name that)"
    )
    if is_alone:
        restore = "`znoded restore FILE --data-dir DIRECTORY --replace`"
        return f"{backup}; then stop the server, and run {restore}"
    return (
        f"Unless the member recovers by itself within seconds, its memory may be the last copy. {backup}; "
        "then restart one such member at a time, and only while all other voters are ready. With fewer than three "
        "voters, restore the backup"
    )


def _lost_files(servers: Sequence[ServerMetrics]) -> Iterator[str]:
    if lost := [each for each in servers if each.number("files_lost")]:
        way_out = way_out_of_lost_files(lost[0].values.get("server_state") == "standalone")
        yield (
            f"the data directory, or a file in it, was removed, replaced, truncated or unmounted at "
            f"{', '.join(each.name for each in lost)}; a restart would not find the data. "
            f"Writes are refused unless a quorum has its files. {way_out}"
        )


def _scheduled_backups(servers: Sequence[ServerMetrics]) -> Iterator[str]:
    """Yield warnings of failed, overdue or missing scheduled backups, as reported by the leader, which takes them."""
    scheduled = [each.name for each in servers if each.number("backup_interval_seconds")]
    for leader in (each for each in servers if each.leads and "backup_interval_seconds" in each.values):
        interval_s, due_s = leader.number("backup_interval_seconds"), leader.number("scheduled_backup_due_seconds")
        last_s = leader.number("last_backup_timestamp_seconds")
        last = f"the last backup is of {_time(last_s)}" if last_s else "it knows of no backup"
        if failures := leader.number("scheduled_backup_failures"):
            failed = f"failed {counted(failures, 'time')} at {leader.name}"
            yield f"the scheduled backup has {failed}, whose log has the cause; {last}"
        elif due_s > min(max(interval_s, BACKUP_MIN_S), BACKUP_MAX_S):
            overdue = f"{rough_duration(due_s)} overdue at {leader.name}"
            yield f"the scheduled backup is {overdue}, so check backup.destination; {last}"
        elif scheduled and not interval_s:
            yield f"none is taken while {leader.name} leads; give it the [backup] table that {scheduled[0]} has"


def _requested_backups(servers: Sequence[ServerMetrics], now_s: float) -> Iterator[str]:
    """Yield a warning for each on-demand backup that failed in the last day, unless any backup has succeeded since."""
    since_s = max(now_s - DAY_S, *(each.number("last_backup_timestamp_seconds") for each in servers))
    for each in servers:
        if (failed_s := each.number("failed_backup_timestamp_seconds")) > since_s:
            yield f"the backup requested of {each.name} failed at {_time(failed_s)}; its log has the cause"


def _certificates(server: ServerMetrics, now_s: float) -> Iterator[str]:
    """Yield warnings of a server's expiring certificates and CRLs. A certificate shared by listeners gets only one."""
    uses: dict[int, list[str]] = {}
    for use in (key.removesuffix(_EXPIRY) for key in server.values if key.endswith(_EXPIRY)):
        if (end_s := server.number(use + _EXPIRY)) - now_s < CERTIFICATE_LEFT_S:
            uses.setdefault(end_s, []).append(use.replace("_ca", " CA"))
    own = {f"a certificate of {server.name} ({', '.join(dict.fromkeys(uses[end]))})": end for end in sorted(uses)}
    others = {f"at {server.name}, {what}": int(end) for what, end in sorted(server.expiring.items())}
    for what, end_s in (own | others).items():
        ends = f"expires in {rough_duration(int(end_s - now_s))}," if end_s > now_s else "expired"
        yield f"{what} {ends} at {_time(end_s)}; renew it"
    if server.number("certificate_deadlines_due") and not others:
        yield f"a client's certificate, a CA or a revocation list expires at {server.name}; give --admin to see which"


def _revocations(servers: Sequence[ServerMetrics]) -> Iterator[str]:
    """Yield a warning for each server that knows fewer revocations than another, or would forget some on restart.

    Counts are compared per CA. A server that does not trust the CA reports no count.
    """
    keys = sorted({key for each in servers for key in each.values if key.endswith(_REVOKED)})
    longest = {key: max(servers, key=methodcaller("number", key)) for key in keys}
    for each in servers:
        ahead = [other for key, other in longest.items() if key in each.values and each.number(key) < other.number(key)]
        if ahead:
            yield (
                f"{each.name} lacks the revocation list that {ahead[0].name} has, and may accept a revoked key; "
                "install the newest bundle or list on each server"
            )
        elif each.number("unstored_revocation_lists"):
            yield (
                f"{each.name} will accept revoked keys after a restart, since their list has left its file; "
                "ca.crl must have the newest list of each trusted CA, one after the other"
            )


def _missing_lists(servers: Sequence[ServerMetrics]) -> Iterator[str]:
    """Yield a warning for each trusted CA without a revocation list.

    Servers report one `mntr` key per such CA, which holds its subject, percent-encoded with `_` in place of `%`.
    """
    for key in sorted({key for each in servers for key in each.values if key.endswith(_NO_LIST)}):
        subject = "".join(filter(str.isprintable, unquote(key.removesuffix(_NO_LIST).replace("_", "%"))))
        names = ", ".join(each.name for each in servers if key in each.values)
        yield f"at {names}, the crl file has no revocation list of the trusted CA {subject}; its revoked keys may pass"


def _disk(server: ServerMetrics) -> Iterator[str]:
    free, size = server.number("disk_free_bytes"), server.number("disk_size_bytes")
    if server.values.get("writes_accepted") in (0, "0"):  # a full quota or inode table still shows free bytes
        yield f"{server.name} refuses writes: its disk is full, data files are lost, or it is stopping"
    elif free < min(DISK_FREE_SHARE * size, DISK_FREE_BYTES):
        yield f"{server.name} has only {decimal(free)} of {decimal(size)} free; free some space, or enlarge the disk"


def _memory(newest: ServerMetrics, servers: Sequence[ServerMetrics]) -> Iterator[str]:
    """Yield warnings that the tree has nearly filled the memory available to it.

    `newest` is the leader, or else the server with the largest tree. Its metrics show the memory of the smallest voter,
    even if that voter is down. If the tree nearly fills that memory, the other voters get no warnings of their own.
    """
    if (share := newest.share("tree_memory_bytes", "tree_memory_limit_bytes")) >= NEARLY_FULL:
        yield (
            f"the tree takes {share:.0%} of what {newest.smallest_voter() or 'the server'} has for it, "
            "and writes that do not fit are refused; delete znodes, or add memory there"
        )
        servers = [each for each in servers if not each.leads and each.values.get("server_state") != "follower"]
    for each in servers:
        if (share := each.share("memory_used_bytes", "memory_room_bytes")) >= NEARLY_FULL:
            yield f"the tree takes {share:.0%} of what {each.name} has for it; delete znodes, or add memory there"


def _keyspace(newest: ServerMetrics) -> Iterator[str]:
    if (share := newest.share("keyspace_bytes", "keyspace_limit_bytes")) >= NEARLY_FULL:
        yield f"the tree takes {share:.0%} of limits.keyspace_bytes; delete znodes, or raise the limit"


def _backpressure(servers: Sequence[ServerMetrics]) -> Iterator[str]:
    """Yield a warning if writes are throttled because a checkpoint is behind, naming the members that lag."""
    behind = ", ".join(
        f"{each.name} ({decimal(each.number(size))} of {decimal(each.number(limit))})"
        for each in servers
        for size, limit in (
            ("log_backlog_bytes", "log_backlog_limit_bytes"),
            ("unstored_bytes", "unstored_limit_bytes"),
        )
        if 2 * each.share(size, limit) >= 1  # throttling starts at half of a limit
    )
    if any(each.number("backpressure") for each in servers):
        yield "writes are slowed down because a checkpoint is behind" + (behind and f" at {behind}")


def _unimported(servers: Sequence[ServerMetrics]) -> Iterator[str]:
    if names := ", ".join(each.name for each in servers if each.number("unimported_zookeeper_data")):
        yield (
            f"ZooKeeper's files in version-2 at {names} were never imported and are ignored; "
            "move them away if they are not needed, or see docs/migrate/offline.md"
        )


def _time(since_1970_s: int) -> str:
    try:
        return f"{datetime(1970, 1, 1, tzinfo=UTC) + timedelta(seconds=since_1970_s):%Y-%m-%d %H:%M:%S} UTC"
    except OverflowError:
        return "an unknown time"
