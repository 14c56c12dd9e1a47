"""The guards of the tree's order and determinism, and what the tree would be without each."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

MUTANTS = [
    Mutant("session-gap-applies", "tree.py", "sequence != session.sequence + 1:", "sequence <= session.sequence:"),
    Mutant(
        "session-repeat-applies", "tree.py", "sequence != session.sequence + 1:", "sequence > session.sequence + 1:"
    ),
    Mutant("setting-needs-no-admin", "settings.py", "raise _refused(Needs.ADMIN)", "pass"),
    Mutant("quota-binds-others-below", "settings.py", "elif _is_admin(tree, path, tree.sender()):", "elif True:"),
    Mutant("inner-quota-escapes-outer", "settings.py", "raise _refused(Needs.ADMIN_ABOVE)", "pass"),
    Mutant("setting-locks-out-a-later-owner", "settings.py", "raise _refused(Needs.PROTECTED_PATH)", "pass"),
    Mutant("settings-rule-changes-old-logs", "settings.py", " or tree.level < Level.SETTINGS_NEED_ADMIN", ""),
]

#: Each lets something other than the log decide the state.
DEPENDENCES = [
    Mutant("expiry-in-set-order", "sessions.py", "sorted(session.ephemerals or ())", "list(session.ephemerals or ())"),
    Mutant("lock-delay-in-set-order", "lock_delay.py", "origin, _ = min(numbered)", "origin, _ = numbered[0]"),
    Mutant("options-are-local", "term.py", "tree.options = options", "pass"),
    Mutant("counter-is-not-stored", "create.py", "dirty.created[parent] = _pack_int(created)", "pass"),
    Mutant("late-session-owns-nothing", "migration/txns.py", "if owner == session_id]", "if False]"),
]
