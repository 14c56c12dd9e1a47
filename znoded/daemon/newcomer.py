"""Decides whether `twistd znoded` runs as a member or, while it is not in the cluster's membership, as a proxy."""

from __future__ import annotations

import os
from dataclasses import replace
from functools import partial

from znoded.common.bootstrap_marks import DEPLOYED_RECORD
from znoded.config.inherited import INHERITED
from znoded.daemon.features import Feature
from znoded.daemon.front_end import FrontEnd
from znoded.daemon.member import member_features
from znoded.daemon.proxy import proxy_features
from znoded.daemon.service import Process
from znoded.net.blocking import wait_at_start
from znoded.proxy.newcomer import RejoinMonitor, UnlistedMonitor, as_proxy, may_follow
from znoded.proxy.upstream import Upstream
from znoded.zab_raft.peers.peers import INSTEAD_OF_DEAD
from znoded.zab_raft.replica.replica import Replica

_UNLISTED = (
    "this server is not in the cluster's membership, and serves as a proxy, without a vote, until it is added: "
    f"restart the members with the new list, or use `znoded members add` or reconfig. {INSTEAD_OF_DEAD}"
)


class MemberOrProxy:
    """Runs a server as a member. If it finds at startup that it is not one, it runs as a proxy until it is added."""

    def __init__(self, zoo_cfg: str | None, toml: str | None) -> None:
        self._zoo_cfg = zoo_cfg
        self._record = os.path.join(os.path.dirname(os.path.abspath(toml)), DEPLOYED_RECORD) if toml else None
        self._is_proxy = False

    def features(self, process: Process) -> list[Feature]:
        """Return a proxy's components if the server was found not to be a member, else a member's.

        `ServerService` calls this again on each restart within the process. The proxy keeps its own settings.
        """
        if self._is_proxy:
            proxy_process = replace(process, config=as_proxy(process.config))
            return proxy_features(proxy_process, INHERITED, partial(self._watch_proxy, process))
        record = self._record
        is_installed = record is not None and wait_at_start(record, partial(os.path.exists, record))
        return member_features(process, self._zoo_cfg, partial(self._watch_member, process), is_installed)

    def _watch_member(self, process: Process, replica: Replica) -> list[Feature]:
        if not may_follow(process.config):
            return []

        def is_waiting() -> bool:
            """Return whether the replica is up and may be a new or a removed member.

            Such a server may become a proxy. One with imported or restored data must not: it would seem to serve it.
            """
            is_open = replica.waits_for_peers or replica.has_joined
            return is_open and not replica.directory.meta.seed

        watch = UnlistedMonitor(
            process.config,
            process.reactor,
            is_waiting,
            lambda: replica.has_leader,
            partial(self._switch, process, True, _UNLISTED),
        )
        return [Feature(watch.start, watch.stop)]

    def _watch_proxy(self, process: Process, proxy: FrontEnd[Upstream]) -> list[Feature]:
        to_member = partial(self._switch, process, False)
        watch = RejoinMonitor(process.config.member, process.reactor, proxy.tree, proxy.backend, to_member)
        return [Feature(watch.start, watch.stop)]

    def _switch(self, process: Process, is_proxy: bool, why: str) -> None:
        self._is_proxy = is_proxy
        process.restart(why)
