"""Finds the addresses of sessions' clients, which only the process with the connection knows."""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import NamedTuple

from znoded.common.addresses import Address
from znoded.server.sessions.live import SessionTracker
from znoded.status.cluster_survey import ClusterSurvey
from znoded.tree.sessions import AT_A_PROXY, Session, attach_member

TOPIC = "addresses"
#: So many ids fit into one question, and their IPv6 addresses into one answer.
MAX_SESSIONS = 1_000
_ID = struct.Struct(">q")


class Found(NamedTuple):
    """The addresses by session id, and why each process that did not answer did not, by its name."""

    addresses: dict[int, str]
    unanswered: dict[str, str]


def member_of(session: Session) -> int | None:
    """The number of the member that a session is at; None at a proxy."""
    number = attach_member(session.attach)
    return None if number == AT_A_PROXY else number


class ClientAddresses:
    """Asks the other processes for their clients' addresses, and answers for this one."""

    def __init__(self, live: SessionTracker, survey: ClusterSurvey) -> None:
        self._live = live
        self._survey = survey
        survey.on(TOPIC, self._answer)

    async def find(self, sessions: Iterable[Session]) -> Found:
        """Look up at most `MAX_SESSIONS`. A member that a client has left may still have its old connection."""
        members = {session.id: member_of(session) for session in sessions}
        found = Found({each: address for each in members if (address := self._own(each))}, {})
        asked = {str(index): each for index, each in enumerate(sorted(members.keys() - found.addresses.keys()))}
        if not asked:
            return found
        for reply in await self._survey.ask(TOPIC, b"".join(map(_ID.pack, asked.values())).hex()):
            if reply.error:
                found.unanswered[reply.name] = reply.error
            elif isinstance(reply.answer, dict):
                for index in reply.answer.keys() & asked.keys():
                    if members[asked[index]] == reply.member:
                        found.addresses[asked[index]] = str(reply.answer[index])
        return found

    def _answer(self, question: str) -> dict[int, str]:
        """Give the addresses that are known here, by the position of their id in the question."""
        packed = bytes.fromhex(question)
        if len(packed) % _ID.size:
            raise ValueError("not a list of session ids")
        return {index: address for index, (each,) in enumerate(_ID.iter_unpack(packed)) if (address := self._own(each))}

    def _own(self, session_id: int) -> str | None:
        live = self._live.get(session_id)
        connection = live.connection if live else None
        return None if connection is None else str(Address(connection.host, connection.port))
