"""Looks up the client of a live session, which is known only to the process that serves it, and to the leader."""

from __future__ import annotations

import struct
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

from znoded.server.sessions.last_clients import LastClients, server_of_attach
from znoded.server.sessions.live import SessionTracker
from znoded.status.cluster_survey import ClusterSurvey
from znoded.tree.history.endings import Ending, ending_in
from znoded.tree.sessions import AT_A_PROXY, Session, attach_member

TOPIC, CLIENT_TOPIC = "addresses", "last client"
#: How long an operator's expiry waits for a process that does not say who the session's client is.
CLIENT_TIMEOUT_MS = 500
#: Marks the position of a session of the HTTP API in an answer. Such a session may use any server.
_API = "api "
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

    def __init__(self, live: SessionTracker, clients: LastClients, survey: ClusterSurvey) -> None:
        self._live = live
        self._clients = clients
        self._survey = survey
        survey.on(TOPIC, self._handle_query)
        survey.on(CLIENT_TOPIC, self._describe_client)

    async def find(self, sessions: Iterable[Session]) -> AddressLookup:
        """Look up the client addresses of up to `MAX_SESSIONS` sessions, here or at the cluster's other processes.

        A connection counts only if it is at the member that the session last connected to: others may be out of date.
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
                for index in (index for index in remote if _API + index in reply.answer):
                    found.addresses.setdefault(remote[index], str(reply.answer[_API + index]))
                for index in reply.answer.keys() & remote.keys():
                    if members[remote[index]] == reply.member:
                        found.addresses[remote[index]] = str(reply.answer[index])
        return found

    def _handle_query(self, query: str) -> dict[str, str]:
        """Answer a `query` of session ids in hex: map the position of each one served here to its client address."""
        packed = bytes.fromhex(query)
        if len(packed) % _ID.size:
            raise ValueError("not a list of session ids")
        answer = {}
        for index, (session_id,) in enumerate(_ID.iter_unpack(packed)):
            if (live := self._live.get(session_id)) and (address := self._local_address(session_id)):
                answer[str(index) if live.connection else f"{_API}{index}"] = address
        return answer

    def _local_address(self, session_id: int) -> str | None:
        live = self._live.get(session_id)
        return live.address if live and (live.connection or self._clients.api_client(live)) else None

    async def last_client(self, session: Session) -> Ending:
        """Return the server, address and logins of a session's last client, from whichever process saw it last."""
        known = []
        for reply in await self._survey.ask(CLIENT_TOPIC, session.id, CLIENT_TIMEOUT_MS):
            with suppress(TypeError, ValueError):
                attach, idle_ms, ending = reply.answer
                known.append((int(attach), -int(idle_ms), bytes.fromhex(ending)))
        attach, _, ending = max(known, default=(None, 0, b""))
        found = ending_in(ending)
        return found if attach == session.attach else found._replace(server=server_of_attach(session.attach))

    def _describe_client(self, session_id: int) -> tuple[int, int, str] | None:
        entry = self._clients.entry(live) if (live := self._live.get(session_id)) else None
        return entry and (entry.attach, entry.idle_ms, entry.ending.hex())
