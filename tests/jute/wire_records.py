"""Records of the client protocol that only tests make objects of: the server handles their bytes directly."""

from __future__ import annotations

from znoded.jute.fields import Buffer, Int, Record, StatField, Strings, UString, record
from znoded.jute.records import Acls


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
