"""/members: GET shows the members of the cluster and their lag; POST changes them, for operators only."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any

from twisted.logger import Logger

from znoded.http.errors import RouteError, bad_request, conflict, outcome_unknown, unavailable
from znoded.http.route import Call, Reply, json_reply
from znoded.member.operator_changes import Cause, ChangeFailed, OperatorChanges

log = Logger()

#: The numbers of the member that is asked and of the leader (0: none is known), the term, a mapping for each member.
#: Or an `error`, why there is nothing to tell yet.
AskMembers = Callable[[], Mapping[str, object]]

#: Key of a request -> the type of its list's items.
_KEYS = {"add": str, "remove": int, "replace": int}
_FORM = 'expected a JSON object such as {"add": ["server.4=HOST:2888;2181"], "remove": [2], "replace": [3]}'
_ERRORS: dict[Cause, Callable[[str], RouteError]] = {
    Cause.INVALID: bad_request,
    Cause.CONFLICT: conflict,
    Cause.NO_LEADER: unavailable,
    Cause.UNKNOWN: outcome_unknown,
}


class Members:
    """The members of a cluster."""

    def __init__(self, members: AskMembers, changes: OperatorChanges) -> None:
        self._members = members
        self._changes = changes

    async def show(self, call: Call) -> Reply:
        """What this member knows; how far the others are, only the leader does."""
        members = dict(self._members())
        if "error" in members:
            raise unavailable(str(members.pop("error")), **members)
        return json_reply(members, indent=2)

    async def change(self, call: Call) -> Reply:
        """Add, remove or replace members."""
        lists = _lists_in(call.body)
        if lists is None:
            raise bad_request(_FORM)
        try:
            lines = await self._changes.by_token(**lists)
        except ChangeFailed as error:
            raise _ERRORS[error.cause](str(error)) from None
        log.info("membership changed by an operator: {lines}", lines=", ".join(lines))
        return json_reply({"servers": lines}, indent=2)


def _lists_in(body: bytes) -> dict[str, list[Any]] | None:
    """The three lists of a request; None unless it is well-formed and asks for something."""
    try:
        asked = json.loads(body)
    except (ValueError, RecursionError):
        return None
    if not isinstance(asked, dict) or not asked.keys() <= _KEYS.keys() or not any(asked.values()):
        return None
    lists = {key: asked.get(key, []) for key in _KEYS}
    is_right = all(type(items) is list and {*map(type, items)} <= {_KEYS[key]} for key, items in lists.items())
    return lists if is_right else None
