"""POST /leader/transfer makes another voter the leader, for operators only. Any member takes the request."""

from __future__ import annotations

from znoded.http.errors import conflict, outcome_unknown
from znoded.http.reads import Reads
from znoded.http.route import Answer, Call
from znoded.zab_raft.replica.replica import Replica

MEMBER_MOST = 255


class Leader:
    """Answers when this member knows the new leader."""

    def __init__(self, reads: Reads, replica: Replica) -> None:
        self._reads = reads
        self._replica = replica

    async def transfer(self, call: Call) -> Answer:
        """To the member `to`, or to any other voter."""
        replica, target = self._replica, call.number("to", most=MEMBER_MOST)
        if replica.standalone:
            raise conflict("a standalone server has no other member to transfer leadership to")
        await self._reads.barrier()
        before, term = replica.leader, replica.term
        if target == before:
            return {"previous": before, "leader": before, "term": term}
        voters = [each for each in replica.members() if each.phase == "voter" and not each.leads]
        if target is not None and all(each.number != target for each in voters):
            raise conflict(f"member {target} is not a voter of this cluster")
        if not any(each.connected for each in voters if target in (None, each.number)):
            raise conflict("no other voter is connected" if target is None else f"member {target} is not connected")
        replica.transfer_leadership(target)

        def has_moved() -> bool:
            return replica.has_leader and replica.leader != before and target in (None, replica.leader)

        if not await self._reads.until(has_moved):
            message = "leadership did not move: the new leader has not caught up, or the leader runs an older release"
            raise outcome_unknown(message)
        return {"previous": before, "leader": replica.leader, "term": replica.term}
