"""Tells the command line which cluster a server belongs to, and where its members listen."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import cast
from urllib.parse import urlsplit

from twisted.internet.defer import Deferred

from znoded.common.addresses import Address, host_of
from znoded.config.values import bind_address
from znoded.status.cluster_survey import ClusterSurvey
from znoded.status.rows import ServerEntry
from znoded.status.server_status import ServerStatus

TOPIC = "listeners"
#: The survey's timeout. It is short because every CLI command waits for it while a member hangs.
TIMEOUT_MS = 400


class Directory:
    """Answers discovery requests at one member or proxy: the cluster id and the members' listen addresses."""

    def __init__(self, server: ServerStatus, cluster_id: Callable[[], str], survey: ClusterSurvey) -> None:
        self._server = server
        self._cluster_id = cluster_id
        self._survey = survey
        #: The members' entries from earlier surveys, so that a partitioned member can still list the others.
        self._members: dict[int, ServerEntry] = {}
        survey.on(TOPIC, lambda _query: None if server.backend.is_proxy else self._own_entry())

    def identity(self) -> ServerEntry:
        """Return this server's cluster id ("" before joining) and other facts that may be shown without a login."""
        server = self._server
        return {
            "cluster_id": self._cluster_id(),
            "member": None if server.backend.is_proxy else server.config.member,
            "has_leader": server.serving and server.has_leader and not server.backend.is_syncing,
            "is_migrating": server.config.migrate is not None or not server.state.tree.orders_writes,
        }

    async def describe(self, with_members: bool) -> ServerEntry:
        """Return this server's identity and listeners and, if `with_members`, those of the other members."""
        if with_members and self._server.serving:
            await self._refresh()
        own = self._own_entry()
        members = self._likely_members(own) | self._members if with_members else {}
        if with_members:  # the reason can reveal members and directories, as `conf` does
            own["not_serving"] = self._server.not_serving
        return {**own, "members": [each for number, each in members.items() if number != own["member"]]}

    def _likely_members(self, own: ServerEntry) -> dict[int, ServerEntry]:
        """Without a leader, guess each member's addresses from its `server.N` line and this member's `own` ports."""
        ensemble = self._server.backend.ensemble() if self._server.serving and not own["has_leader"] else None
        members = {}
        for peer in ensemble.peers if ensemble else ():
            listeners = {kind: ("", port) for kind, (_, port) in own["listeners"].items()}
            if peer.client:
                listeners["client"] = Address.parse(peer.client)
            members[peer.number] = own | {"member": peer.number, "names": [peer.host], "listeners": listeners}
        return members

    def answer(self, with_members: bool, then: Callable[[bytes], None]) -> None:
        """Call `then` with JSON of this server's cluster id and addresses, and all members' if `with_members`."""
        Deferred.fromCoroutine(self.describe(with_members)).addCallback(lambda entry: then(json.dumps(entry).encode()))

    async def _refresh(self) -> None:
        replies = [each for each in await self._survey.ask(TOPIC, None, TIMEOUT_MS) if each.member is not None]
        numbers = {each.member for each in replies}
        self._members = {key: each | {"has_leader": False} for key, each in self._members.items() if key in numbers}
        self._members |= {
            each.member or 0: cast(ServerEntry, each.answer) for each in replies if isinstance(each.answer, dict)
        }

    def _own_entry(self) -> ServerEntry:
        server, config = self._server, self._server.config
        ensemble = server.backend.ensemble() if server.serving else None
        own, admin = ensemble and ensemble.own, urlsplit(server.admin_url)
        listeners = (
            ("client", config.client.listen, server.client_port),
            ("client_tls", config.client.tls.listen if config.client.tls else (), server.secure_client_port),
            (admin.scheme, [config.admin.listen or ""], admin.port or -1),
        )
        return {
            **self.identity(),
            "history_limit_bytes": server.history_limit_bytes,
            "names": [host_of(own.client), own.host] if own else [],
            "admin_path": admin.path,
            "listeners": {
                kind: (next((place.interface for place in map(bind_address, endpoints) if place), ""), port)
                for kind, endpoints, port in listeners
                if port > 0
            },
        }
