"""The guards of a roll-out's plan and of a cluster's directory."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

TESTS = [
    "tests/deploy/planner/test_two_operators.py",
    "tests/deploy/planner/test_faults.py",
    "tests/deploy/planner/test_model.py",
    "tests/deploy/init/test_team.py",
]
MUTANTS = [
    Mutant("rehearsal-uninstalls-members", "deploy/planner/identity.py", "return own_id == cluster_id", "return True"),
    Mutant(
        "rehearsal-uninstalls-a-stopped-proxy",
        "deploy/planner/identity.py",
        " and bool(dialled & peers) and not dialled & others",
        "",
    ),
    Mutant(
        "rehearsal-takes-over-a-proxy",
        "deploy/planner/identity.py",
        "if _is_used_elsewhere(server, state, cluster_id):",
        "if False:",
    ),
    Mutant("clone-starts-empty", "deploy/installer/facts.py", " or self.has_backups", ""),
    Mutant(
        "kept-installation-starts-empty",
        "deploy/installer/facts.py",
        " or (has_started and not self.installed_data.marks)",
        "",
    ),
    Mutant("old-machine-gets-no-record", "deploy/installer/changes.py", " or not record.is_deployed", ""),
    Mutant("hosts-are-renamed-in-one-round", "deploy/planner/rounds.py", "if len(renamed) > 1 and", "if False and"),
    Mutant("port-moves-in-one-round", "deploy/planner/rounds.py", "if old and set(old).isdisjoint(new):", "if False:"),
    Mutant("kept-backup-is-overwritten", "deploy/planner/backups.py", "while name in existing:", "while False:"),
    Mutant("revert-is-taken-for-a-stale-copy", "deploy/planner/planner.py", "if is_only_revert and", "if False and"),
    Mutant("second-roll-out-goes-ahead", "deploy/planner/claims.py", "if claim.is_busy_for(run):", "if False:"),
    Mutant("only-the-limit-is-claimed", "deploy/planner/planner.py", "own | self._outside", "own"),
    Mutant(
        "voter-restarts-without-a-quorum-of-claims",
        "deploy/planner/claims.py",
        "at_risk.intersection(step.servers)",
        "False",
    ),
    Mutant("expired-claims-count", "deploy/planner/claims.py", "(Action.RESTART, *_MEMBER_CHANGES)", "_MEMBER_CHANGES"),
    Mutant("broken-venv-stays", "deploy/installer/facts.py", "self.works and self.wanted ==", "self.wanted =="),
    Mutant("restart-ignores-health", "deploy/planner/planner.py", "if others:", "if False:"),
    Mutant("half-moved-member-waits", "deploy/planner/planner.py", " or member.line.peer != server.installed.peer", ""),
    Mutant("demotion-comes-before-moves", "deploy/planner/planner.py", "will_not_vote=not server.is_voter,", ""),
    Mutant("proxy-restarts-before-all-moves", "deploy/planner/planner.py", "all_move and not each.is_member", "False"),
    Mutant(
        "stranded-proxy-keeps-running", "deploy/planner/planner.py", "return self._is_stranded(server)", "return False"
    ),
    Mutant(
        "empty-member-keeps-its-list",
        "deploy/planner/planner.py",
        "server.installed.members != server.wanted.members",
        "False",
    ),
    Mutant("replaced-machine-only-moves", "deploy/planner/membership.py", "was_replaced or ", ""),
    Mutant("clone-makes-a-new-ca", "deploy/init/init.py", "cluster_directory.warn_if_clone(directory)", "pass"),
    Mutant("clone-replaces-the-ca", "deploy/init/pki.py", "not any(map(Path.exists, keys))", "False"),
    Mutant("used-ca-counts-as-the-next", "deploy/init/pki.py", "self._trusted(ca)[1:]", "self._trusted(ca)"),
    Mutant("old-checkout-gains-a-newer-history", "deploy/init/git_repository.py", '"HEAD"', '"--all"'),
]
