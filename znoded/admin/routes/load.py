"""GET /load measures the load for an interval, and lists the busiest paths and clients of the whole cluster.

Similar paths are folded (merged under a `*`), so that load which is spread over many names shows as one row.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import cache
from heapq import nlargest
from typing import TypeVar

from znoded.admin.listener.route import Call
from znoded.admin.responses.clients import ClientLoad, LoadCounts, LoadReport
from znoded.admin.routes.load_measurement import Measurements, NamedClient
from znoded.admin.routes.sessions import session_text
from znoded.api.reads import Reads
from znoded.common.addresses import Address
from znoded.net.http.errors import bad_request
from znoded.status.cluster_survey import ClusterSurvey
from znoded.status.load.recording import ANY, MAX_INTERVAL_S, PATH_BYTES
from znoded.status.load.rows import MEASURES, ZERO, Counts, add_to, largest_share, total
from znoded.tree.acl import SUPER, Identities
from znoded.tree.paths import nearest
from znoded.tree.tree import Tree
from znoded.tree.visibility import Visibility

_SEQUENTIAL = re.compile(rb"[0-9]{10}\Z")
#: The unique part that recipes add to a sequential name: a UUID, or another long decimal or hexadecimal number.
_UNIQUE = re.compile(rb"[0-9a-f]{8}(?:-?[0-9a-f]{4}){3}-?[0-9a-f]{12}|(?<=-)[0-9a-f]{8,}(?=[-_])")
#: If a parent has more than MAX_SIBLINGS children, those below SMALL_SHARE of every measure are merged into one row.
MAX_SIBLINGS = 20
SMALL_SHARE = 0.05
#: Deeper names are folded into their ancestor.
MAX_DEPTH = 64

Names = tuple[bytes, ...]


def fold_paths(rows: Mapping[bytes, Counts], top: bytes, depth: int | None) -> dict[bytes, Counts]:
    """Merge the counts of sequential or quiet siblings below `top` under a `*`, or sum each subtree at `depth`."""
    top = top.rstrip(b"/")
    by_names: dict[Names, Counts] = {}
    for path, counts in rows.items():
        names = path[len(top) :].rstrip(b"/").split(b"/")[1:]
        add_to(by_names, tuple(map(_without_sequence, names[: MAX_DEPTH if depth is None else depth])), counts)
    found = _merge_small_siblings(by_names) if depth is None else by_names.items()
    return {b"/".join((top, *names)) or b"/": counts for names, counts in found}


def _without_sequence(name: bytes) -> bytes:
    return _UNIQUE.sub(ANY, name[:-10]) + ANY if _SEQUENTIAL.search(name) else name


def _merge_small_siblings(rows: Mapping[Names, Counts]) -> Iterator[tuple[Names, Counts]]:
    """Merge the low-traffic children of a parent with many children into `*`, subtrees included: `/users/*/profile`."""
    if len(rows) <= MAX_SIBLINGS:
        yield from rows.items()
        return
    children: dict[bytes, dict[Names, Counts]] = {}
    for names, counts in rows.items():
        if names:
            children.setdefault(names[0], {})[names[1:]] = counts
        else:
            yield names, counts
    if len(children) > MAX_SIBLINGS:
        sums = {name: total(list(below.values())) for name, below in children.items()}
        totals = total(list(sums.values()))
        small = [name for name in children if name != ANY and largest_share(sums[name], totals) < SMALL_SHARE]
        for name in small if len(small) > 1 else ():
            for names, counts in children.pop(name).items():
                add_to(children.setdefault(ANY, {}), names, counts)
    for name, below in children.items():
        for names, counts in _merge_small_siblings(below):
            yield (name, *names), counts


INTERVAL_MS = 2000
MIN_INTERVAL_MS = 1
ROWS, MAX_ROWS = 20, 1000
#: The default order: by reads, writes and events together.
ALL = "all"

K = TypeVar("K")


class LoadReports:
    """The handler of GET /load. Concurrent callers share one measurement, and each gets the rows that it may see."""

    def __init__(self, reads: Reads, survey: ClusterSurvey) -> None:
        self._reads = reads
        self._measurements = Measurements(survey, reads.clock)

    async def report(self, call: Call) -> LoadReport:
        """Measure for `interval_ms`, and return the top `limit` paths and clients by `sort`, as counts, not rates."""
        interval_ms = call.number("interval_ms", MIN_INTERVAL_MS, MAX_INTERVAL_S * 1000) or INTERVAL_MS
        limit, depth = call.number("limit", 1, MAX_ROWS) or ROWS, call.number("depth", 0, 64)
        top = call.znode_path() if call.texts("path") else b"/"
        if len(top) > PATH_BYTES:
            raise bad_request(f"path must not be longer than {PATH_BYTES} bytes", field="path")
        sort = call.text("sort").decode(errors="replace") or ALL
        if sort not in (ALL, *MEASURES):
            raise bad_request(f"sort must be one of {', '.join((ALL, *MEASURES))}", field="sort")
        viewer = call.viewer
        rows, processes = await self._measurements.join(interval_ms / 1000, top)
        sees_all = SUPER in viewer.identities
        if not sees_all:
            await self._reads.barrier(is_serializable=call.is_serializable)  # check against current ACLs
        await self._reads.pause()  # all viewers resume together, so serve clients between their reports
        shown = (lambda path: path) if sees_all else _PathFilter(self._reads.tree, viewer.identities).shown
        is_top_hidden = top != b"/" and shown(top) != top
        if is_top_hidden:
            rows = {}  # even a sum would reveal what exists there
        by_process: dict[str, Counts] = {}
        paths: dict[bytes, Counts] = {}
        clients: dict[NamedClient, Counts] = {}
        hidden: list[Counts] = []
        is_operator = call.is_operator
        for (client, path), counts in rows.items():
            if (seen := shown(path)) is None:
                reads, writes, _, events = counts
                hidden.append((reads, writes, 0, events))  # bytes per request would reveal a hidden znode's size
                add_to(by_process, client.process, hidden[-1])
                continue
            add_to(by_process, client.process, counts)
            if seen:
                add_to(paths, seen, counts)
            if is_operator:
                add_to(clients, client, counts)
            elif top == b"/":  # the clients of a single path would reveal who writes it
                add_to(clients, _redact(client), counts)
        return {
            "interval_ms": interval_ms,
            "path": top.decode(),
            "sort": sort,
            "operator": is_operator,
            "path_hidden": is_top_hidden,
            "total": _count_fields(total(list(by_process.values()))),
            "paths": [
                {"path": path.decode(), **_count_fields(counts)}
                for path, counts in _top_rows(fold_paths(paths, top, depth), sort, limit)
            ],
            "clients": [_client_load(client, counts) for client, counts in _top_rows(clients, sort, limit)],
            "hidden": _count_fields(total(hidden)) if hidden else None,
            "processes": [
                {"name": name, "error": error or None, **_count_fields(by_process.pop(name, ZERO))}
                for name, error in processes
            ],
        }


class _PathFilter:
    """Decides which paths of a load report a viewer who is not a superuser may see."""

    def __init__(self, tree: Tree, identities: Identities) -> None:
        self._tree = tree
        self._identities = identities
        visibility = Visibility(tree, identities)
        self._is_open = cache(
            lambda path: tree.may_read(path, tree.acls.get(path), identities) and visibility.may_find(path)
        )

    def shown(self, path: bytes) -> bytes | None:
        """Return `path` as the caller may see it in a load report, or None. Names that do not exist become `*`.

        The report's byte counts reveal a znode's size, so the caller must be able to read the znode and its ancestors.
        Names that do not exist are masked because no listing would reveal them.
        """
        if not path:
            return path
        found = nearest(path, self._tree.nodes)
        if not (self._is_open(found) and self._tree.roles_let_read(path, self._identities)):
            return None
        return path if found == path else found.rstrip(b"/") + b"/" + ANY


def _redact(client: NamedClient) -> NamedClient:
    """Remove the client details that only operators may see: the login, and the address of an HTTP API caller.

    A session's address stays, since `/sessions` shows it to anybody. Even a login equal to the caller's is removed: a
    digest login accepts any user name, so an equal name does not prove that it is the same user.
    """
    return client._replace(login="", host=client.host if client.session_id else "")


def _client_load(client: NamedClient, counts: Counts) -> ClientLoad:
    return {
        "session": session_text(client.session_id) if client.session_id else None,
        "login": client.login or None,
        "address": str(Address(client.host, client.port)) if client.port else client.host or None,
        "process": client.process,
        **_count_fields(counts),
    }


def _top_rows(rows: Mapping[K, Counts], sort: str, limit: int) -> list[tuple[K, Counts]]:
    def rank(row: tuple[K, Counts]) -> tuple[float, float]:
        reads, writes, _, events = row[1]
        return 0 if sort == ALL else row[1][MEASURES.index(sort)], reads + writes + events

    return nlargest(limit, rows.items(), key=rank)


def _count_fields(counts: Counts) -> LoadCounts:
    reads, writes, size_bytes, events = map(round, counts)
    return {"reads": reads, "writes": writes, "bytes": size_bytes, "events": events}
