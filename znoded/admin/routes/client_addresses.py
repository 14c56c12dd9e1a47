"""Looks up the client address of a session, which is known only to the process that holds its connection."""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import NamedTuple

from znoded.common.addresses import Address
from znoded.server.sessions.live import SessionTracker
from znoded.status.cluster_survey import ClusterSurvey
from znoded.tree.sessions import AT_A_PROXY, Session, attach_member

TOPIC = "addresses"
#: The most sessions per lookup: their ids fit one survey query, and their IPv6 addresses one response.
MAX_SESSIONS = 1_000
_ID = struct.Struct(">q")


class AddressLookup(NamedTuple):
    """The result of a lookup: client addresses by session id, and the error of each process that did not respond."""

    addresses: dict[int, str]
    unanswered: dict[str, str]


def member_of(session: Session) -> int | None:
    """Return the number of the member that serves a session, or None if a proxy serves it."""
    number = attach_member(session.attach)
    return None if number == AT_A_PROXY else number


class ClientAddresses:
    """Asks the cluster's other server processes for their clients' addresses, and answers when they ask this one."""

    def __init__(self, live: SessionTracker, survey: ClusterSurvey) -> None:
        self._live = live
        self._survey = survey
        survey.on(TOPIC, self._handle_query)

    async def find(self, sessions: Iterable[Session]) -> AddressLookup:
        """Look up the client addresses of up to `MAX_SESSIONS` sessions, here or at the cluster's other processes.

        An answer counts only if it is from the member that the session last connected to: others may be out of date.
        """
        members = {session.id: member_of(session) for session in sessions}
        found = AddressLookup({each: address for each in members if (address := self._local_address(each))}, {})
        remote = {str(index): each for index, each in enumerate(sorted(members.keys() - found.addresses.keys()))}
        if not remote:
            return found
        for reply in await self._survey.ask(TOPIC, b"".join(map(_ID.pack, remote.values())).hex()):
            if reply.error:
                found.unanswered[reply.name] = reply.error
            elif isinstance(reply.answer, dict):
                for index in reply.answer.keys() & remote.keys():
                    if members[remote[index]] == reply.member:
                        found.addresses[remote[index]] = str(reply.answer[index])
        return found

    def _handle_query(self, query: str) -> dict[int, str]:
        """Answer a `query` of session ids in hex: map the position of each one connected here to its client address."""
        packed = bytes.fromhex(query)
        if len(packed) % _ID.size:
            raise ValueError("not a list of session ids")
        return {
            index: address
            for index, (each,) in enumerate(_ID.iter_unpack(packed))
            if (address := self._local_address(each))
        }

    def _local_address(self, session_id: int) -> str | None:
        live = self._live.get(session_id)
        connection = live.connection if live else None
        return None if connection is None else str(Address(connection.host, connection.port))
