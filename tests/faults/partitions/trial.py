"""One scenario, from the start of the cluster to the checks after the heal."""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Sequence

from tests.faults.partitions.cluster import MEMBERS, Server
from tests.faults.partitions.load import Load
from tests.faults.partitions.network import Drop, Router
from tests.faults.partitions.scenarios import ROLES, Scenario
from tests.support.waiting import asyncio_until

#: Longer than it takes the servers to give up a connection and make a new one.
MIN_FAULT_S = 10.0
WRITES_DURING_FAULT = 20
#: Only so that a hung run ends; each step takes a few seconds.
GIVE_UP_S = 180.0
POLL_S = 0.2


class Trial:
    def __init__(self, router: Router, servers: Sequence[Server], scenario: Scenario) -> None:
        self._router = router
        self._servers = servers
        self._scenario = scenario
        self._roles: dict[str, Server] = {}

    async def run(self) -> str:
        """Raises AssertionError, alone or in a group, or says what happened."""
        await asyncio_until(self._all_are_ready, "the cluster has started", timeout_s=GIVE_UP_S, min_pause_s=POLL_S)
        async with asyncio.TaskGroup() as tasks:
            load = Load(self._servers, tasks)
            await asyncio.wait_for(load.start(), GIVE_UP_S)
            await asyncio_until(self._assign_roles, "one member leads", timeout_s=GIVE_UP_S, min_pause_s=POLL_S)
            elections = self._elections()
            try:
                await self._disturb(load)
            finally:
                self._router.drop([])
            await asyncio_until(
                self._all_are_ready, "all servers are ready after the heal", timeout_s=GIVE_UP_S, min_pause_s=POLL_S
            )
            await self._writes_go_on(load)
            await load.stop()
        return f"{await asyncio.wait_for(load.check(), GIVE_UP_S)}, {self._elections() - elections} elections"

    async def _disturb(self, load: Load) -> None:
        scenario, roles = self._scenario, self._roles
        self._router.drop(
            Drop([roles[each].host for each in sources], [roles[each].host for each in targets], match)
            for sources, targets, match in scenario.rules
        )

        async def locks_are_free() -> bool:
            return all(lock.taken_s for lock in load.locks if lock.server is roles.get(scenario.stranded))

        await asyncio.gather(
            asyncio.sleep(MIN_FAULT_S),
            self._writes_go_on(load),
            asyncio_until(
                locks_are_free,
                f"the clients of the {scenario.stranded} have lost their locks",
                timeout_s=GIVE_UP_S,
                min_pause_s=POLL_S,
            ),
            asyncio_until(
                self._has_message, f"this was said: {scenario.message}", timeout_s=GIVE_UP_S, min_pause_s=POLL_S
            ),
        )

    async def _writes_go_on(self, load: Load) -> None:
        since_s = time.monotonic()

        async def are_enough() -> bool:
            return sum(sent_s > since_s for sent_s in load.created.values()) >= WRITES_DURING_FAULT

        await asyncio_until(are_enough, "writes go on", timeout_s=GIVE_UP_S, min_pause_s=POLL_S)

    async def _has_message(self) -> bool:
        if self._scenario.message is None:
            return True
        role, text = self._scenario.message
        return text in self._roles[role].log_path.read_text() + await self._roles[role].readiness()

    async def _all_are_ready(self) -> bool:
        return all([await server.readiness() == "ready" for server in self._servers])

    async def _assign_roles(self) -> bool:
        leaders = [server for server in self._servers[:MEMBERS] if await server.leads()]
        self._roles = dict(zip(ROLES, sorted(self._servers, key=lambda each: each not in leaders), strict=True))
        return len(leaders) == 1

    def _elections(self) -> int:
        logs = "".join(server.log_path.read_text() for server in self._servers)
        return len(set(re.findall(r"was elected leader in term (\d+)", logs)))
