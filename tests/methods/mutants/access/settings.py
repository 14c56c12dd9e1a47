"""The rules for who may change the settings of a subtree, such as its quota."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

MUTANTS = [
    Mutant("setting-needs-no-admin", "settings.py", "raise _refused(Needs.ADMIN)", "pass"),
    Mutant("quota-binds-others-below", "settings.py", "elif _is_admin(tree, path, tree.sender()):", "elif True:"),
    Mutant("inner-quota-escapes-outer", "settings.py", "raise _refused(Needs.ADMIN_ABOVE)", "pass"),
    Mutant("setting-locks-out-a-later-owner", "settings.py", "raise _refused(Needs.PROTECTED_PATH)", "pass"),
    Mutant("settings-rule-changes-old-logs", "settings.py", " or tree.level < Level.SETTINGS_NEED_ADMIN", ""),
]

TARGETS = [Target("znoded/tree", MUTANTS, ["tests/tree/test_settings.py"])]
