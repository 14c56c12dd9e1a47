"""The error messages of the actions that abort startup. Each names the problem and its remedy."""

from __future__ import annotations

from znoded.zab_raft.replica.recovery.repair import REPAIRED_AT_NEXT_START
from znoded.zab_raft.replica.startup.decision import Action

_LIST_MEMBERS = (
    "start it with that cluster's [cluster.members] (in a zoo.cfg: its server.N lines) in its configuration, or use "
    "another data directory"
)
_RECOVER = (
    "To go on with what is left, run `{recover} --accept-loss`; without that option it only shows what would be lost. "
    "Or restore the data directory from a backup, or recover a learner"
)

REFUSALS = {
    Action.STOP_FOR_REPAIR: "{error}; " + REPAIRED_AT_NEXT_START,
    Action.STOP_AS_COPY: (
        "{path} is a copy of the data directory of member {member}: {error}. {for_copy}. To move the member instead, "
        "stop the original first"
    ),
    Action.REFUSE_UNFINISHED_SEED: "a restore or import into {path} was interrupted; run it again",
    Action.REFUSE_UNFINISHED_RECOVERY: (
        "{path} is partly recovered: `znoded recover` was interrupted on {renewal.begun}; run it again with the same "
        "options"
    ),
    Action.REFUSE_OTHER_NUMBER: (
        "{path} belongs to member {meta.member}, not to member {member}; set member = {meta.member} or, with a "
        "zoo.cfg, write {meta.member} to myid; or name the data directory of member {member}"
    ),
    Action.REFUSE_MEMBER_ALONE: "{path} belongs to a cluster member; " + _LIST_MEMBERS,
    Action.REFUSE_JOINER_ALONE: "{path} belongs to a removed or joining member of a cluster; " + _LIST_MEMBERS,
    Action.REFUSE_DAMAGED_SEED: "{error}. " + _RECOVER,
    Action.REFUSE_ONLY_COPY: "{error}; no other voter has the data. " + _RECOVER,
    Action.REFUSE_NEIGHBOUR: "{obstacle}",
    Action.REFUSE_CONFLICT: (
        "{error}. To keep this member's writes, stop all members and run `{recover}`. To drop them, "
        "move its files away, except myid, and start it again"
    ),
}
