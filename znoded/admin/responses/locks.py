"""The response about the past holders of locks."""

from typing import Literal, NotRequired, TypedDict

from znoded.admin.responses.endpoint import Endpoint
from znoded.admin.responses.znodes import AuthorFields

Outcome = Literal["holds", "released", "deleted", "session_ended", "unknown"]


class HolderRow(TypedDict):
    """One contender that held a lock, or holds it. Only operators get its `logins` and `address`."""

    path: str
    name: str
    token: int
    #: The client's identifier, cut at 256 bytes.
    value_base64: str
    session: str | None
    logins: NotRequired[list[str]]
    address: NotRequired[str | None]
    queued_ms: int
    #: When it was granted the lock; None if that was before the history begins, at `oldest_time_ms`.
    from_ms: int | None
    from_revision: int | None
    #: When its znode was deleted; None if it still holds the lock.
    to_ms: int | None
    to_revision: int | None
    #: Whether the lock passed to it after its client's last request, so that the client may never have known.
    was_silent: bool
    outcome: Outcome
    #: The author of that deletion.
    end: AuthorFields | None


class HolderPage(TypedDict):
    """A page of holders: the present ones, then the past ones, latest end first."""

    path: str
    revision: int
    oldest_revision: int
    oldest_time_ms: int
    holders: list[HolderRow]
    #: Whether ACLs hide some holders, and whether some are left out because one revision has too many.
    has_hidden: bool
    has_omitted: bool
    next_before: int | None


LOCK_HISTORY: Endpoint[HolderPage] = Endpoint("GET", "/locks/history")
