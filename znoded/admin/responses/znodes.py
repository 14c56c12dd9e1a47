"""The responses about znodes: their present and past states, their changes, and the sizes of subtrees."""

from typing import Literal, NotRequired, TypedDict, final

from znoded.admin.responses.endpoint import Endpoint
from znoded.tree.sizes import SizeReport

# ---- znodes at one revision


class StatFields(TypedDict):
    """A znode's Stat. `ephemeral_owner` is a session id in hexadecimal, or None if the znode is not ephemeral."""

    czxid: int
    mzxid: int
    ctime: int
    mtime: int
    version: int
    cversion: int
    aversion: int
    ephemeral_owner: str | None
    data_length: int
    num_children: int
    pzxid: int


class AclEntry(TypedDict):
    """One entry of an ACL."""

    scheme: str
    id: str
    perms: int


class ZnodeFields(TypedDict):
    """A znode's state. In a list of changes it has only the value and the Stat, unless `deleted_after` is given.

    Both states of an `acl_changed` also have `acl`, unless that ACL denies the caller READ or is too long to be kept.
    """

    value_base64: str | None
    stat: StatFields
    acl: NotRequired[list[AclEntry]]
    container: NotRequired[bool]
    ttl_ms: NotRequired[int | None]


class ZnodeAtRevision(ZnodeFields):
    """A znode, and the revision at which it was read."""

    path: str
    revision: int


class ChildrenPage(TypedDict):
    """A page of the names of a znode's `count` children."""

    path: str
    revision: int
    count: int
    children: list[str]
    more: bool


@final
class ReadableZnode(ZnodeFields):
    """A znode in a subtree that the caller may read."""

    path: str


@final
class DeniedZnode(TypedDict):
    """A znode in a subtree that the caller may not read."""

    path: str
    denied: Literal[True]


class PackedZnodes(TypedDict):
    """The znodes of a page as columns, which cost a fraction of an object for each."""

    paths: list[str]
    #: For each path, its index in `acls`, or None if the caller may not read it.
    acl_indexes: list[int | None]
    acls: list[list[AclEntry]]
    #: The getData replies of the readable znodes, one after the other.
    nodes_base64: str
    #: The TTL in ms of the paths that have one, and 0 for containers.
    kinds: dict[str, int]


class SubtreePage(TypedDict):
    """A page of the descendants of `path`. If the request asks for them `packed`, `znodes` is empty."""

    path: str
    revision: int
    znodes: list[ReadableZnode | DeniedZnode]
    packed: NotRequired[PackedZnodes]
    more: bool


ZNODE: Endpoint[ZnodeAtRevision] = Endpoint("GET", "/znode")
CHILDREN: Endpoint[ChildrenPage] = Endpoint("GET", "/znode/children")
SUBTREE: Endpoint[SubtreePage] = Endpoint("GET", "/znode/subtree")

# ---- history


class AuthorFields(TypedDict):
    """Who or what made a change. Only operators get more than the `cause` and the reason."""

    cause: str
    #: Why the session ended, as a code and in words, if the cause is `close` or `expiry`.
    reason: NotRequired[str]
    reason_text: NotRequired[str]
    #: The operator who ended the session.
    ended_by: NotRequired[str]
    session: NotRequired[str | None]
    logins: NotRequired[list[str]]
    address: NotRequired[str | None]


class ChangeRow(TypedDict):
    """A change of a znode. A subtree's changes also have `path` and `count`, and a mass deletion has the rest."""

    revision: int
    kind: str
    time_ms: int
    previous: ZnodeFields | None
    current: ZnodeFields | None
    author: AuthorFields | None
    path: NotRequired[str]
    count: NotRequired[int]
    includes_path: NotRequired[bool]
    last_revision: NotRequired[int]
    all_existed: NotRequired[bool]


class ChangePage(TypedDict):
    """A page of changes, newest first. `omitted` counts those that are left out because one multi made too many."""

    path: str
    revision: int
    oldest_revision: int
    changes: list[ChangeRow]
    omitted: NotRequired[int]


class HistoryPage(ChangePage):
    """A page of one znode's changes. `hidden` counts those that the caller may not see."""

    hidden: int
    next_before: int | None


class SubtreeChangePage(ChangePage):
    """A page of a subtree's changes. `next` is the cursor of the next page."""

    has_hidden: bool
    next: str | None


class RevisionLookup(TypedDict):
    """The revision that was current at `time_ms`, or None if that is unknown, and how far back the history reaches."""

    revision: int | None
    oldest_revision: int
    history_limit_bytes: int
    is_proxy: bool
    time_ms: int
    now_ms: int
    oldest_time_ms: int
    until_ms: int | None


class DeletedCounters(TypedDict):
    """The highest sequence counter of the deleted znodes at each path, or None if the caller may not read them."""

    counters: dict[str, int | None]
    oldest_revision: int


HISTORY: Endpoint[HistoryPage] = Endpoint("GET", "/znode/history")
CHANGES: Endpoint[SubtreeChangePage] = Endpoint("GET", "/znode/changes")
REVISION: Endpoint[RevisionLookup] = Endpoint("GET", "/znode/revision")
COUNTERS: Endpoint[DeletedCounters] = Endpoint("POST", "/znode/counters")

# ---- sizes


@final
class SizeProgress(TypedDict):
    """How many znodes have been counted so far."""

    progress: int


#: The response has one JSON object per line, and the last is the report.
SIZES: Endpoint[SizeProgress | SizeReport] = Endpoint("GET", "/znode/sizes")
