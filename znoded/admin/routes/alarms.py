"""GET /alarms lists the servers whose state has diverged. POST /alarms/clear clears the list, for operators only."""

from __future__ import annotations

from znoded.admin.listener.route import Call
from znoded.admin.responses.cluster import AlarmList, AlarmRow, ClearedAlarms
from znoded.api.reads import Reads
from znoded.net.http.errors import disk_full, outcome_unknown
from znoded.server.monitors.alarms import Alarms
from znoded.tree.alarms import Alarm


class AlarmRoutes:
    """The handlers that list and clear the cluster's divergence alarms."""

    def __init__(self, reads: Reads, alarms: Alarms) -> None:
        self._reads = reads
        self._alarms = alarms

    async def show(self, call: Call) -> AlarmList:
        """List the alarms from local state. This needs no quorum, since the cluster may have none during a repair."""
        return {"alarms": list(map(_fields, self._alarms.raised))}

    async def clear(self, call: Call) -> ClearedAlarms:
        """Clear the current alarms, and respond once that change is applied."""
        await self._reads.barrier()
        seen = self._alarms.raised
        if not self._alarms.clear(seen):
            raise disk_full()
        if not await self._reads.until(lambda: set(seen).isdisjoint(self._alarms.raised)):
            raise outcome_unknown("the alarms are not cleared yet: the cluster may have lost its leader")
        return {"cleared": list(map(_fields, seen))}


def _fields(alarm: Alarm) -> AlarmRow:
    return {"subject": alarm.subject.decode(errors="replace"), "log_index": alarm.log_index, "time_ms": alarm.time_ms}
