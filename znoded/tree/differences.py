"""Lists the differences between two copies of a cluster's state, to investigate a divergence.

The copies rarely have the same zxid, so znodes that were written between the two zxids are skipped. The output
contains no znode data, which may be secret.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from znoded.jute.checksum import crc32c
from znoded.jute.stat import Stat
from znoded.tree.paths import parent_of
from znoded.tree.tables import ACLS, CREATED, KINDS, NODES, SESSIONS
from znoded.tree.znode import data_of, parsed_stat

_BY_PATH = {NODES: "znode", ACLS: "ACL of", CREATED: "sequence counter of", KINDS: "TTL or container mark of"}


class State(NamedTuple):
    """A copy of the state to compare: its zxid, and its checkpoint tables by name."""

    zxid: int
    tables: Mapping[bytes, Mapping[bytes, bytes]]


def differences(first: State, second: State) -> Iterator[str]:
    """Yield a line for each difference between two copies of the state, unless later writes may explain it."""
    older, newer = (first, second) if first.zxid <= second.zxid else (second, first)
    for table, what in _BY_PATH.items():
        one, other = first.tables[table], second.tables[table]
        for path in _differing_keys(one, other):
            if first.zxid == second.zxid or not _is_written_between(path, older, newer):
                yield f"{what} {path.decode(errors='replace')}: {_describe(table, one.get(path), other.get(path))}"
    if first.zxid == second.zxid:  # each request changes its session
        for key in _differing_keys(first.tables[SESSIONS], second.tables[SESSIONS]):
            yield f"session 0x{key.hex()} differs"


def _differing_keys(one: Mapping[bytes, bytes], other: Mapping[bytes, bytes]) -> list[bytes]:
    return sorted([key for key, value in one.items() if other.get(key) != value] + [*(other.keys() - one.keys())])


def _is_written_between(path: bytes, older: State, newer: State) -> bool:
    """Return whether `path` was written between the states. An ACL change has no zxid, so `aversion` is compared."""
    nodes = newer.tables[NODES]
    if path not in nodes:
        while path not in nodes and path != b"/":
            path = parent_of(path)
        return path in nodes and parsed_stat(nodes[path]).pzxid > older.zxid
    stat, before = parsed_stat(nodes[path]), older.tables[NODES].get(path)
    has_new_acl = before is not None and stat.aversion > parsed_stat(before).aversion
    return has_new_acl or max(stat.mzxid, stat.pzxid) > older.zxid


def _describe(table: bytes, one: bytes | None, other: bytes | None) -> str:
    if one is None or other is None:
        return f"only in the {'second' if one is None else 'first'}"
    if table != NODES:
        return "differs"
    names = ("data checksum", *Stat._fields)
    values = ((crc32c(data_of(node)), *parsed_stat(node)) for node in (one, other))
    found = [f"{name} {a} and {b}" for name, a, b in zip(names, *values, strict=True) if a != b]
    return ", ".join(found) or "null and empty data"
