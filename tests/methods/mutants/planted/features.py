"""Planted bugs in leases, settings, tenants, moves, backpressure and watch streams. Only runs with those find them."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant
from tests.methods.mutants.planted.table import by_name, reused

TENANTS = "tree/tenants/state.py"
MOVES = "tree/moves/commands.py"
CHANGES = "api/watches/changes.py"

BUGS = by_name(
    Mutant(
        "clients-stay-without-a-lease",
        "server/sessions/leases.py",
        "if self._shortest_ms == _NEVER:\n            return  #",
        "if True:\n            return  #",
    ),
    reused("silent-clients-stay-connected", "silent-client-stays-connected"),
    Mutant(
        "each-member-applies-its-own-settings",
        "tree/options.py",
        "replace(self, **_DEFAULTS | dict(zip(names, Reader(encoded).unpack(layout), strict=True)))",
        "self",
    ),
    Mutant(
        "the-keyspace-has-no-limit",
        "tree/keyspace.py",
        "undo, total_bytes = tree.undo, tree.keyspace_bytes + added_bytes",
        "return",
    ),
    Mutant("quotas-refuse-nothing", "tree/quota.py", "if tree.options.enforce_quota and (top", "if False and (top"),
    Mutant(
        "a-tenant-always-has-room",
        TENANTS,
        "if policy.max_value_bytes is not None and value_bytes > policy.max_value_bytes:",
        "return None\n        if False:",
    ),
    Mutant(
        "everybody-has-every-role",
        TENANTS,
        "if tenant.name in self.hidden:\n            return False",
        "return True",
    ),
    Mutant(
        "rates-delay-nothing",
        "tenants/throttle.py",
        "bucket = usage.reads if perm == READ else usage.writes",
        "bucket = None",
    ),
    Mutant("a-frozen-tenant-is-writable", "tree/tree.py", "check_frozen(self, perm, path)", "pass"),
    Mutant(
        "a-move-does-not-wait-for-locks", "cli/tenants/mover.py", "while here.phase is Phase.RELEASED:", "while False:"
    ),
    Mutant("a-move-does-not-raise-the-zxid", MOVES, "tree.move_zxid(max(tree.zxid, step.zxid + 1))", "return"),
    # Otherwise the target cluster would refuse the znodes for their zxids.
    Mutant("a-move-does-not-raise-the-zxid", MOVES, " or last_zxid_of(item.node) >= placement.start_zxid", ""),
)
NO_REFUSAL = Mutant(
    "no refusal",
    "zab_raft/replica/loop/backpressure.py",
    "and node.committed_index > stored.snapshot.index",
    "and False",
)
BACKPRESSURE = by_name(
    Mutant("no throttle", "zab_raft/replica/loop/throttle.py", "self._is_paced |= is_limited", "return"),
    NO_REFUSAL._replace(name="no throttle"),
    NO_REFUSAL,
)
#: A stream goes live at once: at the end of its group's queue, or at the start, whatever its client has seen.
STREAMS = by_name(
    *(
        Mutant(
            name,
            CHANGES,
            "if self.position < feed.position:\n            self._step(",
            f"self.position, self.is_live, self.next_line = feed.position, True, {line}\n"
            "        return\n        if False:\n            self._step(",
        )
        for name, line in [("skip_the_history", "group.end"), ("tell_all_again", "group._first")]
    )
)
