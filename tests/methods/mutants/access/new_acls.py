"""Faults of the rule for the ACLs of new znodes, and of those who apply it."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

RULE = "common/acl_rule.py"
MUTANTS = [
    Mutant("new-parent-locks-its-creator-out", RULE, "if perms & needed == needed or not perms & CREATE:", "if True:"),
    Mutant("creator-sees-the-parents-hashes", RULE, "ALL & ~ADMIN if has_hashes else ALL", "ALL"),
    Mutant("dump-opens-a-protected-subtree", RULE, "copy.replaced is None and _opens(acl, parent)", "False"),
    Mutant("overwriting-widens-an-acl", RULE, "copy.replaced is not None and grants_more(acl, copy.replaced)", "False"),
    Mutant("overwriting-exposes-a-value", RULE, "has_no_other_readers(copy.replaced or OPEN, acl)", "True"),
    Mutant("copy-ignores-roles", RULE, "copy.source_roles.path != copy.roles.path", "False"),
    Mutant("dump-forgets-its-roles", "cli/subtree/new_acls.py", "if record := dump.roles:", "if record := None:"),
    Mutant("api-key-inherits-nothing", "tree/create.py", "if use and parent_acl is not None:", "if False:"),
    Mutant("plan-shows-a-protected-value", "cli/subtree/plan_text.py", "if is_terminal() else protected", ""),
    Mutant("undo-exposes-an-old-value", "cli/subtree/undo_plan.py", "has_no_other_readers(now.acl, old.acl)", "True"),
    Mutant("load-writes-before-it-protects", "cli/znodes/load.py", "*closing, *writes", "*writes, *closing"),
]

TARGETS = [
    Target(
        "znoded",
        MUTANTS,
        [
            "tests/tree/test_inheritance.py",
            "tests/cli/subtree/test_new_acls.py",
            "tests/cli/subtree/test_roles_of_copies.py",
            "tests/cli/subtree/test_protected_values.py",
            "tests/cli/subtree/test_undo.py",
            "tests/cli/znodes/test_load.py",
        ],
    )
]
