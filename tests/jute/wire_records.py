"""Records of the client protocol that only tests make objects of: the server handles their bytes directly."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated

from znoded.jute.fields import Buffer, Codec, Int, Record, StatField, Strings, UString, record
from znoded.jute.multi import MultiItems, encode_requests, encode_results, reader_of_items
from znoded.jute.multi_header import MULTI_HEADER
from znoded.jute.ops import Op
from znoded.jute.records import Acls, ErrorReply, GetChildrenReply, GetDataReply, PathWatchRequest


@record
class RequestHeader(Record):
    """Stands before every request. `type` is an Op, or a number that is none."""

    xid: Int
    type: Int


@record
class WatcherEvent(Record):
    """A notification. `type` is an EventType, `state` a KeeperState."""

    type: Int
    state: Int
    path: UString


@record
class DeleteContainerRequest(Record):
    """deleteContainer, which is internal to a server: a buffer where others have a string."""

    path: Buffer


@record
class GetAclReply(Record):
    """getACL."""

    acl: Acls
    stat: StatField


@record
class GetChildren2Reply(Record):
    """getChildren2."""

    children: Strings
    stat: StatField


@record
class SyncReply(Record):
    """sync: the path asked for."""

    path: UString


@record
class SaslReply(Record):
    """sasl: one step of the server's side."""

    token: Buffer


@record
class GetEphemeralsReply(Record):
    """getEphemerals: full paths, in no order."""

    ephemerals: Strings


@record
class GetAllChildrenNumberReply(Record):
    """getAllChildrenNumber: the number of all descendants."""

    total_number: Int


MULTI_READ_OPS: Mapping[int, type[Record]] = {
    Op.GET_DATA: PathWatchRequest,
    Op.GET_CHILDREN: PathWatchRequest,
}
_READ_RESULTS: Mapping[int, type[Record]] = {
    Op.GET_DATA: GetDataReply,
    Op.GET_CHILDREN: GetChildrenReply,
    Op.ERROR: ErrorReply,
}


@record
class MultiReadRequest(Record):
    """multiRead: getData and getChildren only, anything else is a JuteError. Their watch flags mean nothing."""

    ops: Annotated[MultiItems, Codec(reader_of_items(MULTI_READ_OPS), encode_requests, MULTI_HEADER.size)]


@record
class MultiReadReply(Record):
    """multiRead: the result of each op, ERROR for those that failed."""

    results: Annotated[MultiItems, Codec(reader_of_items(_READ_RESULTS), encode_results, MULTI_HEADER.size)]
