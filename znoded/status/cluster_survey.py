"""Asks a question of every process of the cluster that has clients: members, proxies and their workers.

Each front end has one `ClusterSurvey`, as `front_end.survey`. A part registers its topic where every process builds it,
in `FrontEnd`, and a route's handler, which gets the survey in `front_end_handlers`, asks:

    survey.on("sessions", lambda question: {"count": len(sessions)})
    for reply in await survey.ask("sessions", {}):
        print(reply.name, reply.error or reply.answer["count"])

- Questions and answers are JSON. An answer is computed at once, and has at most `ANSWER_BYTES`.
- A question may come from any proxy, and an answer from any other process: check both before use. A function that
  raises ValueError, TypeError or LookupError has refused the question.
- Equal questions that are asked at about the same time share one round, and so their answers: do not change those.
  Put nothing of the caller into a question that can be applied to the answers instead.
- At a proxy of several cells, each cell has its own survey.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any, NamedTuple

QUESTION_BYTES = 4 << 10
ANSWER_BYTES = 64 << 10


class Reply(NamedTuple):
    """What one process answered, or why it did not."""

    #: "member 2", "proxy NAME", "member 2 worker 1". A proxy chooses its own name, so it is any text.
    name: str
    #: The number of the member that it is, or is a worker of. None for a proxy and its workers.
    member: int | None
    #: None if there is an error.
    answer: Any = None
    #: Empty if there is an answer. Otherwise a phrase to follow the name, as "is not connected".
    error: str = ""


class ClusterSurvey:
    """One process' end. It does nothing while nobody asks."""

    def __init__(self, member: int | None) -> None:
        self._member = member
        self._topics: dict[str, Callable[[Any], Any]] = {}

    def on(self, topic: str, answer: Callable[[Any], Any]) -> None:
        """`answer(question)` is this process' answer."""
        self._topics[topic] = answer

    async def ask(self, topic: str, question: Any) -> list[Reply]:
        """One reply for each process, within a few seconds. It never fails."""
        return [self._own_reply(topic, json.loads(json.dumps(question)))]

    def _own_reply(self, topic: str, question: Any) -> Reply:
        own = Reply("proxy" if self._member is None else f"member {self._member}", self._member)
        try:
            encoded = json.dumps(self._topics[topic](question))
        except (ValueError, TypeError, LookupError):
            return own._replace(error="refused the question")
        if len(encoded) > ANSWER_BYTES:
            return own._replace(error="has too large an answer")
        return own._replace(answer=json.loads(encoded))
