"""The requests of the HTTP API, for `znoded top` and the metrics by namespace."""

from __future__ import annotations

from typing import NamedTuple

from znoded.api.items import Fields
from znoded.api.schema import PATH_FIELDS, WRITES
from znoded.jute.ops import Op
from znoded.status.load.observer import Load, Operation
from znoded.tree.acl import Identities

#: What a read is in ZooKeeper's protocol. The others count as a read of their path, and not in the metrics.
_READS = {"get": Op.GET_DATA, "list": Op.GET_CHILDREN2, "range": Op.GET_DATA}


class Caller(NamedTuple):
    """A client is known by its address and its login: its calls come over any number of connections."""

    host: str
    identities: Identities
    session_id: int = 0
    port: int = 0


def observe(load: Load, caller: Caller, operation: str, asked: Fields) -> None:
    """Count a call as it arrives. A transaction counts as its compares and the first branch that it has."""
    path = _path_of(asked)
    if operation.startswith("session_") or not (weight := load.api_weight()):
        return
    if operation == "txn":
        operations: list[Operation] = [(True, _path_of(compare), 0) for compare in asked["compare"]]
        operations += [(op["op"] == "get", _path_of(op), _value_bytes(op)) for op in asked["then"] or asked["else"]]
        load.writes(caller, operations, weight)
    elif operation in WRITES:
        load.writes(caller, [(False, path, _value_bytes(asked))], weight)
    else:
        load.read(caller, _READS.get(operation, Op.SYNC), path, weight)


def observe_range(load: Load, caller: Caller, asked: Fields, reply_bytes: int) -> None:
    """The size of a range is known only when it is answered."""
    if load.recording.slices:
        load.recording.add(caller, _path_of(asked), (0, 0, reply_bytes, 0))


def _path_of(fields: Fields) -> bytes:
    text: str = next((fields[name] for name in PATH_FIELDS if name in fields), "")
    return text.encode(errors="replace")


def _value_bytes(fields: Fields) -> int:
    return len(fields.get("value") or "") * 3 // 4 + len(fields.get("text") or "")
