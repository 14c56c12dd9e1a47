"""The rules that keep small requests from buying large work or memory."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

LOG = "tree/history/log.py"

MUTANTS = [
    Mutant("large-parent-is-restored-late", "tree/large_znodes.py", "undo.nodes.setdefault(parent, node)", "pass"),
    Mutant("parent-is-copied-for-each-child", "tree/undo.py", "self._tree.large.defer()", "pass"),
    Mutant("checkpoint-copies-old-values", "zab_raft/storage/checkpoint.py", "write=True, buffers=True", "write=True"),
    Mutant("history-has-no-freed-memory", LOG, "self._spare_bytes() - self._pinned_bytes", "0"),
    Mutant("logins-are-walked", "tree/acl.py", "len(identities) > FEW_IDENTITIES", "False"),
    Mutant("value-under-way-is-free", "tree/cost.py", "written_bytes > SMALL_BYTES", "False"),
]
OVERLOAD = [
    Mutant("write-window-is-unlimited", "server/limiter.py", "has_storm else window", "has_storm else 1 << 30"),
    Mutant("write-window-never-shrinks", "common/write_window.py", "self._size * 0.5**lateness", "self._size"),
    Mutant("late-reads-leave-the-window", "common/write_window.py", "self._longest_delay_s / TARGET_S", "0"),
    Mutant("abandoned-flows-have-a-share-each", "member/application.py", "session.attach > int", "False and 0 > int"),
    Mutant("heavy-window-is-fixed", "zab_raft/replica/loop/throttle.py", "min(window_bytes, W", "max(window_bytes, W"),
]
PAGES = [
    Mutant("split-revision-is-cut-short", "admin/routes/changes.py", "(key) < before:", "(key) < page.last_revision:"),
]
SIMULATED = [
    Mutant(
        "history-causes-no-backpressure",
        "zab_raft/replica/loop/backpressure.py",
        "write_rate(unstored_bytes, self._unstored_limit_bytes)",
        "UNLIMITED",
    ),
    Mutant("idle-backlog-stays", "zab_raft/storage/checkpointer.py", " + self._machine.unstored_bytes > 0", " > 0"),
    Mutant("large-command-is-never-held", "zab_raft/replica/loop/applier.py", "if free_bytes is None:", "if True:"),
]
