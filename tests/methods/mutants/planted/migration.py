"""Planted bugs in the live migration from ZooKeeper."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant
from tests.methods.mutants.planted.table import by_name

RESYNC = "migrate/live/resync.py"
STEPS = "migrate/in_place/steps.py"
FIRST_DECISION = "    if machine.failures > MAX_FAILURES or"


def _misreading(name: str, changes: str) -> Mutant:
    """Return a mutant in which `next_step` sees the local machine with other values in its fields."""
    return Mutant(name, STEPS, FIRST_DECISION, f"    machine = replace(machine, {changes})\n{FIRST_DECISION}")


BUGS = by_name(
    Mutant(
        "a snapshot is taken unseen",
        RESYNC,
        "    if loss := next(",
        "    found = [each for each in found if each.kind is not Kind.LOST_WRITE]\n    if loss := next(",
    ),
    Mutant("a silent link is kept", "migrate/live/link.py", "self._now_ms += elapsed_ms", "return"),
    Mutant(
        "sessions are not reported",
        "migrate/live/follower.py",
        "since_ms, self._active_since_ms = self._active_since_ms, state.monotonic_ms()",
        "return ()",
    ),
    Mutant(
        "held writes are dropped",
        "tree/migration/apply.py",
        "self._migration.is_holding = False\n        yield _error_run(",
        "return\n        yield _error_run(",
    ),
    Mutant("txns of different sessions pass each other", "member/application.py", "if op == _LEGACY_TXN:", "if False:"),
    Mutant(
        "another pzxid is a lost write",
        "migrate/checks/comparison.py",
        "        return found\n",
        "        return [each._replace(kind=Kind.LOST_WRITE) for each in found]\n",
    ),
    Mutant("a snapshot lowers the counts", RESYNC, "_keep_ours(theirs, ours, found)", "pass"),
)
#: Bugs in the steps of `znoded migrate run`, which only a migration in place can find.
IN_PLACE = by_name(
    *(
        Mutant(
            "no turn waits for a server to rejoin",
            STEPS,
            use.format("SERVING_MODES"),
            use.format('(*SERVING_MODES, "")'),
        )
        for use in (
            "modes[server] in {}",
            "{}:  # verification",
            "not in {}]",
            "{}:\n        return _end_turn",
            "{}:\n        return _wait",
        )
    ),
    # The undo takes ZooKeeper's data from before the cutover for the export.
    Mutant(
        "an undo keeps outdated data",
        STEPS,
        FIRST_DECISION,
        '    if is_undo and cluster and cluster.phase == "frozen":\n'
        "        machine = replace(machine, first_zxid=cluster.zxid)\n"
        "    elif is_undo:\n"
        "        machine = replace(machine, has_data=False)\n" + FIRST_DECISION,
    ),
    _misreading("an edit is remembered", "is_edited=not machine.is_original"),
    _misreading("the commands are not tried", "is_proven=True"),
    Mutant(
        "the fence follows the cutover",
        STEPS,
        "return _cut_over(machine, board)",
        'return Step(Action.CUT_OVER, "cutting over")',
    ),
    Mutant(
        "a failed undo thaws at once",
        STEPS,
        "if freeze_of(board) is Freeze.THAWING:\n        return Step(",
        "if True:\n        return Step(",
    ),
    Mutant("a failed step is not taken back", STEPS, "machine.failures > MAX_FAILURES", "machine.failures > 0"),
)
