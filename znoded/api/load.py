"""Records API requests in the load statistics, for `znoded top` and the per-namespace metrics."""

from __future__ import annotations

from typing import NamedTuple

from znoded.api.items import Fields
from znoded.api.schema import PATH_FIELDS, WRITES
from znoded.jute.ops import Op
from znoded.status.load.observer import Load, Operation
from znoded.tree.acl import Identities

#: The ZooKeeper opcode for each API read. Other reads are counted for their path, but not in the metrics.
_READS = {"get": Op.GET_DATA, "list": Op.GET_CHILDREN2, "range": Op.GET_DATA}


class Caller(NamedTuple):
    """Identifies an API client by its address and identities, since its calls may use any number of connections."""

    host: str
    identities: Identities
    session_id: int = 0
    port: int = 0


def observe(load: Load, caller: Caller, operation: str, fields: Fields) -> None:
    """Record a call in the load statistics. A transaction counts as its compares and its first non-empty branch."""
    path = _path_of(fields)
    if operation.startswith("session_") or not (weight := load.api_weight()):
        return
    if operation == "txn":
        operations: list[Operation] = [(True, _path_of(compare), 0) for compare in fields["compare"]]
        operations += [(op["op"] == "get", _path_of(op), _value_bytes(op)) for op in fields["then"] or fields["else"]]
        load.writes(caller, operations, weight)
    elif operation in WRITES:
        load.writes(caller, [(False, path, _value_bytes(fields))], weight)
    else:
        load.read(caller, _READS.get(operation, Op.SYNC), path, weight)


def observe_range(load: Load, caller: Caller, fields: Fields, reply_bytes: int) -> None:
    """Add the size of a subtree read's response to the load statistics. It was unknown when the request was counted."""
    if load.recording.slices:
        load.recording.add(caller, _path_of(fields), (0, 0, reply_bytes, 0))


def _path_of(fields: Fields) -> bytes:
    text: str = next((fields[name] for name in PATH_FIELDS if name in fields), "")
    return text.encode(errors="replace")


def _value_bytes(fields: Fields) -> int:
    return len(fields.get("value") or "") * 3 // 4 + len(fields.get("text") or "")
