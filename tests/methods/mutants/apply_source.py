"""Faults of `apply`'s source: pruning on a guess, a published secret, and input without a bound."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

CHECKOUT, DIRECTORY, SOURCE = "znodes/source_checkout.py", "znodes/source_directory.py", "znodes/source.py"

MUTANTS = [
    Mutant("apply-takes-an-incomplete-source", "znodes/apply.py", "if not (assume_complete or only)", "if False"),
    Mutant("conflict-looks-complete", CHECKOUT, "if tag == _UNMERGED_TAG", "if False"),
    Mutant("exclude-takes-any-pattern", "znodes/exclusions.py", "if re.search(syntax, rest)", "if False"),
    Mutant("apply-prunes-an-excluded-znode", SOURCE, "(excluded | ignored)", "(ignored)"),
    Mutant("dump-forgets-a-denied-znode", "znodes/dump.py", "yield znode, False", "pass"),
    Mutant("temporary-dump-looks-complete", "subtree/dump_format.py", "is_partial=True", "is_partial=False"),
    Mutant("partial-checkout-looks-complete", CHECKOUT, "self._add(self.expected, file, UNCOMMITTED)", "pass"),
    Mutant("checkout-without-a-head-looks-complete", CHECKOUT, "and git.has_commits()", "and False"),
    Mutant("rebase-looks-complete", CHECKOUT, "elif git.is_rebasing()", "elif False"),
    Mutant(
        "outdated-submodule-looks-complete", CHECKOUT, "self._submodule_commits.get(git.root, head) != head", "False"
    ),
    Mutant("replaced-directory-looks-complete", DIRECTORY, "self._checkout.is_directory(visit.file)", "False"),
    Mutant("apply-writes-the-target-of-a-link", CHECKOUT, "if mode == _LINK_MODE and", "if False and"),
    Mutant("empty-submodule-looks-complete", CHECKOUT, "set(os.listdir(directory)) <= {GIT}", "False"),
    Mutant("apply-writes-a-placeholder", DIRECTORY, "not self._assume_complete and", "False and"),
    Mutant("apply-follows-a-link-to-an-untracked-file", DIRECTORY, "not self._checkout.is_tracked(real)", "False"),
    Mutant("apply-publishes-an-ignored-file", DIRECTORY, "if visit.file in self._checkout.ignored", "if False"),
    Mutant("apply-prunes-the-znode-of-an-ignored-file", SOURCE, "(excluded | ignored)", "(excluded)"),
    Mutant("apply-copies-a-mounted-secret", DIRECTORY, "if MOUNT_LINK in files", "if False"),
    Mutant("apply-misses-the-update-of-a-mount", DIRECTORY, "os.path.realpath(link) == target", "True"),
    Mutant("links-repeat-without-a-limit", DIRECTORY, "self._expansion.add(child, length_only=links < 2)", "pass"),
    Mutant("dump-implies-parents-without-a-limit", "subtree/dump_format.py", "expansion.add(parent)", "pass"),
]
TESTS = ["tests/cli/znodes/test_apply_source.py"]
